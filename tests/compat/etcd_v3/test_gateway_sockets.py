"""The gateway's streams over WebSockets."""

from __future__ import annotations

import asyncio
import base64
import json
from pathlib import Path
from typing import Any

import pytest
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosedError, InvalidStatus

from coordinator.compat.etcd_v3 import gateway_call
from coordinator.compat.etcd_v3.calls import CallHandler
from coordinator.compat.etcd_v3.gateway import Gateway
from coordinator.compat.etcd_v3.gateway_call import GatewayCall
from coordinator.compat.etcd_v3.server import services
from coordinator.operations.maintenance import Backups
from coordinator_sdk.errors import Exhausted, Stopping
from tests.compat.etcd_v3.client import Grpc, connected
from tests.support.member import Running, few, running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

PUT = "/etcdserverpb.KV/Put"


def opened(member: Running, route: str, **options: Any) -> connect:
    """Open a WebSocket at a route of the gateway."""
    return connect(f"ws://127.0.0.1:{member.port}/v3/{route}", proxy=None, **options)


async def send(socket: ClientConnection, **message: Any) -> None:
    """Send a message."""
    await socket.send(json.dumps(message))


async def receive(socket: ClientConnection) -> Any:
    """Give the next result."""
    answer = json.loads(await socket.recv())
    return answer["result"]


async def test_many_watches_on_a_socket(member: Running, grpc: Grpc) -> None:
    """Watches are created and cancelled on one socket while it delivers events; nothing leaks."""
    before = len(member.node.hub)
    async with opened(member, "watch") as socket:
        for key in (b"ws/a", b"ws/b"):
            await send(socket, create_request={"key": base64.b64encode(key).decode()})
            assert (await receive(socket))["created"] is True
        await grpc.call(PUT, key=b"ws/b", value=b"1")
        notification = await receive(socket)
        assert (notification["watch_id"], notification["events"][0]["kv"]["value"]) == ("1", "MQ==")
        await send(socket, cancel_request={"watch_id": "1"})
        assert (await receive(socket))["canceled"] is True
        await grpc.call(PUT, key=b"ws/b", value=b"2")
        await grpc.call(PUT, key=b"ws/a", value=b"3")
        assert (await receive(socket))["events"][0]["kv"]["value"] == "Mw=="
        assert len(member.serving.http_streams) == 1
    await until(lambda: not member.serving.http_streams and len(member.node.hub) == before)


async def test_a_lease_is_renewed_over_a_socket(member: Running, grpc: Grpc) -> None:
    """Each renewal is answered; an invalid message ends the call with the reason."""
    lease = (await grpc.call("/etcdserverpb.Lease/LeaseGrant", TTL=60)).ID
    async with opened(member, "lease/keepalive") as socket:
        for _ in range(3):
            await send(socket, ID=str(lease))
            answer = await receive(socket)
            assert (answer["ID"], answer["TTL"]) == (str(lease), "60")
        await socket.send("nonsense")
        error = json.loads(await socket.recv())["error"]
        assert (error["code"], error["grpc_code"]) == (3, 3)
        assert "invalid JSON" in error["message"]
        with pytest.raises(Exception, match="1000"):
            await socket.recv()


async def test_bytes_that_are_not_text_get_an_error(
    member: Running, caplog: pytest.LogCaptureFixture
) -> None:
    """Bytes that are not text get an error, as over HTTP, and leave nothing in the member's log."""
    async with opened(member, "watch") as socket:
        await socket.send([b"\xff", b"\xfe"], text=True)
        assert "invalid JSON" in json.loads(await socket.recv())["error"]
    assert not caplog.records


@pytest.mark.medium
async def test_a_unary_call_answers_once_and_closes(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A unary call has one response, then the socket closes. Large changes count as in flight."""
    counted: list[int] = []
    take = member.serving.large_change_budget.take

    def count(size: int, *more: Any) -> None:
        counted.append(size)
        take(size, *more)

    monkeypatch.setattr(member.serving.large_change_budget, "take", count)
    async with opened(member, "kv/put") as socket:
        await send(socket, key="YQ==", value="MQ==")
        assert "revision" in json.loads(await socket.recv())["header"]
        await socket.wait_closed()
        assert socket.close_code == 1000
    async with opened(member, "kv/put") as socket:
        await send(socket, key="YQ==", value="MTEx" * 110_000)
        assert "revision" in json.loads(await socket.recv())["header"]
    assert [size > 400_000 for size in counted] == [True]
    assert member.serving.large_change_budget.held_bytes == 0
    async with opened(member, "kv/put") as socket:
        await send(socket)
        assert json.loads(await socket.recv())["code"] == 3


async def test_blank_messages_do_not_use_the_change_budget(member: Running) -> None:
    """Large messages without a request in them leave the budget of large changes as it was."""
    async with opened(member, "kv/put") as socket:
        for _ in range(2):
            await socket.send(" " * 400_000)
        await send(socket, key="YQ==", value="MQ==")
        assert "revision" in json.loads(await socket.recv())["header"]
    assert member.serving.large_change_budget.held_bytes == 0


class Scripted:
    """A client's side of a socket, below the protocol: what it says is there at once.

    Attributes:
        taken: How much of it the server has taken.
        received: The answers that the client has read.
        is_sent_to: Set once the server has something for it.
        reads: Whether it reads.
    """

    def __init__(self, *messages: dict[str, Any]) -> None:
        self.messages = messages
        self.taken = 0
        self.received: list[Any] = []
        self.is_sent_to, self.reads = asyncio.Event(), asyncio.Event()

    async def converse(self, member: Running, route: str) -> None:
        """Have the gateway serve it."""
        gateway = Gateway(member.serving, services(member.serving, Backups(member.node)))
        scope = {"type": "websocket", "path": f"/v3/{route}", "subprotocols": []}
        place = {"client": ("127.0.0.1", 1), "headers": [(b"host", b"127.0.0.1")]}
        await gateway(scope | place, self.receive, self.send)

    async def receive(self) -> Any:
        """Give the server the next message."""
        self.taken += 1
        if self.taken == 1:
            return {"type": "websocket.connect"}
        if self.taken <= len(self.messages) + 1:
            return {"type": "websocket.receive", "text": json.dumps(self.messages[self.taken - 2])}
        return await asyncio.Event().wait()

    async def send(self, event: Any) -> None:
        """Take what the server sends, as soon as the client reads."""
        if event["type"] == "websocket.send":
            self.is_sent_to.set()
            await self.reads.wait()
            self.received.append(json.loads(event["text"]))


async def test_a_refused_call_does_nothing(
    member: Running, grpc: Grpc, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Messages that a client sends before it learns of the rejection are not executed."""

    def refuse(*call: Any) -> None:
        raise Exhausted("too many streams", limit="http_streams")

    monkeypatch.setattr(member.serving, "admit_stream", refuse)
    client = Scripted({"key": "cmVmdXNlZA==", "value": "MQ=="})
    client.reads.set()
    await client.converse(member, "kv/put")
    assert [answer["code"] for answer in client.received] == [8]
    await grpc.call(PUT, key=b"later")
    assert not (await grpc.call("/etcdserverpb.KV/Range", key=b"refused")).kvs


@pytest.mark.medium
async def test_a_client_that_never_reads_is_paused(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Unread responses do not pile up: the client's next messages wait until it reads."""
    monkeypatch.setattr(gateway_call, "UNREAD_BYTES", 1000)
    client = Scripted(*[{"create_request": {"start_revision": "-1"}}] * 500)
    serving = asyncio.ensure_future(client.converse(member, "watch"))
    await client.is_sent_to.wait()
    assert client.taken < 50
    client.reads.set()
    await until(lambda: len(client.received) == 500)
    serving.cancel()


async def test_many_messages_take_turns_with_others(member: Running) -> None:
    """Other clients are served however many messages one client sends and receives at once."""

    class Echo(CallHandler):
        def received(self, message: Any) -> None:
            call.send(b"")

    served = services(member.serving, Backups(member.node))["/etcdserverpb.Lease/LeaseKeepAlive"]
    call = GatewayCall(member.serving, served)
    call.handler = Echo()
    sending = asyncio.ensure_future(call.feed([served.method.request()] * 1000))
    await asyncio.sleep(0)
    assert len(call.payloads) == 100
    await sending
    assert len(call.payloads) == 1000

    async def receive_all() -> None:
        while call.payloads:
            await call.next_payload()

    receiving = asyncio.ensure_future(receive_all())
    await asyncio.sleep(0)
    assert 900 <= len(call.payloads) < 1000
    await receiving
    call.close()


@pytest.mark.medium
async def test_opening_a_socket_checks_origin_path_and_token(tmp_path: Path) -> None:
    """Other origins and unknown paths are rejected. A browser sends its token as a subprotocol, a
    program in a header; without permission it gets an error instead of events."""
    origin = "https://app.example"
    async with running(tmp_path, allowed_origins=(origin,), password_cost=10) as member:
        for path, headers, status in (
            ("watch", {"origin": "https://evil.example"}, 403),
            ("nothing", {}, 404),
        ):
            with pytest.raises(InvalidStatus) as refused:
                await opened(member, path, additional_headers=headers)
            assert refused.value.response.status_code == status
        async with connected(member.port) as grpc:
            auth = "/etcdserverpb.Auth/"
            await grpc.call(f"{auth}UserAdd", name="root", password="pw")
            await grpc.call(f"{auth}UserGrantRole", user="root", role="root")
            await grpc.call(f"{auth}AuthEnable")
            answer = await grpc.call(f"{auth}Authenticate", name="root", password="pw")
        create = {"key": "YQ=="}
        page = {"subprotocols": ["Bearer", answer.token], "origin": origin}
        program = {"additional_headers": {"authorization": answer.token}}
        for options in (page, program):
            async with opened(member, "watch", **options) as socket:
                await send(socket, create_request=create)
                assert "canceled" not in await receive(socket)
        async with opened(member, "watch") as socket:
            await send(socket, create_request=create)
            assert (await receive(socket))["canceled"] is True


@pytest.mark.medium
async def test_limits_hold_for_sockets(tmp_path: Path) -> None:
    """An oversized or never-ending message closes the connection; a stopping server notifies the
    client."""
    async with running(tmp_path, limits=few(request_bytes=5000)) as member:
        async with opened(member, "watch") as socket:
            await socket.send("x" * (member.serving.limits.text_bytes + 1))
            with pytest.raises(ConnectionClosedError, match="1009"):
                await socket.recv()
        async with opened(member, "watch") as socket:
            slots = member.serving.connection_slots
            await socket.send(["{", " " * 1000], text=True)
            assert slots.connections == 1
        await until(
            lambda: not slots.connections and not member.serving.partial_requests.held_bytes
        )
        async with opened(member, "watch") as socket:
            await send(socket, create_request={"key": "YQ=="})
            await receive(socket)
            await (await socket.ping())
            assert not member.serving.partial_requests.held_bytes
            member.server.stop()
            async with asyncio.timeout(10):
                await socket.wait_closed()


async def test_an_abandoned_call_is_counted_once(member: Running) -> None:
    """A call whose client is gone counts as cancelled, and not again when it is answered."""
    served = services(member.serving, Backups(member.node))[PUT]
    call = GatewayCall(member.serving, served)
    call.close()
    call.reply(b"")
    assert [(labels[-1][1], count) for labels, count in served.metrics.handled()] == [
        ("Canceled", 1)
    ]


@pytest.mark.parametrize("is_stopping", [False, True])
async def test_an_interrupted_write_has_an_unknown_outcome(
    member: Running, is_stopping: bool
) -> None:
    """A proposed write is still applied after its member has ended the call."""
    served = services(member.serving, Backups(member.node))[PUT]
    call = GatewayCall(member.serving, served)
    await call.begin({"headers": [(b"grpc-metadata-hasleader", b"true")]}, b"")
    revision = member.node.revision
    call.ask(served.method.request(key=b"ws/interrupted"))
    if is_stopping:
        call.stop(Stopping("the member is shutting down"))
    else:
        call.report_no_leader(1000)
    await until(lambda: member.node.revision > revision)
    assert str(call.error) == "etcdserver: request timed out"
    call.close()
