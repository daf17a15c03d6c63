"""Rewinds the state of a backup to an earlier revision, before a new cluster starts from it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec

from coordinator.state.keyspace.leases import SESSION
from coordinator.state.keyspace.records import (
    DIGEST_MASK,
    OVERHEAD_BYTES,
    SPACES,
    SYSTEM,
    KeyspaceMeta,
    LeaseRecord,
    rows_digest,
)
from coordinator.storage import checksums
from coordinator.storage.errors import HistoryGone
from coordinator.storage.state import StateBatch
from coordinator_sdk.protocol.kv import KeyValue

if TYPE_CHECKING:
    from coordinator.storage.state import StateStore

ENDED_TTL_MS = 1000
"""Placeholder TTL of a recreated lease, which ends again before the cluster starts."""


async def rewind(store: StateStore, revision: int) -> list[bytes]:
    """Undo all changes to keys and records after a revision, in a state database.

    The revision counter is not rewound, so no revision is ever issued twice. State outside the
    keyspace is kept: users, roles, API keys and leases. A lease that has ended since is recreated
    as a session, so that it ends, with its keys, when the new cluster starts.

    Args:
        store: The database, which nothing else may use meanwhile.
        revision: The revision to rewind to.

    Returns:
        The system keys that had changed after the revision.

    Raises:
        HistoryGone: The state does not have this revision.
        VersionDamaged: Its history is damaged.
    """
    meta = await store.load_meta()
    counters = msgspec.msgpack.decode(meta["keyspace"], type=KeyspaceMeta)
    if not counters.oldest_revision <= revision <= counters.revision:
        raise HistoryGone(revision, counters.oldest_revision, counters.revision)
    await asyncio.to_thread(checksums.verify_all, store.path)
    live: list[dict[bytes, KeyValue]] = [{} for _ in range(SPACES)]
    changed: dict[bytes, None] = {}
    undone: list[tuple[int, int]] = []
    bytes_used = 0
    async for rows in store.load_versions():
        for mod_revision, sub, space, key, create_revision, version, lease, value in rows:
            if mod_revision > revision:
                undone.append((mod_revision, sub))
                if space == SYSTEM:
                    changed[key] = None
                continue
            bytes_used += len(key) + len(value) + OVERHEAD_BYTES
            if version:
                record = KeyValue(key, create_revision, mod_revision, version, lease, value)
                live[space][key] = record
            else:
                live[space].pop(key, None)
    digest = sum(rows_digest(space, each.values()) for space, each in enumerate(live)) & DIGEST_MASK
    batch = StateBatch(drop_versions=undone)
    present = await store.load_table("leases")
    for lease in {record.lease for records in live for record in records.values()} - {0, *present}:
        ended = LeaseRecord(lease, ENDED_TTL_MS, SESSION, b"")
        batch.put("leases", lease, msgspec.msgpack.encode(ended))
    counters = KeyspaceMeta(counters.revision, counters.compact_revision, bytes_used, digest)
    batch.meta["keyspace"] = msgspec.msgpack.encode(counters)
    await store.write(batch)
    return list(changed)
