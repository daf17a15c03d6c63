"""gRPC calls by service name, against real servers."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any

import grpc
import httpx
import pytest

from coordinator_sdk import Client, ClientClosed, InvalidRequest, sync
from coordinator_sdk.services._grpc_channels import READY
from coordinator_sdk.testing import CoordinatorProcess
from tests.domains.services.greeters import Greeters
from tests.support.waiting import block_until, until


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


@pytest.mark.medium
async def test_a_channel_fails_over_when_an_instance_dies(
    client: Client, greeters: Greeters
) -> None:
    """Both instances get calls; once one is gone, though still registered, the other gets all."""
    async with client.services.channel("greeter") as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
        assert {await greet(b"!") for _ in range(40)} == {b"a!", b"b!"}
        greeters.stop("a")
        connections = channel._subchannels.values()
        await until(lambda: any(one.get_state() is not READY for one in connections))
        assert {await greet(b"!") for _ in range(20)} == {b"b!"}


@pytest.mark.medium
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


@pytest.mark.medium
def test_the_sync_client_has_a_channel_too(threads: sync.Client, greeters: Greeters) -> None:
    """The sync channel supports every kind of call."""
    with threads.services.channel("greeter") as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
        assert {greet(b"!") for _ in range(40)} == {b"a!", b"b!"}
        greeters.stop("a")
        connections = channel._subchannels.values()
        block_until("a loss", lambda: any(one._state is not READY for one in connections))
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


class Passing(grpc.UnaryUnaryClientInterceptor):
    def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
        return continuation(details, request)


WRAPPERS: dict[str, Callable[[Any], Any]] = {
    "plain": lambda channel: channel,
    "intercepted": lambda channel: grpc.intercept_channel(channel, Passing(), Passing()),
    "opaque": lambda channel: SimpleNamespace(
        subscribe=channel.subscribe,
        unsubscribe=channel.unsubscribe,
        unary_unary=channel.unary_unary,
        close=channel.close,
    ),
}


@pytest.mark.medium
@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_a_connection_closes_only_after_grpc_stops_polling(
    threads: sync.Client, greeters: Greeters, wrapper: str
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
        return WRAPPERS[wrapper](channel)

    with threads.services.channel("greeter", connect=connect) as channel:
        greet = channel.unary_unary("/Greeter/Greet", bytes, bytes)
        assert {greet(b"!") for _ in range(40)} == {b"a!", b"b!"}
    assert [closed.get(timeout=30) for _ in range(2)] == [False, False]


@pytest.mark.medium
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


@pytest.mark.medium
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


@contextmanager
def instance_of(threads: sync.Client, service: str, handle: Any, **fields: Any) -> Iterator[None]:
    """Run and register an instance whose method ``/Test/Call`` is ``handle``."""
    methods: Any = {"Call": grpc.unary_unary_rpc_method_handler(handle)}
    with ThreadPoolExecutor(16) as pool:
        server = grpc.server(pool, handlers=[grpc.method_handlers_generic_handler("Test", methods)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            with threads.services.register(service, address="127.0.0.1", port=port, **fields):
                yield
        finally:
            server.stop(0).wait()


@pytest.mark.medium
async def test_calls_can_be_limited_to_a_tag_or_version(
    client: Client, threads: sync.Client
) -> None:
    """Both channels and both transports use only the instances that match."""

    def port_of(request: httpx.Request) -> httpx.Response:
        return httpx.Response(200, text=str(request.url.port))

    with (
        instance_of(threads, "mixed", lambda *_: b"old", version="1", tags=["stable"]),
        instance_of(threads, "mixed", lambda *_: b"new", version="2"),
    ):
        limits: list[tuple[Any, bytes]] = [
            ({"version": "2"}, b"new"),
            ({"tags": ["stable"]}, b"old"),
        ]
        for limit, answer in limits:
            async with client.services.channel("mixed", **limit) as channel:
                call = channel.unary_unary("/Test/Call", bytes, bytes)
                assert {await call(b"") for _ in range(12)} == {answer}
            with threads.services.channel("mixed", **limit) as blocking:
                assert {
                    blocking.unary_unary("/Test/Call", bytes, bytes)(b"") for _ in range(12)
                } == {answer}
            [wanted] = await client.services.discover("mixed", **limit)
            options = {"inner": httpx.MockTransport(port_of), **limit}
            async with httpx.AsyncClient(transport=client.services.transport(**options)) as http:
                ports = {(await http.get("http://mixed/")).text for _ in range(12)}
            with httpx.Client(transport=threads.services.transport(**options)) as plain:
                for _ in range(12):
                    ports.add((await asyncio.to_thread(plain.get, "http://mixed/")).text)
            assert ports == {str(wanted.port)}


@pytest.mark.slow
async def test_a_hung_instance_is_ejected_under_asyncio_timeout(
    client: Client, threads: sync.Client
) -> None:
    """Calls that a timeout cancels count as errors of an instance that never responds."""
    hung_calls: list[bytes] = []

    def hang(request: bytes, context: grpc.ServicerContext) -> bytes:
        hung_calls.append(request)
        ended = threading.Event()
        if context.add_callback(ended.set):
            ended.wait()
        return b""

    with instance_of(threads, "half", hang), instance_of(threads, "half", lambda *_: b"well"):
        async with client.services.channel("half") as channel:
            for _ in range(80):
                with suppress(TimeoutError):
                    async with asyncio.timeout(0.4):
                        await channel.unary_unary("/Test/Call", bytes, bytes)(b"")
    assert len(hung_calls) < 22


@pytest.mark.slow
async def test_concurrent_calls_follow_the_weights(client: Client, threads: sync.Client) -> None:
    """With weights 99 and 1, the small instance gets few calls from either channel."""
    with (
        instance_of(threads, "weighted", lambda *_: b"stable", weight=99),
        instance_of(threads, "weighted", lambda *_: b"canary", weight=1),
    ):
        async with client.services.channel("weighted") as channel:

            async def call() -> list[bytes]:
                return [
                    await channel.unary_unary("/Test/Call", bytes, bytes)(b"") for _ in range(500)
                ]

            answers = await asyncio.gather(*(call() for _ in range(4)))
        assert 1 <= sum(some.count(b"canary") for some in answers) <= 60
        with threads.services.channel("weighted") as blocking, ThreadPoolExecutor(4) as callers:
            results = callers.map(blocking.unary_unary("/Test/Call", bytes, bytes), [b""] * 2000)
            assert 1 <= (await asyncio.to_thread(list, results)).count(b"canary") <= 60
