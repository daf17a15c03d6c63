"""What a client's instances and its owners of parts know about each other.

The status of the instances tells a share when to hand its parts over. In the other direction, the
instances announce the parts and terms that accept requests. All of it runs in the event loop.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from ..protocol._owners import entries_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection


@dataclass
class Claim:
    """The parts of some shards that accept requests, or the term of an election.

    Attributes:
        parts: How many parts there are in all.
        grants: The grants, by the number of their part.
        bitmap: The same numbers, as bits.
    """

    parts: int = 1
    grants: dict[int, Any] = field(default_factory=dict)
    bitmap: int = 0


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

    def serve(self, name: str, parts: int, number: int, grant: object) -> None:
        """Begin to accept requests for a part."""
        claim = self.claims[name]
        claim.parts, claim.grants[number] = parts, grant
        claim.bitmap |= 1 << number
        _call_all(self.on_claims)

    def withdraw(self, name: str, number: int, grant: object) -> None:
        """Accept no more requests for a part, unless another grant serves it by now."""
        claim = self.claims.get(name)
        if claim is not None and claim.grants.get(number) is grant:
            del claim.grants[number]
            claim.bitmap ^= 1 << number
            if not claim.grants:
                del self.claims[name]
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
