"""Sums up records, or their changes, by owner. Pure.

Long lists are summed in runs of keys with the same owner, without a step of the interpreter for
each record.
"""

from __future__ import annotations

from bisect import bisect_left
from itertools import compress
from operator import attrgetter, itemgetter, not_
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.state.keyspace.records import OVERHEAD_BYTES, SYSTEM, USER
from coordinator.state.quotas import records
from coordinator.state.quotas.accounts import Counter

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.keyspace.records import Events
    from coordinator.state.keyspace.space import Space
    from coordinator.state.quotas.owners import KeyOwners, Owner, RecordOwners
    from coordinator_sdk.protocol.kv import KeyValue

BULK_EVENTS_MIN: Final = 8
"""Fewer events than this are faster to sum one by one."""
RECORDS_PER_STEP: Final = 500

_key, _value, _version = attrgetter("key"), attrgetter("value"), attrgetter("version")
_new, _old = attrgetter("kv"), attrgetter("prev_kv")
_space, _event = itemgetter(0), itemgetter(1)
_QUOTAS: Final = records.ALL[0]


class Transfer(NamedTuple):
    """A change of one prefix: the owners of keys after it, and what moves between owners."""

    key_owners: KeyOwners
    ledger: Ledger


class Ledger:
    """Amounts by owner.

    Attributes:
        amounts: The sum of each owner.
        quota_keys: The keys of the quota records among the changes.
        transfer: What was worked out in advance for a change of a prefix.
    """

    __slots__ = ("_find", "_seen", "amounts", "quota_keys", "transfer")

    def __init__(self, keys: KeyOwners, system: RecordOwners) -> None:
        self._find = {USER: keys.find, SYSTEM: system.find}
        self._seen = 0
        self.amounts: dict[Owner, Counter] = {}
        self.quota_keys: dict[bytes, None] = {}
        self.transfer: Transfer | None = None

    def follow(self, events: Events, most: int | None = None) -> None:
        """Add those changes of an entry that were made since the last call, up to ``most``."""
        events = events[self._seen : None if most is None else self._seen + most]
        self._seen += len(events)
        if len(events) >= BULK_EVENTS_MIN:
            self._add_mixed(events)
            return
        for space, event in events:
            new = event.kv
            owner, _ = self._find[space](new.key)
            if owner is not None:
                if new.version:
                    self._add_run(owner, (new,), 1)
                if event.prev_kv is not None:
                    self._add_run(owner, (event.prev_kv,), -1)
            elif space == SYSTEM and new.key.startswith(_QUOTAS):
                self.quota_keys[new.key] = None

    def follow_steps(self, events: Events) -> Steps[None]:
        """Like `follow`, in slices."""
        while self._seen < len(events):
            self.follow(events, RECORDS_PER_STEP)
            yield

    def _add_mixed(self, events: Events) -> None:
        is_system = list(map(_space, events))  # USER is 0, and SYSTEM is 1.
        for space, wanted in ((USER, map(not_, is_system)), (SYSTEM, is_system)):
            if changes := list(compress(map(_event, events), wanted)):
                self.add_sorted(space, sorted(filter(_version, map(_new, changes)), key=_key), 1)
                self.add_sorted(space, sorted(filter(None, map(_old, changes)), key=_key), -1)

    def add_sorted(self, space: int, stored: Sequence[KeyValue], sign: int = 1) -> None:
        """Add records that are in key order; with the sign -1, subtract them."""
        start, find = 0, self._find[space]
        while start < len(stored):
            key = stored[start].key
            owner, bound = find(key)
            end = len(stored) if bound is None else bisect_left(stored, bound, start + 1, key=_key)
            if owner is not None:
                self._add_run(owner, stored[start:end], sign)
            elif space == SYSTEM and key.startswith(_QUOTAS):
                self.quota_keys |= dict.fromkeys(map(_key, stored[start:end]))
            start = end

    def _add_run(self, owner: Owner, run: Sequence[KeyValue], sign: int) -> None:
        amount = self.amount_of(owner)
        kind = owner.kind
        if kind.measure is not None:
            for record in run:
                size = len(record.key) + len(record.value) + OVERHEAD_BYTES
                try:
                    counted = kind.measure(record)
                except Exception:  # A record that can't be read must still be removable.
                    counted = size
                amount.bytes += sign * counted
                amount.objects += sign * (kind.is_object and counted > 0)
                amount.overhead_bytes += sign * max(0, size - counted)
            return
        size = sum(map(len, map(_key, run))) + sum(map(len, map(_value, run)))
        size += OVERHEAD_BYTES * len(run)
        if kind.is_counted:
            amount.bytes += sign * size
            amount.objects += sign * kind.is_object * len(run)
        else:
            amount.overhead_bytes += sign * size

    def amount_of(self, owner: Owner) -> Counter:
        """Return the sum of an owner."""
        amount = self.amounts.get(owner)
        if amount is None:
            amount = self.amounts[owner] = Counter()
        return amount

    def merge(self, other: Ledger) -> None:
        """Add the amounts of another ledger."""
        for owner, amount in other.amounts.items():
            self.amount_of(owner).add(amount)


def chunks(store: Space, start: bytes, end: bytes | None) -> Iterator[list[KeyValue]]:
    """Yield the live records of a range, in key order, as many at a time as one step sums up."""
    for names in store.live_chunks(start, end, RECORDS_PER_STEP):
        yield list(map(store.live.__getitem__, names))
