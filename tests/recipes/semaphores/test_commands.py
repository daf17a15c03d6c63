"""Semaphore commands, applied to an in-memory state machine."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from coordinator.recipes.semaphores.commands import DOMAIN
from coordinator.recipes.semaphores.model import SEMAPHORES, VIEW
from coordinator.state.grants import permits
from coordinator.state.grants.grant_records import decode_waiter
from coordinator_sdk.errors import (
    AlreadyExists,
    GuardFailed,
    LimitDiffers,
    NotHeld,
    SessionNotFound,
    WouldDeadlock,
)
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreInfo,
    SemaphoreRelease,
    SemaphoreResize,
)
from coordinator_sdk.protocol.tickets import TicketState
from tests.domains.fake_txn import FakeMachine

NS, NAME = "default", "gpu"


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=6)


def acquire(
    machine: FakeMachine,
    session: int,
    count: int = 1,
    limit: int = 4,
    owner: str = "o",
    timeout_ms: int | None = None,
    ticket: str = "",
) -> TicketState:
    """Ask for permits with the ticket ``t`` and the session's number, unless another is given."""
    request = SemaphoreAcquire(NS, NAME, session, owner, limit, count, ticket or f"t{session}")
    request.timeout_ms = timeout_ms
    state: TicketState = machine.apply(request)
    return state


def state(machine: FakeMachine, ticket: str) -> TicketState:
    return SEMAPHORES.ticket(machine, NS, NAME, ticket)


def release(machine: FakeMachine, session: int, owner: str = "o") -> None:
    token = state(machine, f"t{session}").token
    machine.apply(SemaphoreRelease(NS, NAME, session, owner, token))


def resize(machine: FakeMachine, limit: int) -> bool:
    changed: bool = machine.apply(SemaphoreResize(NS, NAME, limit)).changed
    return changed


def shown(machine: FakeMachine) -> SemaphoreInfo:
    return VIEW.show(machine, NS, NAME)


def test_permits_are_granted_up_to_the_limit(machine):
    """Permits are granted up to the limit; further requests wait."""
    assert acquire(machine, 1, 2).token == machine.published
    assert acquire(machine, 2, 2).state == "granted"
    waiting = acquire(machine, 3)
    assert (waiting.state, waiting.position) == ("queued", 1)
    assert acquire(machine, 4, timeout_ms=0).state == "expired"
    release(machine, 1)
    assert state(machine, "t3").token == machine.published
    assert (shown(machine).taken, shown(machine).limit) == (3, 4)


def test_waiting_does_not_touch_the_count(machine):
    """Joining or leaving the queue writes only the waiter's own records."""
    acquire(machine, 1, 4)
    key = SEMAPHORES.limit_key(NS, NAME)
    before = machine.get(key)
    acquire(machine, 2)
    acquire(machine, 3)
    machine.apply(SemaphoreCancel(NS, NAME, "t2"))
    machine.end_session(3)
    assert machine.get(key) == before


def test_a_large_request_is_not_overtaken(machine):
    """A request that would fit waits behind an earlier, larger one."""
    acquire(machine, 1, 2)
    acquire(machine, 2)
    acquire(machine, 3, 3)
    assert acquire(machine, 4).state == "queued", "one permit is free, but not for the last"
    release(machine, 2)
    assert state(machine, "t3").state == "queued"
    release(machine, 1)
    assert state(machine, "t3").token == state(machine, "t4").token == machine.published


def test_a_failed_acquire_names_a_holder(machine):
    """After a timeout or a failed try the reason names a holder, and counts the others."""
    acquire(machine, 1, 2, owner="first")
    acquire(machine, 2, 1, owner="second")
    acquire(machine, 3, 2, timeout_ms=500)
    (key,) = machine.timers
    machine.run_timer(key)
    refused = acquire(machine, 4, 2, timeout_ms=0)
    for reason in (state(machine, "t3").reason, refused.reason):
        assert " by first of " in reason
        assert reason.endswith(" and 1 more")


@pytest.mark.parametrize("how", ["cancel", "timeout", "end"])
def test_waiters_proceed_when_a_large_request_leaves(machine, how):
    """When a large request leaves the queue, those behind it that fit are granted at once."""
    acquire(machine, 1, 3)
    acquire(machine, 2, 4, timeout_ms=500)
    acquire(machine, 3)
    if how == "cancel":
        machine.apply(SemaphoreCancel(NS, NAME, "t2"))
    elif how == "timeout":
        (key,) = machine.timers
        machine.run_timer(key)
    else:
        machine.end_session(2)
    assert state(machine, "t3").token == machine.published


def test_permits_are_released_when_their_session_ends(machine):
    """The end of a session releases all its permits, each when its hook has run."""
    acquire(machine, 1, 2)
    acquire(machine, 1, 1, owner="second", ticket="t1b")
    acquire(machine, 2, 4)
    gone = machine.end_lease(1)
    assert acquire(machine, 3).state == "queued", "until then they count as taken"
    machine.run_hooks(gone[: len(gone) // 2])
    assert state(machine, "t2").state == "queued"
    machine.run_hooks(gone[len(gone) // 2 :])
    assert (state(machine, "t2").state, state(machine, "t3").state) == ("granted", "queued")


def test_a_different_limit_is_rejected(machine):
    """A request whose limit differs from the others' gets an error that names the right one."""
    acquire(machine, 1)
    with pytest.raises(LimitDiffers, match="has a limit of 4, not 5") as refused:
        acquire(machine, 2, limit=5)
    assert refused.value.details["limit"] == 4
    release(machine, 1)
    assert acquire(machine, 2, limit=5).state == "granted", "nobody has a permit any more"


def test_an_unused_semaphore_leaves_no_record(machine):
    """No record stays behind of a semaphore that is free and was never resized."""
    before = machine.live
    acquire(machine, 1)
    acquire(machine, 2, 4)
    machine.apply(SemaphoreCancel(NS, NAME, "t1"))
    release(machine, 2)
    machine.forget_tickets()
    assert machine.live == before
    assert shown(machine) == SemaphoreInfo(NS, NAME)


def test_raising_the_limit_serves_the_queue(machine):
    """With a higher limit, those who wait are granted in the same revision, as far as they fit."""
    acquire(machine, 1, 4)
    for session in (2, 3, 4):
        acquire(machine, session, 2)
    assert resize(machine, 8)
    assert state(machine, "t2").token == state(machine, "t3").token == machine.published
    assert state(machine, "t4").position == 1
    assert not resize(machine, 8)


def test_lowering_the_limit_revokes_no_permit(machine):
    """A lower limit takes nothing from holders; no waiter is granted until enough are released."""
    acquire(machine, 1, 2)
    acquire(machine, 2, 2)
    acquire(machine, 3, 1)
    acquire(machine, 4, 3)
    resize(machine, 2)
    assert (shown(machine).taken, shown(machine).limit) == (4, 2)
    release(machine, 1)
    assert state(machine, "t3").state == "queued"
    release(machine, 2)
    assert state(machine, "t3").state == "granted"
    ended = state(machine, "t4")
    assert (ended.state, ended.reason) == ("expired", "the semaphore was resized to 2")
    with pytest.raises(LimitDiffers, match="there will never be 3"):
        acquire(machine, 5, 3)


def test_a_resize_overrides_the_limit_in_requests(machine):
    """After a resize the new limit counts, whatever limit requests name, also when nobody has a
    permit for a while, and after the next resize."""
    acquire(machine, 1)
    resize(machine, 2)
    release(machine, 1)
    assert shown(machine).limit == 2
    machine.forget_tickets()
    assert acquire(machine, 1, 2, limit=4).state == "granted"
    assert acquire(machine, 2, 1, limit=2).state == "queued"
    release(machine, 1)
    machine.forget_tickets()
    release(machine, 2)
    resize(machine, 8)
    assert acquire(machine, 1, limit=2).state == "granted", "programs have followed to 2"
    machine.forget_tickets()
    assert acquire(machine, 2, limit=4).state == "granted"
    release(machine, 1)
    release(machine, 2)
    assert shown(machine).limit == 8


def test_a_limit_can_be_set_before_the_first_acquire(machine):
    """An operator's limit counts for the first client too, which may name another one."""
    resize(machine, 1)
    assert acquire(machine, 1).state == "granted"
    assert acquire(machine, 2, limit=1).state == "queued"
    release(machine, 1)
    release(machine, 2)
    assert shown(machine).limit == 1, "also if the last to ask have named it"


def test_a_long_queue_is_served_in_steps(machine, monkeypatch):
    """One entry serves a bounded number of waiters; a timer serves the next ones, in order."""
    monkeypatch.setattr(permits, "SERVED_PER_ENTRY", 2)
    acquire(machine, 1, 4)
    for session in range(2, 7):
        acquire(machine, session)
    release(machine, 1)
    assert [state(machine, f"t{n}").state for n in (2, 3, 4)] == ["granted", "granted", "queued"]
    assert acquire(machine, 1, ticket="late").position == 4, "newcomers go behind them"
    machine.forget_tickets()
    (key,) = machine.timers
    machine.run_timer(key)
    assert [state(machine, f"t{n}").state for n in (4, 5, 6)] == ["granted", "granted", "queued"]


def test_acquiring_with_the_same_ticket_is_idempotent(machine):
    """Asking again with a ticket returns its current state and changes nothing."""
    token = acquire(machine, 1, 4).token
    acquire(machine, 2, 1)
    before = machine.published
    assert acquire(machine, 1, 4).token == token
    assert acquire(machine, 2, 1).position == 1
    with pytest.raises(AlreadyExists):
        acquire(machine, 3, ticket="t1")
    assert machine.published == before


def test_an_owner_cannot_acquire_twice(machine):
    """An owner that holds or awaits permits is rejected; another owner of its session is not."""
    acquire(machine, 1, 3)
    acquire(machine, 2, 2)
    for session in (1, 2):
        with pytest.raises(WouldDeadlock):
            acquire(machine, session, ticket="again")
    assert acquire(machine, 1, owner="other", ticket="again").state == "queued"
    with pytest.raises(SessionNotFound):
        acquire(machine, 9)


def test_only_the_holder_releases(machine):
    """Session, owner and token must all be the holder's."""
    token = acquire(machine, 1).token
    for session, owner, wrong in ((2, "o", token), (1, "x", token), (1, "o", token + 1)):
        with pytest.raises(NotHeld):
            machine.apply(SemaphoreRelease(NS, NAME, session, owner, wrong))


def test_an_operator_revokes_permits(machine):
    """A ticket that is withdrawn with a reason reports it, and the next waiter is granted."""
    acquire(machine, 1, 4)
    acquire(machine, 2)
    assert machine.apply(SemaphoreCancel(NS, NAME, "t1", "stuck")).changed
    assert (state(machine, "t1").state, state(machine, "t1").reason) == ("released", "stuck")
    assert state(machine, "t2").state == "granted"
    assert not machine.apply(SemaphoreCancel(NS, NAME, "t1")).changed
    machine.forget_tickets()
    (key,) = machine.timers
    machine.run_timer(key)
    assert state(machine, "t1") == TicketState("t1", "released")


def test_each_permit_has_a_guard_of_its_own(machine):
    """A guard passes for exactly the owner that has permits, as long as it has them."""
    first, second = acquire(machine, 1).token, acquire(machine, 2).token
    machine.check_guard(Guard("semaphores", NS, NAME, first, 1, "o"))
    machine.check_guard(Guard("semaphores", NS, NAME, second, 2, "o"))
    bad = [
        (first, 2, "o"),
        (second, 1, "o"),
        (first, 1, "x"),
        (first, -1, "o"),
        (first, 1 << 63, ""),
    ]
    for token, session, owner in bad:
        with pytest.raises(GuardFailed):
            machine.check_guard(Guard("semaphores", NS, NAME, token, session, owner))
    release(machine, 1)
    with pytest.raises(GuardFailed):
        machine.check_guard(Guard("semaphores", NS, NAME, first, 1, "o"))
    machine.check_guard(Guard("semaphores", NS, NAME, second, 2, "o"))


class Sharing(RuleBasedStateMachine):
    """A semaphore against a list of those who hold and a list of those who wait."""

    def __init__(self) -> None:
        super().__init__()
        self.machine = FakeMachine(DOMAIN)
        self.limit = 4
        self.holding: dict[str, tuple[int, int]] = {}
        self.waiting: list[tuple[str, int, int]] = []
        self.sessions: list[int] = []
        self.number = 0

    @initialize()
    def begin(self) -> None:
        self.open()
        resize(self.machine, 3)  # So that the limit stays, whoever comes and goes.
        self.limit = 3
        self.open()

    @rule()
    def open(self) -> None:
        self.number += 1
        self.sessions.append(self.machine.open_session(self.number))

    def serve(self) -> None:
        while self.waiting:
            ticket, session, count = self.waiting[0]
            if count > self.limit:
                self.waiting.pop(0)
                continue
            if sum(held for _, held in self.holding.values()) + count > self.limit:
                return
            self.holding[ticket] = session, count
            self.waiting.pop(0)

    @rule(data=st.data(), count=st.integers(1, 4), tries=st.booleans())
    def acquire(self, data: st.DataObject, count: int, tries: bool) -> None:
        session = data.draw(st.sampled_from(self.sessions))
        self.number += 1
        ticket = f"n{self.number}"
        if count > self.limit:
            with pytest.raises(LimitDiffers):
                acquire(self.machine, session, count, owner=ticket, ticket=ticket)
            return
        timeout_ms = 0 if tries else 100
        answer = acquire(
            self.machine, session, count, owner=ticket, ticket=ticket, timeout_ms=timeout_ms
        )
        self.waiting.append((ticket, session, count))
        self.serve()
        if ticket in self.holding:
            assert answer.state == "granted"
        elif tries:
            assert answer.state == "expired"
            self.waiting.pop()
        else:
            assert answer.position == len(self.waiting)

    @rule(data=st.data())
    def give_back(self, data: st.DataObject) -> None:
        if self.holding:
            ticket = data.draw(st.sampled_from(sorted(self.holding)))
            session, _ = self.holding.pop(ticket)
            token = state(self.machine, ticket).token
            self.machine.apply(SemaphoreRelease(NS, NAME, session, ticket, token))
            self.serve()

    @rule(data=st.data(), reason=st.sampled_from(["", "stuck"]))
    def cancel(self, data: st.DataObject, reason: str) -> None:
        tickets = [*self.holding, *(entry[0] for entry in self.waiting)]
        if tickets:
            ticket = data.draw(st.sampled_from(tickets))
            self.holding.pop(ticket, None)
            self.waiting = [entry for entry in self.waiting if entry[0] != ticket]
            assert self.machine.apply(SemaphoreCancel(NS, NAME, ticket, reason)).changed
            self.serve()

    @rule(limit=st.integers(1, 6))
    def resize(self, limit: int) -> None:
        resize(self.machine, limit)
        self.limit = limit
        self.serve()

    @rule(data=st.data())
    def run_a_timer(self, data: st.DataObject) -> None:
        if self.machine.timers:
            key = data.draw(st.sampled_from(sorted(self.machine.timers)))
            record = self.machine.get(key)
            if record is not None and b"waiter" in key:
                ticket = decode_waiter(record.value).ticket
                self.waiting = [entry for entry in self.waiting if entry[0] != ticket]
            self.machine.run_timer(key)
            self.serve()

    @rule(data=st.data(), split=st.booleans())
    def end_session(self, data: st.DataObject, split: bool) -> None:
        if len(self.sessions) > 1:
            session = data.draw(st.sampled_from(self.sessions))
            self.sessions.remove(session)
            if split:
                gone = self.machine.end_lease(session)
                for record in gone:
                    self.machine.run_hooks([record])
            else:
                self.machine.end_session(session)
            self.holding = {
                ticket: held for ticket, held in self.holding.items() if held[0] != session
            }
            self.waiting = [entry for entry in self.waiting if entry[1] != session]
            self.serve()

    @invariant()
    def the_same_hold_and_wait(self) -> None:
        info = shown(self.machine)
        assert {holder.ticket: holder.permits for holder in info.holders} == {
            ticket: count for ticket, (_, count) in self.holding.items()
        }
        assert [waiter.ticket for waiter in info.queue] == [entry[0] for entry in self.waiting]
        assert info.taken == sum(holder.permits for holder in info.holders)
        for holder in info.holders:
            guard = Guard("semaphores", NS, NAME, holder.token, holder.session, holder.owner)
            self.machine.check_guard(guard)


TestSharing = pytest.mark.medium(Sharing.TestCase)
TestSharing.settings = settings(max_examples=50, stateful_step_count=40)


class MuchSharing(Sharing):
    """The same, longer."""


TestMuchSharing = pytest.mark.slow(MuchSharing.TestCase)
TestMuchSharing.settings = settings(max_examples=150, stateful_step_count=40)
