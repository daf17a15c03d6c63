"""Promises about deadlocks."""

from __future__ import annotations

import random
from typing import Any

import pytest

from coordinator_sdk.errors import WouldDeadlock
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionResign
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreRelease
from coordinator_sdk.protocol.tickets import GRANTED
from tests.promises.members import AnyMembers

RELEASES = {"locks": LockRelease, "semaphores": SemaphoreRelease, "elections": ElectionResign}
WANTED = ("locks", "locks", "semaphores", "elections")
TURNS = 400


class Worker:
    """A worker that acquires several things, nested, and releases them all.

    Attributes:
        rounds: How often it has had all that it wanted.
        refusals: How often it was refused, and began anew.
    """

    def __init__(self, member: AnyMembers, session: int, rng: random.Random) -> None:
        self.member, self.session, self.rng = member, session, rng
        self.rounds = self.refusals = self._asked = 0
        self._holds: list[Guard] = []
        self._wanted: list[tuple[str, str]] = []
        self._request: Any = None
        member.open_session(session, 10_000_000)

    def step(self) -> None:
        """Ask for the next thing, or how that stands: asking again changes nothing."""
        if not self._wanted:
            for held in self._holds:
                place = held.namespace, held.name, held.session, held.owner, held.token
                self.member.execute(RELEASES[held.kind](*place))
            self._holds = []
            names = [(kind, f"{kind}-{number}") for number, kind in enumerate(WANTED)]
            self._wanted = self.rng.sample(names, 3)
        if self._request is None:
            self._asked += 1
            self._request = self._ask(*self._wanted[0])
        try:
            state = self.member.execute(self._request)
        except WouldDeadlock:
            self.refusals += 1
            self._request, self._wanted = None, []
            return
        if state.state == GRANTED:
            (kind, name), *self._wanted = self._wanted
            owner = self._request.owner
            self._holds.append(Guard(kind, "default", name, state.token, self.session, owner))
            self._request = None
            self.rounds += not self._wanted

    def _ask(self, kind: str, name: str) -> Any:
        owner = f"{self.session}-{self._asked}"
        place = "default", name, self.session, owner
        holds = [*self._holds]
        if kind == "locks":
            return LockAcquire(*place, owner, holds=holds)
        if kind == "elections":
            return ElectionCampaign(*place, ticket=owner, holds=holds)
        return SemaphoreAcquire(*place, 2, self.rng.choice((1, 2)), owner, holds=holds)


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.guarantee("deadlock-detection")
def test_no_worker_waits_forever_in_a_deadlock(member: AnyMembers, seed: int) -> None:
    """Workers acquire things in any order and wait without a timeout, and all keep making
    progress."""
    rng = random.Random(seed)
    member.upgrade()
    workers = [Worker(member, session, rng) for session in range(1, 5)]
    for _ in range(4):
        before = sum(worker.rounds for worker in workers)
        for _ in range(TURNS // 4):
            rng.choice(workers).step()
        assert sum(worker.rounds for worker in workers) > before
    assert sum(worker.refusals for worker in workers)
