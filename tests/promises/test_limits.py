"""Promises about rate limits."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from coordinator.recipes.rate_limits.refills import Refills
from coordinator_sdk.protocol.limits import LimitCancel, LimitSettle, LimitTake
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, TicketState
from tests.promises.members import AnyMembers, OneMember

NAME = ("default", "tokens")
RATE, BURST = 20, 50
"""Units a second, and how many gather."""


class Crowd:
    """Many clients that use one limit.

    Attributes:
        wanted: The sessions that have or want a batch, in the order of asking, and how much.
        granted: When each batch was granted, and what of it was used or may be.
        late_ms: The longest time by which a grant may have been noticed late.
    """

    def __init__(self, member: AnyMembers, seed: int) -> None:
        self.member = member
        member.upgrade()
        member.add_duty(Refills)
        self.rng = random.Random(seed)
        self.wanted: dict[int, int] = {}
        self.granted: dict[int, tuple[int, int]] = {}
        self.late_ms = 0
        self._sessions = 0

    def ask(self, session: int) -> TicketState:
        """Ask for a batch, or how that stands: asking again changes nothing."""
        take = LimitTake(
            *NAME, session, "me", RATE, 1000, BURST, self.wanted[session], f"t{session}"
        )
        state: TicketState = self.member.execute(take)
        return state

    def step(self) -> None:
        """Somebody comes, ends its batch, gives up or dies; time passes, and leaders change."""
        rng, began_ms = self.rng, self.member.elapsed_ms
        action = rng.choice(("come", "come", "come", "end", "end", "give up", "die", "die"))
        if action == "come" or not self.wanted:
            self._sessions += 1
            self.member.open_session(self._sessions, 10_000_000)
            self.wanted[self._sessions] = rng.choice((1, 5, 10, BURST))
            self.ask(self._sessions)
        else:
            self._leave(action, rng.choice(list(self.wanted)))
        if rng.random() < 0.05:
            if isinstance(self.member, OneMember):
                self.member.now_ms = rng.randrange(1_000_000)  # Another member has another clock.
            self.member.restart(saves=rng.random() < 0.5)
        self.member.advance(rng.choice((0, 100, 100, 400)))
        self.look()
        if not isinstance(self.member, OneMember):  # Three members grant at any time.
            self.late_ms = max(self.late_ms, self.member.elapsed_ms - began_ms)

    def _leave(self, action: str, session: int) -> None:
        state = self.ask(session)
        units = self.wanted.pop(session)
        if action == "end" and state.state == GRANTED:
            used = self.rng.randrange(units + 1)
            self.member.execute(LimitSettle(*NAME, session, "me", state.token, used))
            self.granted[session] = self.granted.get(session, (self.member.elapsed_ms,))[0], used
        elif action == "die":
            self.member.execute(SessionClose(session))
        else:
            self.member.execute(LimitCancel(*NAME, f"t{session}"))
            self.granted.pop(session, None)

    def look(self) -> None:
        """Note what has been granted; nobody has units while somebody waits who came before."""
        is_granted = False
        # Ask the last one first, because the queue may advance meanwhile.
        for session, units in reversed(self.wanted.items()):
            if self.ask(session).state != GRANTED:
                assert not is_granted
            elif session not in self.granted:
                is_granted = True
                self.granted[session] = self.member.elapsed_ms, units


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.guarantee("shared-rate-limits")
def test_all_clients_together_keep_to_the_rate(member: AnyMembers, seed: int):
    """Through arrivals, deaths and changes of leader, no interval uses more than the burst plus its
    refill; and refilled units are used, in request order."""
    crowd = Crowd(member, seed)
    for _ in range(250):
        crowd.step()
    used: Counter[int] = Counter()
    for at_ms, units in crowd.granted.values():
        used[at_ms] += units
    total = least = 0.0
    for at_ms in sorted(used):
        # The least that `total` was ahead of the rate before any moment is where the worst began.
        least = min(least, total - RATE * at_ms / 1000)
        total += used[at_ms]
        assert total - RATE * at_ms / 1000 - least <= BURST + RATE * min(crowd.late_ms, 1000) / 1000
    assert total > 2 * BURST
