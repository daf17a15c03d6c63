"""List the most recently used locks, including those that are free again.

The list is read from the history of the holder records on request, so acquiring a lock does no work
for it. A request scans the namespace's lock names in turns, and keeps only the newest in memory.
"""

from __future__ import annotations

from heapq import nlargest
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coordinator.api.login.authorization import authorize
from coordinator.api.registry import Live, Operation
from coordinator.api.revisions import authors_of, values_of
from coordinator.api.route import Route
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.audit import RecentLock, RecentLockList, RecentLockListResult

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.api.connection import Connection
    from coordinator.state.keyspace.records import Version
    from coordinator.state.keyspace.space import Space
    from coordinator_sdk.protocol.kv import KeyValue

LOCKS_MAX: Final = 50
"""Locks in one answer."""
KEYS_PER_TURN: Final = 1000


class _Use(NamedTuple):
    """The last acquisition or release of a lock, with the record of that holder."""

    revision: int
    name: str
    record: KeyValue | Version


def operations() -> dict[type[Any], Operation]:
    """Return the operation that lists recently used locks."""
    # Below /locks, the path would hide the lock of the same name.
    route = Route("GET /cluster/recent-locks", f"List the {LOCKS_MAX} most recently used locks")
    return {RecentLockList: Live(_answer, fresh=True, route=route)}


async def _answer(connection: Connection, id: int, op: RecentLockList) -> None:
    node = connection.node
    requester = authorize(node, connection.caller, op)

    def may_read(name: str) -> bool:
        return requester is None or requester.rights.may("lock:read", op.namespace, name)

    store = node.keyspace.stores[SYSTEM]
    start, end = systemkey.children(op.namespace, "locks", "holder")
    newest: list[_Use] = []
    async with node.turns:
        for keys in store.all_chunks(start, end, KEYS_PER_TURN):
            newest = _merge(newest, store, keys, may_read)
            await node.turns.next()
    values = await values_of(node, [use.record for use in newest])
    authors = await authors_of(node, [use.revision for use in newest])
    locks = []
    for use, value in zip(newest, values, strict=True):
        if value is not None:
            holder = decode_holder(value)
            process = holder.application, holder.host, holder.pid
            time_ms = max(holder.since_ms, authors[use.revision].clock_ms)
            locks.append(RecentLock(use.name, holder.owner, *process, time_ms))
    connection.answer(id, node.revision, RecentLockListResult(locks))


def _merge(
    newest: list[_Use], store: Space, keys: list[bytes], may_read: Callable[[str], bool]
) -> list[_Use]:
    """Add the uses under more holder keys, and return the newest, one for each lock."""
    found: dict[str, _Use] = {}
    for revision, key, record in sorted(_last_holders(store, keys), reverse=True):
        name = str(systemkey.unpack(key)[3])
        if name not in found and may_read(name):
            found[name] = _Use(revision, name, record)
            if len(found) == LOCKS_MAX:
                break
    for use in newest:
        # A shared lock has a key for each holder, so it can occur in several turns.
        if use.name not in found or found[use.name].revision < use.revision:
            found[use.name] = use
    return nlargest(LOCKS_MAX, found.values())


def _last_holders(
    store: Space, keys: list[bytes]
) -> Iterator[tuple[int, bytes, KeyValue | Version]]:
    """Yield the revision of each key's last acquisition or release, the key, and its record.

    A record without a lease only marks a lock as shared, and is skipped.
    """
    for key in keys:
        if (live := store.live.get(key)) is not None:
            if live.lease:
                yield live.create_revision, key, live
        elif len(versions := store.history[key]) > 1 and versions[-2].lease:
            yield versions[-1].mod_revision, key, versions[-2]
