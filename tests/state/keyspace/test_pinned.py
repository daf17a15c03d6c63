"""A long read sees one revision, whatever is applied, undone and compacted between its steps."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from coordinator.state.keyspace import pinned, selection
from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.keyspace.pinned import PinnedSpace
from coordinator.state.keyspace.ranges import Steps, pinned_steps
from coordinator.state.keyspace.records import USER
from coordinator_sdk.protocol.kv import KeyValue, Range, RangeResult, SortOrder, SortTarget

LEASES = 7, 8


@pytest.fixture(autouse=True)
def small_portions(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make every read a long one."""
    for module, name, size in (
        (pinned, "CHUNK_KEYS", 3),
        (pinned, "CHANGES_PER_STEP", 4),
        (selection, "SORT_CHUNK_RECORDS", 3),
    ):
        monkeypatch.setattr(module, name, size)


class Writer:
    """Changes a keyspace at random, and forgets of its past whatever may be forgotten."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.keyspace = Keyspace(tail_bytes_max=1)
        txn = self.keyspace.begin()
        for lease in LEASES:
            txn.grant_lease(lease, 1000)
        txn.commit()
        for _ in range(20):
            self.write()

    def change(self, txn: Any) -> None:
        """Change some keys, most of them in a small part of the space."""
        for _ in range(self.random.randrange(1, 12)):
            key = b"%02d" % self.random.randrange(40)
            if self.random.random() < 0.4:
                txn.delete(USER, key)
            else:
                lease = self.random.choice((0, *LEASES))
                txn.put(USER, key, b"%d" % self.random.randrange(5), lease)

    def write(self) -> None:
        """Apply an entry, or one that fails; or finish one that is half applied."""
        keyspace, random = self.keyspace, self.random
        txn = keyspace.open or keyspace.begin()
        self.change(txn)
        if random.random() < 0.3:
            return  # It is large: the rest comes later.
        if random.random() < 0.2:
            txn.rollback()
            return
        revision = txn.commit().revision
        keyspace.log.persisted(revision)
        if random.random() < 0.5 and revision > keyspace.compact_revision:
            keyspace.compact(revision)
            keyspace.sweep(1000)


def caught_up(view: PinnedSpace, writer: Writer) -> None:
    """Let others write, and go on."""
    for _ in range(writer.random.randrange(3)):
        writer.write()
    while not view.catch_up():
        if writer.random.random() < 0.5:
            writer.write()


def present(keyspace: Keyspace) -> list[KeyValue]:
    result = keyspace.range(Range(b"", b"\0"))
    assert isinstance(result, RangeResult)
    return result.kvs


@pytest.mark.parametrize("seed", range(60))
def test_a_long_read_sees_one_revision(seed: int) -> None:
    """Records, counts, last records and the keys of leases stay as they were when the read
    began."""
    writer = Writer(seed)
    expected = present(writer.keyspace)
    leases = {lease: writer.keyspace.lease_keys(lease) for lease in LEASES}
    view = PinnedSpace(writer.keyspace, USER)
    caught_up(view, writer)
    found: list[KeyValue] = []
    for chunk in view.chunks(b"", None):
        found += chunk
        caught_up(view, writer)
        low, high = sorted((b"%02d" % writer.random.randrange(41), b"%02d" % seed))
        within = [record for record in expected if low <= record.key < high]
        assert view.count(low, high) == len(within)
        assert view.last(low, high, 3) == within[::-1][:3]
        assert view.first(low, high, 3) == within[:3]
        assert {lease: view.lease_keys(lease) for lease in LEASES} == leases
        assert all(view.get(record.key) == record for record in within)
    assert found == expected
    view.close()


def ranges() -> Iterator[Range]:
    """Every order, target, limit and filter."""
    for order in SortOrder:
        for target in SortTarget:
            for limit in (0, 1, 4, 100):
                for least in (0, 12):
                    yield Range(b"05", b"35", limit, 0, order, target, min_mod_revision=least)
    yield Range(b"05", b"35", keys_only=True)
    yield Range(b"05", b"35", keys_only=True, sort_target=SortTarget.VALUE)
    yield Range(b"05", b"35", count_only=True)


def outcome_to(found: list[RangeResult], steps: Steps[RangeResult]) -> Iterator[None]:
    """Do steps one by one, and keep what comes of them."""
    found.append((yield from steps))


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(3))
def test_a_large_range_is_answered_as_a_small_one(seed: int) -> None:
    """Order, limit, filters and counts are the same, though others write meanwhile."""
    for op in ranges():
        writer = Writer(seed)
        expected = writer.keyspace.range(op)
        view = PinnedSpace(writer.keyspace, USER)
        caught_up(view, writer)
        found: list[RangeResult] = []
        for _ in outcome_to(found, pinned_steps(view, op)):
            caught_up(view, writer)
        assert found == [expected], op
        view.close()


def test_history_stays_in_memory_for_a_pinned_reader() -> None:
    """Changes that a reader has not processed stay in memory until it has, or is closed."""
    writer = Writer(1)
    keyspace = writer.keyspace
    if keyspace.open is not None:
        keyspace.open.commit()
    view = PinnedSpace(keyspace, USER)
    for number in range(3):
        txn = keyspace.begin()
        txn.put(USER, b"k%d" % number, b"v")
        keyspace.log.persisted(txn.commit().revision)
    assert keyspace.log.first == view.revision + 1
    while not view.catch_up():
        pass
    view.close()
    txn = keyspace.begin()
    txn.put(USER, b"k", b"v")
    keyspace.log.persisted(txn.commit().revision)
    assert keyspace.log.bytes_held == 0
