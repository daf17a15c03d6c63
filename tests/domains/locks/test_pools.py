"""Grants in FastAPI dependencies and thread pools, whose threads serve one caller after another."""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from multiprocessing.pool import ThreadPool
from typing import Any

import anyio.to_thread
import greenlet  # type: ignore[import-untyped]
import httpx
import pytest
import trio
from asgiref.sync import async_to_sync, sync_to_async
from fastapi import Depends, FastAPI

from coordinator_sdk import AcquireTimeout, Client, WouldDeadlock, sync
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]

GRANTS: dict[str, tuple[str, Callable[[Any, str], Any]]] = {
    "lock": ("locks", lambda client, name: client.locks.lock(name)),
    "reentrant": ("locks", lambda client, name: client.locks.lock(name, reentrant=True)),
    "set": ("locks", lambda client, name: client.locks.all(name, f"{name}-2")),
    "permit": ("semaphores", lambda client, name: client.locks.semaphore(name, limit=1)),
    "leadership": ("elections", lambda client, name: client.elections.lead(name)),
}


@pytest.fixture
def blocking(server: CoordinatorProcess) -> Iterator[sync.Client]:
    """Connect a synchronous client."""
    with sync.Client(server.url) as made:
        yield made


def web_client(app: FastAPI) -> httpx.AsyncClient:
    """Return an HTTP client that calls an application."""
    return httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop")


async def until_queued(domain: Any, name: str, count: int, caller: asyncio.Future[Any]) -> None:
    """Wait until so many are queued, and fail if the newest caller ends instead."""
    while (await domain.get(name)).waiting != count:
        assert not caller.done(), caller.result()
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])
@pytest.mark.parametrize("kind", GRANTS)
async def test_requests_take_turns_in_a_dependency(
    client: Client, blocking: sync.Client, kind: str, is_async: bool
) -> None:
    """Requests that arrive while one is inside wait in the queue, and none is refused."""
    domain, make = GRANTS[kind]
    name, app = f"{kind}-{is_async}", FastAPI()
    entered, may_leave, tokens = asyncio.Event(), asyncio.Event(), []

    def in_threads() -> Iterator[Any]:
        with make(blocking, name) as grant:
            yield grant.token

    async def in_a_task() -> AsyncIterator[Any]:
        async with make(client, name) as grant:
            yield grant.token

    @app.get("/")
    async def view(token: int = Depends(in_a_task if is_async else in_threads)) -> None:
        tokens.append(token)
        entered.set()
        await may_leave.wait()

    async with web_client(app) as web:
        requests = [asyncio.create_task(web.get("/"))]
        await entered.wait()
        try:
            for count in (1, 2):
                requests.append(asyncio.create_task(web.get("/")))
                await until_queued(getattr(client, domain), name, count, requests[-1])
                assert len(tokens) == 1
        finally:
            may_leave.set()
        assert [answer.status_code for answer in await asyncio.gather(*requests)] == [200] * 3
    assert len(set(tokens)) == 3


async def test_requests_share_a_shared_lock_in_a_dependency(blocking: sync.Client) -> None:
    """A second reader is not refused because its thread has served the first."""
    app, entered, both = FastAPI(), asyncio.Event(), asyncio.Barrier(2)

    def reading() -> Iterator[None]:
        with blocking.locks.lock("read", shared=True):
            yield

    @app.get("/", dependencies=[Depends(reading)])
    async def view() -> None:
        entered.set()
        await both.wait()

    async with web_client(app) as web:
        first = asyncio.create_task(web.get("/"))
        await entered.wait()
        assert (await web.get("/")).status_code == (await first).status_code == 200


async def test_an_endpoint_nests_in_the_dependency_of_its_request(blocking: sync.Client) -> None:
    """It re-enters or is refused, in whichever threads of the pool the two run."""
    app = FastAPI()

    def locked() -> Iterator[int]:
        with blocking.locks.lock("nested", reentrant=True) as lock:
            yield lock.token

    @app.get("/")
    def view(token: int = Depends(locked)) -> int:
        with pytest.raises(WouldDeadlock), blocking.locks.lock("nested"):
            pass
        with blocking.locks.lock("nested", reentrant=True) as again:
            assert again.token == token
        return token

    async with web_client(app) as web:
        answers = await asyncio.gather(*[web.get("/") for _ in range(10)])
    assert len({answer.json() for answer in answers}) == 10


@pytest.mark.parametrize("pool", ["futures", "multiprocessing"])
def test_calls_in_one_thread_of_a_pool_are_separate_holders(
    blocking: sync.Client, pool: str
) -> None:
    """A later call does not re-enter what an earlier one has left open; nesting in a call does."""

    def lock() -> sync.Lock:
        return blocking.locks.lock(pool, reentrant=True)

    @contextmanager
    def locked() -> Iterator[None]:
        with lock():
            yield

    def nest() -> None:
        with locked(), locked(), pytest.raises(WouldDeadlock), blocking.locks.lock(pool):
            pass

    with ThreadPoolExecutor(1) as executor, closing(ThreadPool(1)) as threads:

        def run(call: Callable[[], object]) -> object:
            return executor.submit(call).result() if pool == "futures" else threads.apply(call)

        block = locked()
        run(block.__enter__)
        assert run(lock().try_acquire) is False
        block.__exit__(None, None, None)
        run(nest)
    threads.join()


async def test_a_task_does_not_reenter_the_lock_of_a_call_that_it_abandoned(
    blocking: sync.Client,
) -> None:
    """The abandoned call still runs in its thread."""
    loop, entered, may_leave = asyncio.get_running_loop(), asyncio.Event(), threading.Event()
    other = blocking.locks.lock("abandoned", reentrant=True)

    def hold() -> None:
        with blocking.locks.lock("abandoned", reentrant=True):
            loop.call_soon_threadsafe(scope.cancel)
            may_leave.wait()
        loop.call_soon_threadsafe(entered.set)

    with anyio.CancelScope() as scope:
        await anyio.to_thread.run_sync(hold, abandon_on_cancel=True)
    try:
        assert not await anyio.to_thread.run_sync(other.try_acquire)
    finally:
        may_leave.set()
    await entered.wait()


async def test_tasks_of_one_thread_do_not_share_a_blocking_lock(blocking: sync.Client) -> None:
    """Waiting would block the holder's event loop, so the second task is refused."""

    async def enter() -> None:
        with blocking.locks.lock("tasks", reentrant=True):
            pass

    with blocking.locks.lock("tasks", reentrant=True):
        await enter()
        with pytest.raises(WouldDeadlock, match="another task of this thread"):
            await asyncio.create_task(enter())


def run_in_own_pool(calls: list[Callable[[], object]]) -> None:
    """Run calls in the one thread of a pool that the SDK does not know."""
    waiting: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()

    def work() -> None:
        while not waiting.empty():
            waiting.get()()

    for call in calls:
        waiting.put(call)
    with ThreadPoolExecutor(1) as executor:
        executor.submit(work).result()


def run_in_asgiref(calls: list[Callable[[], object]]) -> None:
    """Run calls in the main thread, as asgiref does below `async_to_sync`."""

    async def serve() -> None:
        for call in calls:
            await asyncio.create_task(sync_to_async(call)())

    async_to_sync(serve)()


def run_in_trio(calls: list[Callable[[], object]]) -> None:
    """Run calls in Trio's pool, which reuses an idle thread."""
    for call in calls:
        trio.run(trio.to_thread.run_sync, call)


def run_in_greenlets(calls: list[Callable[[], object]]) -> None:
    """Run each call in a greenlet of the main thread."""
    for call in calls:
        greenlet.greenlet(call).switch()


@pytest.mark.parametrize("how", ["generator", "with", "acquire", "function", "stack"])
@pytest.mark.parametrize("run", [run_in_asgiref, run_in_trio, run_in_greenlets])
def test_calls_of_other_libraries_are_separate_holders(
    blocking: sync.Client, run: Callable[[list[Callable[[], object]]], None], how: str
) -> None:
    """The second call finds the lock taken, although it runs in the thread of the first."""
    name = f"{run.__name__}-{how}"
    first, second = (blocking.locks.lock(name, reentrant=True, timeout=0) for _ in range(2))

    @contextmanager
    def locked(lock: sync.Lock) -> Iterator[None]:
        with lock:
            yield

    def call_of(lock: sync.Lock) -> Callable[[], object]:
        calls: dict[str, Callable[[], object]] = {
            "generator": locked(lock).__enter__,
            "with": lock.__enter__,
            "acquire": lock.acquire,
            "function": lambda: lock.acquire(0),
            "stack": lambda: ExitStack().enter_context(lock),
        }
        return calls[how]

    calls = [call_of(first), call_of(second)]
    with pytest.raises(AcquireTimeout):
        run(calls)
    assert (first.held, second.held) == (True, False)


@pytest.mark.parametrize("run", [run_in_own_pool, run_in_asgiref, run_in_trio, run_in_greenlets])
def test_one_piece_of_code_reenters_in_any_thread(blocking: sync.Client, run) -> None:
    """Helpers, loops, decorators and generators are not mistaken for the calls of a pool."""

    def lock() -> sync.Lock:
        return blocking.locks.lock("own", reentrant=True, timeout=0)

    def begin() -> sync.Lock:
        return lock().acquire()

    @contextmanager
    def locked() -> Iterator[None]:
        with lock():
            yield

    @lock()
    def recurse(depth: int) -> None:
        if depth:
            recurse(depth - 1)

    def resumed() -> Iterator[None]:
        with lock():
            yield
            with lock():
                yield

    def work() -> None:
        recurse(2)
        outer = begin()
        recurse(0)
        outer.release()
        with ExitStack() as stack:
            for _ in range(2):
                stack.enter_context(lock())
        with ExitStack() as stack:
            for _ in range(2):
                stack.enter_context(locked())
        for level in [begin() for _ in range(2)][::-1]:
            level.release()
        for _ in range(2):
            outer.acquire()
        for _ in range(2):
            outer.release()
        steps = resumed()
        for step in (lambda: next(steps), lambda: list(steps)):
            step()

    run([work])


@pytest.mark.parametrize("is_pooled", [False, True], ids=["wsgi", "asgi"])
def test_a_view_nests_in_its_middleware_through_asgiref(blocking: sync.Client, is_pooled) -> None:
    """Django calls a synchronous view this way if an asynchronous middleware lies between."""

    def view() -> int:
        with blocking.locks.lock("middleware", reentrant=True, timeout=0) as lock:
            return lock.token

    def middleware() -> None:
        with blocking.locks.lock("middleware", reentrant=True) as lock:
            assert async_to_sync(sync_to_async(view))() == lock.token

    if is_pooled:
        asyncio.run(sync_to_async(middleware)())
    else:
        middleware()
