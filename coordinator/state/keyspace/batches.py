"""Writes many keys of one space in one loop, each in a revision of its own.

Pure. `write_batch` leaves the keyspace exactly as a `Transaction` for each revision would.
"""

from __future__ import annotations

from hashlib import blake2b
from struct import Struct as Layout
from typing import TYPE_CHECKING, Any, Final

import msgspec

from coordinator_sdk.protocol.kv import Event, EventType, KeyValue

from .records import (
    DIGEST_MASK,
    DIGEST_WEIGHTS,
    OVERHEAD_BYTES,
    Version,
    WrittenBatch,
    row_digest,
)
from .space import DIGESTS_MAX

if TYPE_CHECKING:
    from collections.abc import Sequence

    from .keyspace import Keyspace

_PUT: Final = int(EventType.PUT)
_DELETE: Final = int(EventType.DELETE)
_encode = msgspec.msgpack.Encoder().encode
_number = Layout("<Q").unpack
_begin_digest: Final = blake2b(digest_size=8).copy
"""Returns a hasher for a row's digest; copying is faster than constructing one."""
_digest_bytes = Layout(">Q").pack


def write_batch(
    keyspace: Keyspace,
    space: int,
    writes: Sequence[tuple[bytes, bytes, Any, Sequence[bytes]]],
    clock_ms: int,
) -> WrittenBatch:
    """Write keys without leases, one per revision; each write may also delete other keys.

    Args:
        keyspace: The keyspace; no transaction is open.
        space: The space that all the keys are in.
        writes: At least one of: key, value, a result that is ignored here, and the keys to delete
            in the same revision. Those must exist, have no lease, and not be written by this batch.
        clock_ms: The timestamp of their entries.

    Returns:
        The events, rows and digests of the revisions.
    """
    store, weight = keyspace.stores[space], DIGEST_WEIGHTS[space]
    live, history, digests, subs = store.live, store.history, store.digests, store.subs
    if len(digests) >= DIGESTS_MAX:
        digests.clear()
    supersede = keyspace.superseded.append
    first, total, added_bytes, history_bytes = keyspace.revision + 1, keyspace.digest, 0, 0
    batch = WrittenBatch([], [], [], [1] * len(writes), [])
    changes, rows, totals, row_digests = batch.changes, batch.rows, batch.digests, batch.row_digests
    sizes = []
    for revision, (key, value, _, deleted) in enumerate(writes, first):
        old = live.get(key)
        size = len(key) + len(value) + OVERHEAD_BYTES
        added_bytes += size
        if old is None:
            created, version, before = revision, 1, 0
            store.keys.insert(key)
            if key in history:
                store.deleted_keys.remove(key)
        else:
            created, version = old.create_revision, old.version + 1
            before = digests.get(key) or row_digest(old)
            old_size = len(key) + len(old.value) + OVERHEAD_BYTES
            size += old_size
            history_bytes += old_size
            sub = subs.pop(key, 0) if subs else 0
            former = Version(
                key, space, old.mod_revision, sub, created, old.version, 0, old_size, revision
            )
            supersede(former)
            versions = history.get(key)
            if versions is None:
                history[key] = [former]
            else:
                versions.append(former)
        live[key] = new = KeyValue(key, created, revision, version, 0, value)
        row = _begin_digest()
        row.update(_encode(new))
        digests[key] = digest = _number(row.digest())[0]
        total = (total + (digest - before) * weight) & DIGEST_MASK
        row_digests.append(_digest_bytes(digest))
        changes.append([(space, Event(_PUT, new, old))])
        rows.append((revision, 0, space, key, created, version, 0, value))
        if deleted:
            batch.counts[revision - first] += len(deleted)
            total, tombstones, freed = _delete(keyspace, batch, space, revision, total, deleted)
            added_bytes += tombstones
            history_bytes += tombstones + freed
            size += 2 * tombstones + freed
        totals.append(total)
        sizes.append(size)
    keyspace.revision, keyspace.digest = revision, total
    keyspace.bytes_used += added_bytes
    keyspace.written_bytes += added_bytes
    keyspace.history_bytes += history_bytes
    keyspace.log.extend(first, changes, sizes)
    keyspace.times.record(clock_ms, first)
    return batch


def _delete(
    keyspace: Keyspace,
    batch: WrittenBatch,
    space: int,
    revision: int,
    total: int,
    keys: Sequence[bytes],
) -> tuple[int, int, int]:
    """Delete keys in the last revision of a batch.

    Returns:
        The keyspace's new digest (``total``), and the bytes of the tombstones and of the records.
    """
    store, events, tombstones, freed = keyspace.stores[space], batch.changes[-1], 0, 0
    for sub, key in enumerate(keys, 1):
        old = store.live.pop(key)
        size, old_size = len(key) + OVERHEAD_BYTES, len(key) + len(old.value) + OVERHEAD_BYTES
        place = store.subs.pop(key, 0)
        created, version = old.create_revision, old.version
        former = Version(
            key, space, old.mod_revision, place, created, version, 0, old_size, revision
        )
        tombstone = Version(key, space, revision, sub, 0, 0, 0, size, revision + 1)
        keyspace.superseded.append(former)
        keyspace.late.append(tombstone)
        store.history.setdefault(key, []).extend((former, tombstone))
        store.keys.remove(key)
        store.deleted_keys.insert(key)
        digest = store.digests.pop(key, None) or row_digest(old)
        total = (total - digest * DIGEST_WEIGHTS[space]) & DIGEST_MASK
        batch.row_digests[-1] += _digest_bytes(digest)
        events.append((space, Event(_DELETE, KeyValue(key, 0, revision), old)))
        batch.rows.append((revision, sub, space, key, 0, 0, 0, b""))
        tombstones += size
        freed += old_size
    return total, tombstones, freed
