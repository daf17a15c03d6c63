"""Bounds the keys that one transaction scans, and the bytes that it returns.

Every member applies a transaction, and all later writes wait for it. The limit on operations does
not bound that work, because each of them may read the whole keyspace, and nesting multiplies them.
Both limits grow with the stored data, so that only ranges that overlap many times exceed them.
The check runs before the transaction is proposed, so it need not be the same on all members.
"""

from __future__ import annotations

from bisect import bisect_left
from itertools import accumulate, chain, islice
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import KeyValue, Put, Range, Txn

from .execute import walk
from .ranges import CHUNK_KEYS, wants_last
from .records import USER, upper_bound
from .selection import wanted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator_sdk.protocol.kv import Compare, Delete

    from .keyspace import Keyspace
    from .space import Space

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


def check_scan_limit(keyspace: Keyspace, txn: Txn) -> None:
    """Refuse a transaction that, with all its branches, scans or returns too much.

    Raises:
        InvalidRequest: It names the limit.
    """
    puts: list[Put] = []
    scans: list[Compare | Range | Delete] = []
    reads: list[Range] = []
    for op in walk(txn):
        if isinstance(op, Put):
            puts.append(op)
            continue
        scans += [each for each in (op.compare if isinstance(op, Txn) else (op,)) if each.range_end]
        if isinstance(op, Range) and not op.count_only:
            reads.append(op)
    # So few scans or reads can't exceed limits that grow with the data.
    if len(scans) > PASSES_MAX:
        _check_keys(keyspace, scans, _OwnPuts(puts))
    if len(reads) > BRANCHES:
        _check_bytes(keyspace, reads, _OwnPuts(puts))


def _check_keys(keyspace: Keyspace, scans: list[Compare | Range | Delete], own: _OwnPuts) -> None:
    scanned = sum(_keys_scanned(keyspace, part, own) for part in scans)
    limit = max(SCANNED_KEYS_MAX, PASSES_MAX * _stored_keys(keyspace))
    if scanned > limit:
        raise _refusal(f"its ranges cover {scanned:,} keys in total", limit)


def _keys_scanned(keyspace: Keyspace, part: Compare | Range | Delete, own: _OwnPuts) -> int:
    written, _ = own.within(part)
    if not isinstance(part, Range):
        return written + keyspace.stores[USER].count(*_bounds(part))
    store = keyspace.stores[part.space]
    if part.revision:
        return written + store.count_all(*_bounds(part))
    if part.count_only:
        return 0
    count = written + store.count(*_bounds(part))
    return min(count, part.limit if wants_last(part) else wanted(part) or count)


def _check_bytes(keyspace: Keyspace, reads: list[Range], own: _OwnPuts) -> None:
    stored = keyspace.bytes_used + RETURNED_KEY_BYTES * _stored_keys(keyspace)
    limit = max(RETURNED_BYTES_MAX, BRANCHES * stored)
    returned = 0
    for read in reads:
        sizes = _returned_sizes(keyspace.stores[read.space], read)
        returned += own.within(read)[1] + sum(islice(sizes, read.limit if read.limit > 0 else None))
        if returned > limit:
            raise _refusal(f"its reads return over {returned:,} bytes in total", limit)


def _returned_sizes(store: Space, read: Range) -> Iterator[int]:
    """Yield what each key of a range counts; if it has a limit, those that it may return first."""
    lower, upper = _bounds(read)
    if wants_last(read) and not read.revision:
        keys: Iterator[bytes] = (each.key for each in store.last(lower, upper, read.limit))
    else:
        chunks = store.all_chunks if read.revision else store.live_chunks
        keys = chain.from_iterable(
            chunks(lower, upper, min(wanted(read) or CHUNK_KEYS, CHUNK_KEYS))
        )
    versions = (
        store.find_at(key, read.revision) if read.revision > 0 else store.live.get(key)
        for key in keys
    )
    sizes = (
        RETURNED_KEY_BYTES
        + len(each.key)
        + (0 if read.keys_only else len(each.value) if isinstance(each, KeyValue) else each.size)
        for each in versions
        if each is not None
    )
    # After sorting or filtering, any of the keys may be among those returned.
    is_selected = read.limit > 0 and not wanted(read) and not wants_last(read)
    return iter(sorted(sizes, reverse=True)) if is_selected else sizes


def _bounds(part: Compare | Range | Delete) -> tuple[bytes, bytes | None]:
    return part.key, upper_bound(part.range_end) if part.range_end else part.key + b"\0"


def _stored_keys(keyspace: Keyspace) -> int:
    return sum(store.count_all(b"", None) for store in keyspace.stores)


def _refusal(amount: str, limit: int) -> InvalidRequest:
    return InvalidRequest(
        f"txn: {amount}, and at most {limit:,} are allowed; use fewer or smaller ranges",
        field="txn",
        limit=limit,
    )
