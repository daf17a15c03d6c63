"""The commands of one lock, and a state machine that compares its queue with a list."""

from __future__ import annotations

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from coordinator.domains.locks import model
from coordinator.domains.locks.commands import DOMAIN
from coordinator.state.grants.grant_records import decode_waiter
from coordinator_sdk.errors import (
    WouldDeadlock,
)
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockRelease,
)
from coordinator_sdk.protocol.tickets import TicketState
from tests.domains.fake_txn import FakeMachine

NS, NAME = "default", "backup"


def acquire(
    machine: FakeMachine, session: int, ticket: str, owner: str = "o", timeout_ms: int | None = None
) -> TicketState:
    state: TicketState = machine.apply(
        LockAcquire(NS, NAME, session, owner, ticket, timeout_ms=timeout_ms)
    )
    return state


def release(machine: FakeMachine, session: int, token: int, owner: str = "o") -> None:
    machine.apply(LockRelease(NS, NAME, session, owner, token))


def state(machine: FakeMachine, ticket: str) -> TicketState:
    return model.LOCKS.ticket(machine, NS, NAME, ticket)


class Queue(RuleBasedStateMachine):
    """A lock against a list: the first element holds, the others wait in their order."""

    def __init__(self) -> None:
        super().__init__()
        self.machine = FakeMachine(DOMAIN)
        self.queue: list[tuple[int, str, str]] = []
        self.sessions: list[int] = []
        self.tokens: list[int] = []
        self.granted: list[str] = []
        self.tickets = 0
        self.next_session = 1

    @initialize()
    def begin(self) -> None:
        self.open()
        self.open()

    @rule()
    def open(self) -> None:
        self.sessions.append(self.machine.open_session(self.next_session))
        self.next_session += 1

    @rule(data=st.data(), owner=st.sampled_from("ab"), timeout=st.sampled_from([None, 0, 50]))
    def acquire(self, data: st.DataObject, owner: str, timeout: int | None) -> None:
        session = data.draw(st.sampled_from(self.sessions)) if self.sessions else 0
        if not session:
            return
        self.tickets += 1
        ticket = f"t{self.tickets}"
        if any(entry[:2] == (session, owner) for entry in self.queue):
            with pytest.raises(WouldDeadlock):
                acquire(self.machine, session, ticket, owner, timeout)
            return
        answer = acquire(self.machine, session, ticket, owner, timeout)
        if not self.queue or timeout != 0:
            self.queue.append((session, owner, ticket))
            place = len(self.queue) - 1
            assert (answer.state, answer.position) == ("queued" if place else "granted", place)
        else:
            assert answer.state == "expired"

    @rule()
    def retry(self) -> None:
        for session, owner, ticket in self.queue[:3]:
            before = self.machine.published
            answer = acquire(self.machine, session, ticket, owner)
            assert answer.state in ("granted", "queued")
            assert self.machine.published == before

    @rule()
    def release(self) -> None:
        if self.queue:
            session, owner, _ = self.queue.pop(0)
            release(self.machine, session, self.tokens[-1], owner)

    @rule(reason=st.text(max_size=3))
    def force_release(self, reason: str) -> None:
        if self.queue:
            self.queue.pop(0)
            self.machine.apply(LockForceRelease(NS, NAME, reason))

    @rule(data=st.data())
    def cancel(self, data: st.DataObject) -> None:
        if self.queue:
            entry = data.draw(st.sampled_from(self.queue))
            self.queue.remove(entry)
            assert self.machine.apply(LockCancel(NS, NAME, entry[2])).released

    @rule(data=st.data())
    def run_a_timer(self, data: st.DataObject) -> None:
        if self.machine.timers:
            key = data.draw(st.sampled_from(sorted(self.machine.timers)))
            record = self.machine.get(key)
            if record is not None and b"waiter" in key:
                ticket = decode_waiter(record.value).ticket
                self.queue = [entry for entry in self.queue if entry[2] != ticket]
            self.machine.run_timer(key)

    @rule(data=st.data(), split=st.booleans())
    def end_session(self, data: st.DataObject, split: bool) -> None:
        if len(self.sessions) > 1:
            session = data.draw(st.sampled_from(self.sessions))
            self.sessions.remove(session)
            self.queue = [entry for entry in self.queue if entry[0] != session]
            if split:
                self.machine.run_hooks(self.machine.end_lease(session))
            else:
                self.machine.end_session(session)

    @invariant()
    def the_first_holds_and_the_others_wait(self) -> None:
        info = model.VIEW.show(self.machine, NS, NAME)
        if not self.queue:
            assert info.holder is None
            assert info.queue == []
            return
        session, owner, ticket = self.queue[0]
        assert info.holder is not None
        assert (info.holder.session, info.holder.owner, info.holder.ticket) == self.queue[0]
        assert [(w.session, w.owner, w.ticket) for w in info.queue] == self.queue[1:]
        if not self.granted or self.granted[-1] != ticket:
            assert ticket not in self.granted, "a ticket is granted once"
            assert not self.tokens or info.holder.token > self.tokens[-1], "tokens increase"
            self.granted.append(ticket)
            self.tokens.append(info.holder.token)

    @invariant()
    def nothing_is_left_behind(self) -> None:
        kept = [key for key in self.machine.keys if b"\x02waiter\x00" in key]
        assert len(kept) == max(0, len(self.queue) - 1)
        assert sum(b"\x02owner\x00" in key for key in self.machine.keys) <= len(kept)
        for key in self.machine.timers:
            assert self.machine.get(key) is not None, "a timer outlives its record"
