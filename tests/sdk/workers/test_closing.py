"""What a client releases when it is closed or dropped, and what starts its handlers."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import pytest

from coordinator_sdk import Client, CoordinatorError, NotHeld, WouldDeadlock, sync
from coordinator_sdk._parts import part
from coordinator_sdk.testing import CoordinatorProcess
from tests.sdk.blocking.children import in_child
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]
TTL = 600


@pytest.fixture
async def judge(member: CoordinatorProcess, namespace: str) -> AsyncIterator[Client]:
    async with Client(member.url, namespace=namespace) as client:
        yield client


async def is_released(judge: Client) -> bool:
    async with judge.locks.lock("a", timeout=60):
        return True


@pytest.mark.parametrize("way", ["block", "acquire", "wait_for", "session"])
async def test_closing_leaves_the_lock_of_another_task_to_expire(judge: Client, way: str) -> None:
    is_held, is_over = asyncio.Event(), asyncio.Event()

    async def work() -> None:
        is_held.set()
        while not is_over.is_set():
            with suppress(asyncio.CancelledError):
                await is_over.wait()

    async def hold() -> None:
        lock = client.locks.lock("a", ttl=TTL, session=session if way == "session" else None)
        if way == "block":
            async with lock:
                await work()
        else:
            await (asyncio.wait_for(lock.acquire(), 60) if way == "wait_for" else lock.acquire())
            await work()

    async with Client(judge.endpoint, namespace=judge.namespace) as client:
        async with client.sessions.open(TTL) as session:
            holder = asyncio.create_task(hold())
            await is_held.wait()
    holders = (await judge.locks.get("a")).holders
    is_over.set()
    await asyncio.gather(holder, return_exceptions=True)
    assert holders


@pytest.mark.parametrize("way", ["block", "acquire", "session", "job", "share"])
def test_closing_leaves_the_grant_of_another_thread_to_expire(
    member: CoordinatorProcess, namespace: str, way: str
) -> None:
    is_held, is_over = threading.Event(), threading.Event()

    def work() -> None:
        is_held.set()
        is_over.wait()

    def hold() -> None:
        with ExitStack() as stack:
            if way == "job":
                client.jobs.once("a", work, ttl=TTL)
            elif way == "share":
                next(stack.enter_context(client.groups.share("a", parts=1, ttl=TTL)))
            elif way == "block":
                stack.enter_context(client.locks.lock("a", ttl=TTL))
            else:
                own = session if way == "session" else None
                client.locks.lock("a", ttl=TTL, session=own).acquire()
            work()

    with sync.Client(member.url, namespace=namespace) as judge, ThreadPoolExecutor() as pool:
        try:
            with sync.Client(member.url, namespace=namespace, grace=0) as client:
                with client.sessions.open(TTL) as session:
                    pool.submit(hold)
                    assert is_held.wait(60)
            if way == "job":
                assert judge.jobs.get("a").runner
            else:
                assert judge.locks.get("a/0" if way == "share" else "a").holders
        finally:
            is_over.set()


@pytest.mark.parametrize("way", ["acquire", "wait_for", "canceled", "sync"])
async def test_closing_releases_what_no_other_code_uses(judge: Client, way: str) -> None:
    async def hold() -> None:
        async with lock:
            await asyncio.Event().wait()

    if way == "sync":
        with sync.Client(judge.endpoint, namespace=judge.namespace) as blocking:
            blocking.locks.lock("a", ttl=TTL).acquire()
    else:
        async with Client(judge.endpoint, namespace=judge.namespace) as client:
            lock = client.locks.lock("a", ttl=TTL)
            if way == "canceled":
                holder = asyncio.create_task(hold())
                await until(lambda: lock.held, interval=0.01)
                holder.cancel()
            else:
                await (lock.acquire() if way == "acquire" else asyncio.wait_for(lock.acquire(), 60))
    assert await is_released(judge)


async def test_a_refused_task_cannot_release_a_shared_lock_object(judge: Client) -> None:
    async def intrude() -> None:
        with pytest.raises(WouldDeadlock):
            await lock.acquire()
        with pytest.raises(NotHeld):
            await lock.release()

    lock = await judge.locks.lock("a").acquire()
    await asyncio.create_task(intrude())
    assert lock.held
    await asyncio.create_task(lock.release())  # A holder may still hand it to another task.


def test_a_refused_thread_cannot_release_a_shared_lock_object(
    member: CoordinatorProcess, namespace: str
) -> None:
    def intrude() -> None:
        with pytest.raises(WouldDeadlock):
            lock.acquire()
        with pytest.raises(NotHeld):
            lock.release()

    with sync.Client(member.url, namespace=namespace) as client, ThreadPoolExecutor(1) as pool:
        lock = client.locks.lock("a").acquire()
        pool.submit(intrude).result()
        assert lock.held
        pool.submit(lock.release).result()


@pytest.mark.filterwarnings("ignore:unclosed <Client:ResourceWarning")
async def test_a_dropped_client_is_closed_with_its_last_part(judge: Client) -> None:
    services, kv = Client(judge.endpoint).services, Client(judge.endpoint).kv
    await services.discover("a")
    await kv.get("a")
    dropped, kept = services._connection, kv._connection
    del services
    await until(lambda: dropped.closed, interval=0.01)
    await kv.get("a")
    del kv
    await until(lambda: kept.closed, interval=0.01)


async def test_a_first_call_starts_no_handler(
    judge: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(part, "REMIND_SECONDS", 0)
    client, handled = Client(judge.endpoint, namespace=judge.namespace), asyncio.Event()

    @client.topics.handler("a", group="a", start="earliest")
    async def handle(message: object) -> None:
        handled.set()

    await client.topics.publish("a", "x")
    assert not client._connection.workers.has_workers
    assert part.UNSTARTED in caplog.messages
    async with client:
        await handled.wait()


@pytest.mark.parametrize("is_parent_started", [False, True])
def test_a_forked_child_runs_only_handlers_that_it_starts(
    member: CoordinatorProcess, namespace: str, is_parent_started: bool
) -> None:
    def has_workers() -> bool:
        with suppress(CoordinatorError):
            client.kv.get("a")
        return bool(client._inner._connection.workers.has_workers)

    def work() -> None:
        assert not has_workers()
        client.connect()
        assert has_workers() != is_parent_started

    with closing(sync.Client(member.url, namespace=namespace)) as client:
        client.topics.handler("a", group="a")(lambda message: None)
        if is_parent_started:
            client.connect()
        assert has_workers() == is_parent_started
        assert in_child(work) == 0
