"""Time limits of locks, lock sets and semaphores."""

# ruff: noqa: PT012 - what raises is the end of `async with`

from __future__ import annotations

import asyncio
import contextlib
import gc
import math
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator_sdk import (
    Client,
    GuardFailed,
    InvalidRequest,
    LockLost,
    NotHeld,
    WouldDeadlock,
    sync,
)
from coordinator_sdk._grants import thread_calls, time_limit
from tests.sdk.server import FakeServer
from tests.support.call_counts import counted_calls
from tests.support.member import running
from tests.support.waiting import block_until, until

SHORT = 0.01
LONG = 1000


class Clock:
    """The clock of time limits. Moving it fires no timer, as in a blocked event loop."""

    seconds = 0.0


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """Replace the clock of time limits."""
    clock = Clock()
    monkeypatch.setattr(time_limit, "now", lambda: clock.seconds)
    return clock


@pytest.fixture
def short_margin(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait only briefly for a stuck holder; a short TTL could expire on a busy machine."""
    monkeypatch.setattr(thread_calls, "margin", lambda _: SHORT)


@pytest.fixture
async def url(tmp_path: Path) -> AsyncIterator[str]:
    """The address of a real member."""
    async with running(tmp_path, domains=apis()) as member:
        yield f"http://127.0.0.1:{member.port}"


def forms(locks: Any) -> list[tuple[Callable[..., Any], Callable[..., Any]]]:
    """Return a factory for each form of lock, and one for a rival that it excludes."""
    lock, permit = partial(locks.lock, "l"), partial(locks.semaphore, "l", limit=1)
    return [
        (lock, lock),
        (partial(lock, shared=True), lock),
        (partial(lock, reentrant=True), lock),
        (partial(locks.all, "k", "l"), lock),
        (permit, permit),
    ]


@pytest.mark.medium
@pytest.mark.usefixtures("short_margin")
async def test_it_passes_on_while_a_task_ignores_its_cancellation(url: str) -> None:
    async with Client(url) as client:
        for make, rival in forms(client.locks):
            with pytest.raises(LockLost, match=r"time limit of 0\.01 s"):
                async with make(time_limit=SHORT) as lock:
                    with contextlib.suppress(asyncio.CancelledError):
                        await asyncio.Event().wait()
                    async with rival():
                        with pytest.raises(GuardFailed):
                            await client.kv.put("k", "v", guard=lock)
                    with pytest.raises(WouldDeadlock):
                        await lock.acquire()
            await lock.acquire()
            await lock.lost.wait()


@pytest.mark.medium
@pytest.mark.usefixtures("short_margin")
async def test_it_passes_on_while_a_thread_is_stuck(url: str) -> None:
    def work() -> None:
        with sync.Client(url) as client, sync.Client(url) as other:
            for (make, _), (_, rival) in zip(forms(client.locks), forms(other.locks), strict=True):
                with pytest.raises(LockLost, match="time limit"), make(time_limit=SHORT) as lock:
                    rival().acquire().release()
                    with pytest.raises(LockLost):
                        lock.extend()
                    with pytest.raises(WouldDeadlock):
                        lock.acquire()
                lock.acquire().lost.wait()
                with pytest.raises(LockLost, match="time limit"):
                    make(time_limit=SHORT)(lambda lock: lock.acquire().release())(rival())

    await asyncio.to_thread(work)


@pytest.mark.medium
@pytest.mark.parametrize("end", ["time limit", "health check"])
async def test_it_is_kept_until_the_block_and_its_thread_have_ended(url: str, end: str) -> None:
    """With this TTL, a stuck holder would keep it for longer than the test may take."""
    runs, may_end = threading.Event(), threading.Event()
    check = {"check": lambda: not runs.is_set(), "every": SHORT, "failures": 1}
    async with Client(url) as client:
        rival = client.locks.lock("l")
        lock = client.locks.lock("l", ttl=LONG, **({} if end == "time limit" else check))

        async def hold() -> None:
            async with lock:
                step = asyncio.create_task(
                    asyncio.to_thread(lambda: runs.set() or may_end.wait(30))
                )
                try:
                    await until(runs.is_set)
                    await lock.extend(SHORT if end == "time limit" else None)
                    await asyncio.shield(step)
                finally:
                    assert not await rival.try_acquire()

        with pytest.raises(LockLost, match=end):
            await hold()
        assert not await rival.try_acquire()
        may_end.set()
        await rival.acquire()


@pytest.mark.medium
@pytest.mark.parametrize("closer", ["the holder", "another task"])
async def test_it_passes_on_when_its_holder_closes_the_client(url: str, closer: str) -> None:
    """A holder that has seen the loss need not call `release`."""
    async with Client(url) as other, Client(url) as client:
        lock = client.locks.lock("l", time_limit=SHORT, ttl=LONG)
        await lock.acquire()
        await lock.lost.wait()

        async def close() -> None:
            await client.close()

        await (close() if closer == "the holder" else asyncio.create_task(close()))
        assert await other.locks.lock("l").try_acquire() == (closer == "the holder")


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["lock", "job", "schedule", "message"])
async def test_a_thread_may_stop_before_its_successor_starts(url: str, kind: str) -> None:
    options: dict[str, Any] = {"time_limit": SHORT, "ttl": LONG}
    client, seen = sync.Client(url), []

    def work(held: Any) -> None:
        if not seen:
            is_lost = lambda: held.lost.is_set() or not getattr(held, "token", True)  # noqa: E731
            block_until("the time limit", is_lost)
            for _ in range(5):  # More round trips than a release would take.
                client.kv.put("k", "v")
            seen.append(is_kept())

    def is_kept() -> bool:
        if kind == "message":
            return not client.consumers.get("n").dead
        if kind == "schedule":
            return client.schedules.get("n").runs[0].state != "failed"
        return (
            client.jobs.get("n").state == "running" if kind == "job" else bool(client.locks.list())
        )

    def hold() -> None:
        client.connect()
        if kind == "message":
            client.topics.publish("n", "", headers={"key": "a"})
            client.topics.handler("n", group="n", ordered_by="key", tries=1, **options)(work)
        elif kind == "schedule":
            client.schedules.every("366d", "n", **options)(work)
            client.schedules.ready()
            client.schedules.run("n")
        elif kind == "job":
            with pytest.raises(TimeoutError):
                client.jobs.once("n", work, **options)
        else:
            with pytest.raises(LockLost), client.locks.lock("n", **options) as lock:
                work(lock)
        block_until("the release", lambda: seen and not is_kept())

    try:
        await asyncio.to_thread(hold)
    finally:
        await asyncio.to_thread(client.close)
    assert seen == [True]


@pytest.mark.medium
async def test_a_write_is_refused_before_a_late_timer_fires(url: str, clock: Clock) -> None:
    async with Client(url) as client:
        lock = await client.locks.lock("l", time_limit=LONG).acquire()
        clock.seconds += LONG
        with pytest.raises(GuardFailed):
            await client.kv.put("k", "v", guard=lock)


async def test_a_dropped_lock_passes_on(client: Client) -> None:
    await client.locks.lock("l", time_limit=SHORT).acquire()
    gc.collect(1)
    await client.locks.lock("l").acquire()


async def test_a_call_is_cancelled_during_an_outage(server: FakeServer, client: Client) -> None:
    @client.locks.lock("l", time_limit=SHORT)
    async def work() -> None:
        server.mute = True
        await asyncio.Event().wait()

    with pytest.raises(LockLost, match="time limit"):
        await work()
    server.mute = False


async def test_the_limit_counts_from_the_grant_or_extension(client: Client, clock: Clock) -> None:
    first = await client.locks.lock("l").acquire()
    lock = client.locks.lock("l", time_limit=LONG)
    waiting = asyncio.ensure_future(lock.acquire())
    await client.kv.put("k", "v")
    clock.seconds += LONG
    await first.release()
    await waiting
    clock.seconds += LONG - 1
    await lock.extend(3 * LONG)
    clock.seconds += 2 * LONG
    await lock.extend()
    clock.seconds += LONG - 1
    assert lock.held
    clock.seconds += 1
    with pytest.raises(LockLost):
        await lock.extend()


async def test_an_earlier_timer_never_fires(client: Client, clock: Clock) -> None:
    released = await client.locks.lock("released").acquire()
    await released.extend(SHORT)
    await released.release()
    with pytest.raises(NotHeld):
        await released.extend()
    async with released, client.locks.lock("extended", time_limit=SHORT) as extended:
        await extended.extend(LONG)
        later = await client.locks.lock("later", time_limit=SHORT).acquire()
        await later.lost.wait()


async def test_nested_limits(client: Client, clock: Clock) -> None:
    """An inner object extends the outer limit, and its own limit applies only to its block."""
    make = partial(client.locks.lock, "l", reentrant=True)
    outer = await make(time_limit=LONG).acquire()
    clock.seconds += LONG - 1
    async with make(time_limit=SHORT) as inner:
        await inner.extend()
    clock.seconds += LONG - 1
    outer.check()
    await make(time_limit=2 * SHORT).acquire()
    await outer.lost.wait()
    assert "0.02 s" in outer.reason_lost
    with pytest.raises(LockLost):
        await outer.release()
    assert await client.locks.lock("l").try_acquire()


async def test_invalid_limits_are_refused(client: Client) -> None:
    values: list[Any] = [0, -1, math.nan, math.inf, True, "5"]
    async with client.locks.lock("held") as lock:
        for value in values:
            with pytest.raises(InvalidRequest, match="time_limit"):
                await lock.extend(value)
            for make, _ in forms(client.locks):
                with pytest.raises(InvalidRequest, match="time_limit"):
                    make(time_limit=value)


@pytest.mark.parametrize(("limit", "expected"), [(None, 0), (LONG, 2)])
async def test_only_a_limit_costs_calls(client: Client, limit: int | None, expected: int) -> None:
    with counted_calls() as calls:
        async with client.locks.lock("l", time_limit=limit):
            pass
    assert calls.count("Grant._set_countdown") == expected


@pytest.mark.medium
async def test_another_thread_cannot_reuse_the_object_of_a_stuck_holder(url: str) -> None:
    """The stuck holder would otherwise write with its successor's token, and release its lock."""

    def work() -> None:
        with sync.Client(url) as client, ThreadPoolExecutor(1) as other:
            for make, _ in forms(client.locks):
                lock = make(time_limit=SHORT)
                lock.acquire().lost.wait()
                assert lock.try_acquire(), "the holder itself may acquire it again"
                lock.lost.wait()
                with pytest.raises(WouldDeadlock):
                    other.submit(lock.try_acquire).result()
                with pytest.raises(LockLost):
                    lock.release()
                other.submit(lock.acquire).result().lost.wait()

    await asyncio.to_thread(work)


@pytest.mark.medium
async def test_a_holder_that_finds_held_false_frees_the_object(url: str) -> None:
    """`if lock.held: lock.release()` never releases a lock that was lost."""

    def work() -> None:
        with sync.Client(url) as client, ThreadPoolExecutor(1) as other:
            lock = client.locks.lock("l", time_limit=SHORT)
            lock.acquire().lost.wait()
            with pytest.raises(WouldDeadlock):
                other.submit(lambda: lock.held or lock.try_acquire()).result()
            assert not lock.held
            assert other.submit(lock.try_acquire).result()

    await asyncio.to_thread(work)
