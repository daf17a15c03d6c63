"""No request leaves a reference cycle in a member, however it ends.

A member seldom collects objects that have lived for some seconds, so it has to free them at once.
The requests come from the tables of operations, routes and etcd's methods.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket as sockets
import ssl
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import uvloop
from google.protobuf.json_format import MessageToDict, MessageToJson
from websockets.exceptions import ConnectionClosed

from coordinator.api.http.lazy_routes import lazy_endpoints
from coordinator.api.http.targets import path_names
from coordinator.api.route import StreamPosition
from coordinator.compat.etcd_v3.gateway import ROUTES
from coordinator.domains.services.dialing import Dialer
from coordinator.net import lookups
from coordinator.net.grpc.classes import METHODS
from coordinator.server.http.adapter import CLOSE_GRACE_SECONDS
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from tests.compat.etcd_v3 import client as grpc
from tests.leaks.batches import new_name
from tests.leaks.connection import connected
from tests.leaks.cycles import CYCLES, NOT_REPEATED, OBSERVERS, Round
from tests.leaks.front_ends import (
    POLL_SECONDS,
    STRANGER,
    Http,
    Named,
    Positional,
    Target,
    http_request,
    params_of,
)
from tests.leaks.garbage import assert_no_garbage
from tests.leaks.member import DAY_MS, production_member, table_of
from tests.support import production
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

PATIENCE_SECONDS = 0.25
"""How long a client waits for an answer that may never come, before it hangs up."""
DISABLE = "/etcdserverpb.Auth/AuthDisable"
WAITING_METHODS = ("/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign")


async def _new_round(target: Target, connection: Any = None) -> Round:
    """Return a round with a new name and a new session."""
    member, connection = target.member, connection or target.connection
    round = Round(member.url, connection, table_of(member), asyncio.Lock(), new_name(), {})
    opened = await round.do("sessions.open", ttl_ms=DAY_MS, application="garbage")
    round.facts["session"] = opened.session
    return round


async def operations(kind: type[Positional], target: Target) -> None:
    """Perform every operation through one front end."""
    front_end = kind(target)
    async with front_end.stack:
        await front_end.start()
        for cycle in CYCLES:
            round = await _new_round(target, front_end)
            await cycle(round)
            await round.end()


async def waits(target: Target) -> None:
    """End each waiting route by its timeout, a disconnect, its session's end, and success."""
    for kind, operation in target.member.app.state.dispatcher.operations.items():
        if operation.route is not None and operation.route.waiting is not None:
            for ending in ("timeout", "disconnect", "session", "success"):
                place = f"{operation.route.place}/wait"
                await _wait(target, kind.__struct_config__.tag, place, ending)


async def _wait(target: Target, tag: str, place: str, ending: str) -> None:
    holder, waiter = await _new_round(target), await _new_round(target)
    fields = {"limit": 1} if "limit" in holder.kinds[tag].__struct_fields__ else {}
    await holder.do("consumers.set", pattern=holder.name)
    await holder.do(tag, **fields)
    params = params_of(holder.request(tag, session=waiter.facts["session"], **fields))
    params["timeout_ms"] = 20 if ending == "timeout" else DAY_MS
    async with target.http() as raw:
        raw.send(http_request(place, params, target.token))
        if ending != "timeout":
            responses = target.member.app.state.serving.http_streams
            await until(
                lambda: any(response.streams for response in responses), interval=POLL_SECONDS
            )
        if ending == "session":
            await waiter.do("sessions.close")
        elif ending == "success":
            await holder.do("topics.publish", payload=b"x")
            await holder.do("sessions.close")
        if ending != "disconnect":
            assert (await raw.answer()).status == 200 or ending != "success"
    await until(lambda: not target.streams, interval=POLL_SECONDS)


async def routes(target: Target) -> None:
    """Call every route without a body, also those written by hand, and send broken requests."""
    skipped = {tag.replace(".", "_") for tag in NOT_REPEATED} | {"auth_logout"}
    name = new_name()
    for route in target.member.app.routes:
        params = dict.fromkeys(path_names(route.path), name)
        if route.include_in_schema and route.endpoint.route.operation_id not in skipped:
            data = http_request(
                f"{min(route.methods)} {route.path}", params, target.token, prefix=""
            )
            async with target.http() as raw:
                raw.send(data)
                await raw.answer()
    good = http_request("POST /sessions", {"ttl_ms": 1000}, target.token)
    for data in (
        http_request("GET /nothing", {}, target.token),
        http_request("PATCH /locks", {}, target.token),
        http_request("GET /locks", {}, "wrong"),
        http_request("GET /locks", {}, target.token, header="x: y\r\n" * 1000),
        http_request("POST /sessions", {"ttl_ms": "wrong"}, target.token),
        good.replace(b"content-length: ", b"content-length: 99999999"),
        good[:-1] + b"]",
        b"no HTTP\r\n\r\n",
    ):
        async with target.http() as raw:
            raw.send(data)
            assert (await raw.answer()).status >= 400
    for part in (b"", good[:20], good[:-1]):
        async with target.http() as raw:
            raw.send(part)
            await asyncio.sleep(0)
    for subprotocol in (MSGPACK.name, SUBPROTOCOL_NAMED):
        async with target.socket("/v1/ws", subprotocol) as socket:
            await socket.send(b"\xc1" if subprotocol == MSGPACK.name else "[1, {")
            with contextlib.suppress(ConnectionClosed):
                await socket.recv()
    for upgrade in (b"", b"Upgrade: websocket\r\nConnection: Upgrade\r\n"):
        async with target.http() as raw:
            raw.send(b"GET /v1/ws HTTP/1.1\r\nhost: 127.0.0.1\r\n%b\r\n" % upgrade)
            await raw.answer()
    reader, writer = await asyncio.open_connection("127.0.0.1", target.port)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")  # Without TLS.
    with contextlib.suppress(ConnectionError):
        await reader.read()
    writer.close()
    _, writer = await asyncio.open_connection("127.0.0.1", target.port)
    writer.write(b"\x16\x03\x01\x02\x00")  # The beginning of a TLS handshake.
    writer.close()
    distrusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with pytest.raises(ssl.SSLCertVerificationError):
        await asyncio.open_connection("127.0.0.1", target.port, ssl=distrusting)


async def logins(target: Target) -> None:
    """Log in with wrong passwords on each front end, and lose a permission while streaming."""
    async with connected(target.member.url) as connection:
        with pytest.raises(CoordinatorError):
            await connection.call(Login(new_name(), "wrong"))
    for place, field in (("/v1/auth/login", "user"), ("/v3/auth/authenticate", "name")):
        params = {field: new_name(), "password": "wrong"}
        data = http_request(f"POST {place}", params, "", prefix="")
        async with target.http() as leaving, target.http() as raw:
            leaving.send(data)
            raw.send(data)
            leaving.writer.close()
            assert (await raw.answer()).status >= 400
    message = METHODS["/etcdserverpb.Auth/Authenticate"].request(name=new_name(), password="wrong")
    await _over_grpc(target, "/etcdserverpb.Auth/Authenticate", message, "")
    token = (await target.connection.log_in()).token
    async with target.http() as stream, target.http() as raw:
        stream.send(http_request("GET /watch", {"key": "key"}, token))
        assert (await stream.answer()).status == 200
        raw.send(http_request("POST /auth/logout", {}, token))
        await stream.reader.readuntil(b"event: error")
    await target.connection.log_in()


def _may_wait(path: str) -> bool:
    return METHODS[path].server_streams or path in WAITING_METHODS


async def _over_grpc(target: Target, path: str, message: Any, token: str) -> None:
    async with grpc.connected(target.port, ssl=production.client_context()) as connection:
        stream = connection.open(path, ("token", token))
        connection.write(stream, message, last=not METHODS[path].client_streams)
        with contextlib.suppress(grpc.Refused, StopAsyncIteration):
            await anext(connection.payloads(stream))


async def _over_gateway(target: Target, path: str, message: Any, token: str) -> None:
    params = MessageToDict(message, preserving_proto_field_name=True)
    for route in [route for route, served in ROUTES.items() if served == path][:1]:
        for header in ("grpc-timeout: 20m\r\n", "") if _may_wait(path) else ("",):
            async with target.http() as raw:
                raw.send(http_request(f"POST /{route}", params, token, prefix="/v3", header=header))
                await raw.answer()


async def _over_gateway_socket(target: Target, path: str, message: Any, token: str) -> None:
    for route in [route for route, served in ROUTES.items() if served == path][:1]:
        async with target.socket(f"/v3/{route}", "Bearer", token) as socket:
            await socket.send(MessageToJson(message, preserving_proto_field_name=True))
            await socket.recv()


def _message(path: str, name: str, lease: int) -> Any:
    """Build a request for one of etcd's methods, with all the fields that these values fit."""
    kind = METHODS[path].request
    values = {"key": name.encode(), "ID": lease, "lease": lease, "TTL": 1000, "role": name}
    values |= {"name": name if "/etcdserverpb.Auth/" in path else name.encode(), "user": name}
    values["create_request"] = {"key": name.encode()}
    fields = kind.DESCRIPTOR.fields_by_name
    return kind(**{field: value for field, value in values.items() if field in fields})


async def etcd(call: Callable[[Target, str, Any, str], Awaitable[None]], target: Target) -> None:
    """Call each of etcd's methods with and without permission, and hang up on those that wait."""

    async def attempt(path: str, name: str, token: str) -> None:
        lease = (await setup.do("leases.grant", ttl_ms=DAY_MS)).lease
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE_SECONDS if _may_wait(path) else None):
                await call(target, path, _message(path, name, lease), token)

    setup = await _new_round(target)
    for path in METHODS:
        if call is _over_grpc or _may_wait(path):  # All front ends refuse in the same services.
            await attempt(path, setup.name, target.stranger_token)
        if path != DISABLE:
            await attempt(path, setup.name, target.token)
    for path in WAITING_METHODS:
        await attempt(path, setup.name, target.token)
    await attempt("/etcdserverpb.Watch/Watch", setup.name, "wrong")


WORK: dict[str, Callable[[Target], Awaitable[None]]] = {
    "websocket": partial(operations, Positional),
    "named": partial(operations, Named),
    "http": partial(operations, Http),
    "waits": waits,
    "routes": routes,
    "logins": logins,
    "grpc": partial(etcd, _over_grpc),
    "gateway": partial(etcd, _over_gateway),
    "gateway-socket": partial(etcd, _over_gateway_socket),
}
QUICK = ("waits", "logins", "gateway")
"""The others run only at night."""


async def _check(folder: Path, work: Callable[[Target], Awaitable[None]]) -> None:
    async def run() -> None:
        async with connected(member.url) as connection:
            for request in OBSERVERS:
                await connection.open(request)
            stranger_token = (await connection.call(STRANGER)).token
            token = (await connection.log_in()).token
            await work(Target(member, connection, token, stranger_token))
        await until(
            lambda: not member.app.state.serving.connection_slots.connections, interval=POLL_SECONDS
        )
        await asyncio.sleep(CLOSE_GRACE_SECONDS)  # Timers fire in order: the sockets' come first.

    async with production_member(folder) as member:
        async with connected(member.url) as first:
            await first.call(table_of(member)["users.add"](STRANGER.user, STRANGER.password))
        if work in (WORK["http"], WORK["routes"]):  # Building a route leaves garbage, once.
            assert all(endpoint.route for endpoint in lazy_endpoints(member.app.routes))
        await assert_no_garbage(run)


@pytest.mark.parametrize(
    "work",
    [pytest.param(name, marks=[] if name in QUICK else pytest.mark.nightly) for name in WORK],
)
def test_requests_leave_no_garbage(tmp_path: Path, work: str) -> None:
    uvloop.run(_check(tmp_path, WORK[work]))  # The member's loop; asyncio's transports are cycles.


def test_refused_connections_leave_no_garbage() -> None:
    """A member dials a dead peer or instance again and again."""

    async def work() -> None:
        networks: Any = SimpleNamespace(refusal=lambda address: "")
        with sockets.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            address, port = unused.getsockname()
            instance: Any = SimpleNamespace(address=address, port=port, probe="tcp")
            assert await Dialer(networks).ask(instance)
            with contextlib.suppress(ConnectionRefusedError):
                await lookups.connect_in_order(asyncio.open_connection, [(address, port)], None, "")

    uvloop.run(assert_no_garbage(work))


async def test_a_cycle_is_reported() -> None:
    async def work() -> None:
        position = StreamPosition(None)
        position.body = position

    with pytest.raises(AssertionError, match="StreamPosition"):
        await assert_no_garbage(work)
