"""A keyspace beside the rows that a state database would keep of it."""

from collections.abc import Iterator
from itertools import chain

from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.keyspace.load import Loader
from coordinator.state.keyspace.ranges import PendingRange, drain
from coordinator.state.keyspace.records import SPACES, Commit, Row, rows_of
from coordinator.state.keyspace.transaction import Transaction
from coordinator.state.keyspace.watch import WatchHub
from coordinator.state.keyspace.watcher import Lag, Watcher
from coordinator_sdk.protocol.kv import KeyValue, Put, Range, RangeResult


def scan(txn: Transaction, space: int, key: bytes, range_end: bytes) -> Iterator[KeyValue]:
    """The live records of a range, read chunk by chunk."""
    return chain.from_iterable(txn.record_chunks(space, key, range_end))


class Stored:
    """A keyspace, and what was written behind it."""

    def __init__(self, tail_bytes_max: int = 32 << 20) -> None:
        self.tail_bytes_max = tail_bytes_max
        self.keyspace = Keyspace(tail_bytes_max)
        self.rows: dict[tuple[int, int], Row] = {}
        self.leases: dict[int, bytes] = {}

    def commit(self, txn: Transaction) -> Commit:
        """Commit, and write the changes behind."""
        commit = txn.commit()
        for sub, row in enumerate(rows_of(commit.events)):
            assert row[:2] == (commit.revision, sub)
            self.rows[commit.revision, sub] = row
        for lease_id, record in commit.leases:
            if record is None:
                self.leases.pop(lease_id, None)
            else:
                self.leases[lease_id] = record
        return commit

    def apply(self, op, clock_ms: int = 0):
        """Execute one operation as an entry of its own; its answer, complete."""
        txn = self.keyspace.begin(clock_ms)
        try:
            result = txn.execute(op)
        except BaseException:
            txn.rollback()
            raise
        for pending in txn.pending:
            pending.fill(self.values(pending.missing))
        self.commit(txn)
        return result

    def put(self, key: bytes, value: bytes = b"v", **options) -> int:
        return self.apply(Put(key, value, **options)).revision

    def grant(self, lease_id: int, ttl_ms: int = 10_000, **options) -> None:
        txn = self.keyspace.begin()
        txn.grant_lease(lease_id, ttl_ms, **options)
        self.commit(txn)

    def sweep(self, limit: int = 1 << 30) -> int:
        dropped = self.keyspace.sweep(limit)
        for place in dropped:
            del self.rows[place]
        return len(dropped)

    def values(self, missing) -> list[bytes | None]:
        """What the database answers for places, the last two numbers of each item."""
        found = [self.rows.get(tuple(item[-2:])) for item in missing]
        return [None if row is None else row[-1] for row in found]

    def range(self, op: Range) -> RangeResult:
        found = self.keyspace.range(op)
        if isinstance(found, PendingRange):
            assert found.missing
            return found.fill(self.values(found.missing))
        return found

    def get(self, key: bytes, revision: int = 0) -> KeyValue | None:
        kvs = self.range(Range(key, revision=revision)).kvs
        return kvs[0] if kvs else None

    def digest_at(self, revision: int = 0, between=lambda: None) -> int:
        steps = self.keyspace.digest_steps(revision)
        try:
            missing = next(steps)
            while True:
                between()
                missing = steps.send(self.values(missing))
        except StopIteration as stop:
            return stop.value

    def reload(self) -> Keyspace:
        """Load a second keyspace from what was written behind."""
        loader = Loader(self.tail_bytes_max)
        for record in self.leases.values():
            loader.lease(record)
        rows = [self.rows[place] for place in sorted(self.rows)]
        loader.rows(rows[: len(rows) // 2])
        loader.rows(rows[len(rows) // 2 :])
        return drain(loader.finish_steps(self.keyspace.meta))


def contents(keyspace: Keyspace) -> dict[str, object]:
    """Everything a keyspace remembers, in a form that can be compared."""
    assert keyspace.open is None
    spaces = []
    for space in range(SPACES):
        store = keyspace.stores[space]
        assert list(store.keys) == sorted(store.live)
        assert list(store.deleted_keys) == sorted(k for k in store.history if k not in store.live)
        assert all(store.history.values())
        spaces.append((store.live, store.history, store.subs))
    return {
        "meta": keyspace.meta,
        "history_bytes": keyspace.history_bytes,
        "spaces": spaces,
        "superseded": list(keyspace.superseded),
        "late": list(keyspace.late),
        "leases": [(id, lease.dump()) for id, lease in sorted(keyspace.leases.by_id.items())],
        "attached": {
            lease.id: [sorted(keys) for keys in lease.keys]
            for lease in keyspace.leases.by_id.values()
        },
    }


def past_versions(keyspace: Keyspace) -> int:
    """Count the versions of the past that are remembered, tombstones included."""
    return len(keyspace.superseded) + len(keyspace.late)


def lags(hub: WatchHub) -> list[tuple[Watcher, Lag]]:
    """Return every watcher that is not synced, with its lag."""
    found = [(watcher, hub.lag_of(watcher.sink, watcher.stream)) for watcher in hub._all()]
    return [(watcher, lag) for watcher, lag in found if lag is not None]
