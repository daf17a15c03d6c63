"""Group commands, applied to an in-memory state machine."""

from __future__ import annotations

import random

import pytest

from coordinator.domains.locks.commands import DOMAIN as LOCKS
from coordinator.recipes.groups import model
from coordinator.recipes.groups.commands import DOMAIN
from coordinator.recipes.groups.membership import MEMBERS
from coordinator.recipes.groups.views import VIEW
from coordinator.state.grants.grant_records import decode_holder, holder_key
from coordinator_sdk.errors import (
    AlreadyExists,
    Conflict,
    GenerationChanged,
    GuardFailed,
    LimitDiffers,
    NotHeld,
    SessionNotFound,
    WouldDeadlock,
)
from coordinator_sdk.protocol.groups import (
    RESERVE,
    GroupArrive,
    GroupJoin,
    GroupLeave,
    GroupRemove,
    GroupState,
    part_owner,
)
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.tickets import GRANTED, RELEASED, TicketState
from tests.domains.fake_txn import FakeMachine

GROUP = ("default", "training")


@pytest.fixture
def machine() -> FakeMachine:
    """Return a machine with nine sessions."""
    return FakeMachine(DOMAIN, sessions=9)


def join(machine: FakeMachine, session: int, size: int = 0) -> int:
    """Join with a session's only member, whose ticket is named like the session."""
    answer: TicketState = machine.apply(GroupJoin(*GROUP, session, "me", size, f"t{session}"))
    assert answer.state == GRANTED
    return answer.token


def leave(machine: FakeMachine, session: int) -> None:
    """Leave with the token of a rank, or with the ticket from the reserve."""
    if token := state(machine, session).token:
        machine.apply(GroupLeave(*GROUP, session, "me", token))
    else:
        machine.apply(GroupRemove(*GROUP, f"t{session}"))


def state(machine: FakeMachine, session: int) -> GroupState:
    shown = model.state(machine, *GROUP, f"t{session}")
    assert shown is not None
    return shown


def arrive(machine: FakeMachine, session: int, number: int = 1, barrier: str = "a") -> GroupState:
    generation = state(machine, session).generation
    answer: GroupState = machine.apply(
        GroupArrive(*GROUP, session, "me", generation, number, barrier)
    )
    return answer


def ranks(machine: FakeMachine, *sessions: int) -> list[int]:
    return [state(machine, session).rank for session in sessions]


def test_a_group_becomes_complete_in_one_revision(machine: FakeMachine) -> None:
    """Members wait until the group has reached its size; then all have one generation."""
    for session in (1, 2):
        join(machine, session, size=3)
        assert state(machine, session).generation == 0
    join(machine, 3, size=3)
    assert ranks(machine, 1, 2, 3) == [0, 1, 2]
    assert {state(machine, session).generation for session in (1, 2, 3)} == {machine.published}


def test_a_group_without_a_size_is_always_complete(machine: FakeMachine) -> None:
    """Without a size every change begins a generation; ranks have no gaps."""
    for session in (1, 2, 3, 4):
        join(machine, session)
        assert state(machine, 1).generation == machine.published
        assert state(machine, 1).members == session
    leave(machine, 2)
    assert ranks(machine, 1, 3, 4) == [0, 2, 1], "the last one takes the rank that is free"
    assert state(machine, 1).generation == machine.published


def test_reserves_take_over_in_the_order_of_arrival(machine: FakeMachine) -> None:
    """A member in reserve gets a rank in the revision that frees it."""
    for session in (1, 2, 3, 4, 5):
        join(machine, session, size=2)
    generation = state(machine, 1).generation
    assert ranks(machine, 1, 2, 3, 4, 5) == [0, 1, RESERVE, RESERVE, RESERVE]
    leave(machine, 4)
    assert state(machine, 1).generation == generation, "a reserve that goes changes nothing"
    machine.end_session(1)
    assert ranks(machine, 2, 3, 5) == [1, 0, RESERVE]
    assert state(machine, 3).generation == machine.published
    machine.end_session(2)
    assert ranks(machine, 3, 5) == [0, 1]
    machine.end_session(3)
    assert state(machine, 5).generation == 0


def test_a_barrier_passes_with_the_last_arrival(machine: FakeMachine) -> None:
    """No member passes before all have arrived; then the next barrier begins."""
    for session in (1, 2, 3):
        join(machine, session)
    assert arrive(machine, 1).passed == 0
    assert arrive(machine, 2).passed == 0
    info = VIEW.show(machine, *GROUP)
    assert (info.barrier, info.arrived) == ("a", 2)
    assert [member.has_arrived for member in info.places] == [True, True, False]
    assert arrive(machine, 3).passed == 1
    info = VIEW.show(machine, *GROUP)
    assert (info.barrier, info.arrived) == ("", 0)
    assert not any(member.has_arrived for member in info.places)
    for session in (3, 1, 2):
        assert arrive(machine, session, 2, "b").passed == (2 if session == 2 else 1)


def test_arriving_twice_counts_once(machine: FakeMachine) -> None:
    """A retry changes nothing, before the barrier has passed and after it."""
    for session in (1, 2):
        join(machine, session)
    first = arrive(machine, 1)
    before = machine.published
    assert arrive(machine, 1) == first
    assert machine.published == before
    assert arrive(machine, 2).passed == 1
    before = machine.published
    assert arrive(machine, 1).passed == 1
    assert machine.published == before


def test_a_barrier_ends_with_its_generation(machine: FakeMachine) -> None:
    """Waiters learn that a member is gone; a barrier of the previous generation is rejected."""
    for session in (1, 2, 3):
        join(machine, session, size=3)
    generation = state(machine, 1).generation
    arrive(machine, 1)
    arrive(machine, 2)
    machine.end_session(3)
    assert state(machine, 1).generation == 0
    with pytest.raises(GenerationChanged):
        machine.apply(GroupArrive(*GROUP, 2, "me", generation, 1, "a"))
    join(machine, 4, size=3)
    with pytest.raises(GenerationChanged):
        machine.apply(GroupArrive(*GROUP, 2, "me", generation, 1, "a"))
    assert [arrive(machine, session).passed for session in (4, 2, 1)] == [0, 0, 1]


def test_a_passed_barrier_stays_passed_when_others_leave(machine: FakeMachine) -> None:
    """A member that asks late learns that the last barrier has passed, although others have
    left."""
    for session in (1, 2, 3):
        join(machine, session)
    generation = state(machine, 1).generation
    for session in (1, 2, 3):
        arrive(machine, session)
    leave(machine, 2)
    leave(machine, 3)
    late = state(machine, 1)
    assert late.generation != generation
    assert (late.passed_generation, late.passed) == (generation, 1)
    again = machine.apply(GroupArrive(*GROUP, 1, "me", generation, 1, "a"))
    assert again == late


def test_a_mismatched_barrier_is_rejected(machine: FakeMachine) -> None:
    """Another name or number would wait forever and is rejected; so is a member in reserve."""
    for session in (1, 2, 3):
        join(machine, session, size=2)
    arrive(machine, 1, barrier="epoch 1")
    with pytest.raises(Conflict, match="1 of 2 members .* wait at barrier 'epoch 1', not at 'b'"):
        arrive(machine, 2, barrier="b")
    with pytest.raises(Conflict, match="the next barrier of group 'training' is number 1, not 2"):
        arrive(machine, 2, number=2)
    with pytest.raises(Conflict, match="reserve"):
        arrive(machine, 3)
    with pytest.raises(NotHeld):
        machine.apply(GroupArrive(*GROUP, 4, "me", state(machine, 1).generation, 1, "a"))


def test_a_barrier_is_not_passed_under_another_name(machine: FakeMachine) -> None:
    """A member that has arrived does not pass a barrier of another name; a newcomer does not pass
    one of an earlier generation."""
    for session in (1, 2):
        join(machine, session)
    generation = state(machine, 1).generation
    arrive(machine, 1)
    for _ in range(2):
        with pytest.raises(Conflict, match="number 1 .* has arrived, is 'a', not 'b'"):
            arrive(machine, 1, barrier="b")
        if not state(machine, 1).passed:
            arrive(machine, 2)
    join(machine, 3)
    with pytest.raises(GenerationChanged):
        machine.apply(GroupArrive(*GROUP, 3, "me", generation, 1, "a"))
    assert machine.apply(GroupArrive(*GROUP, 1, "me", generation, 1, "a")).passed == 1


def test_a_member_in_reserve_has_no_token(machine: FakeMachine) -> None:
    """It guards nothing until it has a rank; joining again and leaving work all the same."""
    assert join(machine, 1, size=1)
    for _ in range(2):
        assert join(machine, 2, size=1) == 0
    assert state(machine, 2).token == 0
    assert [bool(place.token) for place in VIEW.show(machine, *GROUP).places] == [True, False]
    with pytest.raises(WouldDeadlock):
        machine.apply(GroupJoin(*GROUP, 2, "me", 1, "other"))
    for token in range(machine.published + 1):
        with pytest.raises(GuardFailed):
            machine.check_guard(Guard("groups", *GROUP, token, 2, "me"))
    leave(machine, 1)
    machine.check_guard(Guard("groups", *GROUP, state(machine, 2).token, 2, "me"))
    assert join(machine, 2, size=1) == state(machine, 2).token == machine.published


def test_joining_twice_is_one_membership(machine: FakeMachine) -> None:
    """A retry returns the same state; other owners, sizes and sessions are rejected by name."""
    token = join(machine, 1, size=2)
    before = machine.published
    assert join(machine, 1, size=2) == token
    assert machine.published == before
    with pytest.raises(AlreadyExists):
        machine.apply(GroupJoin(*GROUP, 2, "me", 2, "t1"))
    with pytest.raises(WouldDeadlock, match="'me' is a member of 'training' already"):
        machine.apply(GroupJoin(*GROUP, 1, "me", 2, "other"))
    with pytest.raises(LimitDiffers, match="is for 2 members, not for 4: name the same size"):
        join(machine, 2, size=4)
    with pytest.raises(LimitDiffers, match="is for 2 members, not for any number"):
        join(machine, 2)
    with pytest.raises(SessionNotFound):
        join(machine, 99, size=2)


def test_a_stale_leave_does_not_end_a_later_membership(machine: FakeMachine) -> None:
    """A member leaves with any token that it has had, but not with one of an earlier membership."""
    for session in (1, 2, 3):
        join(machine, session)
    former = state(machine, 3).token
    leave(machine, 1)
    assert state(machine, 3).token > former, "it has another rank"
    machine.apply(GroupLeave(*GROUP, 3, "me", former))
    machine.apply(GroupJoin(*GROUP, 3, "me", 0, "again"))
    with pytest.raises(NotHeld):
        machine.apply(GroupLeave(*GROUP, 3, "me", former))


def test_a_removed_member_can_read_the_reason(machine: FakeMachine) -> None:
    """An operator's reason stays for a while; a member that withdraws leaves nothing."""
    for session in (1, 2):
        join(machine, session)
    assert machine.apply(GroupRemove(*GROUP, "t1", "stuck")).changed
    gone = MEMBERS.ticket(machine, *GROUP, "t1")
    assert (gone.state, gone.reason) == (RELEASED, "stuck")
    assert machine.apply(GroupJoin(*GROUP, 1, "me", 0, "t1")) == gone, "a retry of the first try"
    assert not machine.apply(GroupRemove(*GROUP, "t1", "stuck")).changed
    assert ranks(machine, 2) == [0]
    (timer,) = machine.timers
    machine.run_timer(timer)
    machine.apply(GroupRemove(*GROUP, "t2"))
    assert not [key for key in machine.keys if b"groups" in key], "nothing is left behind"


def test_a_rank_guards_writes_while_it_is_held(machine: FakeMachine) -> None:
    """The token of a member passes until it has left, or has another rank."""
    for session in (1, 2, 3):
        join(machine, session)
    guards = [
        Guard("groups", *GROUP, state(machine, session).token, session, "me")
        for session in (1, 2, 3)
    ]
    for guard in guards:
        machine.check_guard(guard)
    leave(machine, 1)
    machine.check_guard(guards[1])
    for guard in (guards[0], guards[2]):
        with pytest.raises(GuardFailed):
            machine.check_guard(guard)


def test_a_removed_member_loses_its_parts() -> None:
    """Its parts, and its places in their queues, are free in the same revision; others keep theirs,
    also those of the same session."""
    machine = FakeMachine(DOMAIN, LOCKS, sessions=2)
    for session, owner in ((1, "me"), (1, "you"), (2, "me")):
        machine.apply(GroupJoin(*GROUP, session, owner, 0, f"{session}{owner}", parts=4))

    def take(number: int, session: int, owner: str) -> str:
        name, ticket = f"{GROUP[1]}/{number}", f"{number}{session}{owner}"
        request = LockAcquire("default", name, session, part_owner(owner, number), ticket)
        state: str = machine.apply(request).state
        return state

    def holders() -> list[tuple[int, str]]:
        records = [
            machine.get(holder_key("locks", "default", f"{GROUP[1]}/{number}"))
            for number in range(4)
        ]
        return [(record.lease, decode_holder(record.value).owner) for record in records if record]

    assert [take(0, 1, "me"), take(1, 1, "you"), take(2, 2, "me")] == ["granted"] * 3
    assert [take(0, 2, "me"), take(2, 1, "me"), take(2, 1, "you")] == ["queued"] * 3
    assert take(3, 1, "meanwhile") == "granted"
    revision = machine.published
    machine.apply(GroupRemove(*GROUP, "1me", "it hangs"))
    assert machine.published == revision + 1
    assert holders() == [(2, "me/0"), (1, "you/1"), (2, "me/2"), (1, "meanwhile/3")]
    machine.end_session(2)
    assert holders() == [(1, "you/1"), (1, "you/2"), (1, "meanwhile/3")]


def test_a_lost_member_leaves_its_lock_queues() -> None:
    """A member's queued lock requests end with its session, like its membership."""
    machine = FakeMachine(DOMAIN, LOCKS)
    for session in (1, 2):
        machine.open_session(session)
        join(machine, session)
    machine.apply(LockAcquire("default", "stock", 2, "me", "a"))
    guard = Guard("groups", *GROUP, state(machine, 1).token, 1, "me")
    machine.apply(LockAcquire("default", "stock", 1, "me", "b", holds=[guard]))
    machine.end_session(1)
    assert ranks(machine, 2) == [0]


@pytest.mark.medium
@pytest.mark.parametrize("size", [0, 1, 3])
def test_ranks_stay_contiguous_under_random_membership_changes(size: int) -> None:
    """Joining, leaving, dying, with hooks that run late: ranks run from 0, each is that of one
    member, reserves are in order, a generation has all members, and nothing is left at the end."""
    rng = random.Random(size)
    machine = FakeMachine(DOMAIN)
    alive: list[int] = []
    pending = []
    number = 0
    for _ in range(600):
        kind = rng.random()
        if kind < 0.45:
            number += 1
            alive.append(machine.open_session(number))
            join(machine, number, size)
        elif kind < 0.6 and alive:
            leave(machine, alive.pop(rng.randrange(len(alive))))
        elif kind < 0.8 and alive:
            pending.append(machine.end_lease(alive.pop(rng.randrange(len(alive)))))
        elif pending:
            machine.run_hooks(pending.pop(rng.randrange(len(pending))))
        if pending:
            continue
        states = [state(machine, session) for session in alive]
        ranked = sorted(each.rank for each in states if each.rank != RESERVE)
        assert ranked == list(range(min(len(alive), size) if size else len(alive)))
        is_whole = len(ranked) == size if size else bool(ranked)
        assert all(bool(each.generation) == is_whole for each in states)
        assert [place.rank for place in VIEW.show(machine, *GROUP).places][: len(ranked)] == ranked
    for session in alive:
        machine.end_session(session)
    for gone in pending:
        machine.run_hooks(gone)
    assert not [key for key in machine.keys if b"groups" in key]
