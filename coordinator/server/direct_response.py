"""Answer an HTTP request with one write; uvicorn writes the head and the body separately."""

from __future__ import annotations

from typing import TYPE_CHECKING

from uvicorn.protocols.http.httptools_impl import STATUS_LINE

from coordinator.api.admission.large_changes import SMALL_BYTES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from starlette.types import ASGIApp, Message, Receive, Scope, Send
    from uvicorn.protocols.http.httptools_impl import RequestResponseCycle


def write_response(cycle: RequestResponseCycle, response: bytes) -> None:
    """Send a whole response on a connection that stays open, and start its next request."""
    if not cycle.transport.is_closing():
        cycle.transport.write(response)
    cycle.response_started = cycle.response_complete = True
    cycle.message_event.set()
    on_response, cycle.on_response = cycle.on_response, _nothing  # Ends a reference cycle.
    on_response()


def can_write(cycle: RequestResponseCycle) -> bool:
    """Return whether `write_response` may be used; if not, the connection needs uvicorn's care."""
    return cycle.keep_alive and not (cycle.disconnected or cycle.flow.write_paused)


def encode_response(
    cycle: RequestResponseCycle, status: int, headers: Iterable[tuple[bytes, bytes]], body: bytes
) -> bytes:
    """Encode a response whose headers include its length, and contain nothing from a client."""
    lines = map(b": ".join, (*cycle.default_headers, *headers))
    return b"".join((STATUS_LINE[status], b"\r\n".join(lines), b"\r\n\r\n", body))


async def in_one_write(
    cycle: RequestResponseCycle, app: ASGIApp, scope: Scope, receive: Receive, send: Send
) -> None:
    """Run an application; if it succeeds with a little JSON, send that with one write."""
    held: list[Message] = []

    async def send_joined(message: Message) -> None:
        if message["type"] == "http.response.start" and _is_small_json(message):
            held.append(message)
        elif not held:
            await send(message)
        elif can_write(cycle) and scope["method"] != "HEAD" and not message.get("more_body"):
            status, headers = held[0]["status"], held[0]["headers"]
            write_response(cycle, encode_response(cycle, status, headers, message["body"]))
        else:
            await send(held.pop())
            await send(message)

    await app(scope, receive, send_joined)


def _is_small_json(start: Message) -> bool:
    headers = dict(start.get("headers", ()))
    is_json = start["status"] < 300 and headers.get(b"content-type") == b"application/json"
    return is_json and 0 < int(headers.get(b"content-length", 0)) <= SMALL_BYTES


def _nothing() -> None:
    pass
