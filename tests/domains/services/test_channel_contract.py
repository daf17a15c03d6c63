"""Without an instance, a channel by name behaves like an ordinary channel without a server."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from queue import SimpleQueue
from typing import Any

import grpc
import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.services import _grpc_channels
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.support.waiting import until

both_channels = pytest.mark.parametrize(
    "is_named", [pytest.param(False, marks=pytest.mark.medium), True], ids=["ordinary", "named"]
)
KINDS = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")
FAILURES: list[tuple[dict[str, Any], grpc.StatusCode]] = [
    ({}, grpc.StatusCode.UNAVAILABLE),
    ({"wait_for_ready": True, "timeout": 0.05}, grpc.StatusCode.DEADLINE_EXCEEDED),
]


class Passing(grpc.UnaryUnaryClientInterceptor):
    def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
        return continuation(details, request)


@contextmanager
def serving(port: int, handler: Any = lambda request, context: request) -> Iterator[None]:
    methods: dict[str, Any] = {"Echo": grpc.unary_unary_rpc_method_handler(handler)}
    with ThreadPoolExecutor(2) as pool:
        server = grpc.server(pool, [grpc.method_handlers_generic_handler("Test", methods)])
        server.add_insecure_port(f"127.0.0.1:{port}")
        server.start()
        try:
            yield
        finally:
            server.stop(0).wait()


def start(channel: Any, kind: str, **options: Any) -> Any:
    """Start a call without waiting for its response."""
    method = getattr(channel, kind)("/Test/Echo")
    if kind.endswith("unary"):
        method = getattr(method, "future", method)
    return method(b"x" if kind.startswith("unary") else iter([b"x"]), **options)


@both_channels
def test_a_synchronous_channel(server: CoordinatorProcess, is_named: bool) -> None:
    def read(call: Any, kind: str) -> Any:
        return call.result() if kind.endswith("unary") else b"".join(call)

    port = free_port()
    name = f"echo-{port}"
    with (
        sync.Client(server.url) as client,
        client.services.channel(name)
        if is_named
        else grpc.insecure_channel(f"127.0.0.1:{port}") as channel,
    ):
        intercepted: Any = grpc.intercept_channel(channel, Passing())
        for options, code in FAILURES:
            with pytest.raises(grpc.RpcError) as caught:
                intercepted.unary_unary("/Test/Echo")(b"", **options)
            assert caught.value.code() is code
            for kind in KINDS:
                call = start(channel, kind, **options)
                with pytest.raises(grpc.RpcError):
                    read(call, kind)
                assert (call.code(), call.done(), call.cancel()) == (code, True, False)
        cancelled = start(channel, "unary_unary", wait_for_ready=True)
        ended: SimpleQueue[Any] = SimpleQueue()
        cancelled.add_done_callback(ended.put)
        with pytest.raises(grpc.FutureTimeoutError):
            cancelled.result(0.01)
        assert cancelled.cancel()
        assert ended.get().cancelled()
        with pytest.raises(grpc.FutureCancelledError):
            cancelled.result()
        waiting = {kind: start(channel, kind, wait_for_ready=True) for kind in KINDS}
        with serving(port), client.services.register(name, address="127.0.0.1", port=port):
            assert {read(call, kind) for kind, call in waiting.items()} == {b"x"}


@both_channels
def test_arguments_by_position_and_by_name(server: CoordinatorProcess, is_named: bool) -> None:
    port = free_port()
    name = f"echo-{port}"
    with (
        serving(port, lambda _, context: dict(context.invocation_metadata())["a"].encode()),
        sync.Client(server.url) as client,
        client.services.register(name, address="127.0.0.1", port=port),
        client.services.channel(name)
        if is_named
        else grpc.insecure_channel(f"127.0.0.1:{port}") as channel,
    ):
        metadata = (("a", "b"),)
        single: Any = channel.unary_unary("/Test/Echo")
        streaming: Any = channel.stream_unary("/Test/Echo")
        assert single(b"", 20, metadata) == single(request=b"", metadata=metadata) == b"b"
        assert single.with_call(b"", 20, metadata, None, True, None)[0] == b"b"
        assert streaming(request_iterator=iter([b""]), metadata=metadata) == b"b"
        assert streaming.future(iter([b""]), 20, metadata).result() == b"b"


@pytest.mark.parametrize("waits", [False, True])
async def test_no_status_makes_a_call_run_again(
    server: CoordinatorProcess, client: Client, waits: bool
) -> None:
    """A service may pass on the status of its own backend, which it could not connect to."""
    details, runs = "failed to connect to all addresses; last error: refused", []

    def fail(request: bytes, context: grpc.ServicerContext) -> None:
        runs.append(request)
        context.abort(grpc.StatusCode.UNAVAILABLE, details)

    def call_from_thread() -> None:
        with sync.Client(server.url) as threads, threads.services.channel(name) as channel:
            channel.unary_unary("/Test/Echo")(b"sync", timeout=20, wait_for_ready=waits)

    port = free_port()
    name = f"echo-{port}"
    register = partial(client.services.register, name, address="127.0.0.1", port=port)
    with serving(port, fail):
        async with register(instance="a"), register(instance="b"):
            with pytest.raises(grpc.RpcError) as caught:
                await asyncio.to_thread(call_from_thread)
            assert caught.value.details() == details
            async with client.services.channel(name) as channel:
                for kind in KINDS[:2]:
                    call = start(channel, kind, timeout=20, wait_for_ready=waits)
                    assert await call.details() == details
    assert runs == [b"sync", b"x", b"x"]


@both_channels
async def test_an_asynchronous_channel(client: Client, is_named: bool) -> None:
    async def read(call: Any, kind: str) -> Any:
        return await call if kind.endswith("unary") else b"".join([part async for part in call])

    port = free_port()
    name, host = f"echo-{port}", f"127.0.0.1:{port}"
    async with (
        client.services.channel(name) if is_named else grpc.aio.insecure_channel(host) as channel
    ):
        waiting = {kind: start(channel, kind, wait_for_ready=True) for kind in KINDS}
        for options, code in FAILURES:
            # An ordinary channel may report a failed write of a request stream as INTERNAL.
            for kind in KINDS if is_named else KINDS[:2]:
                call = start(channel, kind, **options)
                with pytest.raises(grpc.aio.AioRpcError):
                    await read(call, kind)
                assert await call.code() is code
        with serving(port):
            async with client.services.register(name, address="127.0.0.1", port=port):
                assert {await read(call, kind) for kind, call in waiting.items()} == {b"x"}


@both_channels
async def test_closing_cancels_a_waiting_call(
    server: CoordinatorProcess, client: Client, is_named: bool
) -> None:
    host = f"127.0.0.1:{free_port()}"
    async with (
        client.services.channel("none") if is_named else grpc.aio.insecure_channel(host) as channel
    ):
        call = start(channel, "unary_unary", wait_for_ready=True)
        assert await start(channel, "unary_unary").code() is grpc.StatusCode.UNAVAILABLE
    with pytest.raises(asyncio.CancelledError):
        await call
    with sync.Client(server.url) as threads:
        with (
            threads.services.channel("none")
            if is_named
            else grpc.insecure_channel(host) as blocking
        ):
            call = start(blocking, "unary_unary", wait_for_ready=True)
        assert call.code() is grpc.StatusCode.CANCELLED


async def test_a_restarted_instance_is_usable_once_it_is_listed(
    server: CoordinatorProcess, client: Client
) -> None:
    port = free_port()
    with sync.Client(server.url) as threads, threads.services.channel("restarted") as blocking:
        async with client.services.channel("restarted") as channel:
            channels: list[Any] = [blocking, channel]
            async with client.services.register("restarted", address="127.0.0.1", port=port):
                assert start(blocking, "unary_unary").code() is grpc.StatusCode.UNAVAILABLE
                assert await start(channel, "unary_unary").code() is grpc.StatusCode.UNAVAILABLE
            await until(
                lambda: not any(each._loan.picker.hosts() for each in channels), interval=0.005
            )
            with serving(port):
                async with client.services.register("restarted", address="127.0.0.1", port=port):
                    await until(
                        lambda: all(each._loan.picker.hosts() for each in channels), interval=0.005
                    )
                    assert start(blocking, "unary_unary").result() == b"x"
                    assert await start(channel, "unary_unary") == b"x"


@both_channels
def test_a_call_reports_its_state(server: CoordinatorProcess, is_named: bool) -> None:
    """It is active while it waits for an instance, until it is cancelled or fails."""

    def state(call: Any) -> tuple[bool, ...]:
        return call.is_active(), call.running(), call.done(), call.cancelled()

    host, ended = f"127.0.0.1:{free_port()}", threading.Event()
    with (
        sync.Client(server.url) as client,
        client.services.channel("none") if is_named else grpc.insecure_channel(host) as channel,
    ):
        failed = start(channel, "unary_unary")
        assert failed.exception().code() is grpc.StatusCode.UNAVAILABLE
        assert state(failed) == (False, False, True, False)
        assert not failed.add_callback(ended.set)
        endless = start(channel, "unary_unary", wait_for_ready=True)
        limited = start(channel, "unary_unary", wait_for_ready=True, timeout=3600)
        assert endless.time_remaining() is None
        assert 1800 < limited.time_remaining() <= 3600
        assert state(limited) == (True, True, False, False)
        assert limited.add_callback(ended.set)
        assert limited.cancel()
        assert ended.wait(30)
        assert state(limited) == (False, False, True, True)


async def test_a_channel_reports_changes_of_its_state(client: Client) -> None:
    port = free_port()
    async with (
        client.services.register("changing", address="127.0.0.1", port=port),
        client.services.channel("changing") as channel,
    ):
        with serving(port):
            await channel.wait_for_state_change(grpc.ChannelConnectivity.IDLE)
            assert channel.get_state() is grpc.ChannelConnectivity.READY
        await channel.wait_for_state_change(grpc.ChannelConnectivity.READY)
        assert channel.get_state() is not grpc.ChannelConnectivity.READY


def test_a_blocking_call_waits_for_any_instance_and_not_for_one(server: CoordinatorProcess) -> None:
    """The instance gets the rest of the timeout, but no ``wait_for_ready``."""
    sent: list[Any] = []

    class Noting(Passing):
        def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
            sent.append(details)
            return continuation(details, request)

    def connect(host: str) -> grpc.Channel:
        return grpc.intercept_channel(grpc.insecure_channel(host), Noting())

    port = free_port()
    with (
        sync.Client(server.url) as client,
        serving(port),
        client.services.register("noted", address="127.0.0.1", port=port),
        client.services.channel("noted", connect=connect) as channel,
    ):
        echo = channel.unary_unary("/Test/Echo", bytes, bytes)
        assert echo(b"x", timeout=3600, wait_for_ready=True) == b"x"
    [details] = sent
    assert details.wait_for_ready is False
    assert 1800 < details.timeout <= 3600


async def test_an_asynchronous_call_has_only_the_rest_of_its_timeout(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Finding an instance takes all but half a second here."""
    timeouts: list[float] = []
    clock = [0.0]

    class Answering(grpc.aio.UnaryUnaryClientInterceptor):
        async def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
            timeouts.append(details.timeout)
            return await continuation(details._replace(timeout=None), request)

    def connect(host: str) -> grpc.aio.Channel:
        return grpc.aio.insecure_channel(host, interceptors=[Answering()])

    async def connect_slowly(route: Any) -> Any:
        connected = await connect_next(route)
        clock[0] += 3599.5
        return connected

    port = free_port()
    async with (
        client.services.register("slow", address="127.0.0.1", port=port),
        client.services.channel("slow", connect=connect) as channel,
    ):
        assert isinstance(channel, _grpc_channels.ServiceChannel)
        connect_next = channel._connect_next
        monkeypatch.setattr(channel, "_connect_next", connect_slowly)
        monkeypatch.setattr(_grpc_channels, "now", lambda: clock[0])
        with serving(port):
            assert await start(channel, "unary_unary", timeout=3600) == b"x"
    assert timeouts == [0.5]
