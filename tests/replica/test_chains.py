"""The table of the members' hash chains: who differs, from where on, and who is right."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.replica.chains import ENTRIES_MAX, ChainTable

VOTERS = (1, 2, 3)


def chain(entry: int, parted: int = 1 << 60) -> bytes:
    """Give the chain after an entry, of a state that parted from the right one at some entry."""
    return b"%d %d" % (entry, parted if entry >= parted else 0)


def test_a_member_that_differs_from_the_majority_is_wrong():
    """A member that differs from more than half of all voters is wrong, even if others are
    silent."""
    table = ChainTable(1)
    table.record(1, 10, chain(10))
    table.record(3, 10, chain(10, 5))
    assert table.judge(10, VOTERS) == (10, (), (), True)
    table.record(2, 10, chain(10))
    assert table.judge(10, VOTERS) == (10, (1, 2), (3,), False)
    assert table.judge(10, (1, 2, 3, 4, 5)).is_split
    assert not table.judge(11, VOTERS).is_split


def test_a_learner_does_not_count_for_the_majority():
    """A learner's chain does not count for a majority, but it may be found wrong."""
    table = ChainTable(1)
    for member, parted in ((1, 99), (2, 99), (7, 5), (8, 5), (9, 5)):
        table.record(member, 10, chain(10, parted))
    assert table.judge(10, VOTERS) == (10, (1, 2), (7, 8, 9), False)


@pytest.mark.medium
@given(st.integers(1, 500), st.lists(st.integers(1, 500), max_size=20))
def test_the_reported_range_contains_the_diverging_entry(parted: int, entries: list[int]):
    """In whatever order chains arrive, the entry at which two members diverged lies in the reported
    range."""
    table = ChainTable(1)
    for entry in entries:
        table.record(1, entry, chain(entry))
        table.record(2, entry, chain(entry, parted))
    difference = table.difference((2,))
    if difference is None:
        assert all(entry < parted for entry in entries)
        assert table.last_agreed(2) == max(entries, default=0)
    else:
        assert difference.same < parted <= difference.first
        assert difference.is_exact == (difference.same + 1 == parted == difference.first)


def test_a_rebuilt_member_agrees_again():
    """Once a member reports the right chain, its reports about its former state are void."""
    table = ChainTable(1)
    for entry in (10, 20):
        for member, parted in ((1, 99), (2, 99), (3, 5)):
            table.record(member, entry, chain(entry, parted))
    assert table.difference((3,)) is not None
    table.record(1, 30, chain(30))
    table.record(3, 30, chain(30))
    assert (table.difference((3,)), table.last_agreed(3)) == (None, 30)
    assert table.judge(20, VOTERS).wrong == ()


def test_the_chain_table_is_bounded():
    """However many entries are named, only the latest are remembered."""
    table = ChainTable(1)
    for entry in range(1, 10 * ENTRIES_MAX):
        table.record(2, entry, chain(entry))
    assert len(table.awaited(1 << 60)) == ENTRIES_MAX
    table.record(2, 1, chain(1))
    assert not table.knows(2, 1)
