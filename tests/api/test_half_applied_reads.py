"""Reads between the slices of a large entry see the published state, at their usual cost."""

from __future__ import annotations

import random

import pytest

from coordinator.api.reading import NowView
from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.keyspace.records import SYSTEM, USER
from tests.support.call_counts import counted_calls


def key(number: int) -> bytes:
    return b"%05d" % number


@pytest.mark.parametrize("seed", range(10))
def test_scans_and_counts_ignore_the_open_entry(seed: int) -> None:
    """Keys may be created, changed, deleted and created again, in both spaces."""
    choices, keyspace = random.Random(seed), Keyspace()
    txn = keyspace.begin(0)
    published = [txn.put(SYSTEM, key(number), b"old") for number in range(0, 30, 2)]
    txn.commit()
    txn, view = keyspace.begin(0), NowView(keyspace)
    for _ in range(100):
        for _ in range(choices.randrange(4)):
            place = choices.choice((USER, SYSTEM)), key(choices.randrange(30))
            if choices.random() < 0.5:
                txn.delete(*place)
            else:
                txn.put(*place, b"new")
        start, end = map(key, sorted(choices.sample(range(31), 2)))
        expected = [record for record in published if start <= record.key < end]
        limit = choices.randrange(4)
        assert view.get(start) == next((each for each in expected if each.key == start), None)
        assert view.scan(start, end, limit) == expected[: limit or None]
        assert view.scan(start, end, limit, reverse=True) == expected[::-1][: limit or None]
        assert view.count(start, end) == len(expected)


def test_a_short_read_does_not_walk_its_range() -> None:
    """Background passes take one record at a time, also while a large session ends."""

    def calls(records: int) -> int:
        keyspace = Keyspace()
        txn = keyspace.begin(0)
        for number in range(records):
            txn.put(SYSTEM, key(number), b"")
        txn.commit()
        txn, view = keyspace.begin(0), NowView(keyspace)
        for number in range(records // 2):
            txn.delete(SYSTEM, key(number))
        view.count(b"0", b"9")  # The first read processes the entry's changes.
        with counted_calls() as counts:
            assert view.scan(b"0", b"9", limit=1)[0].key == key(0)
            assert view.scan(b"0", b"9", limit=1, reverse=True)[0].key == key(records - 1)
            assert view.count(b"0", b"9") == records
        return counts.total("/coordinator/state/keyspace/")

    assert 0 < calls(2000) <= 2 * calls(20)
