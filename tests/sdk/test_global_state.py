"""The SDK neither depends on nor changes the state that it shares with the application."""

import asyncio
import contextlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock, patch

import pytest

from coordinator_sdk import Client, reaching
from coordinator_sdk._base.work import call_in_thread
from coordinator_sdk.errors import ConnectFailed
from tests.simulation.clock import VirtualLoop

pytestmark = pytest.mark.process


async def test_replicas_with_the_same_seed_stay_distinct(server):
    """Each has its own instance and ticket, and the application's sequence is untouched."""
    state = random.getstate()
    async with Client(server.url) as first, Client(server.url) as second:
        for port, replica in enumerate((first, second), 8000):
            random.setstate(state)
            await replica.services.register("seeded", port=port)
            assert bool(await replica.locks.lock("seeded").try_acquire()) == (replica is first)
        assert len(await first.services.discover("seeded")) == 2
    assert random.getstate() == state


async def test_a_full_default_executor_does_not_block_the_client(server):
    """Resolving a host name and registering an instance use the SDK's own threads."""
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))
    finished = threading.Event()
    busy = loop.run_in_executor(None, finished.wait)
    try:
        async with Client(server.url.replace("127.0.0.1", "localhost")) as client:
            await client.services.register("busy", port=8000)
            assert len(await client.services.discover("busy")) == 1
    finally:
        finished.set()
        await busy


def test_slow_dns_does_not_count_against_the_tcp_timeout():
    """The lookup takes two virtual seconds, and the timeout is one."""

    async def resolve_slowly(host, port):
        return await asyncio.sleep(2, [(0, (host, port))])

    open_socket = AsyncMock()
    with (
        patch.multiple(reaching, addresses_of=resolve_slowly, _open=open_socket),
        contextlib.closing(VirtualLoop()) as loop,
    ):
        connection = loop.run_until_complete(reaching.connect("localhost", 1, timeout=1))
    assert connection is open_socket.return_value


async def test_a_crash_while_connecting_reaches_the_caller(server):
    """The error names its real cause instead of a silent server."""
    crash = AttributeError("a patched socket lacks a method")
    with patch.object(reaching, "_open", side_effect=crash), pytest.raises(ConnectFailed) as raised:
        await Client(server.url).connect()
    assert raised.value.__cause__ is crash


async def test_a_worker_keeps_its_thread_until_a_call_fails():
    """A broken thread-local connection is not reused, and its thread ends."""
    threads = []

    def handle():
        threads.append(threading.current_thread())
        if len(threads) == 2:
            raise ConnectionError

    for _ in range(4):
        with contextlib.suppress(ConnectionError):
            await call_in_thread(handle, "worker", on_end=lambda: None)
    assert threads[0] is threads[1] is not threads[2] is threads[3]
    threads[0].join(30)
    assert not threads[0].is_alive()
