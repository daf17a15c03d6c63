"""Lock commands, applied to an in-memory state machine."""

from __future__ import annotations

import pytest
from hypothesis import settings

from coordinator.domains.locks import model
from coordinator.domains.locks.commands import DOMAIN
from coordinator.state.grants import grant_records
from coordinator.state.grants import queue as grants
from coordinator.state.grants.queue import ENDED_TICKET_KEPT_MS
from coordinator_sdk.errors import (
    AlreadyExists,
    GuardFailed,
    NotFound,
    NotHeld,
    SessionNotFound,
    WouldDeadlock,
)
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockRelease,
)
from tests.domains.fake_txn import FakeMachine
from tests.domains.locks.queue_model import NAME, NS, Queue, acquire, release, state


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=3)


def waiter_timer(machine: FakeMachine) -> bytes:
    (key,) = [key for key in machine.timers if b"waiter" in key]
    return key


def test_a_free_lock_is_granted_at_once(machine):
    """A free lock is granted in the entry that asks; the token is its revision."""
    granted = acquire(machine, 1, "t1")
    assert (granted.state, granted.token) == ("granted", machine.published)
    assert state(machine, "t1") == granted


def test_a_release_grants_the_next_in_the_same_revision(machine):
    """Release and the grant to the first waiter are one revision, with a higher token."""
    first = acquire(machine, 1, "t1")
    assert acquire(machine, 2, "t2").position == 1
    assert acquire(machine, 3, "t3").position == 2
    before = machine.published
    release(machine, 1, first.token)
    assert machine.published == before + 1
    second = state(machine, "t2")
    assert (second.state, second.token) == ("granted", machine.published)
    assert state(machine, "t3").position == 1
    assert state(machine, "t1").state == "released"


def test_a_try_does_not_wait(machine):
    """With timeout 0 a held lock is not waited for, and nothing is written."""
    acquire(machine, 1, "t1")
    before = machine.published
    assert acquire(machine, 2, "t2", timeout_ms=0).state == "expired"
    assert machine.published == before


@pytest.mark.parametrize(("format", "names_holder"), [(2, False), (3, True)])
def test_a_failed_acquire_names_the_holder(machine, format, names_holder):
    """After a timeout or a failed try the reason names the holder and the queue position, once
    every member supports that."""
    machine.format = format
    acquire(machine, 1, "t1", owner="writer")
    acquire(machine, 2, "t2", owner="next")
    acquire(machine, 3, "t3", owner="late", timeout_ms=700)
    machine.run_timer(waiter_timer(machine))
    refused = acquire(machine, 3, "t4", owner="hasty", timeout_ms=0)
    texts = [state(machine, "t3").reason, refused.reason]
    if names_holder:
        assert all("by writer of " in text for text in texts)
        assert all(text.endswith("; 1 waited before this one") for text in texts)
    else:
        assert texts == ["timeout", "held by another owner"]


def test_the_reported_queue_position_is_capped(machine, monkeypatch):
    """Beyond the cap, the reason says that at least that many waited before."""
    for module in (grant_records, grants):
        monkeypatch.setattr(module, "COUNTED_MAX", 2)
    acquire(machine, 1, "t1", owner="writer")
    reasons = []
    for number in range(4):
        reasons.append(acquire(machine, 3, f"late {number}", timeout_ms=0).reason)
        acquire(machine, 2, f"t{number + 2}", owner=f"o{number}")
    queues = [reason.partition("; ")[2] for reason in reasons]
    at_least_two = "at least 2 waited before this one"
    assert queues == ["", "1 waited before this one", at_least_two, at_least_two]


def test_a_waiter_leaves_at_its_deadline(machine):
    """A waiter whose deadline passes leaves the queue; its ticket says so for a while."""
    acquire(machine, 1, "t1")
    acquire(machine, 2, "t2", timeout_ms=700)
    acquire(machine, 3, "t3")
    key = waiter_timer(machine)
    assert machine.timers[key] == 700
    machine.run_timer(key)
    ended = state(machine, "t2")
    assert ended.state == "expired"
    assert ended.reason.startswith("held for ")
    assert state(machine, "t3").position == 1
    assert acquire(machine, 2, "t2").state == "expired", "a retry gets the same answer"
    (kept,) = machine.timers
    assert machine.timers[kept] == ENDED_TICKET_KEPT_MS
    machine.run_timer(kept)
    assert state(machine, "t2").state == "released"
    assert machine.timers == {}


def test_a_grant_stops_the_deadline(machine):
    """The deadline timer of a waiter stops when it is granted."""
    token = acquire(machine, 1, "t1").token
    acquire(machine, 2, "t2", timeout_ms=700)
    release(machine, 1, token)
    machine.forget_tickets()
    assert machine.timers == {}


def test_acquiring_with_the_same_ticket_is_idempotent(machine):
    """Asking again with a ticket returns its current state and changes nothing."""
    token = acquire(machine, 1, "t1").token
    acquire(machine, 2, "t2")
    before = machine.published
    assert acquire(machine, 1, "t1").token == token
    assert acquire(machine, 2, "t2").state == "queued"
    assert machine.published == before
    release(machine, 1, token)
    assert acquire(machine, 2, "t2").state == "granted"


def test_a_ticket_belongs_to_its_session(machine):
    """A queued or granted ticket of another session is rejected."""
    acquire(machine, 1, "t1")
    acquire(machine, 2, "t2")
    for ticket in ("t1", "t2"):
        with pytest.raises(AlreadyExists):
            acquire(machine, 3, ticket)


def test_an_owner_does_not_wait_for_itself(machine):
    """An owner that holds or awaits a lock gets an error; another owner of the session waits."""
    acquire(machine, 1, "t1")
    with pytest.raises(WouldDeadlock):
        acquire(machine, 1, "t2")
    assert acquire(machine, 1, "t3", owner="other").state == "queued"
    with pytest.raises(WouldDeadlock):
        acquire(machine, 1, "t4", owner="other")


def test_a_holder_is_recognized_by_the_text_of_its_owner(machine):
    """Each request is decoded separately."""
    acquire(machine, 1, "t1", owner="worker 1")
    with pytest.raises(WouldDeadlock):
        acquire(machine, 1, "t2", owner="worker 1")


def test_a_lock_needs_a_live_session(machine):
    """A session that does not exist, or has ended, takes no lock."""
    with pytest.raises(SessionNotFound):
        acquire(machine, 9, "t1")
    machine.end_session(1)
    with pytest.raises(SessionNotFound):
        acquire(machine, 1, "t1")


def test_only_the_holder_releases(machine):
    """Session, owner and token must all be the holder's."""
    token = acquire(machine, 1, "t1").token
    for session, owner, wrong in ((2, "o", token), (1, "x", token), (1, "o", token + 1)):
        with pytest.raises(NotHeld):
            machine.apply(LockRelease(NS, NAME, session, owner, wrong))
    release(machine, 1, token)
    with pytest.raises(NotHeld):
        release(machine, 1, token)


def test_the_end_of_a_session_grants_the_next_waiter(machine):
    """The end of the holder's session grants the first live waiter, in the same revision."""
    acquire(machine, 1, "t1")
    acquire(machine, 2, "t2")
    acquire(machine, 1, "t1b", owner="second")
    acquire(machine, 3, "t3", timeout_ms=100)
    machine.end_session(1)
    assert state(machine, "t2").token == machine.published
    assert state(machine, "t3").position == 1
    machine.end_session(3)
    assert machine.timers == {}
    assert machine.count(*model.LOCKS.waiters(NS, NAME)) == 0


def test_newcomers_do_not_overtake_after_a_holder_is_lost(machine):
    """Between the end of the holder's session and its hook, the queue goes before newcomers."""
    acquire(machine, 1, "t1")
    acquire(machine, 2, "t2")
    gone = machine.end_lease(1)
    assert acquire(machine, 3, "t3", timeout_ms=0).state == "expired"
    assert state(machine, "t2").state == "granted"
    token = state(machine, "t2").token
    machine.run_hooks(gone)
    assert state(machine, "t2").token == token


def test_cancel_dequeues_or_releases(machine):
    """Cancelling a queued ticket leaves the queue; cancelling a granted one releases the lock."""
    acquire(machine, 1, "t1")
    acquire(machine, 2, "t2")
    acquire(machine, 3, "t3")
    assert machine.apply(LockCancel(NS, NAME, "t2")).released
    assert state(machine, "t2").state == "cancelled"
    assert machine.apply(LockCancel(NS, NAME, "t1")).released
    assert state(machine, "t3").state == "granted"
    before = machine.published
    assert not machine.apply(LockCancel(NS, NAME, "t2")).released
    assert not machine.apply(LockCancel(NS, NAME, "nothing")).released
    assert state(machine, "t3").token == before


def test_a_forced_release_records_its_reason(machine):
    """A forced release grants the next waiter, and the broken ticket carries the reason."""
    token = acquire(machine, 1, "t1").token
    acquire(machine, 2, "t2")
    with pytest.raises(NotHeld):
        machine.apply(LockForceRelease(NS, NAME, "stuck", token + 1))
    machine.apply(LockForceRelease(NS, NAME, "stuck", token))
    assert (state(machine, "t1").state, state(machine, "t1").reason) == ("released", "stuck")
    assert state(machine, "t2").state == "granted"
    machine.apply(LockForceRelease(NS, NAME, "again"))
    with pytest.raises(NotFound):
        machine.apply(LockForceRelease(NS, NAME, "nobody"))


def test_a_guard_passes_only_while_the_lock_is_held(machine):
    """A guard passes with the live token, session and owner, and with nothing else."""
    token = acquire(machine, 1, "t1").token
    good = Guard("locks", NS, NAME, token, 1, "o")
    machine.check_guard(good)
    for bad in (
        Guard("locks", NS, NAME, token - 1, 1, "o"),
        Guard("locks", NS, NAME, token, 2, "o"),
        Guard("locks", NS, NAME, token, 1, "x"),
        Guard("locks", "other", NAME, token, 1, "o"),
        Guard("elections", NS, NAME, token, 1, "o"),
    ):
        with pytest.raises(GuardFailed):
            machine.check_guard(bad)
    release(machine, 1, token)
    with pytest.raises(GuardFailed):
        machine.check_guard(good)


def test_locks_are_isolated_by_name_and_namespace(machine):
    """Neither a namespace nor a name with odd characters reaches another lock."""
    for namespace, name in (("a", "b"), ("a", "b\x00c"), ("ab", ""), ("a", "b/c"), ("b", "b")):
        answer = machine.apply(LockAcquire(namespace, name, 1, "o", "t"))
        assert answer.state == "granted"


Queue.TestCase.settings = settings(max_examples=60, stateful_step_count=40)
TestQueue = pytest.mark.medium(Queue.TestCase)
