"""The JSON gateway: etcd's calls as ``POST /v3/...`` with JSON bodies.

This is an ASGI application, so uvicorn has already parsed the request and applied the HTTP limits.

As in etcd, unknown fields and ``Content-Type`` are ignored, and ``Grpc-Timeout`` sets the deadline.
Bytes are base64-encoded, 64-bit integers are returned as strings, and zero-valued fields are
omitted. In requests, integers can also be numbers, and enum values can be names or numbers. An
error has the fields ``error``, ``message`` and ``code``. A streaming call returns one object with a
``result`` per line, and its request body can contain a sequence of messages.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from starlette.requests import ClientDisconnect, Request

from coordinator.api.http.bodies import admitted_body, discard_body
from coordinator.api.http.credentials import CHALLENGE, origin_of
from coordinator.api.http.waiting import until_hang_up
from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.compat.etcd_v3.gateway_call import GatewayCall, http_status
from coordinator.compat.etcd_v3.gateway_sockets import serve_socket
from coordinator.compat.etcd_v3.http2.headers import parse_timeout
from coordinator.compat.etcd_v3.messages import message_json
from coordinator.net.grpc.codes import Code
from coordinator_sdk.errors import Unauthenticated

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from starlette.types import Receive, Scope, Send

    from coordinator.compat.etcd_v3.calls import Served
    from coordinator.net.grpc.classes import Message
    from coordinator.server.serving import Serving

_Header = tuple[bytes, bytes]
_JSON: Final = (b"content-type", b"application/json")
_TEXT: Final = (b"content-type", b"text/plain; charset=utf-8")
_NO_STORE: Final = (b"cache-control", b"no-store")

PREFIXES: Final = ("/v3", "/v3beta")
_SERVICES: Final = {
    "etcdserverpb.KV": {
        "kv/range": "Range",
        "kv/put": "Put",
        "kv/deleterange": "DeleteRange",
        "kv/txn": "Txn",
        "kv/compaction": "Compact",
    },
    "etcdserverpb.Watch": {"watch": "Watch"},
    "etcdserverpb.Lease": {
        "lease/grant": "LeaseGrant",
        "lease/revoke": "LeaseRevoke",
        "lease/keepalive": "LeaseKeepAlive",
        "lease/timetolive": "LeaseTimeToLive",
        "lease/leases": "LeaseLeases",
        "kv/lease/revoke": "LeaseRevoke",
        "kv/lease/timetolive": "LeaseTimeToLive",
        "kv/lease/leases": "LeaseLeases",
    },
    "etcdserverpb.Cluster": {
        f"cluster/member/{name.lower()}": f"Member{name}"
        for name in ("Add", "Remove", "Update", "List", "Promote")
    },
    "etcdserverpb.Maintenance": {
        "maintenance/alarm": "Alarm",
        "maintenance/status": "Status",
        "maintenance/defragment": "Defragment",
        "maintenance/hash": "Hash",
        "maintenance/hashkv": "HashKV",
        "maintenance/snapshot": "Snapshot",
        "maintenance/transfer-leadership": "MoveLeader",
        "maintenance/downgrade": "Downgrade",
    },
    "etcdserverpb.Auth": {
        "auth/enable": "AuthEnable",
        "auth/disable": "AuthDisable",
        "auth/status": "AuthStatus",
        "auth/authenticate": "Authenticate",
        "auth/user/add": "UserAdd",
        "auth/user/get": "UserGet",
        "auth/user/list": "UserList",
        "auth/user/delete": "UserDelete",
        "auth/user/changepw": "UserChangePassword",
        "auth/user/grant": "UserGrantRole",
        "auth/user/revoke": "UserRevokeRole",
        "auth/role/add": "RoleAdd",
        "auth/role/get": "RoleGet",
        "auth/role/list": "RoleList",
        "auth/role/delete": "RoleDelete",
        "auth/role/grant": "RoleGrantPermission",
        "auth/role/revoke": "RoleRevokePermission",
    },
    "v3lockpb.Lock": {"lock/lock": "Lock", "lock/unlock": "Unlock"},
    "v3electionpb.Election": {
        f"election/{name.lower()}": name
        for name in ("Campaign", "Proclaim", "Leader", "Observe", "Resign")
    },
}
ROUTES: Final = {
    route: f"/{service}/{name}"
    for service, routes in _SERVICES.items()
    for route, name in routes.items()
}
"""The gRPC path of every route; routes are relative to one of `PREFIXES`."""


class Gateway:
    """The ASGI application that serves ``/v3`` and ``/v3beta``.

    Args:
        serving: The state that all connections share.
        served: The served methods by gRPC path.
    """

    def __init__(self, serving: Serving, served: Mapping[str, Served]) -> None:
        self._serving = serving
        self._routes = {route: served[path] for route, path in ROUTES.items()}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request, or a WebSocket."""
        path: str = scope["path"]
        prefix = next((start for start in PREFIXES if f"{path}/".startswith(f"{start}/")), "")
        served = self._routes.get(path[len(prefix) + 1 :])
        if scope["type"] == "websocket":
            await serve_socket(self._serving, served, scope, receive, send)
        elif path in PREFIXES:
            await _respond(send, 301, b"", _TEXT, (b"location", path.encode() + b"/"))
        elif served is None:
            await _respond(send, 404, b"Not Found\n", _TEXT)
        elif scope["method"] != "POST":
            await _respond(send, 405, b"Method Not Allowed\n", _TEXT)
        else:
            await self._serve(served, scope, receive, send)

    async def _serve(self, served: Served, scope: Scope, receive: Receive, send: Send) -> None:
        call = GatewayCall(self._serving, served)
        headers = dict(scope["headers"])
        token = headers.get(b"grpc-metadata-token") or headers.get(b"authorization") or b""
        timeout_s = None
        body = b""
        chunks = Request(scope, receive).stream()
        try:
            timeout_s = _timeout_s(headers.get(b"grpc-timeout"))
            await call.begin(scope, token)
            body = await admitted_body(call.node, call.caller, served.sized_as, chunks)
            if served.unary is not None:
                call.ask(message_json.from_json(served.method.request, body, call.limits.txn_ops))
            else:
                call.open_stream()
                call.spawn(0, _feed_body(call, body))
        except ClientDisconnect:
            call.close()
            return
        except Exception as error:
            call.fail(0, (isinstance(error, Unauthenticated) and call.token_error) or error)
            with contextlib.suppress(ClientDisconnect):
                await discard_body(call.node, Caller(origin=origin_of(scope)), chunks)
        call.hold_large(len(body))
        await call.run(
            until_hang_up(Request(scope, receive)), _write_response(call, send), timeout_s
        )


def _timeout_s(header: bytes | None) -> float | None:
    """Parse the ``grpc-timeout`` header; None if the call has no timeout."""
    if not header:
        return None
    timeout_s = parse_timeout(header)
    if timeout_s is None:
        text = f"invalid grpc-timeout: {header.decode('latin-1')}"
        raise StatusError(Code.INVALID_ARGUMENT, text)
    return timeout_s


async def _feed_body(call: GatewayCall, body: bytes) -> None:
    """Pass the requests in the body of a streaming call to its handler, and then half-close."""
    assert call.handler is not None
    await call.feed(_until_malformed(message_json.messages(call.served.method.request, body)))
    call.handler.half_closed()


def _until_malformed(messages: Iterator[Message]) -> Iterator[Message]:
    """Yield messages up to a malformed one, which is an error only if it is the first."""
    try:
        first = next(messages, None)
    except StatusError as error:
        # For a stream, etcd's gateway reports UNKNOWN and not INVALID_ARGUMENT.
        raise StatusError(Code.UNKNOWN, error.message) from None
    if first is not None:
        yield first
        with contextlib.suppress(StatusError):
            yield from messages


async def _write_response(call: GatewayCall, send: Send) -> None:
    """Send the call's single response, or its stream as one line per message."""
    first = await call.next_payload()
    if (body := call.single_response(first)) is not None:
        await _respond(send, 200 if call.error is None else http_status(call.error), body, _JSON)
        return
    await send({"type": "http.response.start", "status": 200, "headers": [_JSON, _NO_STORE]})
    async for line in call.stream_lines(first):
        await send({"type": "http.response.body", "body": line + b"\n", "more_body": True})
    await send({"type": "http.response.body", "body": b""})


async def _respond(
    send: Send, status: int, body: bytes, content_type: _Header, *more: _Header
) -> None:
    headers = [content_type, _NO_STORE, (b"content-length", b"%d" % len(body)), *more]
    if status == 401:
        headers.append((CHALLENGE[0].encode(), CHALLENGE[1].encode()))
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": body})
