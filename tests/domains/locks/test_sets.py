"""Lock sets, applied to an in-memory state machine.

The model at the end covers single and shared locks as well.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from coordinator.domains.locks import model
from coordinator.domains.locks.commands import DOMAIN
from coordinator.state.grants import lock_queue
from coordinator.state.grants.grant_records import decode_waiter
from coordinator.wire import systemkey
from coordinator_sdk.errors import (
    AlreadyExists,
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
    LockRelease,
    LockShare,
)
from coordinator_sdk.protocol.tickets import Awaited, TicketState
from tests.domains.fake_txn import FakeMachine

NS = "default"


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=7)


def take(machine: FakeMachine, session: int, names: str, **options: Any) -> TicketState:
    """Ask for locks, each named by a letter, with the ticket ``t`` and the session's number."""
    first, *also = list(names)
    request = LockAcquire(NS, first, session, "o", f"t{session}", also=also, **options)
    state: TicketState = machine.apply(request)
    return state


def state(machine: FakeMachine, session: int, name: str) -> TicketState:
    return model.LOCKS.ticket(machine, NS, name, f"t{session}")


def states(machine: FakeMachine, session: int, names: str) -> list[str]:
    return [state(machine, session, name).state for name in names]


def release(machine: FakeMachine, session: int, name: str) -> None:
    machine.apply(LockRelease(NS, name, session, "o", state(machine, session, name).token))


def passes(machine: FakeMachine, session: int, name: str, token: int) -> bool:
    """Tell whether a write goes through that is guarded by one lock."""
    try:
        machine.check_guard(Guard("locks", NS, name, token, session, "o"))
    except GuardFailed:
        return False
    return True


def test_a_set_is_granted_with_one_token_or_not_at_all(machine):
    """While one lock is held, the others stay free and are reserved for the first waiter."""
    take(machine, 1, "b")
    assert take(machine, 2, "ab").position == 1
    refused = take(machine, 3, "ab", timeout_ms=0)
    assert refused.state == "expired"
    assert refused.reason == "'a' is kept for o on host, who waits for 'b' as well"
    assert model.VIEW.show(machine, NS, "a").holder is None
    before = machine.published
    release(machine, 1, "b")
    assert machine.published == before + 1
    assert {state(machine, 2, name).token for name in "ab"} == {machine.published}
    assert all(passes(machine, 2, name, machine.published) for name in "ab")


def test_a_waiter_for_a_set_is_not_overtaken(machine):
    """A later request waits even for a free lock, as that is reserved for the earlier waiter."""
    take(machine, 1, "b")
    take(machine, 2, "ab")
    assert take(machine, 3, "a").position == 1 + 1
    assert take(machine, 4, "a", shared=True).position == 2 + 1
    assert take(machine, 5, "a", timeout_ms=0).state == "expired"
    assert take(machine, 6, "ca").position == 3 + 1, "its place is that of the longest queue"
    release(machine, 1, "b")
    release(machine, 2, "b")
    assert states(machine, 3, "a") == ["granted"]


@pytest.mark.parametrize("how", ["release", "cancel", "force", "end", "replace"])
def test_all_locks_of_a_set_end_in_one_revision(machine, how):
    """However one lock ends, all do, and the next waiters are granted in the same revision."""
    token = take(machine, 1, "ab").token
    for session, names in ((2, "a"), (3, "b")):
        take(machine, session, names)
    before = machine.published
    if how == "release":
        release(machine, 1, "b")
    elif how == "cancel":
        machine.apply(LockCancel(NS, "b", "t1"))
    elif how == "force":
        machine.apply(LockForceRelease(NS, "b", "stuck"))
        assert {state(machine, 1, name).reason for name in "ab"} == {"stuck"}
    elif how == "end":
        machine.end_session(1)
    else:
        machine.apply(LockHandOver(NS, "b", "", 500, "deploy"))
        assert state(machine, 1, "a").reason == "deploy", "whichever lock its client follows"
        before += 1
        (timer,) = machine.timers
        machine.run_timer(timer)
    assert machine.published == before + 1
    assert states(machine, 1, "ab") == ["released", "released"]
    assert not any(passes(machine, 1, name, token) for name in "ab")
    assert state(machine, 2, "a").token == state(machine, 3, "b").token == machine.published


@pytest.mark.parametrize("how", ["cancel", "timeout", "end"])
def test_a_cancelled_set_leaves_all_queues(machine, how):
    """The waiters behind it get the locks that were reserved for it."""
    take(machine, 1, "b")
    take(machine, 2, "ab", timeout_ms=500)
    take(machine, 3, "a")
    if how == "cancel":
        machine.apply(LockCancel(NS, "b", "t2"))
    elif how == "timeout":
        (timer,) = machine.timers
        machine.run_timer(timer)
        assert state(machine, 2, "a").reason.startswith("'b' is held for 0 s by o of app on host")
    else:
        machine.end_session(2)
    assert state(machine, 3, "a").token == machine.published
    assert model.VIEW.show(machine, NS, "b").waiting == 0


def test_two_requests_for_the_same_set_never_deadlock(machine):
    """Two requests for the same locks never wait for each other, in whatever order they name
    them."""
    take(machine, 1, "ab")
    take(machine, 2, "ba")
    take(machine, 3, "ab")
    for session in (1, 2, 3):
        assert states(machine, session, "ab") == ["granted", "granted"]
        release(machine, session, "a")


def test_a_set_can_be_shared(machine):
    """Shared holders of a set hold it together; an exclusive holder can downgrade to shared."""
    token = take(machine, 1, "ab").token
    assert take(machine, 2, "bc", shared=True).state == "queued"
    take(machine, 3, "c", shared=True)
    shared = machine.apply(LockShare(NS, "a", 1, "o", token))
    assert states(machine, 2, "bc") == ["granted", "granted"]
    assert {state(machine, 1, name).token for name in "ab"} == {shared.token}
    assert not passes(machine, 1, "b", token)
    take(machine, 4, "b")
    machine.apply(LockForceRelease(NS, "a", "stuck", ticket="t1"))
    assert {state(machine, 1, name).reason for name in "ab"} == {"stuck"}
    release(machine, 2, "c")
    assert state(machine, 4, "b").token == machine.published


def test_an_invalid_set_request_changes_nothing(machine):
    """An owner holds each lock once, and a ticket belongs to one request."""
    take(machine, 1, "a")
    before = machine.published
    with pytest.raises(WouldDeadlock, match="already holds or awaits 'a'"):
        machine.apply(LockAcquire(NS, "b", 1, "o", "other", also=["a"]))
    with pytest.raises(AlreadyExists):
        machine.apply(LockAcquire(NS, "b", 1, "p", "t1", also=["a"]))
    assert machine.published == before
    assert take(machine, 2, "ba") == take(machine, 2, "ba"), "the same ticket asks how it stands"
    with pytest.raises(AlreadyExists):
        machine.apply(LockAcquire(NS, "a", 3, "o", "t2", also=["b"]))
    with pytest.raises(WouldDeadlock):
        machine.apply(LockAcquire(NS, "c", 2, "o", "other", also=["a"]))
    with pytest.raises(NotHeld):
        machine.apply(LockRelease(NS, "b", 2, "o", 1))


@pytest.mark.parametrize("how", ["alone", "shared", "waiting"])
def test_the_ticket_of_one_lock_is_rejected_for_a_set(machine, how):
    """Otherwise the caller would be reported to hold both, while another owner holds the second."""
    take(machine, 2, "b")
    if how == "waiting":
        take(machine, 3, "a")
    first = take(machine, 1, "a", shared=how == "shared")
    with pytest.raises(AlreadyExists, match="another request's"):
        take(machine, 1, "ab", shared=how == "shared")
    assert state(machine, 1, "a") == first


def test_a_waiter_for_a_set_is_not_moved_to_the_front(machine):
    """It would be the first for one lock and behind others for the next, who wait for it."""
    for session in (8, 9):
        machine.open_session(session, host=f"host{session}")
    take(machine, 1, "ab")
    take(machine, 8, "ab")
    take(machine, 9, "ab")
    with pytest.raises(NotFound, match="whoever waits for several locks at once can't have all"):
        machine.apply(LockHandOver(NS, "a", "host9", 500, "deploy"))
    machine.apply(LockHandOver(NS, "a", "host8", 500, "deploy"))
    (timer,) = machine.timers
    machine.run_timer(timer)
    assert states(machine, 8, "ab") == ["granted", "granted"]


def test_a_hand_over_skips_a_waiter_with_a_blocked_set(machine):
    """A waiter that still needs another lock is skipped; without other waiters the holder stays."""
    take(machine, 1, "a")
    take(machine, 2, "b")
    take(machine, 3, "ab")
    with pytest.raises(NotFound):
        machine.apply(LockHandOver(NS, "a", "", 500, "deploy"))
    take(machine, 4, "a")
    machine.apply(LockHandOver(NS, "a", "", 500, "deploy"))
    machine.apply(LockCancel(NS, "a", "t4"))
    (timer,) = (key for key in machine.timers if systemkey.unpack(key)[2] == "leave")
    machine.run_timer(timer)
    assert (state(machine, 1, "a").state, state(machine, 1, "a").reason) == ("granted", "")


@pytest.mark.parametrize(("leaves", "stays"), ["ab", "ba"])
def test_the_hand_overs_of_a_set_share_one_grace_period(machine, leaves, stays):
    """The holder is not told that it may stay while one of its successors still waits."""
    sessions = {"a": 2, "b": 3}
    take(machine, 1, "ab")
    for name, session in sessions.items():
        take(machine, session, name)
        machine.apply(LockHandOver(NS, name, "", 500, "deploy"))
    machine.apply(LockCancel(NS, leaves, f"t{sessions[leaves]}"))
    (timer,) = (key for key in machine.timers if systemkey.unpack(key)[2] == "leave")
    machine.run_timer(timer)
    assert state(machine, 1, stays).reason.endswith("deploy")
    assert state(machine, sessions[stays], stays).state == "granted"


def test_a_deadlock_through_queue_order_is_detected(machine):
    """A holder of one lock that queues for another behind a waiter for both is rejected."""
    token = take(machine, 1, "b").token
    take(machine, 2, "ab")
    held = [Guard("locks", NS, "b", token, 1, "o")]
    with pytest.raises(WouldDeadlock) as refusal:
        machine.apply(LockAcquire(NS, "a", 1, "p", "t3", holds=held))
    assert str(refusal.value) == (
        "waiting for lock 'a' would never end: you hold lock 'b' and want lock 'a'; "
        "o on host comes first for lock 'a' and waits for lock 'b'"
    )


def test_views_show_the_other_locks_of_a_set(machine):
    """Holders and waiters are shown with their other locks, and so is what a holder waits for."""
    held = Guard("locks", NS, "c", take(machine, 1, "c").token, 1, "o")
    take(machine, 2, "ab")
    machine.apply(LockAcquire(NS, "a", 1, "p", "t3", also=["b"], holds=[held]))
    info = model.VIEW.show(machine, NS, "a")
    assert info.holder is not None
    assert (info.holder.also, [waiter.also for waiter in info.queue]) == (["b"], [["b"]])
    (holder,) = model.VIEW.show(machine, NS, "c").holders
    assert holder.waits_for == Awaited("locks", NS, "a", ["b"])


def test_many_shared_sets_are_granted_over_several_entries(machine, monkeypatch):
    """One entry grants a bounded number; timers continue in every queue."""
    monkeypatch.setattr(lock_queue, "SERVED_PER_ENTRY", 2)
    take(machine, 1, "ab")
    for session, names in ((2, "ab"), (3, "ba"), (4, "bc"), (5, "ca")):
        take(machine, session, names, shared=True)
    release(machine, 1, "a")
    while machine.timers:
        machine.run_timer(next(iter(machine.timers)))
    assert [states(machine, session, "ab"[:1]) for session in (2, 3, 5)] == [["granted"]] * 3
    assert states(machine, 4, "bc") == ["granted"] * 2


@dataclass
class Asker:
    """Somebody who holds or wants some locks.

    Attributes:
        token: That of its grant; 0 while it waits.
    """

    session: int
    owner: str
    ticket: str
    names: list[str]
    shared: bool
    token: int = field(default=0, compare=False)

    def guards(self) -> list[Guard]:
        place = self.token, self.session, self.owner
        return [Guard("locks", NS, name, *place) for name in self.names]


class Queues(RuleBasedStateMachine):
    """Three locks against a list: who is the first for all it wants, and finds it free, has it."""

    def __init__(self) -> None:
        super().__init__()
        self.machine = FakeMachine(DOMAIN)
        self.asked: list[Asker] = []
        self.holding: list[Asker] = []
        self.ended: list[Guard] = []
        self.sessions: list[int] = []
        self.tickets = self.opened = 0

    def go_on(self) -> None:
        """Let those hold what they want who have to."""
        before = -1
        while before != len(self.holding):
            before = len(self.holding)
            kept: set[str] = set()
            for asker in [asker for asker in self.asked if asker not in self.holding]:
                others = [o for o in self.holding if not set(o.names).isdisjoint(asker.names)]
                is_free = all(other.shared and asker.shared for other in others)
                if is_free and kept.isdisjoint(asker.names):
                    self.holding.append(asker)
                kept |= set(asker.names) if asker not in self.holding else set()

    def gone(self, *askers: Asker) -> None:
        """Take in that some hold and wait no more."""
        for asker in askers:
            self.ended += asker.guards() if asker.token else []
            self.asked.remove(asker)
            if asker in self.holding:
                self.holding.remove(asker)
        self.go_on()

    @initialize()
    def begin(self) -> None:
        self.open()
        self.open()

    @rule()
    def open(self) -> None:
        self.opened += 1
        self.sessions.append(self.machine.open_session(self.opened))

    @rule(
        data=st.data(),
        owner=st.sampled_from("pq"),
        names=st.sampled_from(["a", "a", "a", "b", "ab", "ba", "bc", "cab"]).map(list),
        shared=st.booleans(),
    )
    def acquire(self, data: st.DataObject, owner: str, names: list[str], shared: bool) -> None:
        session = data.draw(st.sampled_from(self.sessions))
        timeout_ms = data.draw(st.sampled_from([None, 0, 50]))
        self.tickets += 1
        asker = Asker(session, owner, f"t{self.tickets}", names, shared)
        place = NS, names[0], session, owner, asker.ticket, timeout_ms
        request = LockAcquire(*place, shared=shared, also=names[1:])
        if any(
            (other.session, other.owner) == (session, owner)
            and not set(other.names).isdisjoint(names)
            for other in self.asked
        ):
            with pytest.raises(WouldDeadlock):
                self.machine.apply(request)
            return
        answer = self.machine.apply(request)
        self.asked.append(asker)
        self.go_on()
        if asker not in self.holding and timeout_ms == 0:
            self.asked.remove(asker)
            assert answer.state == "expired"
        else:
            assert answer.state == ("granted" if asker in self.holding else "queued")
            assert answer == self.machine.apply(request), "asking again tells the same"

    @rule(data=st.data(), how=st.sampled_from([LockRelease, LockCancel, LockForceRelease]))
    def give_back(self, data: st.DataObject, how: Any) -> None:
        if self.holding:
            asker = data.draw(st.sampled_from(self.holding))
            guard = data.draw(st.sampled_from(asker.guards()))
            requests = {
                LockRelease: LockRelease(NS, guard.name, guard.session, guard.owner, guard.token),
                LockCancel: LockCancel(NS, guard.name, asker.ticket),
                LockForceRelease: LockForceRelease(NS, guard.name, "x", ticket=asker.ticket),
            }
            self.machine.apply(requests[how])
            self.gone(asker)

    @rule(name=st.sampled_from("abc"))
    def take_back_all(self, name: str) -> None:
        if holding := [asker for asker in self.holding if name in asker.names]:
            self.machine.apply(LockForceRelease(NS, name, "x"))
            self.gone(*holding)

    @rule(data=st.data())
    def share(self, data: st.DataObject) -> None:
        if self.holding:
            asker = data.draw(st.sampled_from(self.holding))
            guard = data.draw(st.sampled_from(asker.guards()))
            request = LockShare(NS, guard.name, guard.session, guard.owner, guard.token)
            answer = self.machine.apply(request)
            assert (answer.token == asker.token) == asker.shared
            self.ended += [] if asker.shared else asker.guards()
            asker.shared, asker.token = True, answer.token
            self.go_on()

    def can_follow(self, asker: Asker, holder: Asker) -> bool:
        """Tell whether somebody could have all it wants if a holder gave back what it has."""
        waiting = [other for other in self.asked if other not in self.holding]
        before = waiting[: waiting.index(asker)]
        others = [other for other in self.holding if other is not holder]
        return len(asker.names) == 1 or all(
            set(other.names).isdisjoint(asker.names)
            for other in [*before, *(o for o in others if not (o.shared and asker.shared))]
        )

    @rule(name=st.sampled_from("abc"), is_late=st.booleans())
    def hand_over(self, name: str, is_late: bool) -> None:
        holding = [asker for asker in self.holding if name in asker.names]
        if len(holding) != 1 or holding[0].shared:
            return
        (holder,) = holding
        waiting = [
            asker for asker in self.asked if asker not in self.holding and name in asker.names
        ]
        request = LockHandOver(NS, name, "", 500, "deploy")
        followers = [asker for asker in waiting if self.can_follow(asker, holder)]
        if not followers:
            with pytest.raises(NotFound):
                self.machine.apply(request)
            return
        assert self.machine.apply(request).successor == followers[0].owner
        if followers[0] is not waiting[0]:
            self.asked.remove(followers[0])
            self.asked.insert(self.asked.index(waiting[0]), followers[0])
        if is_late:
            self.machine.run_timer(systemkey.pack(NS, "locks", "leave", name, holder.token))
            self.gone(holder)

    @rule(data=st.data(), is_late=st.booleans())
    def give_up(self, data: st.DataObject, is_late: bool) -> None:
        if waiting := [asker for asker in self.asked if asker not in self.holding]:
            asker = data.draw(st.sampled_from(waiting))
            name = data.draw(st.sampled_from(asker.names))
            order = self.order(asker, name)
            timer = systemkey.pack(NS, "locks", "waiter", asker.names[0], order)
            if is_late and timer in self.machine.timers:
                self.machine.run_timer(timer)
            else:
                self.machine.apply(LockCancel(NS, name, asker.ticket))
            self.gone(asker)

    def order(self, asker: Asker, name: str) -> int:
        for record in self.machine.scan(*model.LOCKS.waiters(NS, name)):
            if decode_waiter(record.value).ticket == asker.ticket:
                return int(systemkey.unpack(record.key)[-1])
        raise AssertionError(f"{asker} does not wait for {name}")

    @rule(data=st.data(), is_split=st.booleans())
    def end_session(self, data: st.DataObject, is_split: bool) -> None:
        if len(self.sessions) > 1:
            session = data.draw(st.sampled_from(self.sessions))
            self.sessions.remove(session)
            if is_split:
                gone = self.machine.end_lease(session)
                half = len(gone) // 2
                self.machine.run_hooks(gone[:half])
                self.machine.run_hooks(gone[half:])
            else:
                self.machine.end_session(session)
            self.gone(*[asker for asker in self.asked if asker.session == session])

    @invariant()
    def who_has_to_holds_all_and_the_others_none(self) -> None:
        for name in "abc":
            info = model.VIEW.show(self.machine, NS, name)
            holding = {asker.ticket for asker in self.holding if name in asker.names}
            assert info.shared == any(asker.shared for asker in self.holding if name in asker.names)
            assert {holder.ticket for holder in info.holders} == holding
            waiting = [asker for asker in self.asked if asker not in self.holding]
            assert [waiter.ticket for waiter in info.queue] == [
                asker.ticket for asker in waiting if name in asker.names
            ]
            for holder in info.holders:
                (asker,) = (asker for asker in self.holding if asker.ticket == holder.ticket)
                assert asker.token in (0, holder.token), "all have one token, which stays"
                asker.token = holder.token
                assert {name, *holder.also} == set(asker.names)
        self.only_they_can_write()

    def only_they_can_write(self) -> None:
        for guard in [guard for asker in self.holding for guard in asker.guards()]:
            self.machine.check_guard(guard)
        for guard in self.ended:
            with pytest.raises(GuardFailed):
                self.machine.check_guard(guard)

    @invariant()
    def nothing_is_left_behind(self) -> None:
        kinds = [systemkey.unpack(key)[2] for key in self.machine.keys]
        waiting = [asker.names for asker in self.asked if asker not in self.holding]
        assert kinds.count("waiter") == sum(map(len, waiting))
        in_sets = sum(len(names) for names in waiting if len(names) > 1)
        assert kinds.count("set") == kinds.count("owner") == in_sets
        assert not kinds.count("blocked")
        shared = {name for asker in self.holding if asker.shared for name in asker.names}
        held = sum(len(asker.names) for asker in self.holding)
        assert kinds.count("holder") == held + len(shared)


Queues.TestCase.settings = settings(max_examples=60, stateful_step_count=40)
TestQueues = pytest.mark.medium(Queues.TestCase)
