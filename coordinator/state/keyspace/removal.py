"""Bulk deletion of keys of one space, inside a transaction.

Pure. `remove_keys` leaves the keyspace exactly as deleting one key after the other would.
"""

from __future__ import annotations

from collections import deque
from itertools import repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator_sdk.protocol.kv import Event, EventType, KeyValue

from .records import OVERHEAD_BYTES, Events, Version, row_digest

if TYPE_CHECKING:
    from .keyspace import Keyspace
    from .space import Space

BULK_KEYS_MIN: Final = 8
"""Fewer keys than this are faster to delete one by one."""

_DELETE: Final = int(EventType.DELETE)
_mod_revision = attrgetter("mod_revision")
_lease = attrgetter("lease")


class Removal(msgspec.Struct, gc=False):
    """What the deletion of some keys adds to its transaction."""

    records: list[KeyValue]
    """The deleted records."""
    events: Events
    digests: list[int]
    """The digests of the records."""
    tombstone_bytes: int
    """What the quota counts for the tombstones."""
    freed_bytes: int
    """What the quota counts for the records, which are history now."""


def remove_keys(
    keyspace: Keyspace, store: Space, keys: list[bytes], revision: int, first_sub: int
) -> Removal | None:
    """Delete existing keys.

    Args:
        keyspace: The keyspace.
        store: The space that all the keys are in.
        keys: The keys, sorted and unique.
        revision: The revision of the transaction.
        first_sub: How many changes the transaction has made before.

    Returns:
        The changes. None, with nothing changed, if the caller must delete the keys one by one: they
        are few, or this transaction has written one of them.
    """
    if len(keys) < BULK_KEYS_MIN:
        return None
    live = store.live
    records = list(map(live.__getitem__, keys))
    if revision in map(_mod_revision, records):
        return None
    _exhaust(map(live.__delitem__, keys))
    store.keys.remove_all(keys)
    store.deleted_keys.insert_all(keys)
    tombstone_bytes, freed_bytes = _move_to_history(
        keyspace, store, keys, records, revision, first_sub
    )
    if any(map(_lease, records)):
        keyspace.leases.detach_all(store.number, records)
    gone = [KeyValue(key, 0, revision) for key in keys]
    events = map(Event, repeat(_DELETE), gone, records)
    return Removal(
        records,
        list(zip(repeat(store.number), events)),
        [store.digests.pop(record.key, 0) or row_digest(record) for record in records],
        tombstone_bytes,
        freed_bytes,
    )


def _move_to_history(
    keyspace: Keyspace,
    store: Space,
    keys: list[bytes],
    records: list[KeyValue],
    revision: int,
    first_sub: int,
) -> tuple[int, int]:
    """Supersede records with tombstones; return the bytes of the tombstones and the records."""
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
    tombstone_bytes = sum(map(len, keys)) + OVERHEAD_BYTES * len(keys)
    return tombstone_bytes, tombstone_bytes + sum([len(record.value) for record in records])


_exhaust: Final = deque[object]((), 0).extend
"""Consumes an iterator for its side effects."""
