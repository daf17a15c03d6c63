"""Bounds the keys that one transaction scans, and the bytes that it returns.

Every member applies a transaction, and all later writes wait for it. The limit on operations does
not bound that work, because each of them may read the whole keyspace, and nesting multiplies them.
Both limits grow with the stored data, so that only ranges that overlap many times exceed them.

The check runs before a transaction is proposed and, from format 6 on, again when it is applied,
because the data may have grown in between. The second check must be the same on all members, so
changing what it counts needs a new format.
"""

from __future__ import annotations

from bisect import bisect_left
from heapq import nlargest
from itertools import accumulate, chain, pairwise
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import Delete, KeyValue, Put, Range, SortTarget, Txn

from .execute import walk
from .key_ranges import KeyRanges
from .ranges import CHUNK_KEYS, wants_last
from .records import USER, upper_bound
from .selection import wanted
from .space import Space

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from coordinator_sdk.protocol.kv import Compare

    from .keyspace import Keyspace
    from .records import Version

SCANNED_KEYS_MAX: Final = 1_000_000
PASSES_MAX: Final = 3
"""In a larger keyspace, how often all keys may be scanned: to compare, read and delete them."""
RETURNED_BYTES_MAX: Final = 64 << 20
RETURNED_KEY_BYTES: Final = 512
"""What a returned key counts in addition to its bytes: the memory of its part of the response."""
BRANCHES: Final = 2
"""In a larger keyspace, how often all keys may be returned: once in each branch."""


class _OwnPuts:
    """The keys that a transaction writes; its later ranges see them too."""

    def __init__(self, puts: list[Put]) -> None:
        puts.sort(key=lambda put: put.key)
        self._keys = [put.key for put in puts]
        sizes = (RETURNED_KEY_BYTES + len(put.key) + len(put.value) for put in puts)
        self._sizes_before = [0, *accumulate(sizes)]

    def within(self, part: Compare | Range | Delete) -> tuple[int, int]:
        """Return how many of them lie in a range, and what they count when returned."""
        lower, upper = _bounds(part)
        first = bisect_left(self._keys, lower)
        end = len(self._keys) if upper is None else max(first, bisect_left(self._keys, upper))
        return end - first, self._sizes_before[end] - self._sizes_before[first]


def check_scan_limit(keyspace: Keyspace, txn: Txn, *, with_history: bool = True) -> None:
    """Refuse a transaction that, with all its branches, scans or returns too much.

    Args:
        keyspace: The state before the transaction.
        txn: The transaction.
        with_history: Whether deleted keys count as scanned. Their number depends on how far this
            member has swept its history, so they are left out when the transaction is applied.

    Raises:
        InvalidRequest: It names the limit.
    """
    puts: list[Put] = []
    scans: list[Compare | Range | Delete] = []
    reads: list[Range] = []
    deletes = KeyRanges()
    for op in walk(txn):
        if isinstance(op, Put):
            puts.append(op)
            continue
        if isinstance(op, Range):
            if 0 < op.revision < keyspace.compact_revision:
                continue  # The read is refused if its branch runs.
            reads += () if op.count_only else (op,)
        if isinstance(op, Delete):
            deletes.add(*_deleted_range(keyspace, op))
        scans += [each for each in (op.compare if isinstance(op, Txn) else (op,)) if each.range_end]
    # So few scans or reads can't exceed limits that grow with the data.
    if len(scans) <= PASSES_MAX and len(reads) <= BRANCHES:
        return
    own = _OwnPuts(puts)
    count = Space.count_all if with_history else Space.count
    stored = sum(count(store, b"", None) for store in keyspace.stores)
    scanned = sum(_keys_scanned(keyspace, part, own, deletes, count) for part in scans)
    if scanned > (limit := max(SCANNED_KEYS_MAX, PASSES_MAX * stored)):
        raise _refusal(f"its ranges cover {scanned:,} keys in total", limit)
    all_bytes = keyspace.live_bytes + RETURNED_KEY_BYTES * stored
    limit = max(RETURNED_BYTES_MAX, BRANCHES * all_bytes)
    # Summing up the keys would take longer than reading them, and cannot be done in slices.
    if _are_disjoint(reads) and all_bytes + sum(own.within(read)[1] for read in reads) <= limit:
        return
    returned = 0
    for read in reads if len(reads) > BRANCHES else ():
        returned += own.within(read)[1] + _bytes_read(keyspace.stores[read.space], read, deletes)
        if returned > limit:
            raise _refusal(f"its reads return over {returned:,} bytes in total", limit)


def _are_disjoint(reads: list[Range]) -> bool:
    """Return whether reads can only return live records, and each of them at most once."""
    if any(read.revision for read in reads):
        return False
    bounds = sorted(map(_bounds, reads), key=itemgetter(0))
    return all(upper is not None and upper <= lower for (_, upper), (lower, _) in pairwise(bounds))


def _keys_scanned(
    keyspace: Keyspace,
    part: Compare | Range | Delete,
    own: _OwnPuts,
    deletes: KeyRanges,
    count_past: Callable[[Space, bytes, bytes | None], int],
) -> int:
    written, _ = own.within(part)
    if not isinstance(part, Range):
        return written + keyspace.stores[USER].count(*_bounds(part))
    store = keyspace.stores[part.space]
    if part.revision:
        return written + count_past(store, *_bounds(part))
    if part.count_only:
        return 0
    count = written + store.count(*_bounds(part))
    return min(count, part.limit + 1) if _takes_an_end(part, deletes) else count


def _deleted_range(keyspace: Keyspace, delete: Delete) -> tuple[bytes, bytes]:
    """Return a deletion's range; one without an upper bound ends after the last stored key."""
    lower, upper = _bounds(delete)
    if upper is None:
        last = keyspace.stores[USER].last(lower, None, 1)
        upper = last[0].key + b"\0" if last else lower
    return lower, upper


def _takes_an_end(read: Range, deletes: KeyRanges) -> bool:
    """Return whether a read returns the first or last keys that are stored now, and no others."""
    is_limited = not read.revision and (wanted(read) > 0 or wants_last(read))
    return is_limited and not deletes.overlaps(*_bounds(read))


def _bytes_read(store: Space, read: Range, deletes: KeyRanges) -> int:
    """Return what the stored keys that a read may return count, at most."""
    lower, upper = _bounds(read)
    versions: Iterable[KeyValue | Version | None]
    if _takes_an_end(read, deletes):
        versions = (store.last if wants_last(read) else store.first)(lower, upper, read.limit)
    elif read.revision > 0:
        keys = chain.from_iterable(store.all_chunks(lower, upper, CHUNK_KEYS))
        versions = (store.find_at(key, read.revision) for key in keys)
    else:
        versions = map(
            store.live.get, chain.from_iterable(store.live_chunks(lower, upper, CHUNK_KEYS))
        )
    # Sorting by value reads all values, whichever it returns.
    reads_values = read.sort_target == SortTarget.VALUE
    has_values = reads_values or not read.keys_only
    sizes = (
        RETURNED_KEY_BYTES + len(each.key) + (_value_bytes(each) if has_values else 0)
        for each in versions
        if each is not None
    )
    return sum(nlargest(read.limit, sizes) if read.limit > 0 and not reads_values else sizes)


def _value_bytes(version: KeyValue | Version) -> int:
    return len(version.value) if isinstance(version, KeyValue) else version.size


def _bounds(part: Compare | Range | Delete) -> tuple[bytes, bytes | None]:
    return part.key, upper_bound(part.range_end) if part.range_end else part.key + b"\0"


def _refusal(amount: str, limit: int) -> InvalidRequest:
    return InvalidRequest(
        f"txn: {amount}, and at most {limit:,} are allowed; use fewer or smaller ranges",
        field="txn",
        limit=limit,
    )
