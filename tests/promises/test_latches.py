"""Promises about latches."""

from __future__ import annotations

import random

import pytest

from coordinator.api.reading import NowView
from coordinator.recipes.latches import model
from coordinator_sdk.protocol.latches import LatchArrive, LatchReset
from tests.promises.members import AnyMembers

NAME = ("default", "warm")
COUNT = 3


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("latches")
def test_a_latch_opens_when_all_have_arrived(member: AnyMembers, seed: int):
    """For any order and number of arrivals, and across restarts, a latch is open from the last
    arrival to the next reset, even for a waiter that checks only now and then."""
    rng = random.Random(seed)
    arrived: set[str] = set()
    waiting: list[int] = []
    openings = passed = 0
    for number in range(300):
        if rng.random() < 0.15:
            member.execute(LatchReset(*NAME))
            arrived.clear()
        elif len(arrived) < COUNT:
            party = rng.choice("abcde")
            arrived.add(party)
            openings += len(arrived) == COUNT
            result = member.execute(LatchArrive(*NAME, party, COUNT))
            assert result.arrived == len(arrived)
        if number % 50 == 49:
            member.restart(saves=number % 100 == 99)
        state = model.state(NowView(member.machine.keyspace), *NAME, COUNT, [])
        assert state.is_open == (len(arrived) == COUNT)
        if rng.random() < 0.3:
            has_opened = [state.is_open or state.opened > former for former in waiting]
            assert has_opened == [openings > 0] * len(waiting)
            passed += sum(has_opened)
            waiting = [] if openings else waiting
            openings = 0
        if not state.is_open and not openings:
            waiting.append(state.opened)
    assert passed > COUNT
