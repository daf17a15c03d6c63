"""Count the holders and waiters of grants, and measure waiting times."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.api.totals.tally import Named, NamedTally
from coordinator.metrics import Histogram
from coordinator.state.keyspace.ordered import OrderedKeys
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue


class _GrantHead(Struct, array_like=True, gc=False):
    """The leading fields that holder and waiter records share."""

    owner: str
    ticket: str
    since_ms: int


decode_head = msgspec.msgpack.Decoder(_GrantHead).decode
WAIT_BOUNDS: Final = (0.01, 0.1, 1.0, 10.0, 60.0, 600.0, 3600.0)
"""Histogram buckets for waiting times, in seconds."""
_STAMP_BYTES: Final = 8
_ORDER_BYTES: Final = 9
"""The length of the queue position at the end of a waiter's key."""


class GrantTally(NamedTally):
    """Counts holders and waiters of the grants of a domain; see `coordinator.state.grants.queue`.

    Args:
        domain: The domain.
        has_queues: Whether to count waiters; False where they are only idle workers.

    Attributes:
        waits: The waiting times of the waiters that were granted.
        given_up: How many waiters left a queue without a grant.
    """

    unit = "waiters"

    def __init__(self, domain: str, *, has_queues: bool = True) -> None:
        self.domain = domain
        self.kinds = ("holder", "waiter") if has_queues else ("holder",)
        self.waits = Histogram(WAIT_BOUNDS)
        self.given_up = 0
        self._sets: dict[str, OrderedKeys] = {}
        """The keys of holders and of waiters, ordered by create revision."""
        self._queues: Counter[bytes] = Counter()
        self._left: list[KeyValue] = []
        self._granted: list[KeyValue] = []
        self.clear()

    def clear(self) -> None:
        """Forget all holders and waiters."""
        self._sets = {kind: OrderedKeys() for kind in self.kinds}
        self._queues.clear()

    def add(self, kind: str, record: KeyValue) -> None:
        """Count a holder or waiter; a record without a session is a placeholder, and is ignored."""
        if record.lease:
            self._sets[kind].insert(_stamped(record))
            if kind == "waiter":
                self._queues[record.key[:-_ORDER_BYTES]] += 1

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a holder or waiter that was added or removed."""
        was_there = before is not None and before.lease
        is_there = after is not None and after.lease
        if before is not None and was_there and not is_there:
            self._remove(kind, before)
        elif after is not None and is_there and not was_there:
            self.add(kind, after)
            if kind == "holder":
                self._granted.append(after)

    def _remove(self, kind: str, record: KeyValue) -> None:
        self._sets[kind].remove(_stamped(record))
        if kind == "waiter":
            self._left.append(record)
            queue = record.key[:-_ORDER_BYTES]
            self._queues[queue] -= 1
            if not self._queues[queue]:
                del self._queues[queue]

    def end_revision(self) -> None:
        """Record the waiting times of this revision's grants, and count the abandoned waits."""
        granted, self._granted = self._granted, []
        left, self._left = self._left, []
        if not left:
            for _ in granted:
                self.waits.observe(0.0)
            return
        waited = {}
        for record in left:
            waiter = decode_head(record.value)
            waited[record.lease, waiter.ticket] = waiter.since_ms
        served = set()
        for record in granted:
            holder = decode_head(record.value)
            ticket = record.lease, holder.ticket
            since_ms = waited.get(ticket, holder.since_ms)
            self.waits.observe(max(0, holder.since_ms - since_ms) / 1000)
            served.add(ticket)
        self.given_up += len(waited.keys() - served)

    def count(self, kind: str) -> int:
        """Return the number of records of a kind."""
        return len(self._sets.get(kind, ()))

    def first(self, kind: str) -> bytes | None:
        """Return the key of the oldest record of a kind."""
        stamped = next(iter(self._sets.get(kind, ())), None)
        return None if stamped is None else stamped[_STAMP_BYTES:]

    def last(self, kind: str) -> bytes | None:
        """Return the key of the newest record of a kind."""
        keys = self._sets.get(kind)
        return keys.last(b"", None, 1)[0][_STAMP_BYTES:] if keys else None

    def largest(self, count: int) -> list[Named]:
        """Return the longest queues."""
        return [(*name_of(key), length) for key, length in self._queues.most_common(count)]


def name_of(key: bytes) -> tuple[str, str]:
    """Return the namespace and name in a system key, or in a prefix of one."""
    namespace, _, _, name, *_ = systemkey.unpack(key)
    return str(namespace), str(name)


def _stamped(record: KeyValue) -> bytes:
    return record.create_revision.to_bytes(_STAMP_BYTES, "big") + record.key
