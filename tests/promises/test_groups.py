"""Promises about groups."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import pytest

from coordinator.api.reading import NowView
from coordinator.recipes.groups import model
from coordinator_sdk import Client
from coordinator_sdk.errors import GenerationChanged
from coordinator_sdk.protocol.groups import (
    RESERVE,
    GroupArrive,
    GroupJoin,
    GroupLeave,
    GroupRemove,
    GroupState,
)
from coordinator_sdk.protocol.sessions import SessionClose
from tests.promises.members import AnyMembers, serving, url_of

pytestmark = pytest.mark.medium

NAME = ("default", "crew")
SIZE = 3


class Crew:
    """Members that wait at barriers, and come and go at random.

    Attributes:
        waiting: Generation and number of the barrier at which a member waits, by its session.
    """

    def __init__(self, member: AnyMembers, seed: int) -> None:
        self.rng = random.Random(seed)
        self.member = member
        self.present: list[int] = []
        self.waiting: dict[int, tuple[int, int]] = {}
        self._sessions = 0

    def join(self) -> None:
        self._sessions += 1
        self.member.open_session(self._sessions, 10_000_000)
        ticket = f"t{self._sessions}"
        self.member.execute(GroupJoin(*NAME, self._sessions, "me", SIZE, ticket))
        self.present.append(self._sessions)

    def leave(self) -> None:
        session = self.rng.choice(self.present)
        if self.rng.random() < 0.5:
            self.member.execute(SessionClose(session))
        elif token := self.state(session).token:
            self.member.execute(GroupLeave(*NAME, session, "me", token))
        else:
            self.member.execute(GroupRemove(*NAME, f"t{session}"))
        self.present.remove(session)
        self.waiting.pop(session, None)

    def state(self, session: int) -> GroupState:
        """Tell how the group stands for a member, as its stream does."""
        state = model.state(NowView(self.member.machine.keyspace), *NAME, f"t{session}")
        assert state is not None
        return state

    def arrive(self, session: int) -> None:
        """Go to the next barrier."""
        state = self.state(session)
        number = state.passed + 1 if state.passed_generation == state.generation else 1
        self.waiting[session] = state.generation, number
        self.member.execute(GroupArrive(*NAME, session, "me", state.generation, number))


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("barriers")
def test_a_barrier_never_waits_for_a_lost_member(member: AnyMembers, seed: int):
    """Through joins, leaves, losses and restarts, a barrier passes exactly when all members have
    arrived, and members that wait for one that is gone are notified."""
    crew = Crew(member, seed)
    passed = changed = 0
    for number in range(200):
        if len(crew.present) < SIZE or crew.rng.random() < 0.05:
            crew.join()
        elif crew.rng.random() < 0.2:
            crew.leave()
        else:
            idle = [session for session in crew.present if session not in crew.waiting]
            ready = [each for each in idle if crew.state(each).rank != RESERVE]
            if ready and crew.state(ready[0]).generation:
                crew.arrive(crew.rng.choice(ready))
        if number % 50 == 49:
            crew.member.restart(saves=number % 100 == 99)
        for session, (generation, barrier) in list(crew.waiting.items()):
            state = crew.state(session)
            if state.passed_generation == generation and state.passed >= barrier:
                passed += 1
            elif state.generation != generation:
                with pytest.raises(GenerationChanged):
                    crew.member.execute(GroupArrive(*NAME, session, "me", generation, barrier))
                changed += 1
            else:
                continue
            del crew.waiting[session]
        assert len(crew.waiting) < SIZE, "all are here, and still wait"
    assert min(passed, changed) > SIZE


@pytest.mark.guarantee("exclusive-parts")
@pytest.mark.production
async def test_a_part_has_one_owner(size: int, tmp_path: Path):
    """While processes join and leave, no two work on the same part; in the end the last one has
    all."""
    owners: Counter[int] = Counter()
    steps: list[int] = []

    async def work(client: Client, rounds: int) -> None:
        async with client.groups.share("work", 12) as share:
            for _ in range(rounds):
                parts = await anext(share)
                owners.update([*parts])
                assert max(owners.values(), default=0) <= 1
                steps.append(len(parts))
                with suppress(TimeoutError):
                    async with asyncio.timeout(0.02):
                        await parts.changed.wait()
                owners.subtract([*parts])
                parts.changed.set()  # go on, whether there are others or not

    async with serving(size, tmp_path) as members, AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(url_of(one))) for one in members]
        await asyncio.gather(*[work(clients[rounds % size], rounds) for rounds in (1, 2, 3, 4)])
        assert len(steps) == 10
        async with clients[0].groups.share("work", 12) as share:
            while len(await anext(share)) < 12:
                pass
