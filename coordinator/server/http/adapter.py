"""HTTP/1.1 for the member and the agent: uvicorn's httptools protocol, with limits.

Headers are limited in time, size and number, and bodies in time. A client that does not read is
disconnected. A request whose upgrade is not accepted is served as an ordinary one, with its body.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NoReturn

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle

from coordinator.api.field_rules import invalid
from coordinator.net.delivery import lag_of
from coordinator_sdk.errors import CoordinatorError, InvalidRequest, RequestTooLarge

if TYPE_CHECKING:
    import asyncio

    from uvicorn.config import Config as UvicornConfig
    from uvicorn.server import ServerState

    from coordinator.api.admission.settings import Limits

CLOSE_GRACE_SECONDS = 1.0
"""How long the other end may take to close."""
PIPELINED_READ_AHEAD = 8
"""Up to this many requests may wait behind the one that is served before reading pauses."""
_TLS_HANDSHAKE = b"\x16\x03"


class HttpAdapter(HttpToolsProtocol, ABC):
    """One HTTP connection; a subclass admits connections and formats the errors."""

    def __init__(
        self,
        limits: Limits,
        config: UvicornConfig,
        server_state: ServerState,
        app_state: dict[str, Any],
        _loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        super().__init__(config, server_state, app_state, _loop)
        self._limits = limits
        self._is_refused = False
        self._is_in_request = False
        self._in_headers = False
        self._in_synthetic_head = False
        """Whether the parser is reading the synthetic head from `_head_for_body`."""
        self._begun_requests = 0
        """How many requests began in the bytes that are being parsed."""
        self._unfinished_head_bytes = 0
        self._header_bytes = 0
        self._refusal: tuple[CoordinatorError, int | None] | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._is_parsing = False
        self._wanted_deadline: tuple[float, str] | None = None
        """The deadline to set after parsing; most requests are complete by then, and need none."""
        self._stall_timer: asyncio.TimerHandle | None = None
        self._served: RequestResponseCycle | None = None
        """The request that was started last; with pipelining, ``cycle`` is a later one."""

    @abstractmethod
    def _error_response(self, error: CoordinatorError, status: int | None) -> bytes:
        """Return the whole response that refuses a request; without a status, the error decides."""

    def _check_request(self) -> None:
        """Check a request's headers before the application gets it; refuse with `_stop_parser`."""

    # ------------------------------------------------------------- opening and closing

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Start waiting for the first request."""
        super().connection_made(transport)
        self._set_deadline(self._limits.header_s, "headers")

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel all timers, and notify the request that is being served."""
        self._clear_deadline()
        self._unset_keepalive_if_required()
        if self._stall_timer is not None:
            self._stall_timer.cancel()
        if self._served is not None and not self._served.response_complete:
            self._served.disconnected = True
            self._served.message_event.set()
        super().connection_lost(exc)
        self._break_cycles()

    def _break_cycles(self) -> None:
        """Drop what refers back to this object, so that it is freed without garbage collection."""
        self.parser = self.cycle = self._served = None  # type: ignore[assignment]
        self.pipeline.clear()

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: Any) -> None:
        self._served = cycle
        super()._start_asgi_task(cycle, app)

    def _should_upgrade(self) -> bool:
        """Return whether to accept the upgrade: only to a WebSocket, by a GET."""
        return bool(self.parser.get_method() == b"GET") and super()._should_upgrade()

    # ------------------------------------------------------------- timeouts

    def _set_deadline(self, seconds: float, what: str) -> None:
        self._clear_deadline()
        if self._is_parsing:
            self._wanted_deadline = seconds, what
        else:
            self._deadline = self.loop.call_later(seconds, self._on_deadline, what)

    def _clear_deadline(self) -> None:
        self._wanted_deadline = None
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    def _on_deadline(self, what: str) -> None:
        self._deadline = None
        if not self._in_headers and what == "headers":
            self.transport.close()  # No request has started, so no response is due.
        else:
            error = invalid(what, "did not arrive in time")
            self._refuse(error, HTTPStatus.REQUEST_TIMEOUT)

    def pause_writing(self) -> None:
        """Start the timer that closes the connection unless the client reads again."""
        super().pause_writing()
        if self._stall_timer is None:
            self._watch_reading()

    def _watch_reading(self, lag_before: float = math.inf) -> None:
        lag = lag_of(self.transport)
        if lag >= lag_before:
            self.transport.abort()
        else:
            seconds = self._limits.silence_s
            self._stall_timer = self.loop.call_later(seconds, self._watch_reading, lag)

    def resume_writing(self) -> None:
        """Cancel the stall timer, as the client reads again."""
        super().resume_writing()
        if self._stall_timer is not None:
            self._stall_timer.cancel()
            self._stall_timer = None

    # ------------------------------------------------------------- reading

    def data_received(self, data: bytes | memoryview) -> None:
        """Parse received bytes, within the limits."""
        if self._is_refused or self.transport.is_closing():
            return
        self._unset_keepalive_if_required()
        cycle: RequestResponseCycle | None = self.cycle
        self._is_parsing = True
        if self._deadline is None and (cycle is None or cycle.response_complete):
            self._set_deadline(self._limits.header_s, "headers")
        rest = memoryview(data)
        while rest and not self._is_refused:
            rest = self._parse(rest)
        self._is_parsing = False
        if self._wanted_deadline is not None:
            self._set_deadline(*self._wanted_deadline)

    def _parse(self, data: memoryview) -> memoryview:
        """Parse bytes and return the rest; the parser stops after every upgrade request."""
        was_in_request = self._is_in_request
        self._begun_requests = 0
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            if self._should_upgrade():
                self.handle_websocket_upgrade()
            else:
                self._parse(self._head_for_body())
                return data[upgrade.args[0] :]
        except httptools.HttpParserError:
            if self._refusal is None and bytes(data[:2]) == _TLS_HANDSHAKE:
                self._refuse(InvalidRequest("this address does not speak TLS: use http"))
            elif self._refusal is None:
                self._refuse(InvalidRequest("the request is not valid HTTP", field="request"))
            else:
                self._refuse(*self._refusal)
        else:
            if self._in_headers:
                self._count_unfinished_header(len(data), was_in_request)
        return data[:0]

    def _count_unfinished_header(self, size: int, was_in_request: bool) -> None:
        """Count the bytes of an unfinished header, for which there is no callback."""
        # All these bytes belong to the header, unless it began in the middle of them.
        if self._begun_requests == 0 or (self._begun_requests == 1 and not was_in_request):
            self._unfinished_head_bytes += size
        if self._unfinished_head_bytes > self._limits.header_bytes:
            self._refuse(*self._headers_too_large())

    def _head_for_body(self) -> memoryview:
        """Build a request head with which the parser reads the body after a refused upgrade.

        HTTP lets a server ignore an upgrade and serve the request as it is. But the parser assumes
        that every upgrade is accepted, and that the bytes after the headers belong to the new
        protocol.
        """
        framing = (b"content-length", b"transfer-encoding")
        lines = [b"%s: %s\r\n" % header for header in self.headers if header[0] in framing]
        self._in_synthetic_head = True
        return memoryview(b"".join((b"POST / HTTP/1.1\r\n", *lines, b"\r\n")))

    def on_message_begin(self) -> None:
        """Reset the counters for a new request."""
        if self._in_synthetic_head:
            return
        super().on_message_begin()
        self._is_in_request = self._in_headers = True
        self._begun_requests += 1
        self._unfinished_head_bytes = 0
        self._header_bytes = 0

    def on_url(self, url: bytes) -> None:
        """Count a part of the URL."""
        if self._in_synthetic_head:
            return
        super().on_url(url)
        self._count_header(len(url))

    def on_header(self, name: bytes, value: bytes) -> None:
        """Count a header."""
        if self._in_synthetic_head:
            return
        super().on_header(name, value)
        self._count_header(len(name) + len(value) + 4)  # With the colon, the space and CRLF.

    def _count_header(self, size: int) -> None:
        self._header_bytes += size
        limits = self._limits
        if self._header_bytes > limits.header_bytes or len(self.headers) > limits.headers:
            self._stop_parser(*self._headers_too_large())

    def _headers_too_large(self) -> tuple[CoordinatorError, int]:
        limits = self._limits
        error = RequestTooLarge(
            f"headers: a request can have at most {limits.headers} headers and "
            f"{limits.header_bytes} header bytes in total",
            field="headers",
        )
        return error, HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE

    def on_headers_complete(self) -> None:
        """Check the request, and pass it to the application."""
        if self._in_synthetic_head:
            self._in_synthetic_head = False
            return
        self._in_headers = False
        self._set_deadline(self._limits.body_s, "body")
        self._check_request()
        super().on_headers_complete()
        if self.parser.should_upgrade() and not self._should_upgrade():
            # From 0.59 on, uvicorn would close the connection, because it cannot read such a body.
            is_persistent = self.parser.get_http_version() != "1.0"
            self.cycle.keep_alive = is_persistent and self.parser.should_keep_alive()
        if 0 < len(self.pipeline) <= PIPELINED_READ_AHEAD:
            self.flow.resume_reading()  # Only reading notices that a waiting client has hung up.

    def on_message_complete(self) -> None:
        """Finish a request, unless the parser has skipped its body."""
        if self.parser.should_upgrade() and not self._should_upgrade():
            return
        self._is_in_request = False
        self._clear_deadline()
        super().on_message_complete()

    # ------------------------------------------------------------- refusing

    def _stop_parser(self, error: CoordinatorError, status: int | None = None) -> NoReturn:
        """Refuse the request from a parser callback; `_parse` then sends the error."""
        self._refusal = error, status
        raise ValueError(error.message)  # The stored error would form a cycle with its traceback.

    def _refuse(self, error: CoordinatorError, status: int | None = None) -> None:
        """Answer with an error if no answer has begun, and close the connection."""
        self._clear_deadline()
        if self._is_refused or self.transport.is_closing():
            return
        cycle: RequestResponseCycle | None = self.cycle
        is_responding = False
        if cycle is not None and not cycle.response_complete:
            is_responding = cycle.response_started
            cycle.disconnected = True
            cycle.body = bytearray()
            cycle.message_event.set()
        if not is_responding:
            self.transport.write(self._error_response(error, status))
        self._is_refused = True
        close_gracefully(self.transport, self.loop)


def close_gracefully(transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
    """Close a connection so that the client can still read the last response.

    Closing with unread bytes would reset the connection, and the client might never see what was
    just written. So only the write side is closed, and incoming bytes are discarded for a moment.
    """
    if transport.can_write_eof():
        transport.write_eof()
    else:
        transport.close()
    loop.call_later(CLOSE_GRACE_SECONDS, transport.abort)
