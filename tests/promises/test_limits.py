"""Promises about rate limits."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from coordinator.domains.limits.refills import Refills
from coordinator.wire.command import FORMAT, MemberPublish
from coordinator_sdk.protocol.limits import LimitCancel, LimitSettle, LimitTake
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, TicketState
from tests.replica.member import MEMBER, Member

NAME = ("default", "tokens")
RATE, BURST = 20, 50
"""Units a second, and how many gather."""


class Crowd(Member):
    """A leader that runs the duty of limits, and many clients that use one limit.

    Attributes:
        wanted: The sessions that have or want a batch, in the order of asking, and how much.
        granted: When each batch was granted, and what of it was used or may be.
        passed_ms: The time that has passed, whatever clocks say.
    """

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.execute(MemberPublish(MEMBER, "m", [], 1, FORMAT, ["http://127.0.0.1:2380"]))
        self.rng = random.Random(seed)
        self.wanted: dict[int, int] = {}
        self.granted: dict[int, tuple[int, int]] = {}
        self.passed_ms = 0
        self._sessions = 0
        self.lead()

    def lead(self) -> None:
        """Begin as a leader does that has just been elected."""
        node: Any = self
        self.refills = Refills(node)

    @property
    def term(self) -> int:
        return self.machine.term

    @property
    def keyspace(self) -> Any:
        return self.machine.keyspace

    def ask(self, session: int) -> TicketState:
        """Ask for a batch, or how that stands: asking again changes nothing."""
        take = LimitTake(
            *NAME, session, "me", RATE, 1000, BURST, self.wanted[session], f"t{session}"
        )
        state: TicketState = self.execute(take)
        return state

    def step(self) -> None:
        """Somebody comes, ends its batch, gives up or dies; time passes, and leaders change."""
        rng = self.rng
        action = rng.choice(("come", "come", "come", "end", "end", "give up", "die", "die"))
        if action == "come" or not self.wanted:
            self._sessions += 1
            self.open_session(self._sessions, 10_000_000)
            self.wanted[self._sessions] = rng.choice((1, 5, 10, BURST))
            self.ask(self._sessions)
        else:
            self._leave(action, rng.choice(list(self.wanted)))
        if rng.random() < 0.05:
            self.now_ms = rng.randrange(1_000_000)  # Another member has another clock.
            self.restart(saves=rng.random() < 0.5)
            self.lead()
        ms = rng.choice((0, 100, 100, 400))
        self.advance(ms)
        self.passed_ms += ms
        self.refills.tick()
        self.settle()
        self.look()

    def _leave(self, action: str, session: int) -> None:
        state = self.ask(session)
        units = self.wanted.pop(session)
        if action == "end" and state.state == GRANTED:
            used = self.rng.randrange(units + 1)
            self.execute(LimitSettle(*NAME, session, "me", state.token, used))
            self.granted[session] = self.granted[session][0], used
        elif action == "die":
            self.execute(SessionClose(session))
        else:
            self.execute(LimitCancel(*NAME, f"t{session}"))
            self.granted.pop(session, None)

    def look(self) -> None:
        """Note what has been granted; nobody has units while somebody waits who came before."""
        has_waiting = False
        for session, units in self.wanted.items():
            if self.ask(session).state != GRANTED:
                has_waiting = True
            elif session not in self.granted:
                assert not has_waiting
                self.granted[session] = self.passed_ms, units


@pytest.mark.parametrize("seed", range(4))
def test_50_all_clients_together_keep_to_the_rate(seed: int):
    """Through arrivals, deaths and changes of leader, no interval uses more than the burst plus its
    refill; and refilled units are used, in request order."""
    crowd = Crowd(seed)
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
        assert total - RATE * at_ms / 1000 - least <= BURST
    assert total > 2 * BURST
