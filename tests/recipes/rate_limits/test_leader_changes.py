"""What a rate limit keeps of its refill when another leader takes over."""

from __future__ import annotations

import random

import pytest

from coordinator.api.reading import NowView
from coordinator.recipes.rate_limits.budgets import BUDGETS, decode_budget
from coordinator.recipes.rate_limits.refills import Refills
from coordinator_sdk.protocol.limits import LimitCancel, LimitCharge, LimitTake
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.promises.members import AnyMembers, OneMember, simulated
from tests.support.waiting import block_until

pytestmark = pytest.mark.medium

NAME = ("default", "hourly")
RATE, PER_MS = 3600, 3_600_000
"""One unit per second."""


def level(members: AnyMembers) -> int:
    record = NowView(members.machine.keyspace).get(BUDGETS.limit_key(*NAME))
    assert record is not None
    return decode_budget(record.value).limit


class Member(OneMember):
    def take(self, session: int, units: int) -> None:
        self.open_session(session, PER_MS)
        self.execute(LimitTake(*NAME, session, "me", RATE, PER_MS, RATE, units, f"t{session}"))

    def change_leader(self) -> None:
        """Restart with clocks that say nothing about the time that has passed."""
        self.now_ms = 1000
        self.shift_clock(PER_MS)
        self.restart()

    def refilled(self) -> int:
        """Let the leader work, and return the units that have come back."""
        self.advance(100)
        return level(self)


@pytest.fixture
def member() -> Member:
    """Return a member with a limit that was emptied 600 seconds ago."""
    member = Member()
    member.add_duty(Refills)
    member.execute(LimitCharge(*NAME, rate=RATE, per_ms=PER_MS, burst=RATE, units=RATE))
    assert member.refilled() == 0
    member.advance(600_000)
    return member


@pytest.mark.parametrize("is_asked_first", [False, True])
def test_an_idle_limit_keeps_its_refill_once(member: Member, is_asked_first: bool) -> None:
    for session in (1, 2, 3):
        member.change_leader()
        if is_asked_first:
            member.take(session, 10)
        assert 480 <= member.refilled() <= 601


def test_time_that_was_refilled_is_not_counted_again(member: Member) -> None:
    """The idle timer keeps running while a batch is held."""
    member.take(1, 10)
    assert member.refilled() == 600
    member.change_leader()
    member.take(2, 1000)
    assert member.refilled() == 600


@pytest.mark.parametrize("is_contended", [False, True])
def test_a_refill_that_was_used_up_is_not_repeated(member: Member, is_contended: bool) -> None:
    """The level is back where the idle timer began, and a waiter has kept that timer running."""
    member.take(1, 600)
    if is_contended:
        member.take(2, 1000)
    assert member.refilled() == 600
    member.take(3, 1000)
    member.execute(SessionClose(1))
    member.change_leader()
    assert member.refilled() == 0


def test_a_fast_wall_clock_adds_nothing_to_a_steady_level() -> None:
    """Use at exactly the rate restores the level, while a batch keeps the idle timer running."""
    member = Member()
    member.add_duty(Refills)
    member.execute(LimitCharge(*NAME, rate=RATE, per_ms=PER_MS, burst=RATE, units=2000))
    assert member.refilled() == 1600
    member.take(1, 1)
    member.advance(900_000)
    member.execute(LimitCharge(*NAME, rate=RATE, per_ms=PER_MS, burst=RATE, units=900))
    assert member.refilled() == 1600
    member.change_leader()
    assert member.refilled() == 1600


@pytest.mark.parametrize("saves", [False, True])
def test_the_first_minute_is_kept_on_three_members(saves: bool) -> None:
    """The new leader counts that minute although the former one's wall clock was wrong."""
    with simulated(3) as members:
        members.shift_clock(-PER_MS)
        members.execute(LimitCharge(*NAME, rate=100, per_ms=100_000, burst=100, units=100))
        emptied_ms = members.elapsed_ms
        members.advance(60_000)
        members.restart(saves=saves)
        members.advance(500)
        assert 50 <= level(members) <= (members.elapsed_ms - emptied_ms) // 1000


def test_a_long_idle_limit_costs_one_entry_a_minute(member: Member) -> None:
    before = member.machine.index
    member.advance(180_000)
    assert member.machine.index - before <= 3


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_no_sequence_of_leaders_refills_more_than_has_accrued(member: Member, seed: int) -> None:
    rng, charged = random.Random(seed), 0
    tickets: list[str] = []
    for session in range(1, 80):
        action = rng.choice(("take", "cancel", "cancel", "charge", "wait", "change"))
        if action == "take":
            member.take(session, rng.choice((1, RATE)))
            tickets.append(f"t{session}")
        elif action == "cancel" and tickets:
            member.execute(LimitCancel(*NAME, tickets.pop(0)))
        elif action == "charge":
            units = rng.choice((30, 900))
            member.execute(LimitCharge(*NAME, rate=RATE, per_ms=PER_MS, burst=RATE, units=units))
            charged += units
        elif action == "wait":
            member.refilled()
            member.advance(30_000)
        elif action == "change":
            member.change_leader()
        assert level(member) + charged <= member.elapsed_ms // 1000


def test_the_first_minute_is_kept_if_the_use_overtakes_the_refill() -> None:
    """The leader proposes its only refill while the limit still looks full."""
    member = Member()
    member.open_session(1, PER_MS)
    member.execute(LimitTake(*NAME, 1, "me", RATE, PER_MS, RATE, RATE, "t1", try_once=True))
    member.propose(SessionClose(1))
    member.add_duty(Refills)
    member.advance(0)
    member.advance(60_000)
    member.change_leader()
    assert 50 <= member.refilled() <= 60


@pytest.mark.slow
@pytest.mark.process
def test_the_first_try_after_a_restart_gets_the_refill() -> None:
    def take(units: int) -> int:
        with Client(server.url) as client:
            with client.limits.rate("slow", 1000, per=100).take(units, timeout=0) as used:
                return used.units

    def await_entry() -> None:
        index = server.status(10)["applied_index"]
        block_until("an entry", lambda: server.status(10)["applied_index"] > index)

    with running(options=("--heartbeat-interval", "200", "--election-timeout", "2000")) as server:
        take(1000)
        for _ in range(4):  # At least two of these count the elapsed time.
            await_entry()
        server.stop()
        server.start()
        assert take(40) == 40
