"""The services that are registered with this agent, and their checks."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.agent.checks import Check
from coordinator.agent.definitions import CHECKS_MAX, SEVERITY
from coordinator.agent.errors import Refusal
from coordinator.agent.store import StoredService
from coordinator_sdk.protocol.services import MAINTENANCE, PASSING, StatusReport

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.agent.definitions import ServiceDefinition
    from coordinator.agent.store import Store

SERVICES_MAX: Final = 1000
OWN_REASON: Final = "agent: "
"""The prefix of the reasons that an agent writes, which tells them from an operator's."""
REASON_CHARACTERS_MAX: Final = 200
logger = logging.getLogger("coordinator.agent")


def _own_reason(text: str) -> str:
    return OWN_REASON + "".join(c if c.isprintable() else " " for c in text[:REASON_CHARACTERS_MAX])


class LocalService:
    """A registered service.

    Attributes:
        maintenance: The reason of its maintenance; None if it is in service.
        checks: Its running checks, by id.
    """

    def __init__(self, definition: ServiceDefinition, maintenance: str | None) -> None:
        self.definition = definition
        self.maintenance = maintenance
        self.checks: dict[str, Check] = {}

    def status(self) -> tuple[str, str]:
        """Return its status, from its maintenance or its worst check, and the reason."""
        report = self.report()
        if report.status == PASSING:
            return report.check, report.check_reason
        return report.status, report.reason

    def report(self) -> StatusReport:
        """Return its maintenance and its worst check apart, since no operator overrules a check."""
        report = StatusReport(PASSING)
        if self.maintenance is not None:
            report.status, report.reason = MAINTENANCE, _own_reason(self.maintenance)
        failing = {id: check.status for id, check in self.checks.items() if check.status != PASSING}
        if failing:
            report.check = max(failing.values(), key=SEVERITY.__getitem__)
            # Outputs are left out: they may differ at every probe, and only changes are written.
            report.check_reason = _own_reason(", ".join(map(" is ".join, failing.items())))
        return report

    def stored(self) -> StoredService:
        """Return what is kept of it on disk."""
        statuses = {id: check.status for id, check in self.checks.items()}
        return StoredService(self.definition, self.maintenance, statuses)


class Registry:
    """Holds the registrations; a change takes effect only once it is on disk.

    Attributes:
        services: The services, by id.
        changing: To be held around `put` and `remove`, and the reads that they depend on.
        on_change: Called with a service that has changed, and whether the cluster has to know.
    """

    def __init__(self, store: Store) -> None:
        self.services: dict[str, LocalService] = {}
        self.changing = asyncio.Lock()
        self.on_change: Callable[[ServiceDefinition, bool], None] = lambda service, matters: None
        self._store = store
        self._checks: dict[str, LocalService] = {}
        self._unsaved: set[str] = set()

    def load(self, *, trusts_statuses: bool) -> None:
        """Start the registrations on disk, with the last or the initial status of each check."""
        for stored in self._store.read_services():
            statuses = stored.statuses if trusts_statuses else {}
            self._install(stored.definition, stored.maintenance, statuses)
        if not trusts_statuses:
            self._unsaved.update(self.services)  # Or the next start would trust the old ones.

    def service(self, id: str) -> LocalService:
        """Return a service, or raise a `Refusal`."""
        if id not in self.services:
            raise Refusal(f"this agent has no service with the id {id!r}", 404)
        return self.services[id]

    def owner_of(self, check: str) -> LocalService:
        """Return the service that has a check, or raise a `Refusal`."""
        if check not in self._checks:
            raise Refusal(f"this agent has no check with the id {check!r}", 404)
        return self._checks[check]

    async def put(self, definition: ServiceDefinition, maintenance: str | None) -> None:
        """Add or replace a service; checks that it had before keep their status.

        Raises:
            Refusal: A limit is reached, a check's id is taken, or the disk has failed.
        """
        former = self.services.get(definition.id)
        if former is None and len(self.services) >= SERVICES_MAX:
            raise Refusal(f"an agent holds at most {SERVICES_MAX} services", 429)
        if len(definition.checks) > CHECKS_MAX:
            raise Refusal(f"a service has at most {CHECKS_MAX} checks")
        for check in definition.checks:
            if self._checks.get(check.id, former) is not former:
                raise Refusal(f"the check id {check.id!r} belongs to another service")
        statuses = former.stored().statuses if former else {}
        await self._write(definition.id, StoredService(definition, maintenance, statuses))
        self._install(definition, maintenance, {})

    async def remove(self, id: str) -> None:
        """Remove a service, if there is one."""
        if id in self.services:
            await self._write(id, None)
            service = self.services.pop(id)
            self._unsaved.discard(id)
            self._stop(service.checks)
            self.on_change(service.definition, True)

    async def maintain(self) -> None:
        """Deregister services that have been critical for too long, and save changed statuses."""
        async with self.changing:
            for id, service in list(self.services.items()):
                if any(check.is_overdue for check in service.checks.values()):
                    await self.remove(id)
                    logger.warning("deregistered %r: a check was critical for too long", id)
            # Saving comes last, because it fails on a full disk, where removals still work.
            for id, service in self.services.items():
                if id in self._unsaved:
                    self._unsaved.discard(id)
                    await self._write(id, service.stored())

    def stop(self) -> None:
        """Stop all checks."""
        for service in self.services.values():
            self._stop(service.checks)

    async def _write(self, id: str, service: StoredService | None) -> None:
        try:
            await self._store.write_service(id, service)
        except OSError as error:
            if id in self.services:
                self._unsaved.add(id)
            raise Refusal(f"the agent cannot write to its data directory: {error}", 500) from None

    def _stop(self, checks: dict[str, Check]) -> None:
        for id, check in checks.items():
            check.stop()
            self._checks.pop(id, None)

    def _install(
        self, definition: ServiceDefinition, maintenance: str | None, statuses: dict[str, str]
    ) -> None:
        former = self.services.get(definition.id)
        old_checks = dict(former.checks) if former else {}
        service = self.services[definition.id] = LocalService(definition, maintenance)
        on_change = partial(self._on_check_change, definition.id)
        for wanted in definition.checks:
            check = old_checks.pop(wanted.id, None)
            if check is None:
                check = Check(wanted, statuses.get(wanted.id, wanted.initial_status), "", on_change)
            elif check.definition != wanted:
                check.stop()
                check = Check(wanted, check.status, check.output, on_change)
            service.checks[wanted.id], self._checks[wanted.id] = check, service
        self._stop(old_checks)
        self.on_change(definition, True)

    def _on_check_change(self, id: str, is_new_status: bool) -> None:
        if is_new_status:
            self._unsaved.add(id)
        self.on_change(self.services[id].definition, is_new_status)
