"""One client in forked processes and in several event loops."""

from __future__ import annotations

import asyncio
import gc
import os
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any

import pytest

from coordinator_sdk import Client, ClientClosed
from coordinator_sdk.testing import CoordinatorProcess, running

pytestmark = [
    pytest.mark.medium,
    pytest.mark.production,
    pytest.mark.process,
    pytest.mark.skipif(not hasattr(os, "fork"), reason="no fork"),
]


@pytest.fixture(scope="module")
def coordinator() -> Iterator[CoordinatorProcess]:
    """A server for the whole module."""
    with running() as server:
        yield server


@pytest.fixture(autouse=True)
def unclosed() -> Iterator[None]:
    """Collect garbage, so that an unclosed socket warns in the test that has left it."""
    yield
    gc.collect()


def in_a_child(work: Callable[[], object]) -> int:
    """Run something in a forked process; returns its exit status."""
    child = os.fork()
    if not child:
        status = 1
        try:
            work()
            status = 0
        finally:
            os._exit(status)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


async def test_a_child_forked_in_a_coroutine_leaves_the_parent_alone(
    coordinator: CoordinatorProcess,
) -> None:
    """A child that exits the parent's `async with` releases nothing, and the parent stays
    connected; the child uses the same client in its own event loop."""
    async with Client(coordinator.url) as client, asyncio.timeout(20):
        async with client.locks.lock("job", ttl=30) as lock, client.kv.watch("seen") as watch:
            held = client._connection.protocol_state.client

            async def work() -> None:
                await client.kv.put("seen", str(os.getpid()))
                assert client._connection.protocol_state.client != held
                assert not await client.locks.lock("job").try_acquire()

            assert in_a_child(lambda: asyncio.run(work())) == 0
            child = os.fork()
            if not child:
                try:
                    await lock.release()
                    await client.close()
                finally:
                    os._exit(0)
            os.waitpid(child, 0)  # noqa: ASYNC222 - it says nothing more to the server
            info = await client.locks.get("job")
            assert info.holder is not None
            assert info.holder.token == lock.token
            assert lock.held
            assert (await anext(watch)).value != str(os.getpid()).encode()
            assert watch.resumes == 0
            assert client._connection.protocol_state.client == held


def test_a_client_made_before_a_fork_works_after_it(coordinator: CoordinatorProcess) -> None:
    """Every child can use a client that its parent connected, as in servers that preload a program,
    without calling connect again."""
    client = Client(coordinator.url)

    async def read() -> None:
        assert not client.closed
        found = await client.kv.get("a")
        assert found is not None

    async def write() -> None:
        await client.connect()
        await client.kv.put("a", "1")

    asyncio.run(write())
    assert [in_a_child(lambda: asyncio.run(read())) for _ in range(2)] == [0, 0]
    asyncio.run(client.close())


def test_a_client_works_in_the_next_event_loop(coordinator: CoordinatorProcess) -> None:
    """After the event loop of a client has ended, it works in the next one, and can be closed."""
    client = Client(coordinator.url)

    async def write() -> None:
        await client.connect()
        await client.kv.put("a", "1")
        async with client.locks.lock("job"):
            pass

    async def read() -> None:
        assert await client.kv.get("a")

    for work in (write, write, read, client.close, client.close):
        run: Callable[[], Coroutine[Any, Any, None]] = work
        asyncio.run(run())
    assert client.closed


def test_a_job_runs_in_the_next_event_loop(coordinator: CoordinatorProcess) -> None:
    """A job that is the first call in another event loop gets a session of that loop; if it is
    cancelled there, the next call runs it."""
    client = Client(coordinator.url)

    async def lock() -> None:
        await client.connect()
        async with client.locks.lock("job", ttl=60):
            pass

    async def work() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.5):
                await client.jobs.once("job", partial(asyncio.sleep, 60), ttl=60)
        done = partial(asyncio.sleep, 0, "done")
        assert await client.jobs.once("job", done, ttl=60, timeout=10) == "done"

    asyncio.run(lock())
    asyncio.run(work())
    asyncio.run(client.close())


async def test_a_client_of_another_running_loop_is_refused(coordinator: CoordinatorProcess) -> None:
    """A client that is used from a second event loop, while its own runs, says so; it can be closed
    from there."""
    errors: list[BaseException] = []

    async def elsewhere() -> None:
        try:
            await client.kv.get("a")
        except ClientClosed as error:
            errors.append(error)
        await client.close()

    async with Client(coordinator.url) as client:
        thread = threading.Thread(target=asyncio.run, args=(elsewhere(),))
        thread.start()
        await asyncio.to_thread(thread.join, 10)
        assert "another running event loop" in str(errors[0])
        assert client.closed


def test_a_lock_in_a_new_event_loop_gets_a_new_session(
    coordinator: CoordinatorProcess,
) -> None:
    """The session of a finished loop is no longer renewed, so nothing new may be attached to it."""
    client = Client(coordinator.url)

    async def session() -> int:
        async with client.locks.lock("first-call", ttl=30):
            holder = (await client.locks.get("first-call")).holder
            assert holder is not None
            return holder.session

    async def connect() -> int:
        await client.connect()
        return await session()

    assert asyncio.run(connect()) != asyncio.run(session())
    asyncio.run(client.close())


def test_finished_event_loops_leave_nothing_behind(coordinator: CoordinatorProcess) -> None:
    """Their sockets are closed at once, and an old connection keeps no later one alive."""
    client = Client(coordinator.url)
    first = client._connection
    asyncio.run(client.connect())
    links = []
    sockets = []

    async def use() -> None:
        await client.kv.get("a")
        link: Any = first.here()
        links.append(weakref.ref(link))
        sockets.append(link._socket._transport.get_extra_info("socket"))

    for _ in range(4):
        asyncio.run(use())
    asyncio.run(client.close())
    assert [socket.fileno() for socket in sockets] == [-1] * 4
    gc.collect()
    assert [link() for link in links[:-1]] == [None] * 3
