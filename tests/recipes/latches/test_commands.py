"""Latch commands, applied to an in-memory state machine."""

from __future__ import annotations

import pytest

from coordinator.recipes.latches import model
from coordinator.recipes.latches.commands import DOMAIN
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.latches import LatchArrive, LatchList, LatchReset, LatchState
from tests.domains.fake_txn import FakeMachine, whole

LATCH = ("default", "warm")


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN)


def arrive(machine: FakeMachine, party: str, count: int = 2, *parties: str) -> int:
    """Arrive; gives how many have."""
    result = machine.apply(LatchArrive(*LATCH, party, count, list(parties)))
    assert result.revision == machine.published
    return result.arrived


def test_a_latch_opens_with_the_last_arrival_and_stays_open(machine: FakeMachine) -> None:
    """A repeated arrival, or one at an open latch, changes nothing."""
    assert arrive(machine, "a") == 1
    made = machine.published
    assert arrive(machine, "a") == 1
    assert machine.published == made
    assert model.show(machine, *LATCH).opened == 0
    assert arrive(machine, "b") == 2
    opened = machine.published
    assert arrive(machine, "c") == 2
    shown = model.show(machine, *LATCH)
    assert (shown.opened, machine.published) == (opened, opened)
    assert [arrival.party for arrival in shown.arrivals] == ["a", "b"]


def test_a_latch_reports_the_missing_parties_by_name(machine: FakeMachine) -> None:
    """A latch for named parties reports which are missing, in whatever order they are named."""
    arrive(machine, "web", 3, "web", "cache", "db")
    arrive(machine, "db", 3, "db", "web", "cache")
    assert model.show(machine, *LATCH).missing == ["cache"]
    with pytest.raises(LimitDiffers, match="is for cache, db, web"):
        arrive(machine, "mail", 3, "db", "web", "mail")


def test_a_different_party_count_is_rejected(machine: FakeMachine) -> None:
    """An arrival that names another number of parties is rejected, even if the latch is open."""
    arrive(machine, "a", 1)
    with pytest.raises(LimitDiffers, match="is for 1 arrivals, not for 2") as refusal:
        arrive(machine, "b", 2)
    assert refusal.value.details["limit"] == 1
    with pytest.raises(LimitDiffers):
        model.state(machine, *LATCH, 2, [])


def test_a_latch_expires_after_its_last_arrival(machine: FakeMachine) -> None:
    """An arrival without the setting keeps it, and a latch that is created anew does not."""
    key = model.latch_key(*LATCH)
    machine.apply(LatchArrive(*LATCH, "a", 2, expire_after_ms=5000))
    with machine.entry() as txn:
        txn.cancel_timer(key)
    arrive(machine, "b")
    opened = machine.published
    assert (machine.timers, model.show(machine, *LATCH).expire_after_ms) == ({key: 5000}, 5000)
    machine.run_timer(key)
    assert model.state(machine, *LATCH, 2, []) == LatchState(False, opened)
    arrive(machine, "a")
    machine.run_timer(key)
    assert model.show(machine, *LATCH).arrived == 1


def test_a_reset_clears_the_latch(machine: FakeMachine) -> None:
    """A reset clears the count and arrivals, but remembers for a while that the latch had
    opened."""
    assert not machine.apply(LatchReset(*LATCH)).changed
    arrive(machine, "a", 1)
    opened = machine.published
    assert machine.apply(LatchReset(*LATCH)).changed
    assert not machine.apply(LatchReset(*LATCH)).changed
    assert model.state(machine, *LATCH, 2, []) == LatchState(False, opened)
    assert (
        model.show(machine, *LATCH).count,
        whole(model.latch_list(machine, LatchList("default"))),
    ) == (
        0,
        [],
    )
    arrive(machine, "a", 2)
    (timer,) = machine.timers
    machine.run_timer(timer)
    assert model.state(machine, *LATCH, 2, []).opened == opened
    machine.apply(LatchReset(*LATCH))
    machine.run_timer(timer)
    assert not machine.live
