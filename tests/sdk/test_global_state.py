"""The SDK neither depends on nor changes the state that it shares with the application."""

import asyncio
import contextlib
import random
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock, Mock, patch

import pytest

from coordinator_sdk import Client, reaching
from coordinator_sdk._base.work import call_in_thread
from coordinator_sdk._workers.sigterm import noticing_stop
from coordinator_sdk.errors import ClientError, ConnectFailed
from coordinator_sdk.limits import _batches
from coordinator_sdk.protocol.cluster import ClusterMembers
from tests.simulation.clock import VirtualLoop

pytestmark = pytest.mark.process


async def test_replicas_with_the_same_seed_stay_distinct(server):
    """Each has its own instance and ticket, and the application's sequence is untouched."""
    state = random.getstate()
    async with Client(server.url) as first, Client(server.url) as second:
        for port, replica in enumerate((first, second), 8000):
            random.setstate(state)
            await replica.services.register("seeded", address="127.0.0.1", port=port)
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
            await client.services.register("busy", address="127.0.0.1", port=8000)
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


@pytest.mark.parametrize("step", ["take", "receive", "tick"])
async def test_a_crash_of_a_callback_reaches_the_caller(server, step):
    """Sending, receiving and the timer report their crashes, and the client then recovers."""
    crash = ZeroDivisionError()
    async with Client(server.url) as client:
        with patch.object(type(client._connection.protocol_state), step, side_effect=crash):
            answer = client._connection.call(ClusterMembers())
            client._connection.run_due()
            with pytest.raises(ClientError) as raised:
                await answer
        assert raised.value.__cause__ is crash
        await client.kv.put("a", "1")


async def test_a_crash_while_authenticating_again_reaches_the_caller(server):
    """Calls do not wait for a proof that will never be sent."""
    async with Client(server.url) as client:
        link = client._connection
        link.protocol_state.reauth.is_requested = True
        with patch.object(link.credentials, "proof", side_effect=ZeroDivisionError):
            link.run_due()
            with pytest.raises(ClientError, match="ZeroDivisionError"):
                await client.kv.get("a")


async def test_the_default_socket_timeout_is_ignored(server):
    """The client works under a timeout that no blocking call could meet."""
    previous = socket.getdefaulttimeout()
    socket.setdefaulttimeout(1e-6)
    try:
        async with Client(server.url) as client:
            await client.kv.put("a", "1")
    finally:
        socket.setdefaulttimeout(previous)


async def test_a_crash_while_fetching_units_reaches_the_waiter(server):
    """A rate limit's waiters depend on a background task."""
    async with Client(server.url) as client:
        with patch.object(_batches, "LimitTake", side_effect=ZeroDivisionError):
            with pytest.raises(ClientError, match="ZeroDivisionError"):
                async with client.limits.rate("crashing", 1000, per=1):
                    pass


def test_overlapping_applications_leave_signals_working():
    """The program's handler still runs if the first application to start is the first to stop."""

    async def overlap():
        with contextlib.ExitStack() as second, noticing_stop(Mock()):
            second.enter_context(noticing_stop(Mock()))

    handler = Mock()
    with contextlib.ExitStack() as stack:
        for number in (signal.SIGTERM, signal.SIGINT):
            stack.callback(signal.signal, number, signal.signal(number, handler))
        asyncio.run(overlap())
        signal.raise_signal(signal.SIGTERM)
    handler.assert_called_once()
