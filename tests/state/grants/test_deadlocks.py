"""Deadlock detection rejects the request that closes a cycle of waiters, and no other."""

from __future__ import annotations

import pickle
import random
from collections.abc import Sequence
from copy import copy, deepcopy
from dataclasses import dataclass, field
from typing import Any

import pytest

from coordinator.domains.elections.commands import DOMAIN as ELECTIONS
from coordinator.domains.elections.model import ELECTIONS as ELECTION_QUEUE
from coordinator.domains.locks.commands import DOMAIN as LOCKS
from coordinator.domains.locks.model import LOCKS as LOCK_QUEUE
from coordinator.recipes.semaphores.commands import DOMAIN as SEMAPHORES
from coordinator.recipes.semaphores.model import SEMAPHORES as SEMAPHORE_QUEUE
from coordinator.state.grants import deadlocks
from coordinator.state.sessions import records
from coordinator_sdk.errors import WouldDeadlock
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionCancel, ElectionResign
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import LockAcquire, LockCancel, LockForceRelease, LockRelease
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreRelease,
)
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from tests.domains.fake_txn import FakeMachine

NS = "default"
QUEUES = {"locks": LOCK_QUEUE, "elections": ELECTION_QUEUE, "semaphores": SEMAPHORE_QUEUE}
RELEASES = {"locks": LockRelease, "elections": ElectionResign, "semaphores": SemaphoreRelease}
CANCELS = {"locks": LockCancel, "elections": ElectionCancel, "semaphores": SemaphoreCancel}
LIMIT = 4


@dataclass
class Task:
    """Somebody who takes one thing after the other, and does nothing else while it waits.

    Attributes:
        holds: What it has.
        awaited: What it will have once it is granted; the tokens are still missing.
        ticket: The ticket with which it waits.
    """

    session: int
    holds: list[Guard] = field(default_factory=list)
    awaited: list[Guard] = field(default_factory=list)
    ticket: str = ""


class World:
    """Tasks, and the things they take."""

    def __init__(self, tasks: int = 4) -> None:
        self.machine = FakeMachine(LOCKS, SEMAPHORES, ELECTIONS)
        self.tasks = [Task(self.machine.open_session(n, f"app{n}")) for n in range(1, tasks + 1)]
        self.asked = 0

    def ask(
        self,
        task: Task,
        kind: str,
        name: str,
        permits: int = 1,
        timeout_ms: int | None = None,
        *,
        shared: bool = False,
        also: Sequence[str] = (),
        declares_holds: bool = True,
    ) -> bool:
        """Let a task ask for something; tells whether it has it at once."""
        self.asked += 1
        owner, ticket = f"owner{self.asked}", f"t{self.asked}"
        place = NS, name, task.session, owner
        request: Any = {
            "locks": lambda: LockAcquire(*place, ticket),
            "elections": lambda: ElectionCampaign(*place, b"", ticket),
            "semaphores": lambda: SemaphoreAcquire(*place, LIMIT, permits, ticket),
        }[kind]()
        request.timeout_ms, request.holds = timeout_ms, task.holds if declares_holds else []
        if kind == "locks":
            request.shared, request.also = shared, list(also)
        self.machine.apply(request)
        task.awaited = [Guard(kind, NS, each, 0, *place[2:]) for each in (name, *also)]
        task.ticket = ticket
        self.look()
        return not task.awaited

    def look(self) -> None:
        """Let every task see what has become of its ticket."""
        for task in self.tasks:
            if not task.awaited:
                continue
            queue = QUEUES[task.awaited[0].kind]
            state = queue.ticket(self.machine, NS, task.awaited[0].name, task.ticket)
            if state.state == GRANTED:
                for guard in task.awaited:
                    guard.token = state.token
                task.holds = [*task.holds, *task.awaited]
            if state.state != QUEUED:
                task.awaited = []

    def release(self, task: Task, held: Guard) -> None:
        """Give something back, and what was taken with it."""
        place = held.namespace, held.name, held.session, held.owner, held.token
        self.machine.apply(RELEASES[held.kind](*place))
        task.holds = [other for other in task.holds if other.owner != held.owner]
        self.look()

    def give_up(self, task: Task) -> None:
        """Leave the queue."""
        awaited = task.awaited[0]
        self.machine.apply(CANCELS[awaited.kind](NS, awaited.name, task.ticket))
        self.look()

    def copy(self) -> World:
        """Give a world that goes on by itself."""
        world = copy(self)
        world.machine = copy(self.machine)
        state = self.machine.state
        # Compaction keeps the copy small.
        state.keyspace.skip_revisions(0)
        state.keyspace.sweep(1 << 30)
        keyspace, timers = pickle.loads(pickle.dumps((state.keyspace, state.timers)))
        world.machine.state = copy(state)
        world.machine._keyspace = world.machine.state.keyspace = keyspace
        world.machine.state.timers = timers
        world.tasks = [deepcopy(task) for task in self.tasks]
        return world

    def would_wait_for_ever(
        self, number: int, kind: str, name: str, permits: int, shared: bool, also: Sequence[str]
    ) -> bool:
        """Try it out: whoever can go on gives everything back, until nobody can any more."""
        world = self.copy()
        task = world.tasks[number]
        world.ask(task, kind, name, permits, shared=shared, also=also, declares_holds=False)
        is_moving = True
        while is_moving and task.awaited:
            is_moving = False
            for other in world.tasks:
                if other.awaited and self.has_deadline(other):
                    world.give_up(other)
                    is_moving = True
                while other.holds and not other.awaited:
                    world.release(other, other.holds[0])
                    is_moving = True
        return bool(task.awaited)

    def has_deadline(self, task: Task) -> bool:
        """Tell whether a task waits for a while only."""
        return task.ticket in self.limited

    limited: frozenset[str] = frozenset()


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(5))
def test_exactly_the_deadlocking_requests_are_rejected(seed: int) -> None:
    """Whatever tasks hold and await, a rejected one could never have proceeded, and any other
    could."""
    rng, world = random.Random(seed), World(5)
    refused = waited = 0
    for _ in range(400):
        number = rng.randrange(len(world.tasks))
        task = world.tasks[number]
        if task.awaited:
            if rng.random() < 0.1:
                world.give_up(task)
            continue
        if task.holds and rng.random() < 0.3:
            world.release(task, rng.choice(task.holds))
            continue
        kind, name = rng.choice(
            [("locks", "a"), ("locks", "b"), ("elections", "a"), *[("semaphores", "s")] * 3]
        )
        permits, timeout_ms = rng.choice((1, 1, 2, 3)), rng.choice((None, None, None, 1000))
        shared = rng.random() < 0.5
        also = rng.sample(sorted({"a", "b", "c"} - {name}), rng.choice((0, 0, 1, 2)))
        also = also if kind == "locks" else []
        expected = timeout_ms is None and world.would_wait_for_ever(
            number, kind, name, permits, shared, also
        )
        if timeout_ms is not None:
            world.limited |= {f"t{world.asked + 1}"}
        try:
            waited += not world.ask(task, kind, name, permits, timeout_ms, shared=shared, also=also)
        except WouldDeadlock:
            assert expected
            refused += 1
        else:
            assert not expected
    assert refused
    assert waited


def test_the_error_describes_the_cycle() -> None:
    """The error says who holds and awaits what, on which host."""
    world = World(3)
    first, second, third = world.tasks
    world.ask(first, "locks", "a")
    world.ask(second, "elections", "b")
    world.ask(third, "semaphores", "c", LIMIT)
    assert not world.ask(second, "locks", "a")
    assert not world.ask(third, "elections", "b")
    before = world.machine.published
    with pytest.raises(WouldDeadlock) as refusal:
        world.ask(first, "semaphores", "c")
    assert str(refusal.value) == (
        "waiting for semaphore 'c' would never end: "
        "you hold lock 'a' and want semaphore 'c'; "
        "owner5 on host holds semaphore 'c' and waits for leadership 'b'; "
        "owner4 on host holds leadership 'b' and waits for lock 'a'"
    )
    assert world.machine.published == before


def test_an_earlier_waiter_can_be_part_of_a_deadlock() -> None:
    """One permit is free, but an earlier waiter needs more: the error names that waiter."""
    world = World(2)
    first, second = world.tasks
    world.ask(first, "semaphores", "s")
    assert not world.ask(second, "semaphores", "s", LIMIT)
    with pytest.raises(WouldDeadlock, match="want semaphore 's' behind owner2 on host$"):
        world.ask(first, "semaphores", "s")


def test_a_waiter_that_holds_nothing_needs_no_extra_record() -> None:
    """A waiter that holds nothing has no extra record; that of any other ends with its wait."""
    world = World(3)
    first, second, third = world.tasks
    world.ask(first, "locks", "a")
    keys = len(world.machine.live)
    world.ask(second, "locks", "a")
    assert len(world.machine.live) == keys + 2
    world.ask(third, "locks", "b")
    keys = len(world.machine.live)
    world.ask(third, "locks", "a")
    assert len(world.machine.live) == keys + 4
    world.give_up(third)
    assert not [key for key in world.machine.live if b"blocked" in key]
    world.ask(third, "locks", "a")
    world.machine.end_session(third.session)
    assert not [key for key in world.machine.live if b"blocked" in key]


def test_only_own_live_grants_count_as_held() -> None:
    """Claims to hold a grant that has ended, or one of another owner, change nothing."""
    world = World(2)
    first, second = world.tasks
    world.ask(first, "locks", "a")
    world.ask(second, "locks", "b")
    (held,) = second.holds
    token = held.token
    for wrong in (token + 1, token - 1):
        held.token = wrong
        world.ask(second, "locks", "a")
        assert not [key for key in world.machine.live if b"blocked" in key]
        world.give_up(second)
    held.token, held.session = token, 1 << 63
    world.ask(second, "locks", "a")
    assert not [key for key in world.machine.live if b"blocked" in key]


def test_grants_of_another_user_do_not_count() -> None:
    """A user can't get others rejected by claims about what they hold."""
    world = World(2)
    first, second = world.tasks
    world.ask(first, "locks", "a")
    with world.machine.entry() as txn:
        record = records.decode(world.machine.live[records.key(second.session)].value)
        record.actor = "mallory"
        txn.put(records.key(second.session), records.encode(record), second.session)
    second.holds = first.holds
    world.ask(first, "locks", "b")
    assert not world.ask(second, "locks", "b")
    assert not [key for key in world.machine.live if b"blocked" in key]


def test_a_forced_release_breaks_the_cycle() -> None:
    """A grant that a waiter has lost meanwhile blocks no other request."""
    world = World(2)
    first, second = world.tasks
    world.ask(first, "locks", "a")
    world.ask(second, "locks", "b")
    world.ask(second, "locks", "a")
    world.machine.apply(LockForceRelease(NS, "b", "stuck"))
    assert world.ask(first, "locks", "b")


def test_format_2_detects_no_deadlock() -> None:
    """While the cluster has format 2 nothing is recorded, and a cycle is not rejected."""
    world = World(2)
    first, second = world.tasks
    world.machine.format = 2
    world.ask(first, "locks", "a")
    world.ask(second, "locks", "b")
    keys = len(world.machine.live)
    assert not world.ask(first, "locks", "b")
    assert not world.ask(second, "locks", "a")
    assert len(world.machine.live) == keys + 6


def test_a_late_end_of_one_wait_keeps_the_next_recorded() -> None:
    """An owner that abandoned one wait and waits elsewhere is still found, whenever the first
    ends."""
    world = World(2)
    first, second = world.tasks
    world.ask(first, "locks", "a")
    world.ask(second, "locks", "b")
    world.ask(second, "locks", "c")
    world.ask(first, "locks", "b")
    given_up = first.ticket
    world.asked -= 1  # Tickets of two locks may have the same name.
    assert not world.ask(first, "locks", "c")
    assert first.ticket == given_up
    world.machine.apply(LockCancel(NS, "b", given_up))
    with pytest.raises(WouldDeadlock):
        world.ask(second, "locks", "a")


def test_a_request_that_blocks_no_waiter_costs_no_search(monkeypatch: pytest.MonkeyPatch) -> None:
    """The search starts only if another owner waits for what the caller holds."""
    searches: list[deadlocks.Wait] = []
    monkeypatch.setattr(deadlocks.Search, "find_cycle", lambda _, wait: searches.append(wait))
    world = World(3)
    first, second, third = world.tasks
    world.ask(first, "locks", "a")
    world.ask(second, "locks", "b")
    assert not world.ask(second, "locks", "a")
    assert not searches
    world.ask(third, "locks", "c")
    assert not world.ask(first, "locks", "c")
    assert len(searches) == 1


@pytest.mark.parametrize("bound", ["EXAMINED_MAX", "READ_MAX"])
def test_the_deadlock_search_is_bounded(monkeypatch: pytest.MonkeyPatch, bound: str) -> None:
    """Beyond a number of waiters or records, the search stops and rejects nothing."""
    monkeypatch.setattr(deadlocks, bound, 3)
    for length, is_found in ((3, True), (4, False)):
        world = World(length)
        for number, task in enumerate(world.tasks):
            world.ask(task, "locks", f"l{number}")
        for number, task in enumerate(world.tasks[:-1]):
            assert not world.ask(task, "locks", f"l{number + 1}")
        if is_found:
            with pytest.raises(WouldDeadlock):
                world.ask(world.tasks[-1], "locks", "l0")
        else:
            assert not world.ask(world.tasks[-1], "locks", "l0")
