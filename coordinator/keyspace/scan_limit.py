"""Bounds the keys that one transaction scans.

Every member applies a transaction, and all later writes wait for it. The limit on operations does
not bound that work, because each of them may scan the whole keyspace, and nesting multiplies them.
The check runs before the transaction is proposed, so it need not be the same on all members.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import Put, Range, Txn

from .execute import walk
from .ranges import wants_last
from .records import USER, upper_bound
from .selection import wanted

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Compare, Delete

    from .keyspace import Keyspace

SCANNED_KEYS_MAX: Final = 1_000_000
PASSES_MAX: Final = 3
"""In a larger keyspace, how often all keys may be scanned: to compare, read and delete them."""


def check_scan_limit(keyspace: Keyspace, txn: Txn) -> None:
    """Refuse a transaction whose ranges, in all branches, cover too many keys.

    Raises:
        InvalidRequest: It names the limit.
    """
    scanned = sum(
        _keys_scanned(keyspace, part)
        for op in walk(txn)
        if not isinstance(op, Put)
        for part in (op.compare if isinstance(op, Txn) else (op,))
        if part.range_end
    )
    if scanned <= SCANNED_KEYS_MAX:
        return
    stored = sum(store.count_all(b"", None) for store in keyspace.stores)
    limit = max(SCANNED_KEYS_MAX, PASSES_MAX * stored)
    if scanned > limit:
        raise InvalidRequest(
            f"txn: its ranges cover {scanned:,} keys in total, and at most {limit:,} are allowed; "
            "use fewer or smaller ranges",
            field="txn",
            limit=limit,
        )


def _keys_scanned(keyspace: Keyspace, part: Compare | Range | Delete) -> int:
    upper = upper_bound(part.range_end)
    if not isinstance(part, Range):
        return keyspace.stores[USER].count(part.key, upper)
    store = keyspace.stores[part.space]
    if part.revision:
        return store.count_all(part.key, upper)
    if part.count_only:
        return 0
    count = store.count(part.key, upper)
    return min(count, part.limit if wants_last(part) else wanted(part) or count)
