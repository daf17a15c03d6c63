"""Rolls a transaction back.

Pure. Every change of a key leaves an event with the key's previous record; every change of a lease
leaves a callback that undoes it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event

    from .keyspace import Keyspace
    from .records import Events, Version
    from .space import Space

LeaseUndo = tuple[int, Callable[[], object]]
"""How many events came before a lease's change, and what undoes it."""


def roll_back(keyspace: Keyspace, events: Events, leases: list[LeaseUndo], revision: int) -> None:
    """Undo everything that the transaction of ``revision`` did, last change first."""
    for count in range(len(events), -1, -1):
        while leases and leases[-1][0] == count:
            leases.pop()[1]()
        if count:
            space, event = events[count - 1]
            _restore(keyspace, keyspace.stores[space], event, revision)


def _restore(keyspace: Keyspace, store: Space, event: Event, revision: int) -> None:
    key, old = event.kv.key, event.prev_kv
    current = store.live.pop(key, None)
    store.subs.pop(key, None)
    store.digests.pop(key, None)
    if current is None:
        _forget_newest(keyspace, store, key, revision)
        store.deleted_keys.remove(key)
    elif current.lease:
        keyspace.leases.detach(store.number, current)
    if old is None:
        store.keys.remove(key)
        if key in store.history:
            store.deleted_keys.insert(key)
        return
    version = _forget_newest(keyspace, store, key, revision)
    if current is None:
        store.keys.insert(key)
    store.live[key] = old
    if version.sub:
        store.subs[key] = version.sub
    if old.lease:
        keyspace.leases.attach(store.number, old)


def _forget_newest(keyspace: Keyspace, store: Space, key: bytes, revision: int) -> Version:
    """Pop the newest version from a key's history, where the transaction put it."""
    versions = store.history[key]
    version = versions.pop()
    if not versions:
        del store.history[key]
    late = version.mod_revision == revision
    queued = (keyspace.late if late else keyspace.superseded).pop()
    assert queued is version, "changes are undone in the reverse order"
    return version
