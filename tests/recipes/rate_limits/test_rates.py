"""The rate that a limit delivers: the SDK's batches and the real state machine, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import random
import selectors
from collections.abc import Callable, Coroutine, Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.api.reading import NowView
from coordinator.recipes.rate_limits.budgets import BUDGETS
from coordinator.recipes.rate_limits.refills import Refills
from coordinator_sdk import RetryPolicy
from coordinator_sdk._grants import grants, ticket
from coordinator_sdk.errors import AcquireTimeout, CoordinatorError
from coordinator_sdk.limits import Budget, RateLimits
from coordinator_sdk.limits import _batches as limit_batches
from coordinator_sdk.protocol.cluster import GRANTS
from coordinator_sdk.protocol.limits import LimitCharge
from coordinator_sdk.protocol.tickets import QUEUED
from tests.domains.small_node import SmallLeader

pytestmark = pytest.mark.medium

SECONDS = 20
LATENCY = 0.003
"""Seconds that a message takes in each direction."""


class VirtualTime(selectors.DefaultSelector):
    """A selector that skips the time for which the event loop would sleep."""

    now = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "every task waits, and no timer is left"
        self.now += timeout
        return []


class Link:
    """Connects the SDK's rate limits to a leader whose ticks come at uneven intervals.

    Attributes:
        requests: How many requests were sent.
    """

    connected, closed, closing, stands_still = True, False, False, False
    hello = SimpleNamespace(features=[GRANTS])
    policy = RetryPolicy()
    deferred_losses = ()

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop, self.requests = loop, 0
        self.create_future = loop.create_future
        self.leader = SmallLeader(Refills)
        self._queued: dict[Any, Any] = {}
        self._rng = random.Random(0)
        self._tick()

    def budget(self, rate: int, burst: int, session: int = 1, per: float = 1) -> Budget:
        """Return the budget of a client of its own."""
        self.leader.open_session(session)
        own = SimpleNamespace(id=session, alive=True, attach=id, detach=id, _keep=list, _users=0)
        own.reason = ""
        sessions = SimpleNamespace(bodies={}, _live=lambda ttl: own)
        parts: Any = self, sessions
        return RateLimits(parts[0], parts[1], "default").rate("api", rate, per=per, burst=burst)

    def _tick(self) -> None:
        self.leader.clock_ms = 1_000_000 + round(self.loop.time() * 1000)
        self.leader.tick(round(self.loop.time() * 1000) - self.leader.replica.now_ms)
        self._notify()
        self.loop.call_later(self._rng.uniform(0.08, 0.13), self._tick)

    def _notify(self) -> None:
        view = NowView(self.leader.keyspace)
        for stream, take in list(self._queued.items()):
            state = BUDGETS.ticket(view, take.namespace, take.name, take.ticket)
            if state.state != QUEUED:
                del self._queued[stream]
                self.loop.call_later(LATENCY, stream.answered, 0, state)

    def _apply(self, body: Any, stream: Any = None) -> None:
        self.leader.clock_ms = 1_000_000 + round(self.loop.time() * 1000)
        with contextlib.suppress(CoordinatorError):  # A settlement may be repeated.
            state = self.leader.execute(body)
            if stream is not None and state.state == QUEUED:
                self._queued[stream] = body
            elif stream is not None:
                self.loop.call_later(LATENCY, stream.answered, 0, state)
        self._notify()

    def send_and_forget(self, body: Any, limit: float | None = None, stream: Any = None) -> None:
        self.requests += 1
        self.loop.call_later(LATENCY + self.requests * 1e-9, self._apply, body, stream)

    def send_if_open(self, body: Any, sink: Any, limit: float | None) -> None:
        self.send_and_forget(body)

    def call_unasked(self, body: LimitCharge, limit: float) -> asyncio.Future[None]:
        answer = self.loop.create_future()
        self.send_and_forget(body)
        answer.set_result(None)
        return answer

    def open(self, stream: Any) -> None:
        self.send_and_forget(stream.request(), stream=stream)

    def close_stream(self, stream: Any) -> None:
        self._queued.pop(stream, None)

    def run(self, *tasks: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run tasks until they end, for `SECONDS` at most."""

        async def run_all() -> None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SECONDS), asyncio.TaskGroup() as group:
                    for task in tasks:
                        group.create_task(task())
            await asyncio.sleep(1)

        self.loop.run_until_complete(run_all())


@pytest.fixture
def link(monkeypatch: pytest.MonkeyPatch) -> Iterator[Link]:
    """Return a connection in an event loop with virtual time."""
    clock = VirtualTime()
    with contextlib.closing(asyncio.SelectorEventLoop(clock)) as loop:
        monkeypatch.setattr(loop, "time", lambda: clock.now)
        for module in (grants, ticket, limit_batches):
            monkeypatch.setattr(module, "now", loop.time)
        yield Link(loop)


def assert_within_guarantee(calls: list[float], rate: float, burst: int) -> None:
    """Check that no span has more calls than the burst, its refill, and that of 1 s more."""
    least = 0.0
    for before, at in enumerate(calls):
        least = min(least, before - rate * at)
        assert before + 1 - rate * at - least <= burst + rate


@pytest.mark.parametrize(("rate", "burst"), [(1, 1), (10, 1), (100, 10)])
@pytest.mark.parametrize(
    ("clients", "tasks", "work"), [(1, 1, 0), (1, 2, 0), (1, 5, 0), (1, 50, 0.3), (3, 6, 0.01)]
)
def test_a_small_burst_delivers_the_rate_and_no_more(
    link: Link, rate: int, burst: int, clients: int, tasks: int, work: float
) -> None:
    """However many tasks and clients ask, together they get at least 95 % of the rate."""
    budgets = [link.budget(rate, burst, session + 1) for session in range(clients)]
    turns = iter(budgets * tasks)
    calls: list[float] = []

    async def call_again_and_again() -> None:
        budget = next(turns)
        while True:
            async with budget.take():
                calls.append(link.loop.time())
                await asyncio.sleep(work)

    link.run(*[call_again_and_again] * tasks)
    assert len(calls) >= 0.95 * rate * SECONDS
    assert_within_guarantee(calls, rate, burst)


@pytest.mark.parametrize(("rate", "per"), [(1, 1), (1, 5), (3, 1), (10, 1), (50, 1)])
@pytest.mark.parametrize("load", [0.5, 0.67, 0.9, 0.98, 2])
@pytest.mark.parametrize("busy", [0, 0.8])
def test_only_a_caller_above_the_rate_is_refused(
    link: Link, rate: int, per: int, load: float, busy: float
) -> None:
    budget, interval = link.budget(rate, 1, per=per), per / rate / load
    calls, refusals = list[float](), list[float]()

    async def call_regularly() -> None:
        while len(calls) < 60:
            due = link.loop.time() + interval
            try:
                async with budget.take(timeout=0):
                    calls.append(link.loop.time())
                    await asyncio.sleep(busy * interval)
            except AcquireTimeout:
                refusals.append(link.loop.time())
            await asyncio.sleep(due - link.loop.time())

    link.run(call_regularly)
    assert bool(refusals) == (load > 1)
    assert_within_guarantee(calls, rate / per, 1)


def test_idle_time_is_not_caught_up(link: Link) -> None:
    """After a pause, only the burst is available at once."""
    budget = link.budget(100, 10)
    calls: list[float] = []

    async def call_in_two_rounds() -> None:
        for _ in range(2):
            await asyncio.sleep(5)
            calls.clear()
            for _ in range(60):
                async with budget:
                    calls.append(link.loop.time())

    link.run(call_in_two_rounds)
    assert calls[-1] - calls[0] >= (60 - 10) / 100 - 0.15


@pytest.mark.parametrize(("rate", "per", "burst"), [(1, 1, 1), (60, 60, 5), (120, 60, 20)])
def test_a_refusal_takes_one_round_trip_and_its_advice_holds(
    link: Link, rate: int, per: int, burst: int
) -> None:
    """A caller that only tries, and retries when it is advised to, is soon served."""
    budget = link.budget(rate, burst, per=per)
    calls: list[float] = []
    refusals: list[float] = []

    async def try_again_and_again() -> None:
        while True:
            asked_at = link.loop.time()
            try:
                async with budget.take(timeout=0):
                    calls.append(link.loop.time())
            except AcquireTimeout as error:
                refusals.append(link.loop.time() - asked_at)
                await asyncio.sleep(error.retry_after or 0)

    link.run(try_again_and_again)
    assert max(refusals) == pytest.approx(2 * LATENCY, rel=0.01)
    assert len(refusals) <= len(calls) + 1  # The first advice precedes the first refill.
    assert len(calls) >= 0.8 * rate / per * SECONDS
    assert_within_guarantee(calls, rate // per, burst)


def test_excess_delays_later_calls(link: Link) -> None:
    """The excess is paid off first."""
    budget = link.budget(10, 10)
    calls: list[float] = []

    async def exceed_and_call() -> None:
        async with budget.take() as used:
            used.actual(60)
        async with budget:
            calls.append(link.loop.time())

    link.run(exceed_and_call)
    assert calls[0] >= (60 - 10) / 10
