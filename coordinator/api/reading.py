"""Read the keyspace for queries, now or at a past revision, without blocking the event loop."""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar

from coordinator.state.domain import ListableRecords
from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.keyspace.leases import LeaseTable
from coordinator.state.keyspace.pinned import PinnedSpace
from coordinator.state.keyspace.ranges import (
    PendingRange,
    Steps,
    past_steps,
    pinned_steps,
    wants_last,
)
from coordinator.state.keyspace.records import SYSTEM, upper_bound
from coordinator.state.keyspace.selection import wanted
from coordinator_sdk.protocol.kv import KeyValue, Range, RangeResult

if TYPE_CHECKING:
    from coordinator.node.node import Node

CHUNK_RECORDS: Final = 100
"""Records in one chunk; a listing processes one chunk per step."""
RECORDS_AT_ONCE: Final = 500
"""A read of up to this many records is answered without yielding to the event loop."""
RECORDS_PER_TURN: Final = 400
LARGE_KEYS: Final = 2500
"""A range that scans more keys is read in turns with other requests."""
CHUNKS_PER_TURN: Final = 4
"""How many chunks of a range are read in one turn."""

OutcomeT = TypeVar("OutcomeT")
KeyRange = tuple[bytes, bytes]


class View(ListableRecords, Protocol):
    """The records of the system keyspace at one revision."""

    revision: int
    records_read: int

    def lease_keys(self, lease: int) -> list[bytes]:
        """Return the keys of the records attached to a lease, in order."""

    def is_current(self, ranges: Sequence[KeyRange]) -> bool:
        """Return whether the records in these ranges are still current."""


class NowView:
    """A view of the published state; valid only until the event loop's next turn.

    While an entry is half applied (``keyspace.open.changed``), the stores are ahead of that state,
    and reads take a slower path.

    Attributes:
        revision: The revision of the state.
        records_read: How many records have been read through this view.
    """

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self.revision = keyspace.revision
        self.records_read = 0

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""
        self.records_read += 1
        return self._keyspace.get(SYSTEM, key)

    def scan(
        self, start: bytes, end: bytes, limit: int = 0, reverse: bool = False
    ) -> list[KeyValue]:
        """Read the records with start <= key < end; ``limit`` 0 means all."""
        if start >= end:
            return []
        space = self._keyspace.published(SYSTEM)
        limit = limit or space.count(start, end)
        read = space.last if reverse else space.first
        records = read(start, end, limit) if limit else []
        self.records_read += len(records)
        return records

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        """Yield the records with start <= key < end in chunks."""
        if start >= end:
            return
        keyspace = self._keyspace
        if keyspace.open is None or not keyspace.open.changed:
            store = keyspace.stores[SYSTEM]
            live = store.live
            for names in store.live_chunks(start, end, CHUNK_RECORDS):
                self.records_read += len(names)
                yield [live[name] for name in names]
        else:
            for records in keyspace.record_chunks(SYSTEM, start, end):
                self.records_read += len(records)
                yield records

    def count(self, start: bytes, end: bytes) -> int:
        """Count the records with start <= key < end."""
        if start >= end:
            return 0
        self.records_read += 1
        return self._keyspace.published(SYSTEM).count(start, end)

    def lease_keys(self, lease: int) -> list[bytes]:
        """Return the keys of the records attached to a lease, in order."""
        return self._keyspace.lease_keys(lease, SYSTEM)

    def is_current(self, ranges: Sequence[KeyRange]) -> bool:
        """Return whether the records in these ranges are still current."""
        return True

    @property
    def leases(self) -> LeaseTable:
        """The current leases."""
        return self._keyspace.leases


class PinnedView(NowView):
    """A view pinned to the revision at which it was created; it stays valid across turns.

    `in_turns` creates and closes it.
    """

    def __init__(self, keyspace: Keyspace) -> None:
        super().__init__(keyspace)
        self.space = PinnedSpace(keyspace, SYSTEM)

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""
        self.records_read += 1
        return self.space.get(key)

    def scan(
        self, start: bytes, end: bytes, limit: int = 0, reverse: bool = False
    ) -> list[KeyValue]:
        """Read the records with start <= key < end; ``limit`` 0 means all."""
        if start >= end:
            return []
        if limit:
            read = self.space.last if reverse else self.space.first
            records = read(start, end, limit)
        else:
            records = list(chain.from_iterable(self.space.chunks(start, end, CHUNK_RECORDS)))
            if reverse:
                records.reverse()
        self.records_read += len(records)
        return records

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        """Yield the records with start <= key < end in chunks."""
        if start < end:
            for records in self.space.chunks(start, end, CHUNK_RECORDS):
                self.records_read += len(records) or CHUNK_RECORDS
                yield records

    def count(self, start: bytes, end: bytes) -> int:
        """Count the records with start <= key < end."""
        self.records_read += 1
        return self.space.count(start, end) if start < end else 0

    def lease_keys(self, lease: int) -> list[bytes]:
        """Return the keys of the records attached to a lease, in order."""
        return self.space.lease_keys(lease)

    def is_current(self, ranges: Sequence[KeyRange]) -> bool:
        """Return whether the records in these ranges are current; only valid right after a step."""
        return not any(self.space.has_changed(start, end) for start, end in ranges if start < end)


def at_once(node: Node, begin: Callable[[View], Steps[OutcomeT]]) -> tuple[int, OutcomeT] | None:
    """Read the published state in this turn, unless that needs `RECORDS_AT_ONCE` records or more.

    Args:
        node: The member.
        begin: Given the view, returns the steps of the read. One step reads at most one chunk of
            `View.chunks`, plus the records that belong to it.

    Returns:
        The revision and the result; None if it has to be read `in_turns`.
    """
    view = NowView(node.keyspace)
    outcome = _run_steps(begin(view), view, RECORDS_AT_ONCE)
    return None if outcome is None else (view.revision, outcome)


async def in_turns(node: Node, begin: Callable[[View], Steps[OutcomeT]]) -> tuple[int, OutcomeT]:
    """Read any amount of the state at the current revision, in turns with other requests."""
    async with node.turns:
        view = PinnedView(node.keyspace)
        with closing(view.space):
            await pause(node, view.space)
            steps = begin(view)
            while (outcome := _run_steps(steps, view, RECORDS_PER_TURN)) is None:
                await pause(node, view.space)
            return view.revision, outcome


async def read_long(node: Node, begin: Callable[[View], Steps[OutcomeT]]) -> OutcomeT:
    """Read the published state `at_once` if possible, else `in_turns`; return the result."""
    return (at_once(node, begin) or await in_turns(node, begin))[1]


async def in_steps(node: Node, view: View, steps: Steps[OutcomeT]) -> OutcomeT:
    """Run the steps of a read of a past revision, in turns with other requests."""
    while (outcome := _run_steps(steps, view, RECORDS_PER_TURN)) is None:
        await node.turns.next()
    return outcome


def _run_steps(steps: Steps[OutcomeT], view: View, most: int) -> OutcomeT | None:
    """Run steps until ``most`` records were read; return the result, or None if unfinished."""
    limit = view.records_read + most
    while view.records_read < limit:
        if (outcome := advance(steps, 1)) is not None:
            return outcome
    return None


def joined(batches: Iterator[list[OutcomeT]]) -> Steps[list[OutcomeT]]:
    """Concatenate batches into one list, one batch per step."""
    items: list[OutcomeT] = []
    for batch in batches:
        items += batch
        yield
    return items


async def pause(node: Node, space: PinnedSpace) -> None:
    """Yield to other requests, then wait until the pinned state can be read again."""
    await node.turns.next()
    while not space.catch_up():
        await node.turns.next()


class PastView:
    """A view of records that were loaded from a past revision."""

    def __init__(self, revision: int, records: dict[bytes, KeyValue]) -> None:
        self.revision = revision
        self.records_read = 0
        self._keys = sorted(records)
        self._records = [records[key] for key in self._keys]

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""
        self.records_read += 1
        at = bisect_left(self._keys, key)
        return self._records[at] if self._keys[at : at + 1] == [key] else None

    def scan(
        self, start: bytes, end: bytes, limit: int = 0, reverse: bool = False
    ) -> list[KeyValue]:
        """Read the records with start <= key < end; ``limit`` 0 means all."""
        records = self._records[bisect_left(self._keys, start) : bisect_left(self._keys, end)]
        if reverse:
            records.reverse()
        if limit:
            del records[limit:]
        self.records_read += len(records)
        return records

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        """Yield the records with start <= key < end in chunks."""
        last = bisect_left(self._keys, end)
        for at in range(bisect_left(self._keys, start), last, CHUNK_RECORDS):
            records = self._records[at : min(at + CHUNK_RECORDS, last)]
            self.records_read += len(records)
            yield records

    def count(self, start: bytes, end: bytes) -> int:
        """Count the records with start <= key < end."""
        return max(0, bisect_left(self._keys, end) - bisect_left(self._keys, start))

    def lease_keys(self, lease: int) -> list[bytes]:
        """Return the keys of the records that were attached to a lease, in order."""
        return [record.key for record in self._records if record.lease == lease]

    def is_current(self, ranges: Sequence[KeyRange]) -> bool:
        """Return False: a past view can't tell whether its records are still current."""
        return False


async def filled(node: Node, result: RangeResult | PendingRange) -> RangeResult:
    """Complete a range's result with the old values that have to be read from disk.

    Raises:
        Compacted: The values have been compacted meanwhile.
    """
    if isinstance(result, RangeResult):
        return result
    values = await node.old_values([position[1:] for position in result.missing])
    return result.fill(values, node.keyspace.compact_revision)


async def past_view(node: Node, ranges: list[KeyRange], revision: int) -> PastView:
    """Load the system records in these ranges as they were at a revision.

    Raises:
        Compacted: The revision is compacted.
        FutureRevision: The revision does not exist yet.
    """
    records: dict[bytes, KeyValue] = {}
    for start, end in ranges:
        if start < end:
            op = Range(start, end, revision=revision, space=SYSTEM)
            records.update((record.key, record) for record in (await read_range(node, op)).kvs)
    return PastView(revision, records)


def is_large_range(keyspace: Keyspace, op: Range) -> bool:
    """Return whether a range scans so many keys that it has to be read in turns."""
    if not op.range_end:
        return False
    store, upper = keyspace.stores[op.space], upper_bound(op.range_end)
    is_present = op.revision in (0, keyspace.revision)
    if is_present and (keyspace.open is None or not keyspace.open.changed):
        if op.count_only or 0 < wanted(op) <= LARGE_KEYS or wants_last(op):
            return False
        return store.count(op.key, upper) > LARGE_KEYS
    return store.count_all(op.key, upper) > LARGE_KEYS


async def read_range(node: Node, op: Range) -> RangeResult:
    """Read a range of any size, in turns with other requests.

    Raises:
        Compacted: The requested revision is compacted.
        FutureRevision: The requested revision does not exist yet.
    """
    if not is_large_range(node.keyspace, op):
        return await filled(node, node.keyspace.range(op))
    async with node.turns:
        # Others may have written, and compacted, while this waited for its turn.
        if op.revision in (0, node.keyspace.revision):
            return await _read_present(node, op)
        return await _read_past(node, op)


async def _read_present(node: Node, op: Range) -> RangeResult:
    with closing(PinnedSpace(node.keyspace, op.space)) as space:
        await pause(node, space)
        steps = pinned_steps(space, op)
        while (result := advance(steps, CHUNKS_PER_TURN)) is None:
            await pause(node, space)
        return result


async def _read_past(node: Node, op: Range) -> RangeResult:
    keyspace = node.keyspace
    keyspace.check_readable(op.revision)
    store = keyspace.stores[op.space]
    past = past_steps(store, op, op.revision, keyspace.revision, keyspace.resolve)
    while (part := advance(past, CHUNKS_PER_TURN)) is None:
        await node.turns.next()
        keyspace.check_readable(op.revision)
    return await filled(node, part)


def advance(steps: Steps[OutcomeT], count: int) -> OutcomeT | None:
    """Run up to ``count`` steps; return the result if they were the last, else None."""
    try:
        for _ in range(count):
            next(steps)
    except StopIteration as done:
        outcome: OutcomeT = done.value
        return outcome
    return None


async def lease_times(node: Node, leases: list[int]) -> list[int]:
    """Ask the leader for the remaining milliseconds of leases; -1 for one that does not exist.

    Raises:
        CoordinatorError: No leader has answered.
    """
    answer: asyncio.Future[list[int]] = asyncio.get_running_loop().create_future()
    node.read_lease_times(leases, partial(resolve, answer))
    return await answer


async def fresh(node: Node, *, serializable: bool = False) -> None:
    """Wait until this member has applied every change that was acknowledged before the call.

    Args:
        node: The member.
        serializable: Whether the state that it has already applied is enough.

    Raises:
        CoordinatorError: No leader has confirmed the read index.
    """
    confirmed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    node.read(partial(resolve, confirmed), serializable=serializable)
    await confirmed


def resolve(future: asyncio.Future[Any], outcome: object) -> None:
    """Complete a future with the result or error of a callback, unless it was cancelled."""
    if future.done():
        return
    if isinstance(outcome, Exception):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)
