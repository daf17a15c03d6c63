"""Comparing many keys, and checking the limits of reading them, takes no call for each key."""

from __future__ import annotations

import pytest

from coordinator.state.keyspace.keyspace import Keyspace
from coordinator.state.keyspace.records import USER
from coordinator.state.keyspace.scan_limit import check_scan_limit
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import Compare, CompareResult, CompareTarget, Put, Range, Txn
from tests.support.call_counts import counted_calls

KEYS = 5000
PACKAGE = "/coordinator/state/keyspace/"


def key(number: int) -> bytes:
    return b"%05d" % number


def filled(count: int, value: bytes = b"") -> Keyspace:
    keyspace = Keyspace()
    txn = keyspace.begin(0)
    for number in range(count):
        txn.put(USER, key(number), value)
    txn.commit()
    return keyspace


def test_a_range_is_compared_in_bulk() -> None:
    """The last key still decides."""
    txn = filled(KEYS).begin(0)
    txn.put(USER, key(KEYS - 1), b"")
    unchanged = Compare(CompareTarget.VERSION, CompareResult.EQUAL, b"0", 1, range_end=b"9")
    with counted_calls() as counts:
        txn.execute(Txn([unchanged], failure=[Put(b"failed")]))
    assert txn.get(USER, b"failed") is not None
    assert 0 < counts.total(PACKAGE) < KEYS / 10


def test_disjoint_reads_are_admitted_without_visiting_their_keys() -> None:
    """Together they cannot return more than is stored."""
    keyspace = filled(KEYS)
    txn = Txn(success=[Range(key(first), key(first + 1000)) for first in range(0, KEYS, 1000)])
    with counted_calls() as counts:
        check_scan_limit(keyspace, txn)
    assert 0 < counts.total(PACKAGE) < KEYS / 10


@pytest.mark.medium
def test_disjoint_reads_of_past_or_new_values_are_still_limited() -> None:
    """The size of the live records says nothing about either."""
    value, keys = bytes(1 << 20), [key(number) for number in range(65)]
    keyspace = filled(len(keys), value)
    past = Txn(success=[Range(each, revision=keyspace.revision) for each in keys])
    new = Txn(success=[*(Put(each, value) for each in keys), *map(Range, keys)])
    deletion = keyspace.begin(0)
    for each in keys:
        deletion.delete(USER, each)
    deletion.commit()
    for txn in (past, new):
        with pytest.raises(InvalidRequest):
            check_scan_limit(keyspace, txn)
