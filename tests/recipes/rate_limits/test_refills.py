"""The refills that the leader proposes for rate limits."""

from __future__ import annotations

import pytest

from coordinator.api.reading import NowView
from coordinator.recipes.rate_limits.budgets import BUDGETS
from coordinator.recipes.rate_limits.refills import LIMITS_PER_TICK, RETRY_MS, Refills
from coordinator_sdk.protocol.limits import LimitSettle, LimitTake
from coordinator_sdk.protocol.tickets import GRANTED
from tests.domains.small_node import SmallLeader

RATE = 10
"""Units a second, of which as many gather."""


class Leader(SmallLeader):
    """A leader, and clients that use a limit."""

    def use(self, session: int, name: str = "a", units: int = RATE) -> None:
        """Take units and use them all, or wait for them."""
        self.open_session(session)
        state = self.execute(
            LimitTake("default", name, session, "o", RATE, 1000, RATE, units, f"t{session}")
        )
        if state.state == GRANTED:
            settle = LimitSettle("default", name, session, "o", state.token, units)
            self.execute(settle)

    def is_served(self, session: int, name: str = "a") -> bool:
        """Tell whether somebody waits no more."""
        state = BUDGETS.ticket(NowView(self.keyspace), "default", name, f"t{session}")
        return state.state == GRANTED


@pytest.fixture
def leader() -> Leader:
    """Return a leader of a limit of which everything is used, and that has begun to count."""
    leader = Leader(Refills)
    leader.use(1)
    leader.tick(100)
    return leader


def test_a_refill_is_proposed_once_it_serves_a_waiter(leader: Leader):
    """Nothing is proposed while it would serve no waiter; then one entry serves the waiters."""
    leader.use(2, units=5)
    before = leader.proposed
    leader.tick(499)
    assert leader.proposed == before
    leader.tick(1)
    assert leader.is_served(2)
    assert leader.proposed == before + 1


def test_an_idle_limit_makes_no_entries(leader: Leader):
    """Without waiters nothing is proposed, however long that lasts."""
    before = leader.proposed
    for _ in range(100):
        leader.tick(1000)
    assert leader.proposed == before


def test_a_lost_refill_is_proposed_again(leader: Leader):
    """A proposal that never arrives is made again after a while, not with every tick."""
    leader.use(2, units=1)
    leader.loses = True
    before = leader.proposed
    leader.tick(100)
    leader.tick(RETRY_MS - 1)
    assert leader.proposed == before + 1
    leader.loses = False
    leader.tick(1)
    assert leader.is_served(2)


@pytest.mark.medium
def test_every_limit_is_refilled_in_turn(leader: Leader):
    """However many limits are short of units, the leader refills each."""
    count = LIMITS_PER_TICK + 1
    for number in range(count):
        leader.use(2 + 2 * number, f"b{number}")
        leader.use(3 + 2 * number, f"b{number}", 1)
    for _ in range(4):
        leader.tick(1000)
    assert all(leader.is_served(3 + 2 * number, f"b{number}") for number in range(count))


def test_only_a_caught_up_leader_proposes_refills(leader: Leader):
    """A member that does not lead, or has not caught up with the previous leader, waits."""
    leader.use(2, units=1)
    before = leader.proposed
    leader.replica.is_leader = False
    leader.tick(60_000)
    leader.replica.is_leader = True
    leader.term = 2
    leader.tick(60_000)
    assert leader.proposed == before
