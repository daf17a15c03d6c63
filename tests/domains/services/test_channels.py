"""gRPC calls by service name, against real servers."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from queue import SimpleQueue
from typing import Any

import grpc
import pytest

from coordinator_sdk import Client, ClientClosed, InvalidRequest, sync
from coordinator_sdk.testing import CoordinatorProcess
from tests.domains.services.greeters import Greeters


@pytest.fixture
def threads(server: CoordinatorProcess) -> Iterator[sync.Client]:
    """A client for threads."""
    with sync.Client(server.url) as client:
        yield client


@pytest.fixture
def greeters(threads: sync.Client) -> Iterator[Greeters]:
    """Two instances of the service ``greeter``."""
    with Greeters(threads, "greeter") as instances:
        yield instances


async def test_a_channel_fails_over_when_an_instance_dies(
    client: Client, greeters: Greeters
) -> None:
    """Both instances get calls; once one is gone, though still registered, the other gets all."""
    async with client.services.channel("greeter") as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
        assert {await greet(b"!") for _ in range(40)} == {b"a!", b"b!"}
        greeters.stop("a")
        assert {await greet(b"!") for _ in range(20)} == {b"b!"}


async def test_every_kind_of_method_can_be_called(client: Client, greeters: Greeters) -> None:
    """Unary and streaming requests and responses work, even if one instance never existed."""
    greeters.stop("b")
    async with client.services.channel("greeter") as channel:
        many = channel.unary_stream("/Greeter/Many", bytes, bytes)(b"1")
        assert [answer async for answer in many] == [b"a", b"1"]
        total = channel.stream_unary("/Greeter/Sum", bytes, bytes)
        assert await total(iter([b"1", b"2"])) == b"a12"
        each = channel.stream_stream("/Greeter/Each", bytes, bytes)(iter([b"1", b"2"]))
        assert [answer async for answer in each] == [b"a", b"1", b"2"]


def test_the_sync_client_has_a_channel_too(threads: sync.Client, greeters: Greeters) -> None:
    """The sync channel supports every kind of call."""
    with threads.services.channel("greeter") as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
        assert {greet(b"!") for _ in range(40)} == {b"a!", b"b!"}
        greeters.stop("a")
        assert {greet(b"!") for _ in range(20)} == {b"b!"}
        assert greet.future(b"?", timeout=20).result() == b"b?"
        assert greet.with_call(b"?")[0] == b"b?"
        assert list(channel.unary_stream("/Greeter/Many", bytes, bytes)(b"1")) == [b"b", b"1"]
        total = channel.stream_unary("/Greeter/Sum", bytes, bytes)
        assert total(iter([b"1", b"2"])) == b"b12"
        each = channel.stream_stream("/Greeter/Each", bytes, bytes)
        assert list(each(iter([b"1"]))) == [b"b", b"1"]


async def test_a_closed_channel_takes_no_calls(client: Client, threads: sync.Client) -> None:
    """A call on a closed channel fails, and does not start watching the service again."""
    async with client.services.channel("greeter") as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
    tasks = asyncio.all_tasks()
    with pytest.raises(ClientClosed, match="the channel has been closed"):
        await greet(b"!")
    assert not [task for task in asyncio.all_tasks() - tasks if task.get_name().startswith("coord")]
    with threads.services.channel("greeter") as calls:
        plain = calls.unary_unary("/Greeter/Greet", bytes, bytes)
    with pytest.raises(ClientClosed, match="the channel has been closed"):
        plain(b"!")


def test_a_connection_closes_only_after_grpc_stops_polling(
    threads: sync.Client, greeters: Greeters
) -> None:
    """A connection is closed once gRPC has stopped polling its state, or gRPC's thread would
    crash."""
    closed: SimpleQueue[bool] = SimpleQueue()

    def connect(host: str) -> grpc.Channel:
        channel: Any = grpc.insecure_channel(host)
        close = channel.close

        def note() -> None:
            closed.put(channel._connectivity_state.polling)
            close()

        channel.close = note
        return channel

    with threads.services.channel("greeter", connect=connect) as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
        assert {greet(b"!") for _ in range(40)} == {b"a!", b"b!"}
    assert [closed.get(timeout=30) for _ in range(2)] == [False, False]


async def test_a_call_keeps_to_its_timeout(client: Client, threads: sync.Client) -> None:
    """The timeout counts from the start of the call, even if no server accepts the connection."""
    with socket.socket() as silent, ExitStack() as waiting:
        silent.bind(("127.0.0.1", 0))
        silent.listen(0)
        host, port = silent.getsockname()
        for _ in range(2):  # A full queue lets nobody else in.
            other = waiting.enter_context(socket.socket())
            other.setblocking(False)
            other.connect_ex((host, port))
        async with client.services.register("silent", address=host, port=port):
            async with client.services.channel("silent") as channel:
                with pytest.raises(grpc.aio.AioRpcError) as late:
                    await channel.unary_unary("/Greeter/Greet", bytes, bytes)(b"!", timeout=0.2)
            code = await asyncio.to_thread(call_silent, threads)
    assert late.value.code() is code is grpc.StatusCode.DEADLINE_EXCEEDED


def call_silent(threads: sync.Client) -> Any:
    """Call a service that does not answer; gives the status."""
    with threads.services.channel("silent") as channel:
        with pytest.raises(grpc.RpcError) as late:
            channel.unary_unary("/Greeter/Greet", bytes, bytes)(b"!", timeout=0.2)
    error: Any = late.value
    return error.code()


async def test_a_channel_needs_a_service_name(client: Client, threads: sync.Client) -> None:
    """A channel without a service is rejected when it is created."""
    for face in (client, threads):
        with pytest.raises(InvalidRequest, match="service: expected a name, got ''"):
            face.services.channel("")


async def test_no_reachable_instance_means_unavailable(
    client: Client, threads: sync.Client, greeters: Greeters
) -> None:
    """Without a reachable instance, the gRPC error lists the instances that were tried."""
    greeters.stop("a")
    greeters.stop("b")
    async with client.services.channel("greeter") as channel:
        with pytest.raises(grpc.aio.AioRpcError, match="a at .* did not accept") as refused:
            await channel.unary_unary("/Greeter/Greet", bytes, bytes)(b"!")
    assert refused.value.code() is grpc.StatusCode.UNAVAILABLE
    with threads.services.channel("nobody") as nobody:
        with pytest.raises(grpc.RpcError, match="no instance of service 'nobody'"):
            nobody.unary_unary("/Greeter/Greet", bytes, bytes)(b"!")
