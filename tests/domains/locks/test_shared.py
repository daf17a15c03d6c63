"""Shared locks, applied to an in-memory state machine."""

from __future__ import annotations

import pytest

from coordinator.domains.locks import model
from coordinator.domains.locks.commands import DOMAIN
from coordinator.state.grants import lock_queue
from coordinator_sdk.errors import (
    AlreadyExists,
    Conflict,
    GuardFailed,
    NotFound,
    NotHeld,
    WouldDeadlock,
)
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockHandOver,
    LockInfo,
    LockRelease,
    LockShare,
)
from coordinator_sdk.protocol.tickets import TicketState
from tests.domains.fake_txn import FakeMachine, whole

NS, NAME = "default", "catalog"


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=7)


def read(machine: FakeMachine, session: int, timeout_ms: int | None = None) -> TicketState:
    """Ask to share the lock, with the ticket ``t`` and the session's number."""
    request = LockAcquire(NS, NAME, session, "o", f"t{session}", timeout_ms, shared=True)
    state: TicketState = machine.apply(request)
    return state


def write(machine: FakeMachine, session: int, timeout_ms: int | None = None) -> TicketState:
    """Ask for the lock alone."""
    state: TicketState = machine.apply(
        LockAcquire(NS, NAME, session, "o", f"t{session}", timeout_ms)
    )
    return state


def state(machine: FakeMachine, session: int) -> TicketState:
    return model.LOCKS.ticket(machine, NS, NAME, f"t{session}")


def states(machine: FakeMachine, *sessions: int) -> list[str]:
    return [state(machine, session).state for session in sessions]


def release(machine: FakeMachine, session: int) -> None:
    machine.apply(LockRelease(NS, NAME, session, "o", state(machine, session).token))


def share(machine: FakeMachine, session: int, token: int) -> TicketState:
    answer: TicketState = machine.apply(LockShare(NS, NAME, session, "o", token))
    return answer


def shown(machine: FakeMachine) -> LockInfo:
    return model.VIEW.show(machine, NS, NAME)


def passes(machine: FakeMachine, session: int, token: int) -> bool:
    """Tell whether a write goes through that is guarded by a grant."""
    try:
        machine.check_guard(Guard("locks", NS, NAME, token, session, "o"))
    except GuardFailed:
        return False
    return True


def test_shared_holders_hold_a_lock_together(machine):
    """A shared request is granted at once, with its own guard; an exclusive one waits for all."""
    first, second = read(machine, 1), read(machine, 2)
    assert (first.state, second.state) == ("granted", "granted")
    assert first.token < second.token == machine.published
    assert write(machine, 3).position == 1
    assert passes(machine, 1, first.token)
    assert not passes(machine, 1, second.token)
    release(machine, 1)
    assert not passes(machine, 1, first.token)
    assert passes(machine, 2, second.token)
    assert states(machine, 1, 2, 3) == ["released", "granted", "queued"]
    release(machine, 2)
    assert state(machine, 3).token == machine.published


def test_a_guard_without_an_owner_never_passes(machine):
    """The record that marks a lock as shared is not a grant, though it has a token."""
    token = read(machine, 1).token
    read(machine, 2)
    with pytest.raises(GuardFailed):
        machine.check_guard(Guard("locks", NS, NAME, token, 0, ""))


def test_a_lock_is_free_when_its_last_shared_holder_is_lost(machine):
    """It is free once that session has ended, even before the hooks run, which may take several
    entries."""
    read(machine, 1)
    gone = machine.end_lease(1)
    token = write(machine, 2, timeout_ms=0).token
    assert token
    machine.run_hooks(gone)
    assert passes(machine, 2, token)


def test_a_deadlock_is_detected_after_a_downgrade(machine):
    """A holder that downgrades while it waits for another lock has a new token, and still waits."""
    mine = write(machine, 1).token
    other = machine.apply(LockAcquire(NS, "other", 2, "o", "u2")).token
    held = [Guard("locks", NS, NAME, mine, 1, "o")]
    machine.apply(LockAcquire(NS, "other", 1, "p", "u1", holds=held))
    share(machine, 1, mine)
    held = [Guard("locks", NS, "other", other, 2, "o")]
    with pytest.raises(WouldDeadlock):
        machine.apply(LockAcquire(NS, NAME, 2, "p", "t2", holds=held))


def test_readers_do_not_overtake_a_writer(machine):
    """A reader that comes after a writer waits behind it, although others read."""
    read(machine, 1)
    write(machine, 2)
    assert read(machine, 3).position == 2
    assert read(machine, 4, timeout_ms=0).state == "expired"
    release(machine, 1)
    assert states(machine, 2, 3) == ["granted", "queued"]


def test_readers_at_the_head_are_granted_in_one_revision(machine):
    """When a writer goes, all readers up to the next writer are granted together."""
    write(machine, 1)
    for session in (2, 3):
        read(machine, session)
    write(machine, 4)
    read(machine, 5)
    before = machine.published
    release(machine, 1)
    assert machine.published == before + 1
    assert state(machine, 2).token == state(machine, 3).token == machine.published
    assert states(machine, 4, 5) == ["queued", "queued"]
    assert not passes(machine, 4, machine.published)


def test_very_many_readers_are_served_in_several_entries(machine, monkeypatch):
    """One entry grants a bounded number; a timer continues, and no other request gets in
    between."""
    monkeypatch.setattr(lock_queue, "SERVED_PER_ENTRY", 2)
    write(machine, 1)
    for session in (2, 3, 4, 5):
        read(machine, session)
    release(machine, 1)
    assert states(machine, 2, 3, 4, 5) == ["granted", "granted", "queued", "queued"]
    assert read(machine, 6).position == 3
    while machine.timers:
        machine.run_timer(next(iter(machine.timers)))
    assert states(machine, 4, 5, 6) == ["granted"] * 3


@pytest.mark.parametrize("how", ["cancel", "timeout", "end"])
def test_readers_proceed_when_a_queued_writer_leaves(machine, how):
    """When the writer in front of them leaves the queue, readers join the current readers."""
    read(machine, 1)
    write(machine, 2, timeout_ms=500)
    read(machine, 3)
    if how == "cancel":
        machine.apply(LockCancel(NS, NAME, "t2"))
    elif how == "timeout":
        (key,) = machine.timers
        machine.run_timer(key)
    else:
        machine.end_session(2)
    assert state(machine, 3).token == machine.published


def test_a_writer_becomes_a_reader_without_a_gap(machine):
    """A holder that downgrades keeps the lock, with a new token, and readers are granted with
    it."""
    token = write(machine, 1).token
    read(machine, 2)
    write(machine, 3)
    read(machine, 4)
    before = machine.published
    shared = share(machine, 1, token)
    assert machine.published == before + 1
    assert (shared.state, shared.token) == ("granted", machine.published)
    assert states(machine, 1, 2, 3, 4) == ["granted", "granted", "queued", "queued"]
    assert passes(machine, 1, shared.token)
    assert not passes(machine, 1, token), "what was written alone ends with that"
    assert share(machine, 1, shared.token) == shared, "once more changes nothing"
    assert machine.published == before + 1
    with pytest.raises(NotHeld):
        share(machine, 1, token)
    release(machine, 1)
    release(machine, 2)
    assert states(machine, 3, 4) == ["granted", "queued"]


def test_a_reader_does_not_become_a_writer(machine):
    """Two upgrading readers would deadlock, so an upgrade is rejected with advice."""
    read(machine, 1)
    with pytest.raises(WouldDeadlock, match="give it back first, or take it alone from the start"):
        machine.apply(LockAcquire(NS, NAME, 1, "o", "more"))
    with pytest.raises(WouldDeadlock, match="already holds"):
        machine.apply(LockAcquire(NS, NAME, 1, "o", "again", shared=True))
    with pytest.raises(AlreadyExists):
        machine.apply(LockAcquire(NS, NAME, 2, "o", "t1", shared=True))
    assert read(machine, 1).token == state(machine, 1).token, "the same ticket asks how it stands"


def test_a_forced_release_ends_one_or_all_shared_holders(machine):
    """An operator names a ticket, or releases all shared holders; each gets the reason."""
    for session in (1, 2, 3):
        read(machine, session)
    write(machine, 4)
    machine.apply(LockForceRelease(NS, NAME, "stuck", ticket="t2"))
    assert (state(machine, 2).state, state(machine, 2).reason) == ("released", "stuck")
    assert states(machine, 1, 3, 4) == ["granted", "granted", "queued"]
    with pytest.raises(NotHeld, match="ticket 't2'"):
        machine.apply(LockForceRelease(NS, NAME, "stuck", ticket="t2"))
    with pytest.raises(NotHeld, match="token 77"):
        machine.apply(LockForceRelease(NS, NAME, "stuck", 77))
    machine.apply(LockForceRelease(NS, NAME, "all"))
    assert [state(machine, session).reason for session in (1, 3)] == ["all", "all"]
    assert state(machine, 4).token == machine.published
    with pytest.raises(NotHeld):
        machine.apply(LockForceRelease(NS, NAME, "other", ticket="t1"))
    machine.apply(LockForceRelease(NS, NAME, "writer", ticket="t4"))
    with pytest.raises(NotFound):
        machine.apply(LockForceRelease(NS, NAME, "nobody"))


def test_a_forced_release_finds_a_ticket_among_many_holders(machine):
    """An entry reads 1000 records of a range, yet an operator can release any shared holder."""
    with machine.entry() as txn:
        for number in range(1000):
            request = LockAcquire(NS, NAME, 1, f"o{number}", f"u{number}", shared=True)
            txn.perform(request)
    read(machine, 2)
    machine.apply(LockForceRelease(NS, NAME, "stuck", ticket="t2"))
    assert (state(machine, 2).state, state(machine, 2).reason) == ("released", "stuck")


def test_a_lost_reader_blocks_writers_until_its_hook_runs(machine):
    """Until then the lock counts as shared: it is not granted exclusively, but others can share
    it."""
    read(machine, 1)
    write(machine, 2)
    gone = machine.end_lease(1)
    with pytest.raises(NotFound):
        machine.apply(LockForceRelease(NS, NAME, "nobody is left"))
    assert (shown(machine).holder, state(machine, 2).state) == (None, "queued")
    machine.run_hooks(gone)
    assert state(machine, 2).token == machine.published


def test_a_shared_lock_is_not_handed_over(machine):
    """One successor can't follow several holders, so the operator gets an error. A holder that
    downgrades after it was asked to leave stays."""
    token = write(machine, 1).token
    write(machine, 2)
    machine.apply(LockHandOver(NS, NAME, "", 500, "deploy"))
    shared = share(machine, 1, token)
    with pytest.raises(Conflict, match="is shared"):
        machine.apply(LockHandOver(NS, NAME, "", 500, "deploy"))
    (timer,) = machine.timers
    machine.run_timer(timer)
    assert state(machine, 1) == shared


def test_all_holders_are_shown(machine):
    """A client that knows only a single holder is shown the longest-standing one."""
    read(machine, 2)
    read(machine, 1)
    write(machine, 3)
    info = shown(machine)
    assert (info.shared, info.waiting) == (True, 1)
    assert [holder.session for holder in info.holders] == [2, 1]
    assert info.holder == info.holders[0]
    assert [waiter.shared for waiter in info.queue] == [False]
    machine.apply(LockAcquire(NS, "other", 1, "o", "u"))
    listed = whole(model.VIEW.held(machine, NS, ""))
    assert [(lock.name, lock.shared, len(lock.holders)) for lock in listed] == [
        (NAME, True, 2),
        ("other", False, 1),
    ]


def test_an_exclusive_lock_needs_no_extra_records(machine):
    """Sharing costs exclusive locks nothing: a holder is one record, a waiter two."""
    write(machine, 1)
    assert [len(events) for events in (machine.log[machine.published],)] == [1]
    write(machine, 2)
    assert len(machine.log[machine.published]) == 2
    (record,) = machine.scan(*model.LOCKS.waiters(NS, NAME))
    assert record.value[0] == 0x99, "nine fields, as in format 1"
