"""Deleting keys in bulk has the same result as deleting them one by one."""

from __future__ import annotations

import sys
from contextlib import contextmanager
from random import Random
from typing import TYPE_CHECKING, Any

import pytest

from coordinator.state.keyspace import removal
from coordinator.state.keyspace.pinned import PinnedSpace
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.keyspace.transaction import Transaction
from tests.state.keyspace.support import Stored, contents

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator_sdk.protocol.kv import KeyValue

LEASES = 7, 8, 9
NAMES = [b"%03d" % number for number in range(60)]


@contextmanager
def deleting_together(from_keys: int) -> Iterator[None]:
    """Delete so many keys together, and fewer one by one."""
    former, removal.BULK_KEYS_MIN = removal.BULK_KEYS_MIN, from_keys  # type: ignore[misc]
    try:
        yield
    finally:
        removal.BULK_KEYS_MIN = former  # type: ignore[misc]


class Side:
    """A keyspace that deletes from so many keys on together; it draws what happens to it."""

    def __init__(self, seed: int, from_keys: int) -> None:
        self.draw = Random(seed)
        self.from_keys = from_keys
        self.stored = Stored(tail_bytes_max=4000)
        self.readers: list[PinnedSpace] = []
        self.results: list[Any] = []
        """Everything that others heard of."""

    def step(self) -> None:
        """Apply an entry, or compact, or begin or end a long read."""
        draw, keyspace = self.draw, self.stored.keyspace
        with deleting_together(self.from_keys):
            match draw.randrange(10):
                case 0 if keyspace.revision > keyspace.compact_revision:
                    keyspace.compact(draw.randint(keyspace.compact_revision + 1, keyspace.revision))
                case 1:
                    self.results.append(self.stored.sweep(draw.randrange(1, 200)))
                case 2:
                    self.readers.append(PinnedSpace(keyspace, draw.choice((USER, SYSTEM))))
                case 3 if self.readers:
                    self.results.append(read(self.readers.pop(0)))
                case _:
                    self.entry()

    def entry(self) -> None:
        """Apply an entry of several changes; some are taken back at the end."""
        draw, stored = self.draw, self.stored
        txn = stored.keyspace.begin(draw.randrange(10**6))
        for _ in range(draw.choice((1, 1, 2, 5))):
            self.change(txn)
            self.results.append([stored.keyspace.get(USER, name) for name in NAMES])
        if draw.random() < 0.2:
            txn.rollback()
            return
        self.results.append(txn.prepared_rows())
        self.results.append(stored.commit(txn))

    def change(self, txn: Transaction) -> None:
        """Write many keys, or delete a range, or what hangs on a lease."""
        draw, space = self.draw, self.draw.choice((USER, USER, SYSTEM))
        lease = draw.choice(LEASES)
        exists = txn.get_lease(lease) is not None
        match draw.randrange(6):
            case 0 | 1 | 2:
                for name in draw.sample(NAMES, draw.randrange(len(NAMES))):
                    hangs_on = lease if exists and draw.random() < 0.4 else 0
                    txn.put(space, name, draw.randbytes(draw.randrange(4)), hangs_on)
            case 3 | 4:
                first, end = sorted(draw.sample(NAMES, 2))
                deleted: list[KeyValue] = []
                steps = txn.delete_range_steps(space, first, draw.choice((end, b"\0")), deleted)
                self.results += [drain(steps), deleted]
            case _ if exists:
                self.results.append(txn.revoke_lease(lease))
            case _:
                txn.grant_lease(lease, 1000, owner="somebody")


def read(view: PinnedSpace) -> list[Any]:
    """Give what a long read sees, and end it."""
    while not view.catch_up():
        pass
    found = [view.revision, *view.chunks(b"", None), *map(view.lease_keys, LEASES)]
    view.close()
    return found


@pytest.mark.parametrize("seed", range(8))
def test_bulk_deletion_equals_deleting_one_by_one(seed: int):
    """State, events, rows, digests and concurrent reads are the same."""
    together, one_by_one = Side(seed, 2), Side(seed, 1 << 30)
    for _ in range(40):
        together.step()
        one_by_one.step()
        assert together.results == one_by_one.results
        together.results.clear()
        one_by_one.results.clear()
        assert contents(together.stored.keyspace) == contents(one_by_one.stored.keyspace)
        assert together.stored.rows == one_by_one.stored.rows
        written = together.stored.keyspace.written_bytes
        assert written == one_by_one.stored.keyspace.written_bytes
        assert together.stored.digest_at() == together.stored.keyspace.digest
    owned = [side.stored.keyspace.leases.owned_by("somebody") for side in (together, one_by_one)]
    assert (owned[0].leases, owned[0].records) == (owned[1].leases, owned[1].records)


def test_bulk_deletion_calls_no_function_per_key():
    """A bulk deletion costs a few Python calls per portion, not per key."""
    keyspace = Stored().keyspace
    txn = keyspace.begin()
    for number in range(1000):
        txn.put(USER, b"%06d" % number, b"v")
    txn.commit()
    txn, calls = keyspace.begin(), 0

    def count(_frame: object, event: str, _argument: object) -> None:
        nonlocal calls
        calls += event == "call"

    sys.setprofile(count)
    try:
        drain(txn.delete_range_steps(USER, b"0", b"1"))
    finally:
        sys.setprofile(None)
    assert len(txn.events) == 1000
    assert calls < 100
