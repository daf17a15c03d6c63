"""The gateway's calls over WebSockets, for browsers and scripts that hold a stream open.

Each message of the client is a JSON message of the call, each message back what would be a line of
the answer over HTTP. A browser, which can't set headers, gives its token as a subprotocol:
``new WebSocket(url, ["Bearer", token])``.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.api.auth.http_credentials import tls_of
from coordinator.api.limits.large_changes import SMALL_BYTES
from coordinator.etcd.calls import MAY_BE_LARGE
from coordinator.etcd.errors import MORE_MESSAGES, etcd_error
from coordinator.etcd.gateway_call import GatewayCall
from coordinator.etcd.messages import message_json

if TYPE_CHECKING:
    from collections.abc import Iterator

    from starlette.types import Receive, Scope, Send

    from coordinator.api.serving import Serving
    from coordinator.etcd.calls import CallHandler, Served
    from coordinator.etcd.gateway import Gateway
    from coordinator.grpc.classes import Message

BEARER: Final = "Bearer"
"""The subprotocol that says that the next one is a token."""


class GatewaySockets:
    """Serves WebSockets at the paths of the gateway.

    Args:
        serving: What all connections share.
        gateway: Identifies callers and writes answers.
    """

    def __init__(self, serving: Serving, gateway: Gateway) -> None:
        self._serving = serving
        self._gateway = gateway

    async def serve(
        self, served: Served | None, scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Serve one WebSocket: one call, until either side ends it."""
        await receive()  # That it connects.
        headers = dict(scope["headers"])
        origins = [value.decode("latin-1") for name, value in scope["headers"] if name == b"origin"]
        host = headers.get(b"host", b"").decode("latin-1")
        refusal = self._serving.origin_check.refusal(
            [host], origins, is_tls=tls_of(scope) is not None
        )
        if served is None or refusal is not None:
            status = 404 if refusal is None else refusal.http_status
            text = "Not Found" if refusal is None else refusal.message
            await _refuse(send, status, text)
            return
        offered = scope["subprotocols"]
        is_bearer = offered[:1] == [BEARER]
        token = headers.get(b"authorization", b"")
        if is_bearer:
            token = " ".join(offered[:2]).encode("latin-1")
        await send({"type": "websocket.accept", "subprotocol": BEARER if is_bearer else None})
        call = GatewayCall(self._serving, served)
        conversation = _SocketConversation(served, call)
        try:
            await self._gateway.begin(call, served.method.path, scope, token)
            self._serving.admit_stream(call, call.caller)
            conversation.begin()
        except Exception as error:
            call.fail(0, error)
        listening = asyncio.ensure_future(conversation.listen(receive))
        answering = asyncio.ensure_future(self._answer(served, call, send))
        try:
            await asyncio.wait((listening, answering), return_when=asyncio.FIRST_COMPLETED)
        finally:
            listening.cancel()
            answering.cancel()
            self._serving.forget_stream(call)
            call.close()
            conversation.end()
        if answering.done() and not answering.cancelled():
            answering.result()

    async def _answer(self, served: Served, call: GatewayCall, send: Send) -> None:
        """Send whatever the call answers, and close."""
        async for line in self._gateway.answers(served, call):
            await send({"type": "websocket.send", "text": line.decode()})
        await send({"type": "websocket.close", "code": 1000})


class _SocketConversation:
    """What a client says on one WebSocket."""

    def __init__(self, served: Served, call: GatewayCall) -> None:
        self._served = served
        self._call = call
        self._handler: CallHandler | None = None
        self._is_asked = False

    def begin(self) -> None:
        """Let the service take its side of a streaming call."""
        if self._served.converse is not None:
            self._handler = self._served.converse(self._call)

    def end(self) -> None:
        """Release what the service has, as the call is over."""
        if self._handler is not None:
            self._handler.cancelled()

    async def listen(self, receive: Receive) -> None:
        """Take messages until the client is gone, but no more while it does not read answers."""
        while (event := await receive())["type"] == "websocket.receive":
            data = event.get("bytes") or (event.get("text") or "").encode()
            try:
                messages = message_json.messages(self._served.method.request, data)
                if self._handler is not None:
                    await self._call.tell(self._handler, messages)
                else:
                    self._ask(messages, len(data))
            except Exception as error:
                self._call.fail(0, error)

    def _ask(self, messages: Iterator[Message], size: int) -> None:
        for message in messages:
            if self._call.is_over:
                break  # Refused, maybe: nothing may be done that the client does not know.
            if self._is_asked:
                raise etcd_error(MORE_MESSAGES)
            self._is_asked = True
            self._call.ask(message)
            if size > SMALL_BYTES and self._served.method.path in MAY_BE_LARGE:
                self._call.hold_large(size)


async def _refuse(send: Send, status: int, text: str) -> None:
    """Answer the handshake with an HTTP status."""
    kind = [(b"content-type", b"text/plain; charset=utf-8")]
    await send({"type": "websocket.http.response.start", "status": status, "headers": kind})
    await send({"type": "websocket.http.response.body", "body": f"{text}\n".encode()})
