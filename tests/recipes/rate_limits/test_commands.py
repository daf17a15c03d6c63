"""Rate limit commands, applied to an in-memory state machine."""

from __future__ import annotations

import pytest

from coordinator.recipes.rate_limits.budgets import BUDGETS, LimitRefill, due_key
from coordinator.recipes.rate_limits.commands import DOMAIN
from coordinator.recipes.rate_limits.model import VIEW
from coordinator_sdk.errors import LimitDiffers, NotHeld
from coordinator_sdk.protocol.limits import (
    EndedBatch,
    LimitCancel,
    LimitInfo,
    LimitResize,
    LimitSettle,
    LimitTake,
)
from coordinator_sdk.protocol.tickets import TicketState
from tests.domains.fake_txn import FakeMachine

NS, NAME = "default", "tokens"
PACE = (10, 1000, 100)
"""Ten units a second, of which a hundred gather."""


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=6)


def take(
    machine: FakeMachine, session: int, units: int, ended: list[EndedBatch] | None = None
) -> TicketState:
    """Ask for a batch with the ticket ``t`` and the session's number."""
    machine.forget_tickets()
    request = LimitTake(NS, NAME, session, "o", *PACE, units, f"t{session}", ended=ended or [])
    answer: TicketState = machine.apply(request)
    return answer


def settle(machine: FakeMachine, session: int, used: int) -> None:
    machine.apply(LimitSettle(NS, NAME, session, "o", state(machine, session).token, used))


def state(machine: FakeMachine, session: int) -> TicketState:
    return BUDGETS.ticket(machine, NS, NAME, f"t{session}")


def report_clock(machine: FakeMachine, now_ms: int, term: int = 1) -> None:
    """Let the leader of a term tell what its clock says."""
    machine.term = term
    machine.apply(LimitRefill(NS, NAME, term, now_ms))


def shown(machine: FakeMachine) -> LimitInfo:
    return VIEW.show(machine, NS, NAME)


def test_used_units_refill_over_time(machine):
    """Used units are unavailable until enough time has passed to refill them."""
    assert take(machine, 1, 100).token == machine.published
    settle(machine, 1, 100)
    assert take(machine, 2, 30).state == "queued"
    report_clock(machine, 5000)  # It begins to count.
    report_clock(machine, 7999)
    assert state(machine, 2).state == "queued"
    assert shown(machine).free == 29
    report_clock(machine, 8000)
    assert state(machine, 2).token == machine.published
    assert (shown(machine).free, shown(machine).taken) == (0, 30)


def test_unused_units_serve_waiters_at_once(machine):
    """The end of a batch reports how much was used, and the rest serves the waiters."""
    take(machine, 1, 90)
    assert take(machine, 2, 40).state == "queued"
    settle(machine, 1, 50)
    assert state(machine, 2).token == machine.published
    assert shown(machine).free == 10


def test_a_batch_ends_with_the_request_for_the_next(machine):
    """One entry ends a batch and grants the next one; a token that is not live ends nothing."""
    token = take(machine, 1, 100).token
    machine.apply(LimitCancel(NS, NAME, "t9"))
    machine.forget_tickets()
    before = machine.published
    ended = [EndedBatch("o", token + 5, 0), EndedBatch("o", token, 60)]
    assert take(machine, 1, 100, ended[:1]).state == "granted", "asked again with its ticket"
    assert machine.published == before
    request = LimitTake(NS, NAME, 1, "o", *PACE, 40, "next", ended=ended)
    assert machine.apply(request).state == "granted"
    assert machine.published == before + 1
    assert (shown(machine).taken, shown(machine).free) == (40, 0)


def test_reported_use_is_capped_at_the_batch_size(machine):
    """Reporting more use than the batch held takes nothing from others."""
    take(machine, 1, 10)
    settle(machine, 1, 1000)
    assert shown(machine).free == 90
    with pytest.raises(NotHeld):
        settle(machine, 1, 0)


def test_units_accumulate_up_to_the_burst(machine):
    """However long a limit is idle, it never has more units than the burst, batches included."""
    take(machine, 1, 100)
    settle(machine, 1, 50)
    take(machine, 1, 20)
    report_clock(machine, 0)
    report_clock(machine, 1_000_000)
    assert (shown(machine).taken, shown(machine).free) == (20, 80)
    settle(machine, 1, 0)
    assert shown(machine).free == 100


def test_fractions_of_a_unit_are_not_lost(machine):
    """However often the leader reports the time, the full refill for that time is credited."""
    take(machine, 1, 100)
    settle(machine, 1, 100)
    for now_ms in range(0, 1001, 7):
        report_clock(machine, now_ms)
    report_clock(machine, 1001)
    assert shown(machine).free == 10


def test_a_leader_change_refills_no_unit_twice(machine):
    """A new leader starts its own count; late refills from a deposed leader are ignored."""
    take(machine, 1, 100)
    settle(machine, 1, 100)
    report_clock(machine, 1000)
    report_clock(machine, 3000)
    assert shown(machine).free == 20
    report_clock(machine, 900_000, term=2)
    assert shown(machine).free == 20
    machine.apply(LimitRefill(NS, NAME, 1, 9000))
    report_clock(machine, 899_000, term=2)
    assert shown(machine).free == 20
    report_clock(machine, 901_000, term=2)
    assert shown(machine).free == 30


def test_the_batch_of_a_lost_client_counts_as_used(machine):
    """What a lost client used is unknown, so all of it counts; the waiter behind it proceeds."""
    take(machine, 1, 60)
    take(machine, 2, 50)
    take(machine, 3, 40)
    machine.end_session(1)
    assert (state(machine, 2).state, shown(machine).free) == ("queued", 40)
    machine.end_session(2)
    assert state(machine, 3).state == "granted"
    assert shown(machine).free == 0


def test_an_abandoned_batch_is_returned(machine):
    """A ticket that was granted while its owner was cancelling it leaves no trace."""
    take(machine, 1, 60)
    assert machine.apply(LimitCancel(NS, NAME, "t1")).changed
    assert (shown(machine).taken, shown(machine).free) == (0, 100)


def test_a_large_request_is_not_overtaken(machine):
    """A request that would fit waits behind an earlier, larger one."""
    take(machine, 1, 50)
    take(machine, 2, 80)
    assert take(machine, 3, 1).state == "queued"
    settle(machine, 1, 0)
    assert state(machine, 2).token == state(machine, 3).token == machine.published


def test_a_refill_is_due_only_when_it_is_needed(machine):
    """A limit asks for a refill only while there is a waiter or once much was used."""
    due = due_key(NS, NAME)
    take(machine, 1, 20)
    settle(machine, 1, 20)
    assert machine.get(due) is None
    take(machine, 1, 5)
    settle(machine, 1, 5)
    assert machine.get(due) is not None
    report_clock(machine, 1000)
    assert machine.get(due) is None
    take(machine, 1, 75)
    take(machine, 2, 1)
    assert machine.get(due) is not None
    machine.apply(LimitCancel(NS, NAME, "t2"))
    assert machine.get(due) is None


def test_an_unused_limit_is_forgotten_once_it_is_full(machine):
    """Once all units are back, no record of a limit is left, and the next program sets its rate."""
    take(machine, 1, 10)
    settle(machine, 1, 0)
    take(machine, 2, 100)
    key = BUDGETS.limit_key(NS, NAME)
    machine.run_timer(key)
    assert shown(machine).taken == 100, "somebody still uses it"
    settle(machine, 2, 100)
    assert machine.timers[key] >= 10_000
    machine.run_timer(key)
    assert shown(machine) == LimitInfo(NS, NAME)
    machine.forget_tickets()
    assert [key for key in machine.live if b"limits" in key] == []


def test_a_different_rate_is_rejected(machine):
    """A rate that differs from the first is rejected, and the error names the one in force."""
    take(machine, 1, 1)
    other = LimitTake(NS, NAME, 2, "o", 20, 1000, 100)
    with pytest.raises(LimitDiffers, match="10 per 1 s with a burst of 100, not 20 per 1 s") as no:
        machine.apply(other)
    details = no.value.details
    assert (details["limit"], details["rate"], details["burst"]) == (10, 10, 100)


def test_a_resize_overrides_the_rate_of_programs(machine):
    """An operator's rate stays in force, even after the limit has been idle for long."""
    take(machine, 1, 60)
    take(machine, 2, 90)
    take(machine, 3, 5)
    resize = LimitResize(NS, NAME, 1, 1000, 70)
    assert machine.apply(resize).changed
    assert not machine.apply(resize).changed
    assert (state(machine, 2).state, state(machine, 3).state) == ("expired", "granted")
    assert state(machine, 2).reason == "the limit was resized to 70"
    with pytest.raises(LimitDiffers, match="there will never be 71"):
        take(machine, 4, 71)
    settle(machine, 1, 60)
    settle(machine, 3, 5)
    machine.run_timer(BUDGETS.limit_key(NS, NAME))
    assert (shown(machine).rate, shown(machine).free) == (1, 70)


def test_time_before_a_resize_does_not_count_at_the_new_rate(machine):
    """A higher rate begins when it is set."""
    take(machine, 1, 100)
    settle(machine, 1, 100)
    report_clock(machine, 0)
    machine.apply(LimitResize(NS, NAME, 100, 1000, 100))
    report_clock(machine, 1000)
    assert shown(machine).free == 0
    report_clock(machine, 1500)
    assert shown(machine).free == 50


def test_a_batch_of_a_full_limit_costs_one_entry(machine):
    """The timer that checks whether a limit is idle starts only once its last batch has ended."""
    take(machine, 1, 10)
    assert not machine.timers
    settle(machine, 1, 10)
    machine.forget_tickets()
    assert list(machine.timers.values()) == [1001]
