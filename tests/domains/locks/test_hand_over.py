"""Planned hand-over as the state machine applies it; leaderships are handed over alike."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import rule

from coordinator.domains.elections.commands import DOMAIN as ELECTIONS
from coordinator.domains.elections.model import VIEW as ELECTIONS_VIEW
from coordinator.domains.locks import model
from coordinator.domains.locks.commands import DOMAIN
from coordinator.state.grants.grant_records import decode_waiter
from coordinator.state.grants.planned_handover import NOTICE_MS
from coordinator.wire import systemkey
from coordinator_sdk.errors import Conflict, GuardFailed, NotFound, NotHeld
from coordinator_sdk.protocol.elections import (
    ElectionCampaign,
    ElectionHandOver,
    ElectionProclaim,
)
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import LockCancel, LockHandOver
from coordinator_sdk.protocol.tickets import HandOverResult
from tests.domains.fake_txn import FakeMachine
from tests.domains.locks.queue_model import NAME, NS, Queue, acquire, release, state


@pytest.fixture
def machine() -> FakeMachine:
    """Session 1 on host-1 holds the lock, 2 to 4 wait in this order, 5 does neither."""
    machine = FakeMachine(DOMAIN, ELECTIONS)
    for session in (1, 2, 3, 4, 5):
        machine.open_session(session, host=f"host-{session}")
    for session in (1, 2, 3, 4):
        acquire(machine, session, f"t{session}")
    return machine


def hand_over(machine: FakeMachine, to: str = "", reason: str = "", token: int = 0) -> int:
    """Ask the holder to leave; gives its token."""
    answer: HandOverResult = machine.apply(LockHandOver(NS, NAME, to, 500, reason, token))
    return answer.token


def leave_timer(machine: FakeMachine) -> bytes:
    (key,) = [key for key in machine.timers if systemkey.unpack(key)[2] == "leave"]
    return key


def tickets(machine: FakeMachine) -> list[str]:
    """The ticket of the holder, and of those who wait."""
    info = model.VIEW.show(machine, NS, NAME)
    return [info.holder.ticket if info.holder else "", *[waiter.ticket for waiter in info.queue]]


def test_the_named_host_is_granted_when_the_holder_leaves(machine):
    """The holder reads why it is asked, and keeps its token until the revision that grants the
    successor."""
    token = state(machine, "t1").token
    answer = machine.apply(LockHandOver(NS, NAME, "host-3", 500, "deploy"))
    assert (answer.token, answer.successor, answer.host) == (token, "o", "host-3")
    assert (state(machine, "t1").state, state(machine, "t1").reason) == ("granted", "deploy")
    holder = model.VIEW.show(machine, NS, NAME).holder
    assert holder is not None
    assert holder.asked_to_leave == "deploy"
    machine.check_guard(Guard("locks", NS, NAME, token, 1, "o"))
    release(machine, 1, token)
    assert tickets(machine) == ["t3", "t2", "t4"]
    assert (state(machine, "t3").token, state(machine, "t3").reason) == (machine.published, "")


def test_without_a_host_the_first_waiter_is_the_successor(machine):
    """The queue is not reordered, also if the holder's session ends."""
    hand_over(machine)
    assert state(machine, "t1").reason == "hand-over"
    machine.end_session(1)
    assert tickets(machine) == ["t2", "t3", "t4"]


def test_a_successor_that_is_gone_is_skipped(machine):
    """The next in the queue takes its place."""
    token = hand_over(machine, "host-4")
    machine.end_session(4)
    release(machine, 1, token)
    assert tickets(machine) == ["t2", "t3"]


def test_a_holder_that_does_not_leave_is_replaced(machine):
    """When the time has passed its token is void, in the revision that grants the successor."""
    token = hand_over(machine, "host-3", "deploy")
    machine.run_timer(leave_timer(machine))
    assert tickets(machine) == ["t3", "t2", "t4"]
    assert state(machine, "t3").token == machine.published
    assert state(machine, "t1").state == "released"
    assert "deploy" in state(machine, "t1").reason
    with pytest.raises(GuardFailed):
        machine.check_guard(Guard("locks", NS, NAME, token, 1, "o"))


def test_a_hand_over_deadline_spares_the_next_holder(machine):
    """The deadline of a holder that has left does not end the grant of the next one."""
    release(machine, 1, hand_over(machine))
    before = machine.published
    machine.run_timer(leave_timer(machine))
    assert (tickets(machine), machine.published) == (["t2", "t3", "t4"], before)


def test_a_hand_over_is_cancelled_when_no_waiter_is_left(machine):
    """The holder is no longer asked to leave, and its record is as before."""
    key = model.LOCKS.holder_key(NS, NAME)
    record = machine.get(key)
    hand_over(machine)
    for ticket in ("t2", "t3", "t4"):
        machine.apply(LockCancel(NS, NAME, ticket))
    machine.run_timer(leave_timer(machine))
    assert (state(machine, "t1").state, state(machine, "t1").reason) == ("granted", "")
    assert machine.get(key).value == record.value


@pytest.mark.parametrize(("format", "holder"), [(10, "t5"), (11, "t1")])
def test_a_successor_that_arrives_at_the_deadline_postpones_it(format, holder):
    """`coordctl` keeps its command running while nobody waits, and needs time to stop it."""
    machine = FakeMachine(DOMAIN, sessions=5, format=format)
    for session in (1, 2):
        acquire(machine, session, f"t{session}")
    hand_over(machine)
    machine.apply(LockCancel(NS, NAME, "t2"))
    acquire(machine, 5, "t5")
    machine.run_timer(leave_timer(machine))
    assert tickets(machine)[0] == holder
    if holder == "t1":
        machine.clock_ms += NOTICE_MS
        machine.run_timer(leave_timer(machine))
    assert tickets(machine) == ["t5"]


@pytest.mark.parametrize("is_asked_again", [False, True])
def test_a_deadline_is_postponed_once_for_each_request(is_asked_again):
    """Waiters with short timeouts keep arriving, and a new request replaces the postponed time."""
    machine = FakeMachine(DOMAIN, sessions=4)
    for session in (1, 2):
        acquire(machine, session, f"t{session}")
    hand_over(machine)
    for session in (3, 4):
        assert tickets(machine)[0] == "t1"
        if is_asked_again:
            hand_over(machine)
        machine.clock_ms += NOTICE_MS
        machine.apply(LockCancel(NS, NAME, f"t{session - 1}"))
        acquire(machine, session, f"t{session}")
        machine.run_timer(leave_timer(machine))
    assert tickets(machine) == (["t1", "t4"] if is_asked_again else ["t4"])


def test_a_hand_over_needs_holder_successor_and_token(machine):
    """Without a holder, a successor or the right token, nothing changes."""
    before = machine.published
    with pytest.raises(NotFound, match="nobody on host 'host-5' waits for 'backup'"):
        hand_over(machine, "host-5")
    with pytest.raises(NotFound, match="nobody on host 'host-1' waits"):
        hand_over(machine, "host-1")
    with pytest.raises(NotHeld):
        hand_over(machine, token=state(machine, "t1").token + 1)
    with pytest.raises(NotFound, match="nobody holds 'free'"):
        machine.apply(LockHandOver(NS, "free"))
    assert machine.published == before
    for ticket in ("t2", "t3", "t4"):
        machine.apply(LockCancel(NS, NAME, ticket))
    with pytest.raises(NotFound, match="nobody waits for 'backup'"):
        hand_over(machine)


def test_a_moved_waiter_keeps_its_deadline_and_ticket(machine):
    """It leaves the queue in time, or when its ticket is withdrawn."""
    acquire(machine, 5, "t5", timeout_ms=300)
    hand_over(machine, "host-5")
    hand_over(machine, "host-4")
    assert tickets(machine) == ["t1", "t4", "t5", "t2", "t3"]
    assert state(machine, "t5").position == 2
    (key,) = [key for key in machine.timers if key != leave_timer(machine)]
    assert machine.timers[key] == 300
    machine.run_timer(key)
    assert state(machine, "t5").state == "expired"
    machine.apply(LockCancel(NS, NAME, "t4"))
    assert tickets(machine) == ["t1", "t2", "t3"]


def test_a_late_hook_spares_the_deadline_of_a_moved_waiter(machine):
    """The hook of a waiter whose session ended may run late, when another waiter has its
    position."""
    (first, *_) = machine.scan(*model.LOCKS.waiters(NS, NAME))
    acquire(machine, 5, "t5", timeout_ms=300)
    machine.end_session(2)
    hand_over(machine, "host-5")
    assert machine.timers[first.key] == 300
    assert DOMAIN.on_lease_end is not None
    DOMAIN.on_lease_end(machine, first)
    assert machine.timers[first.key] == 300


def test_the_number_of_queue_reorderings_is_limited(machine):
    """Once no position is left before the first, a hand-over is rejected and the queue is
    unchanged."""
    first = systemkey.unpack(machine.scan(*model.LOCKS.waiters(NS, NAME))[0].key)[4]
    for number in range(int(first)):
        hand_over(machine, f"host-{3 - number % 2}")
    with pytest.raises(Conflict, match="changed too often"):
        hand_over(machine, "host-4")
    assert sorted(tickets(machine)) == ["t1", "t2", "t3", "t4"]


def test_a_leader_asked_to_leave_can_still_proclaim(machine):
    """It keeps leading with the new value, and is still asked to leave."""
    for session in (1, 2):
        machine.apply(ElectionCampaign(NS, "e", session, "o", b"old", f"e{session}"))
    token = machine.apply(ElectionHandOver(NS, "e", reason="deploy")).token
    machine.apply(ElectionProclaim(NS, "e", 1, "o", token, b"new"))
    leader = ELECTIONS_VIEW.show(machine, NS, "e").leader
    assert leader is not None
    assert (leader.token, leader.value, leader.asked_to_leave) == (token, b"new", "deploy")


class HandedOver(Queue):
    """The lock and the list, whose first waiter somebody chooses now and then."""

    @rule(data=st.data())
    def hand_over(self, data: st.DataObject) -> None:
        if len(self.queue) > 1:
            session = data.draw(st.sampled_from(self.queue[1:]))[0]
            successor = next(entry for entry in self.queue[1:] if entry[0] == session)
            self.machine.apply(LockHandOver(NS, NAME, f"host-{session}", 500))
            self.queue.remove(successor)
            self.queue.insert(1, successor)

    @rule()
    def open(self) -> None:
        session, self.next_session = self.next_session, self.next_session + 1
        self.sessions.append(self.machine.open_session(session, host=f"host-{session}"))

    @rule(data=st.data())
    def run_a_timer(self, data: st.DataObject) -> None:
        if self.machine.timers:
            key = data.draw(st.sampled_from(sorted(self.machine.timers)))
            kind, token = systemkey.unpack(key)[2::2]
            if kind == "leave" and len(self.queue) > 1 and self.tokens[-1] == token:
                self.queue.pop(0)
            elif kind == "waiter":
                ticket = decode_waiter(self.machine.live[key].value).ticket
                self.queue = [entry for entry in self.queue if entry[2] != ticket]
            self.machine.clock_ms += NOTICE_MS  # No waiter is late enough to postpone a hand-over.
            self.machine.run_timer(key)

    def nothing_is_left_behind(self) -> None:
        """A timer of a former holder may be left; it does nothing."""


HandedOver.TestCase.settings = settings(max_examples=30, stateful_step_count=30)
TestHandedOver = pytest.mark.medium(HandedOver.TestCase)
