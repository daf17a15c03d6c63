"""Promises about semaphores."""

from __future__ import annotations

import random

import pytest

from coordinator_sdk.errors import GuardFailed
from coordinator_sdk.protocol.kv import Delete, Guard, Put, Txn
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreRelease,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, TicketState
from coordinator_sdk.protocol.topics import TopicPublish
from tests.promises.members import AnyMembers

pytestmark = pytest.mark.medium

NAME = ("default", "gpu")
LIMIT = 4


class Crowd:
    """Many contenders for permits, who come and go at random.

    Attributes:
        wanted: The sessions that have or want permits, in the order of asking, and how many.
        tokens: Every token that was ever given out, with its session.
    """

    def __init__(self, member: AnyMembers, seed: int) -> None:
        self.rng = random.Random(seed)
        self.member = member
        self.wanted: dict[int, int] = {}
        self.tokens: dict[int, int] = {}
        self._sessions = 0

    def ask(self, session: int) -> TicketState:
        """Ask for permits, or how that stands: asking again changes nothing."""
        permits, ticket = self.wanted[session], f"t{session}"
        state: TicketState = self.member.execute(
            SemaphoreAcquire(*NAME, session, "me", LIMIT, permits, ticket)
        )
        return state

    def step(self) -> None:
        """Somebody comes, gives permits back, gives up, or ends its session."""
        action = self.rng.choice(("come", "come", "come", "give back", "give up", "end"))
        if not self.wanted or action == "come":
            self._sessions += 1
            self.member.open_session(self._sessions, 10_000_000)
            self.wanted[self._sessions] = self.rng.choice((1, 1, 2, 3, LIMIT))
            self.ask(self._sessions)
            return
        gone = self.rng.choice(self.holders() if action == "give back" else [*self.wanted])
        token = self.ask(gone).token
        del self.wanted[gone]
        if action == "give back":
            self.member.execute(SemaphoreRelease(*NAME, gone, "me", token))
        elif action == "give up":
            self.member.execute(SemaphoreCancel(*NAME, f"t{gone}"))
        else:
            self.member.execute(SessionClose(gone))

    def holders(self) -> list[int]:
        """Those who have permits, as the cluster tells each of them."""
        found = [session for session in self.wanted if self.ask(session).state == GRANTED]
        self.tokens |= {session: self.ask(session).token for session in found}
        return found

    def passes(self, session: int, token: int) -> bool:
        """Tell whether a write goes through that is guarded by a grant."""
        guard = Guard("semaphores", *NAME, token, session, "me")
        bodies = (
            Put(b"k", b"v", guard=guard),
            Delete(b"other", guard=guard),
            Txn(success=[Put(b"k", b"v")], guard=guard),
            TopicPublish("default", "t", b"x", guard=guard),
        )
        try:
            self.member.execute(self.rng.choice(bodies))
        except GuardFailed:
            return False
        return True


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("fencing")
def test_held_permits_never_exceed_the_limit(member: AnyMembers, seed: int):
    """The permits held stay within the limit, also after restarts, and only live grants let a write
    through."""
    crowd, most = Crowd(member, seed), 0
    for number in range(80):
        crowd.step()
        if number % 20 == 19:
            crowd.member.restart(saves=number % 40 == 39)
        holders = crowd.holders()
        taken = sum(crowd.wanted[session] for session in holders)
        assert taken <= LIMIT
        most = max(most, taken)
        for session in crowd.rng.sample(sorted(crowd.tokens), min(4, len(crowd.tokens))):
            assert crowd.passes(session, crowd.tokens[session]) == (session in holders)
    assert most == LIMIT


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("fair-queues")
def test_permits_are_granted_in_request_order(member: AnyMembers, seed: int):
    """No holder has overtaken an earlier waiter, and no waiter waits for permits that are free."""
    crowd = Crowd(member, seed)
    for _ in range(80):
        crowd.step()
        holders = crowd.holders()
        waiting = [session for session in crowd.wanted if session not in holders]
        if waiting:
            assert max(holders) < waiting[0]
            free = LIMIT - sum(crowd.wanted[session] for session in holders)
            assert crowd.wanted[waiting[0]] > free
