"""A keyspace with a watch hub and a connection that records its deliveries."""

from coordinator.state.keyspace.records import USER
from coordinator.state.keyspace.watch import WatchHub
from coordinator.state.keyspace.watcher import EncodedBatch, WatcherState
from coordinator_sdk.protocol.kv import (
    WatchEvents,
)
from tests.state.keyspace.support import Stored


class Connection:
    """A sink that remembers what it got; ``room`` deliveries fit in."""

    def __init__(self, room: int = 1 << 30) -> None:
        self.room = room
        self.got: list[tuple[list[int], int, EncodedBatch]] = []

    @property
    def is_full(self) -> bool:
        return self.room <= 0

    def deliver(self, ids, revision, batch) -> None:
        self.room -= 1
        self.got.append((ids, revision, batch))

    def take(self) -> list[tuple[list[int], int, object]]:
        """What arrived since the last call: ids, revision, and the values or the item."""
        got: list[tuple[list[int], int, object]] = [
            (
                ids,
                revision,
                [event.kv.value for event in batch.item.events]
                if isinstance(batch.item, WatchEvents)
                else batch.item,
            )
            for ids, revision, batch in self.got
        ]
        self.got = []
        return got


class World:
    """A keyspace, its hub, and one connection."""

    def __init__(self, tail_bytes_max: int = 1 << 20) -> None:
        self.stored = Stored(tail_bytes_max)
        self.hub = WatchHub(self.stored.keyspace.log)
        self.sink = Connection()

    def watchers(self, state: WatcherState) -> int:
        """Count the watchers in a state."""
        return sum(watcher.state is state for watcher in self.hub._all())

    def commit(self, txn) -> None:
        commit = self.stored.commit(txn)
        if commit.events:
            self.hub.publish(commit.revision, commit.events)

    def write(self, key: bytes, value: bytes | None = b"v", space: int = USER) -> int:
        txn = self.stored.keyspace.begin()
        if value is None:
            txn.delete(space, key)
        else:
            txn.put(space, key, value)
        self.commit(txn)
        return self.hub.revision

    def forget(self) -> None:
        """Let everything leave the tail (if it is of no size)."""
        self.stored.keyspace.log.persisted(self.stored.keyspace.revision)

    def answer(self, fetch) -> None:
        rows = [
            row
            for place, row in sorted(self.stored.rows.items())
            if fetch.first <= place[0] <= fetch.last
        ]
        past = self.stored.keyspace.events_of_rows(rows, fetch.prev_kv)
        past.fill(self.stored.values(past.missing), self.stored.keyspace.compact_revision)
        self.hub.feed(fetch, past.revisions)

    def catch_up(self) -> None:
        while self.hub.is_lagging:
            for fetch in self.hub.catch_up(1000):
                self.answer(fetch)
