"""Serve the gateway's calls over WebSockets, for browsers and scripts that hold a stream open.

Each message from the client is a request in JSON; each message back is one line of what the
response over HTTP would be. Browsers can't set headers, so they send their token as a subprotocol:
``new WebSocket(url, ["Bearer", token])``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.admission.untrusted import admit_size, untrusted_account, wait_for_turn
from coordinator.api.http.credentials import tls_of
from coordinator.compat.etcd_v3.calls import MESSAGE_BYTES_MIN
from coordinator.compat.etcd_v3.errors import MORE_MESSAGES, etcd_error
from coordinator.compat.etcd_v3.gateway_call import GatewayCall
from coordinator.compat.etcd_v3.messages import message_json
from coordinator_sdk.errors import Unauthenticated

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send

    from coordinator.compat.etcd_v3.calls import Served
    from coordinator.server.serving import Serving

BEARER: Final = "Bearer"
"""The subprotocol that marks the next one as a token."""


async def serve_socket(
    serving: Serving, served: Served | None, scope: Scope, receive: Receive, send: Send
) -> None:
    """Serve one call on a WebSocket, until either side ends it; `served` is None for no route."""
    await receive()  # The connect event.
    headers = dict(scope["headers"])
    origins = [value.decode("latin-1") for name, value in scope["headers"] if name == b"origin"]
    host = headers.get(b"host", b"").decode("latin-1")
    refusal = serving.origin_check.refusal([host], origins, is_tls=tls_of(scope) is not None)
    if refusal is not None:
        await _refuse(send, refusal.http_status, refusal.message)
        return
    if served is None:
        await _refuse(send, 404, "Not Found")
        return
    offered = scope["subprotocols"]
    is_bearer = offered[:1] == [BEARER]
    token = headers.get(b"authorization", b"")
    if is_bearer:
        token = " ".join(offered[:2]).encode("latin-1")
    await send({"type": "websocket.accept", "subprotocol": BEARER if is_bearer else None})
    call = GatewayCall(serving, served)
    try:
        await call.begin(scope, token)
        call.open_stream()
    except Exception as error:
        call.fail(0, error)
    await call.run(_read_requests(call, receive), _write_responses(call, send))


async def _read_requests(call: GatewayCall, receive: Receive) -> None:
    """Pass requests to the service until the client disconnects, as fast as it reads responses."""
    has_request = False
    untrusted_bytes = 0
    while (event := await receive())["type"] == "websocket.receive":
        data = event.get("bytes") or (event.get("text") or "").encode()
        try:
            if untrusted_account(call.node, call.caller):
                untrusted_bytes += max(len(data), MESSAGE_BYTES_MIN)
                await admit_size(call.node, call.caller, call.served.sized_as, untrusted_bytes)
                await wait_for_turn(call.node, call.caller, len(data))
            messages = message_json.messages(call.served.method.request, data, call.limits.txn_ops)
            if call.handler is not None:
                await call.feed(messages)
                continue
            for message in messages:
                if call.is_over:
                    break  # The call may have been refused, and then must have no effect.
                if has_request:
                    raise etcd_error(MORE_MESSAGES)
                has_request = True
                call.ask(message)
                call.hold_large(len(data))
        except Unauthenticated as error:
            call.fail(0, call.token_error or error)
        except Exception as error:
            call.fail(0, error)


async def _write_responses(call: GatewayCall, send: Send) -> None:
    """Send the call's responses, and close the socket."""
    first = await call.next_payload()
    if (body := call.single_response(first)) is not None:
        await send({"type": "websocket.send", "text": body.decode()})
    else:
        async for line in call.stream_lines(first):
            await send({"type": "websocket.send", "text": line.decode()})
    await send({"type": "websocket.close", "code": 1000})


async def _refuse(send: Send, status: int, text: str) -> None:
    """Reject the handshake with an HTTP status."""
    headers = [(b"content-type", b"text/plain; charset=utf-8")]
    await send({"type": "websocket.http.response.start", "status": status, "headers": headers})
    await send({"type": "websocket.http.response.body", "body": f"{text}\n".encode()})
