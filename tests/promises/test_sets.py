"""Promises about several locks that are taken at once."""

from __future__ import annotations

import random

import pytest

from coordinator_sdk.errors import GuardFailed
from coordinator_sdk.protocol.kv import Guard, Put
from coordinator_sdk.protocol.locks import LockAcquire, LockCancel, LockForceRelease, LockRelease
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, TicketState
from tests.promises.members import AnyMembers

NAMES = ("a", "b", "c")


class Crowd:
    """Many contenders for some of three locks, who come and go at random.

    Attributes:
        wanted: The locks that each session has or wants, in the order of asking.
        tokens: Every token that was ever given out, with its session and locks.
    """

    def __init__(self, member: AnyMembers, seed: int) -> None:
        self.rng = random.Random(seed)
        self.member = member
        self.member.upgrade()
        self.wanted: dict[int, list[str]] = {}
        self.tokens: dict[int, tuple[int, list[str]]] = {}
        self._sessions = 0

    def ask(self, session: int) -> TicketState:
        """Ask for the locks, or how that stands: asking again changes nothing."""
        first, *also = self.wanted[session]
        request = LockAcquire("default", first, session, "me", f"t{session}", also=also)
        state: TicketState = self.member.execute(request)
        return state

    def step(self) -> None:
        """Somebody comes, gives its locks back, gives up, loses them, or ends its session."""
        action = self.rng.choice(("come", "come", "come", "give back", "give up", "lose", "end"))
        if not self.wanted or action == "come":
            self._sessions += 1
            self.member.open_session(self._sessions, 10_000_000)
            self.wanted[self._sessions] = self.rng.sample(NAMES, self.rng.choice((1, 2, 2, 3)))
            self.ask(self._sessions)
            return
        gone = self.rng.choice([*self.wanted])
        if action in ("give back", "lose"):  # Whoever has waited for the longest time has them.
            gone = next(iter(self.wanted))
        name, token = self.rng.choice(self.wanted[gone]), self.ask(gone).token
        if action == "give back":
            self.member.execute(LockRelease("default", name, gone, "me", token))
        elif action == "lose":
            self.member.execute(LockForceRelease("default", name, "stuck", token))
        elif action == "give up":
            self.member.execute(LockCancel("default", name, f"t{gone}"))
        else:
            self.member.execute(SessionClose(gone))
        del self.wanted[gone]

    def passes(self, name: str, session: int, token: int) -> bool:
        """Tell whether a write goes through that is guarded by one lock."""
        guard = Guard("locks", "default", name, token, session, "me")
        try:
            self.member.execute(Put(b"k", b"v", guard=guard))
        except GuardFailed:
            return False
        return True


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("atomic-lock-sets")
def test_a_lock_set_is_held_entirely_or_not_at_all(member: AnyMembers, seed: int):
    """However a set loses a lock, and after restarts, either all its locks guard its writes or none
    does, no other owner holds any of them, and the first in the queues holds all."""
    crowd, most = Crowd(member, seed), 0
    for number in range(80):
        crowd.step()
        if number % 20 == 19:
            crowd.member.restart(saves=number % 40 == 39)
        states = {session: crowd.ask(session) for session in crowd.wanted}
        taken: set[str] = set()
        kept: set[str] = set()
        for session, state in states.items():
            names = crowd.wanted[session]
            assert (state.state == GRANTED) == (taken | kept).isdisjoint(names)
            if state.state == GRANTED:
                taken |= set(names)
                crowd.tokens[session] = state.token, names
                most = max(most, len(names))
            else:
                kept |= set(names)
        for session in crowd.rng.sample(sorted(crowd.tokens), min(3, len(crowd.tokens))):
            token, names = crowd.tokens[session]
            is_held = session in states and states[session].state == GRANTED
            assert {crowd.passes(name, session, token) for name in names} == {is_held}
    assert most == len(NAMES)
