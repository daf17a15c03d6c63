"""What a caller without a login, or a visitor, can make a member decode, keep and log."""

from __future__ import annotations

import contextlib
import gc
import gzip
import re
import tracemalloc
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from coordinator.api.admission.untrusted import (
    ANY_REQUEST_BYTES,
    LOGIN_BYTES,
    VISITOR_POSITIONS,
    VISITOR_READ_BYTES,
)
from coordinator.api.http import routes
from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v3.gateway import ROUTES
from coordinator.compat.etcd_v3.http2.grpc_stream import GrpcStream
from coordinator.compat.etcd_v3.messages import message_json
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from coordinator.server.websocket.connection import PACED_READ_BYTES
from coordinator.server.websocket.counting_decoder import CountingDecoder
from coordinator.server.websocket.named import NamedCodec
from coordinator.server.websocket.screening import IN_FLIGHT_MAX
from coordinator.state.keyspace.space import Space
from coordinator_sdk import Client, Password
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.cluster import Hello, Ping
from coordinator_sdk.protocol.codec import JSON, MSGPACK
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import Cancel, Put
from coordinator_sdk.protocol.search import NameSearch, SearchResult
from coordinator_sdk.protocol.topics import TopicList, TopicListResult, TopicPublish, TopicSubscribe
from tests.api.admission.visitors import MIB, bearer, outcome, publish_to_many, site
from tests.api.people import ROOT, ask
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.member import Running, few
from tests.support.named import named_socket
from tests.support.requests import body_of
from tests.support.users import PASSWORD, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium

PADDING = "x" * (few().request_bytes - 1024)
LARGE_VALUE = bytes(800_000)
"""Above every limit for untrusted callers, but within that of a shared log."""
REFUSALS = {"unauthenticated", "permission_denied", "request_too_large"}


@pytest.fixture
def decoded(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Record the size of everything that reaches the decoder of a front end."""
    sizes: list[int] = []

    def observe(owner: Any, name: str, position: int) -> None:
        decode = getattr(owner, name)

        def observed(*arguments: Any) -> Any:
            sizes.append(len(arguments[position]))
            return decode(*arguments)

        monkeypatch.setattr(owner, name, observed)

    observe(CountingDecoder, "decode_timed", 1)
    observe(NamedCodec, "decode_timed", 1)
    observe(routes, "decode_json", 0)
    observe(GrpcStream, "_parsed", 2)
    observe(message_json, "messages", 1)
    return sizes


@contextlib.contextmanager
def keeps_at_most(size: int) -> Iterator[None]:
    """Count cyclic garbage too, because a member seldom collects it."""
    was_collecting = gc.isenabled()
    gc.disable()
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[0] <= size
    finally:
        tracemalloc.stop()
        if was_collecting:
            gc.enable()


async def over_positional_sockets(member: Running, token: str, padding: str) -> None:
    for codec, encode in ((MSGPACK, msgspec.msgpack.encode), (JSON, msgspec.json.encode)):
        value = msgspec.Raw(encode(padding))
        async with member.web_socket(
            codec, greet=False, additional_headers=bearer(token)
        ) as socket:
            await socket.call(Hello())
            for operation in member.serving.params.kinds:
                message = encode((0, [(7, (operation, value))]))
                await socket.inner.send(message, text=not codec.binary)
                answer = await socket.item()
                assert isinstance(answer, Failure)
                assert answer.code in REFUSALS, operation


async def over_a_named_socket(member: Running, token: str, padding: str) -> None:
    params = msgspec.Raw(msgspec.json.encode({"key": padding}))
    async with named_socket(member.port, additional_headers=bearer(token)) as socket:
        await socket.ask("hello")
        for operation in member.serving.params.kinds:
            message = msgspec.json.encode({"id": 7, "op": operation, "params": params})
            await socket.inner.send(message, text=True)
            assert (await socket.next(7))["error"]["code"] in REFUSALS, operation


async def over_http(member: Running, token: str, padding: str) -> None:
    body = msgspec.json.encode({"key": padding})
    headers = [("content-type", "application/json"), *bearer(token)]
    for operation in member.serving.dispatcher.operations.values():
        if operation.route is not None and not operation.route.place.startswith("GET"):
            method, path = re.sub(r"\{.*?\}", "1", operation.route.place).split()
            answer = await member.request(method, f"/v1{path}", body, headers)
            assert answer.error["code"] in REFUSALS, path


async def over_the_gateway(member: Running, token: str, padding: str) -> None:
    body = msgspec.json.encode({"key": padding})
    for route in ROUTES:
        answer = await member.request("POST", f"/v3/{route}", body, bearer(token))
        assert "error" in answer.json, route
        url = f"ws://127.0.0.1:{member.port}/v3/{route}"
        async with connect(url, additional_headers=bearer(token)) as socket:
            with contextlib.suppress(ConnectionClosed):  # A wrong token is refused at once.
                await socket.send(body)
            assert "error" in msgspec.json.decode(await socket.recv()), route


async def over_grpc(member: Running, token: str, padding: str) -> None:
    packed = gzip.compress(padding.encode())
    for path in METHODS:
        async with connected(member.port) as grpc:
            compressed = grpc.open(path, ("grpc-encoding", "gzip"), *bearer(token))
            message = b"\1" + len(packed).to_bytes(4, "big") + packed
            grpc.send(frames.DATA, frames.END_STREAM, compressed, message)
            plain = grpc.open(path, *bearer(token))
            # The announced length is enough for a refusal.
            grpc.send(frames.DATA, 0, plain, len(padding).to_bytes(5, "big"))
            for stream in (compressed, plain):
                with pytest.raises(Refused) as refused:
                    await anext(grpc.payloads(stream))
                assert refused.value.code > 0, path


@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    "send_all",
    [over_positional_sockets, over_a_named_socket, over_http, over_the_gateway, over_grpc],
)
@pytest.mark.threat("resource-exhaustion-without-a-login")
@pytest.mark.threat("resource-exhaustion-by-visitors")
async def test_the_largest_request_of_each_operation_is_not_decoded_kept_or_logged(
    tmp_path: Path, decoded: list[int], send_all: Callable[[Running, str, str], Awaitable[None]]
) -> None:
    async with site(tmp_path, greeting_s=600, ping_s=600, silence_s=1200) as server:
        member, visitor = server.member, await server.token("al")
        index = await member.quiet_index()
        if send_all in (over_http, over_the_gateway, over_grpc):
            # This pass also builds the routes and services, which stay in memory.
            await send_all(member, "wrong", PADDING[: LOGIN_BYTES + 1])
        with keeps_at_most(8 * MIB):
            for token in ("", visitor):
                await send_all(member, token, PADDING)
            await until(lambda: not member.serving.quotas.untrusted_buffers.total)
        assert max(decoded) <= ANY_REQUEST_BYTES
        assert await member.quiet_index() == index


@pytest.mark.threat("resource-exhaustion-without-a-login")
async def test_no_small_request_reaches_the_log(tmp_path: Path) -> None:
    async with site(tmp_path, greeting_s=600, ping_s=600, silence_s=1200) as server:
        member, visitor = server.member, await server.token("al")
        index = await member.quiet_index()
        async with member.web_socket(greet=False) as socket:
            for kind in member.serving.dispatcher.operations:
                assert isinstance(await socket.call(body_of(kind)), Failure)
        body = {"action": "ACTIVATE", "alarm": "NOSPACE", "key": "YQ==", "name": "YQ==", "TTL": 9}
        for token in ("", visitor):
            for route in ROUTES.keys() - {"watch"}:
                await member.request("POST", f"/v3/{route}", body, bearer(token))
        assert await member.quiet_index() == index


@pytest.mark.parametrize("is_one_message", [True, False])
async def test_a_large_request_may_follow_a_login(tmp_path: Path, is_one_message: bool) -> None:
    requests = Login("root", PASSWORD), Hello(), Put(b"k", LARGE_VALUE)
    async with guarded(tmp_path) as server, server.member.web_socket(greet=False) as socket:
        for message in [requests] if is_one_message else zip(requests):
            await socket.send(*message)
        assert {type(each) for each in (await socket.answers([1, 2, 3])).values()} == {Result}


async def test_a_client_repeats_a_large_request_after_its_login_has_ended(tmp_path: Path) -> None:
    async with (
        guarded(tmp_path) as server,
        Client(server.member.url, auth=Password("root", PASSWORD)) as client,
    ):
        await client.kv.put("k", "small")
        (connection,) = server.member.serving.websockets
        connection.identify = None
        connection.set_caller(Caller(origin=connection.caller.origin))
        await client.kv.put("k", LARGE_VALUE)
        assert connection.caller.actor == "root"


def resuming(user: str, count: int) -> TopicSubscribe:
    after = {f"users.{user}.{number:036}": 1 for number in range(count)}
    return TopicSubscribe("default", f"users.{user}", after=after)


async def test_a_page_may_send_thousands_of_positions(tmp_path: Path) -> None:
    async with site(tmp_path) as server, server.socket("al") as socket:
        headers = bearer(await server.token("al"))
        async with named_socket(server.member.port, additional_headers=headers) as named:
            for count, limit in (
                (VISITOR_POSITIONS, None),
                (VISITOR_POSITIONS + 1000, VISITOR_POSITIONS),
                (VISITOR_POSITIONS * 2, VISITOR_READ_BYTES),
            ):
                request = resuming("al", count)
                assert getattr(await outcome(socket, request), "details", {}).get("limit") == limit
                params = {"pattern": request.pattern, "after": request.after}
                answer = await named.ask("topics.subscribe", params)
                assert ("error" in answer) == bool(limit)


@pytest.mark.parametrize("positions", [0, 300])
@pytest.mark.threat("resource-exhaustion-by-visitors")
async def test_streams_are_limited_in_bytes(tmp_path: Path, positions: int) -> None:
    limits = {"visitor_stream_bytes_per_user": MIB, "visitor_stream_bytes": 3 * MIB // 2}
    async with site(tmp_path, **limits) as server:
        async with server.socket("al") as al, server.socket("bo") as bo:
            with keeps_at_most(2 * MIB):
                for socket, user, limit in zip((al, bo), ("al", "bo"), limits, strict=True):
                    request = resuming(user, positions)
                    for _ in range(1000):
                        if isinstance(answer := await outcome(socket, request), Failure):
                            break
                    assert isinstance(answer, Failure)
                    assert answer.details["limit"] == limit
            await outcome(bo, Cancel(3))
            assert isinstance(await outcome(bo, request), Result)
            async with server.socket() as root:
                assert isinstance(await outcome(root, resuming("al", 10_000)), Result)
        await until(lambda: not server.member.serving.quotas.stream_memory.total)


async def test_the_topics_that_a_wildcard_replays_are_charged(tmp_path: Path) -> None:
    async with (
        site(tmp_path, visitor_stream_bytes_per_user=100_000) as server,
        server.socket("al") as socket,
    ):
        await publish_to_many(server.member, "al", 200)
        await outcome(socket, TopicSubscribe("default", "users.al.>", start="earliest", credit=1))
        while not isinstance(item := await socket.item(), Failure):
            pass
        assert item.details["limit"] == "visitor_stream_bytes_per_user"
        assert "session:open" in item.message
        assert server.member.serving.quotas.stream_memory.total == 0


@pytest.mark.threat("resource-exhaustion-by-visitors")
@pytest.mark.parametrize("limit", ["visitor_buffer_bytes", "visitor_buffer_bytes_per_user"])
async def test_too_much_output_closes_only_that_visitors_connection(
    tmp_path: Path, limit: str
) -> None:
    """The output comes from a source that does not wait for room."""
    async with site(tmp_path, **{limit: MIB}) as server, server.socket("bo") as other:
        async with server.socket("al") as socket:
            connection = list(server.member.serving.websockets)[-1]
            for _ in range(100):  # The client cannot read during this loop.
                connection.deliver([1], 0, msgspec.msgpack.encode(bytes(200_000)))
                assert server.member.serving.quotas.untrusted_buffers.total <= MIB
            await socket.closed()
            assert connection.is_closed
        assert isinstance(await outcome(other, Ping()), Result)


async def test_partial_requests_do_not_use_the_memory_of_services(tmp_path: Path) -> None:
    async with (
        guarded(tmp_path) as server,
        server.member.web_socket(greet=False) as socket,
        server.member.raw() as raw,
    ):
        serving = server.member.serving
        socket.inner.transport.write(b"\x82\xff" + MIB.to_bytes(8, "big") + bytes(100_000))
        raw.send(b"POST /v3/kv/put HTTP/1.1\r\nhost: localhost\r\ncontent-length: 200000\r\n\r\n")
        raw.send(bytes(100_000))
        await until(lambda: serving.quotas.untrusted_buffers.total >= 200_000)
        assert serving.partial_requests.held_bytes == 0
        socket.inner.transport.abort()


async def test_listings_scan_only_a_visitors_topics(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scanned: list[bytes] = []
    live_chunks = Space.live_chunks

    def observed(*arguments: Any) -> Iterator[list[bytes]]:
        for keys in live_chunks(*arguments):
            scanned.extend(keys)
            yield keys

    async with site(tmp_path) as server, server.socket("al") as socket:
        await ask(server.member, ROOT, TopicPublish("default", "users.al", b""))
        await publish_to_many(server.member, "al", 2)
        revision = server.member.node.revision
        await publish_to_many(server.member, "alice", 20)
        monkeypatch.setattr(Space, "live_chunks", observed)
        own = ["users.al", "users.al.0", "users.al.1"]
        for request, wanted in (
            (TopicList("default"), own),
            (TopicList("default", revision=revision), own),
            (TopicList("default", page=own[0], limit=1), own[1:2]),
        ):
            topics = (await socket.call(request, TopicListResult)).topics
            assert [(each.topic, each.last_sequence) for each in topics] == [(t, 1) for t in wanted]
        found = await socket.call(NameSearch(namespace="default", text="users"), SearchResult)
        assert [each.name for each in msgspec.structs.astuple(found)[0]] == own
        assert scanned
        assert not [key for key in scanned if b"alice" in key]


async def test_subscriptions_that_have_failed_keep_no_memory(tmp_path: Path) -> None:
    after = resuming("al", 200).after
    request = TopicSubscribe("default", "users.al.>", start="earliest", after=after, credit=1)
    async with (
        site(tmp_path, visitor_stream_bytes_per_user=100_000) as server,
        server.socket("al") as socket,
    ):
        await publish_to_many(server.member, "al", 100)
        with keeps_at_most(MIB):
            for _ in range(40):
                assert isinstance(await outcome(socket, request), Result)
                while not isinstance(await socket.item(), Failure):
                    pass


@pytest.mark.parametrize(
    ("body", "started"),
    [(TopicSubscribe("default", "users.al"), 100), (TopicList("default"), IN_FLIGHT_MAX)],
)
async def test_only_subscriptions_all_share_one_round_trip_to_the_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, body: Any, started: int
) -> None:
    reads: list[object] = []
    async with site(tmp_path) as server, server.socket("al") as socket:
        node = server.member.node
        (connection,) = server.member.serving.websockets
        with monkeypatch.context() as patch:
            patch.setattr(type(node), "read", lambda _, done, **options: reads.append(done))
            await socket.send(*[body] * 100)
            await until(lambda: len(reads) >= started)
            await node.untrusted_turns.wait("user al", 0)
            assert connection.in_flight == started
        connection.transport.abort()


async def test_a_large_message_is_read_in_turns(tmp_path: Path) -> None:
    async with guarded(tmp_path) as server, server.member.web_socket(greet=False):
        (connection,) = server.member.serving.websockets
        connection.data_received(b"\x82\xff" + MIB.to_bytes(8, "big") + bytes(PACED_READ_BYTES))
        assert not connection.transport.is_reading()
        await until(connection.transport.is_reading)
        connection.transport.abort()
