"""The picker of calls by name, which keeps the last serving instances after they expire.

Instances that lose their link to the cluster may still answer their callers. A watch does not say
why an instance left, so the picker reads the service's history once no serving instance remains.

An instance that deregistered, closed its session, drained, failed its check or was removed is never
kept, nor is one whose history is compacted. Any registered instance with the wanted version and
tags ends the fallback, whatever its status. Because addresses are reused, an expired instance is
dropped at its first connection failure.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from .._connection.calls import log_crash
from .._connection.clock import now
from .._parts.backoff import doubling
from ..errors import CoordinatorError
from ..picker import Picker, host_of
from ..protocol.services import EXPIRED, PASSING, WARNING

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from ..picker import Pick
    from ..protocol.services import Instance, InstanceHistory, ServiceHistoryResult

TOGETHER_SECONDS: Final = 30.0
"""Instances that left this long before the last one still count among the last serving ones."""
LOOKUP_SECONDS: Final = 2.0
"""How long calls wait for the history."""
KEPT_MAX: Final = 1000
"""How many departures are remembered."""
HISTORIES_MAX: Final = 100
"""How many histories one request can read."""
RETRY_SECONDS: Final = 0.1
RETRY_SECONDS_MAX: Final = 5.0

_log: Final = logging.getLogger("coordinator_sdk")


class _Departure(NamedTuple):
    """A serving instance that left; ``is_expired`` is set once the history has confirmed that."""

    instance: Instance
    at: float
    is_expired: bool = False


def _expired_while_serving(history: InstanceHistory, revision: int) -> bool:
    """Whether an instance had expired at a revision, without draining or failing before."""
    statuses = [change.status for change in history.changes if change.revision <= revision]
    return statuses[:2] in ([EXPIRED, PASSING], [EXPIRED, WARNING])


class ExpiryPicker(Picker):
    """Chooses among the registered instances or, without any, among those that expired last."""

    def __init__(
        self,
        service: str,
        read_history: Callable[[list[str]], Awaitable[ServiceHistoryResult]],
        keep_seconds: float,
        **selection: Any,
    ) -> None:
        super().__init__(service, self._current, now=now, **selection)
        self._read_history = read_history
        self._keep_seconds = keep_seconds
        self._registered: Mapping[str, Instance] = {}
        self._registered_serving: list[Instance] = []
        self._departures: dict[str, _Departure] = {}
        """By instance id, the oldest first."""
        self._instances: Mapping[str, Instance] = {}
        """The registered instances and the kept ones."""
        self._lookup: asyncio.Task[None] | None = None
        self._wait_until = 0.0
        self._has_warned = False

    def update(self, registered: Mapping[str, Instance], revision: int) -> None:
        """Adopt the instances of a revision; this runs in the client's event loop."""
        if registered is self._registered:
            return
        with self._lock:
            self.stop()
            serving = [each for each in registered.values() if not self._why_excluded(each)]
            if self._registered_serving:
                self._record_departures(registered, is_served=bool(serving))
            elif serving:
                self._departures, self._has_warned = {}, False
            self._registered, self._registered_serving = registered, serving
            hosts = set(map(host_of, registered.values())) if self._departures else set()
            self._keep_only(
                lambda left: (
                    left.instance.instance not in registered and host_of(left.instance) not in hosts
                )
            )
            # Kept instances are looked up again: one may have returned and deregistered unseen.
            if self._departures and not serving:
                self._wait_until = now() + LOOKUP_SECONDS
                self._lookup = asyncio.create_task(self._look_up(list(self._departures), revision))
                self._lookup.add_done_callback(log_crash)

    def stop(self) -> None:
        """Cancel the reading of the history."""
        if self._lookup is not None:
            self._lookup.cancel()
        self._lookup, self._wait_until = None, 0.0

    def _record_departures(self, registered: Mapping[str, Instance], *, is_served: bool) -> None:
        at = now()
        gone = [each for each in self._registered_serving if each.instance not in registered]
        if not gone and not is_served:  # The last serving instances drained or failed a check.
            self._departures = {}
            return
        recent = [left for left in self._departures.values() if at - left.at <= TOGETHER_SECONDS]
        recent += [_Departure(instance, at) for instance in gone]
        self._departures = {left.instance.instance: left for left in recent[-KEPT_MAX:]}

    def _keep_only(self, is_wanted: Callable[[_Departure], bool]) -> None:
        """Forget the other departures, and publish the instances to choose from."""
        self._departures = {id: left for id, left in self._departures.items() if is_wanted(left)}
        kept = {id: left.instance for id, left in self._departures.items() if left.is_expired}
        if kept and all(map(self._why_unwanted, self._registered.values())):
            self._instances = {**self._registered, **kept}
        else:
            self._instances = self._registered

    def _current(self) -> Mapping[str, Instance]:
        if self._departures:
            cutoff = now() - self._keep_seconds
            if next(iter(self._departures.values())).at <= cutoff:
                self._keep_only(lambda left: left.at > cutoff)
        return self._instances

    async def _look_up(self, ids: list[str], revision: int) -> None:
        """Keep those of the departed instances that expired."""
        expired = {
            history.instance
            for start in range(0, len(ids), HISTORIES_MAX)
            for history in await self._histories(ids[start : start + HISTORIES_MAX])
            if _expired_while_serving(history, revision)
        }
        with self._lock:
            self._departures = {
                id: _Departure(left.instance, left.at, id in expired)
                for id, left in self._departures.items()
            }
            self._keep_only(lambda left: left.is_expired)
            self._lookup, self._wait_until = None, 0.0
        if self._instances is not self._registered and not self._has_warned:
            self._has_warned = True
            _log.warning(
                "the last serving instances of service %r have expired: calling them for up to "
                "%g s while they accept connections; check their link to the cluster",
                self._service,
                self._keep_seconds,
            )

    async def _histories(self, ids: list[str]) -> list[InstanceHistory]:
        """Read histories; none if the cluster refuses, as old releases do."""
        backoff = doubling(RETRY_SECONDS, RETRY_SECONDS_MAX)
        while self._departures:
            try:
                return (await self._read_history(ids)).instances
            except CoordinatorError as error:
                if not error.retryable:
                    _log.info("the history of service %r is unavailable: %s", self._service, error)
                    break
            await backoff.sleep()
        return []

    def _pick_if_known(self, tried: Mapping[str, str]) -> Pick | None:
        with self._lock:
            return None if now() < self._wait_until else self._pick_again(tried)

    def _record_unreachable(self, instance: Instance) -> None:
        with self._lock:
            if instance.instance in self._departures:
                self._keep_only(lambda left: left.instance is not instance)

    def _snapshot(self) -> Picker:
        picker = ExpiryPicker(
            self._service,
            self._read_history,
            self._keep_seconds,
            zone=self._zone,
            tags=self._tags,
            version=self._version,
        )
        picker._registered = self._registered
        picker._departures = self._departures
        picker._instances = self._instances
        return picker
