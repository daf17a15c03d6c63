"""Ranges over one space, now or at a past revision: limit, count, filters, order.

Pure. The rules are etcd's, including one that surprises: ``count`` counts every key of the range,
whatever the filters and the limit. Ordering and limits are in
`coordinator.state.keyspace.selection`.

Everything is a generator that pauses between chunks of keys, so that a large range inside a large
entry can be driven in slices; `drain` runs one to its end.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator_sdk.protocol.kv import KeyValue, Range, RangeResult, SortOrder, SortTarget

from . import refusals
from .records import RowPosition, Version, record_of, upper_bound
from .selection import Selection, finish, is_filtered, wanted, with_value

if TYPE_CHECKING:
    from .pinned import PinnedSpace
    from .space import Space

CHUNK_KEYS: Final = 500
"""How many keys are handled between two pauses."""

Resolve = Callable[[Version], KeyValue | None]
"""Finds the record of a superseded version in memory; None if only the state database has it."""

Outcome = TypeVar("Outcome")
Steps = Generator[None, None, Outcome]
"""Work in slices: every ``next`` does one, the return value is the outcome."""

_DESCEND: Final = int(SortOrder.DESCEND)
_KEY: Final = int(SortTarget.KEY)
_VALUE: Final = int(SortTarget.VALUE)


def drain(steps: Steps[Outcome]) -> Outcome:
    """Run a generator of slices to its end, without pauses."""
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            outcome: Outcome = stop.value
            return outcome


@dataclass(slots=True, eq=False)
class PendingRange:
    """A historical range that still needs values from the state database.

    Attributes:
        result: The answer; complete only after `fill`.
        missing: (position in ``result.kvs``, mod_revision, sub) of every value to fetch.
    """

    result: RangeResult
    missing: list[tuple[int, int, int]]
    _finish: Range | None
    """Set if the answer can be sorted and limited only once the values are there."""

    def fill(self, values: Sequence[bytes | None], compact_revision: int = 0) -> RangeResult:
        """Fill in the fetched values, in the order of `missing`.

        Args:
            values: One value for each missing one; None where the database no longer has it.
            compact_revision: The compact revision by now, for the error.

        Returns:
            ``result``, changed in place.

        Raises:
            Compacted: A value is gone, because compaction overtook the fetch.
        """
        kvs = self.result.kvs
        for (position, _, _), value in zip(self.missing, values, strict=True):
            if value is None:
                raise refusals.compacted(compact_revision)
            kvs[position] = with_value(kvs[position], value)
        self.missing = []
        if self._finish is not None:
            self.result.kvs, self.result.more = finish(self._finish, kvs)
            self._finish = None
        return self.result


def current_steps(store: Space, op: Range, revision: int) -> Steps[RangeResult]:
    """Answer a range from the live records.

    Args:
        store: The space.
        op: The range; its own revision is ignored.
        revision: The revision that the answer states.

    Yields:
        Nothing, between chunks of keys.

    Returns:
        The answer.
    """
    if not op.range_end:
        record = store.live.get(op.key)
        kvs = [] if record is None else [record]
        count = len(kvs)
    else:
        upper = upper_bound(op.range_end)
        count = store.count(op.key, upper)
        kvs = []
        if wants_last(op):
            kvs = store.last(op.key, upper, op.limit + 1)
        elif not op.count_only:
            want = wanted(op)
            take = store.live.__getitem__
            size = min(want, CHUNK_KEYS) if want else CHUNK_KEYS
            for names in store.live_chunks(op.key, upper, size):
                kvs.extend(map(take, names))
                if want and len(kvs) >= want:
                    del kvs[want:]
                    break
                yield
    if op.count_only:
        return RangeResult(revision, [], False, count)
    kvs, more = finish(op, kvs)
    return RangeResult(revision, kvs, more, count)


def wants_last(op: Range) -> bool:
    """Whether a range asks for its last keys, which are found without walking it."""
    return (
        0 < op.limit <= CHUNK_KEYS
        and op.sort_order == _DESCEND
        and op.sort_target == _KEY
        and not is_filtered(op)
        and not op.count_only
    )


def pinned_steps(view: PinnedSpace, op: Range) -> Steps[RangeResult]:
    """Answer a large range at a pinned revision; entries may be applied during the pauses.

    Args:
        view: The pinned space. The caller lets it catch up first, and after every pause.
        op: The range; its own revision is ignored.

    Yields:
        Nothing, between chunks of keys.

    Returns:
        The answer.
    """
    upper = upper_bound(op.range_end)
    count = view.count(op.key, upper)
    if op.count_only:
        return RangeResult(view.revision, [], False, count)
    selection = Selection(op)
    if wants_last(op):
        selection.add(view.last(op.key, upper, op.limit + 1)[::-1])
    else:
        for records in view.chunks(op.key, upper):
            selection.add(records)
            if selection.is_complete:
                break
            yield
    kvs, more = yield from selection.finish_steps()
    return RangeResult(view.revision, kvs, more, count)


def past_steps(
    store: Space, op: Range, at: int, revision: int, resolve: Resolve
) -> Steps[RangeResult | PendingRange]:
    """Answer a range as it was at a past revision, which must not be compacted.

    Args:
        store: The space.
        op: The range.
        at: The revision to read.
        revision: The revision that the answer states.
        resolve: Finds old records in memory.

    Yields:
        Nothing, between chunks of keys.

    Returns:
        The answer, or the answer without the values that are not in memory.
    """
    want = wanted(op) or -1  # -1: no limit.
    kvs: list[KeyValue] = []
    unresolved: dict[bytes, RowPosition] = {}
    count = 0
    upper = upper_bound(op.range_end)
    chunks = store.all_chunks(op.key, upper, CHUNK_KEYS) if op.range_end else [[op.key]]
    for names in chunks:
        for name in names:
            stored = store.find_at(name, at)
            if stored is None:
                continue
            count += 1
            if op.count_only or len(kvs) == want:
                continue
            if isinstance(stored, Version):
                record = resolve(stored)
                if record is None:
                    record = record_of(stored, b"")
                    unresolved[name] = (stored.mod_revision, stored.sub)
                kvs.append(record)
            else:
                kvs.append(stored)
        yield
    if op.count_only:
        return RangeResult(revision, [], False, count)
    if unresolved and op.sort_target == _VALUE:
        result = RangeResult(revision, kvs, False, count)
        return PendingRange(result, _missing(kvs, unresolved), op)
    kvs, more = finish(op, kvs)
    result = RangeResult(revision, kvs, more, count)
    missing = _missing(kvs, unresolved) if unresolved and not op.keys_only else []
    return PendingRange(result, missing, None) if missing else result


def _missing(
    kvs: list[KeyValue], unresolved: dict[bytes, RowPosition]
) -> list[tuple[int, int, int]]:
    return [
        (position, *unresolved[kv.key]) for position, kv in enumerate(kvs) if kv.key in unresolved
    ]
