"""The services that are registered with this agent, and their checks."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from coordinator.compat.consul_agent.checks import Check
from coordinator.compat.consul_agent.definitions import CHECKS_MAX, SEVERITY
from coordinator.compat.consul_agent.errors import Refusal, ServiceRefusal
from coordinator.compat.consul_agent.store import StoredService
from coordinator_sdk.protocol.services import (
    MAINTENANCE,
    PASSING,
    Instance,
    StatusReport,
    StatusSources,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from coordinator.compat.consul_agent.definitions import ServiceDefinition
    from coordinator.compat.consul_agent.store import Store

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
        listed: Its instance as the cluster last listed it, even if that has expired since.
    """

    def __init__(self, stored: StoredService) -> None:
        self.definition = stored.definition
        self.maintenance = stored.maintenance
        self.incarnation = stored.incarnation
        self.file_checks = stored.file_checks
        self.checks: dict[str, Check] = {}
        self.listed: Instance | None = None

    def sources(self) -> StatusSources:
        """Return its own current statuses, and those that operators are known to have set."""
        report, listed = self.report(), self.listed
        sources = StatusSources(report.status, report.reason, report.check, report.check_reason)
        if listed is not None and (known := listed.sources) is not None:
            sources.operator, sources.operator_reason = known.operator, known.operator_reason
            sources.host, sources.host_reason = known.host, known.host_reason
        elif listed is not None and not listed.status_reason.startswith(OWN_REASON):
            # Formats before 6 do not record who has set a status.
            sources.operator, sources.operator_reason = listed.status, listed.status_reason
        return sources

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
        return StoredService(
            self.definition, self.maintenance, statuses, self.incarnation, self.file_checks
        )


class Registry:
    """Holds the registrations; a change takes effect only once it is on disk.

    Attributes:
        services: The services, by id.
        changing: To be held around each change, and the reads that it depends on.
        on_change: Called with a service that has changed, and whether the cluster has to know.
    """

    def __init__(self, store: Store) -> None:
        self.services: dict[str, LocalService] = {}
        self.changing = asyncio.Lock()
        self.on_change: Callable[[ServiceDefinition, bool], None] = lambda service, matters: None
        self._store = store
        self._checks: dict[str, LocalService] = {}
        self._has_unsaved_statuses = False

    def load(self, *, trusts_statuses: bool) -> None:
        """Start the registrations on disk, with the last or the initial status of each check."""
        for stored in self._store.read_services():
            self._install(stored if trusts_statuses else replace(stored, statuses={}))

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

    def draft(self, definition: ServiceDefinition) -> StoredService:
        """Return a service with this definition, and otherwise as it is now."""
        if former := self.services.get(definition.id):
            return replace(former.stored(), definition=definition)
        return StoredService(definition, None, {}, secrets.token_hex(8))

    async def register(self, definition: ServiceDefinition) -> None:
        """Add or replace a service for a program that has started, which ends a drain."""
        service = replace(self.draft(definition), file_checks=None)
        if former := self.services.get(definition.id):
            sources = former.sources()
            # With no drain to end, a new incarnation would only wake every watcher of the service.
            if former.listed is None or sources.operator or sources.host:
                service.incarnation = secrets.token_hex(8)
        await self.apply({definition.id: service})

    async def put(self, definition: ServiceDefinition, maintenance: str | None) -> None:
        """Set the definition and the maintenance of a service."""
        await self.apply({definition.id: replace(self.draft(definition), maintenance=maintenance)})

    async def remove(self, id: str) -> None:
        """Remove a service, if there is one."""
        if id in self.services:
            await self.apply({id: None})

    async def apply(self, changes: Mapping[str, StoredService | None]) -> None:
        """Make all changes or none; None removes a service, and existing checks keep their status.

        Raises:
            ServiceRefusal: A limit is reached, or a check's id is taken.
            Refusal: The disk has failed.
        """
        self._validate(changes)
        await self._write(changes)
        for id in changes.keys() & self.services.keys():  # A check may move between services.
            for check in self.services[id].checks:
                self._checks.pop(check, None)
        for id, stored in changes.items():
            if stored is not None:
                self._install(stored)
            elif service := self.services.pop(id, None):
                _stop(service.checks)
                self.on_change(service.definition, True)

    async def remove_overdue(self) -> None:
        """Deregister the services that have been critical for too long."""
        async with self.changing:
            for id, service in list(self.services.items()):
                if any(check.is_overdue for check in service.checks.values()):
                    await self.remove(id)
                    logger.warning("deregistered %r: a check was critical for too long", id)

    async def save_statuses(self) -> None:
        """Save the statuses in one write, which does not queue behind waiting registrations."""
        if self._has_unsaved_statuses:
            self._has_unsaved_statuses = False
            statuses = {id: (s.incarnation, s.stored().statuses) for id, s in self.services.items()}
            try:
                await self._store.write_statuses(statuses)
            except BaseException:
                self._has_unsaved_statuses = True
                raise

    def stop(self) -> None:
        """Stop all checks."""
        for service in self.services.values():
            _stop(service.checks)

    def _validate(self, changes: Mapping[str, StoredService | None]) -> None:
        count = len(self.services) - sum(id in self.services for id in changes)
        taken: set[str] = set()
        for service in (stored.definition for stored in changes.values() if stored):
            id, count = service.id, count + 1
            if count > SERVICES_MAX:
                raise ServiceRefusal(
                    id, f"the agent has reached its limit of {SERVICES_MAX} services", 429
                )
            if len(service.checks) > CHECKS_MAX:
                raise ServiceRefusal(id, f"a service can have at most {CHECKS_MAX} checks")
            for check in service.checks:
                owner = self._checks.get(check.id)
                if check.id in taken or (owner and owner.definition.id not in changes):
                    raise ServiceRefusal(
                        id, f"the check id {check.id!r} belongs to another service"
                    )
                taken.add(check.id)

    async def _write(self, changes: Mapping[str, StoredService | None]) -> None:
        attempted = []
        try:
            # Removals come last, because a full disk would not let them be undone.
            for id in sorted(changes, key=lambda id: changes[id] is None):
                attempted.append(id)
                await self._store.write_service(id, changes[id])
        except OSError as error:
            for id in attempted:
                former = self.services.get(id)
                with contextlib.suppress(OSError):
                    await self._store.write_service(id, former.stored() if former else None)
            raise Refusal(f"the agent cannot write to its data directory: {error}", 500) from None

    def _install(self, stored: StoredService) -> None:
        definition, statuses = stored.definition, stored.statuses
        former = self.services.get(definition.id)
        old_checks = dict(former.checks) if former else {}
        service = self.services[definition.id] = LocalService(stored)
        on_change = partial(self._on_check_change, definition.id)
        for wanted in definition.checks:
            check = old_checks.pop(wanted.id, None)
            if check is None:
                check = Check(wanted, statuses.get(wanted.id, wanted.initial_status), "", on_change)
            elif check.definition != wanted:
                check.stop()
                check = Check(wanted, check.status, check.output, on_change)
            service.checks[wanted.id], self._checks[wanted.id] = check, service
        _stop(old_checks)
        self._has_unsaved_statuses = True
        if former and former.definition.name == definition.name:
            service.listed = former.listed
        elif former:
            self.on_change(former.definition, True)
        self.on_change(definition, True)

    def _on_check_change(self, id: str, is_new_status: bool) -> None:
        self._has_unsaved_statuses |= is_new_status
        self.on_change(self.services[id].definition, is_new_status)


def _stop(checks: dict[str, Check]) -> None:
    for check in checks.values():
        check.stop()
