"""What a client's instances and its owners of parts know about each other.

The status of the instances tells a share when to hand its parts over. In the other direction, the
instances announce the parts and terms that accept requests. All of it runs in the event loop.
"""

from __future__ import annotations

import os
from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

from ..errors import InvalidRequest
from ..protocol._owners import entries_of
from ..protocol.services import CRITICAL, DRAINING, MAINTENANCE
from . import port_reservations

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from ..protocol.services import Instance

SERVICE_VARIABLE: Final = "COORD_SERVICE"
"""Names the service that the parent process, ``coordctl run``, registers for this one."""
UNDER_PARENT: Final = (
    "serve() needs the application to register itself, so that it can announce what it serves: "
    "start its server without coordctl, and with one worker"
)
SEVERAL_WORKERS: Final = (
    "serve() needs one process for each instance, because a call cannot be steered to one of "
    "several workers: run one worker on each port"
)
HOST_DRAINING: Final = "host draining"
"""The status of an instance whose host must release everything, even without a successor."""


def status_for_parts(instance: Instance) -> str:
    """Return an instance's status; a process's own maintenance counts only as a failed check.

    A loop may use it to stay out of traffic while it loads its parts, or until it has some.
    """
    sources = instance.sources
    if sources is not None and sources.host:
        return HOST_DRAINING
    if sources is None or sources.process != MAINTENANCE:
        return instance.status
    return sources.operator if sources.operator in (DRAINING, MAINTENANCE) else CRITICAL


@dataclass
class Claim:
    """The parts of some shards that accept requests, or the term of an election.

    Attributes:
        parts: How many parts there are in all.
        grants: The grants, by the number of their part.
        bitmap: The same numbers, as bits.
        reservations: What keeps other processes from serving it on each of the client's ports.
    """

    parts: int = 1
    grants: dict[int, Any] = field(default_factory=dict)
    bitmap: int = 0
    reservations: dict[str, Any] = field(default_factory=dict)


class OwnInstances:
    """The instances of one client.

    Attributes:
        claims: What accepts requests, by the name of its claim.
        on_status: Called after an instance's status has changed.
        on_claims: Called after `claims` has changed.
        is_leaving: Whether a web application has begun to shut down.
    """

    def __init__(self) -> None:
        self.claims: dict[str, Claim] = defaultdict(Claim)
        self.on_status: set[Callable[[], object]] = set()
        self.on_claims: set[Callable[[], object]] = set()
        self.is_leaving = False
        self._ports: WeakKeyDictionary[object, str] = WeakKeyDictionary()
        self._statuses: WeakKeyDictionary[object, str] = WeakKeyDictionary()

    def report(self, source: object, status: str) -> None:
        """Record the status with which an instance is listed; empty if it is not."""
        if self.status_of(source) != status:
            self._statuses[source] = status
            _call_all(self.on_status)

    def status_of(self, source: object | None) -> str:
        """Return what was last reported for an instance."""
        return "" if source is None else self._statuses.get(source, "")

    def leave(self) -> None:
        """Count as draining for good."""
        self.is_leaving = True
        _call_all(self.on_status)

    def are_all(self, statuses: Collection[str]) -> bool:
        """Return whether there are instances, and each has one of these statuses."""
        listed = [status for status in self._statuses.values() if status]
        return bool(listed) and all(status in statuses for status in listed)

    def check_can_announce(self) -> None:
        """Raise `InvalidRequest` if the only registration is that of the parent process."""
        if os.environ.get(SERVICE_VARIABLE) and not self.on_claims:
            raise InvalidRequest(UNDER_PARENT)

    def add_port(self, source: object, port: str) -> None:
        """Record an instance's port, and stop serving what another process serves there."""
        self._ports[source] = port
        for name, claim in list(self.claims.items()):
            try:
                self._reserve_ports(name, claim)
            except InvalidRequest as refusal:
                for gate in list(claim.grants.values()):
                    gate.refuse(refusal)

    def remove(self, source: object) -> None:
        """Forget an instance that has deregistered."""
        self._ports.pop(source, None)
        self.report(source, "")

    def _reserve_ports(self, name: str, claim: Claim) -> None:
        for port in self._ports.values():
            if port not in claim.reservations:
                try:
                    claim.reservations[port] = port_reservations.reserve(f"{port} {name}")
                except FileExistsError:
                    raise InvalidRequest(f"{SEVERAL_WORKERS}; another one has {port}") from None

    def serve(self, name: str, parts: int, number: int, grant: object) -> None:
        """Begin to accept requests for a part.

        Raises:
            InvalidRequest: Another process serves that claim on the same port.
        """
        claim = self.claims[name]
        claim.parts, claim.grants[number] = parts, grant
        claim.bitmap |= 1 << number
        self._reserve_ports(name, claim)
        _call_all(self.on_claims)

    def withdraw(self, name: str, number: int, grant: object) -> None:
        """Accept no more requests for a part, unless another grant serves it by now."""
        claim = self.claims.get(name)
        if claim is not None and claim.grants.get(number) is grant:
            del claim.grants[number]
            claim.bitmap ^= 1 << number
            if not claim.grants:
                for reservation in self.claims.pop(name).reservations.values():
                    port_reservations.release(reservation)
            _call_all(self.on_claims)

    def metadata(self) -> dict[str, str]:
        """Return the entries that announce all claims."""
        entries: dict[str, str] = {}
        for name, claim in self.claims.items():
            entries |= entries_of(name, claim.parts, claim.bitmap)
        return entries


def _call_all(listeners: set[Callable[[], object]]) -> None:
    for listener in list(listeners):
        listener()
