"""Bulk deletion of keys of one space, inside a transaction.

Pure. `remove_records` leaves the keyspace exactly as deleting one key after the other would.
"""

from __future__ import annotations

from collections import deque
from itertools import repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.kv import Event, EventType, KeyValue

from .records import OVERHEAD_BYTES, Events, Version

if TYPE_CHECKING:
    from .keyspace import Keyspace
    from .space import Space

BULK_KEYS_MIN: Final = 8
"""Fewer keys than this are faster to delete one by one."""

_DELETE: Final = int(EventType.DELETE)
_mod_revision = attrgetter("mod_revision")
_lease = attrgetter("lease")


def is_bulk(records: list[KeyValue], revision: int) -> bool:
    """Return False if records must be deleted one by one: they are few, or new in ``revision``."""
    return len(records) >= BULK_KEYS_MIN and revision not in map(_mod_revision, records)


def remove_records(
    keyspace: Keyspace, store: Space, records: list[KeyValue], revision: int, first_sub: int
) -> Events:
    """Replace live records with tombstones.

    Args:
        keyspace: The keyspace.
        store: The space that all the records are in.
        records: The records, in key order; `is_bulk` must hold for them.
        revision: The revision of the transaction.
        first_sub: How many changes the transaction has made before.

    Returns:
        The events of the deletions.
    """
    keys = [record.key for record in records]
    _exhaust(map(store.live.__delitem__, keys))
    store.keys.remove_all(keys)
    store.deleted_keys.insert_all(keys)
    if any(map(_lease, records)):
        keyspace.leases.detach_all(store.number, records)
    space, history, subs = store.number, store.history, store.subs
    old_subs = [subs.pop(key, 0) for key in keys] if subs else repeat(0)
    former = [
        Version(
            record.key,
            space,
            record.mod_revision,
            sub,
            record.create_revision,
            record.version,
            record.lease,
            len(record.key) + len(record.value) + OVERHEAD_BYTES,
            revision,
        )
        for record, sub in zip(records, old_subs)  # noqa: B905 - `repeat` is endless
    ]
    tombstones = [
        Version(key, space, revision, sub, 0, 0, 0, len(key) + OVERHEAD_BYTES, revision + 1)
        for sub, key in enumerate(keys, first_sub)
    ]
    keyspace.superseded += former
    keyspace.late += tombstones
    pairs = zip(former, tombstones, strict=True)
    if history.keys().isdisjoint(keys):
        history.update(zip(keys, map(list, pairs), strict=True))
    else:
        for key, pair in zip(keys, pairs, strict=True):
            history.setdefault(key, []).extend(pair)
    gone = [KeyValue(key, 0, revision) for key in keys]
    return list(zip(repeat(space), map(Event, repeat(_DELETE), gone, records)))


_exhaust: Final = deque[object]((), 0).extend
"""Consumes an iterator for its side effects."""
