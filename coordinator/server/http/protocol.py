"""HTTP/1.1: uvicorn's httptools protocol, with limits of size, number and time.

Headers are limited in time, size and number; bodies in time and size, declared or actual.
Connections are counted, and a client that does not read is disconnected. Host and Origin are
checked before the application sees a request. Refusals have the same JSON body as all errors.
"""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NoReturn

import httptools
from uvicorn.protocols.http.flow_control import FlowControl
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle

from coordinator.api.field_rules import invalid
from coordinator.api.http.errors import raw_error_response
from coordinator.api.login.origin_check import is_probed
from coordinator.net.grpc.frames import PREFACE
from coordinator.wire.etcd_texts import TOO_LARGE
from coordinator_sdk.errors import (
    CoordinatorError,
    Exhausted,
    InvalidRequest,
    NotFound,
    RequestTooLarge,
)

if TYPE_CHECKING:
    from uvicorn.config import Config as UvicornConfig
    from uvicorn.server import ServerState

    from coordinator.api.limits.connection_slots import ConnectionSlot
    from coordinator.server.serving import Serving

CLOSE_GRACE_SECONDS = 1.0
"""How long the other end may take to close."""
PIPELINED_READ_AHEAD = 8
"""Up to this many requests may wait behind the one that is served before reading pauses."""
HTTP2_PREFACE = PREFACE
"""The first bytes of an HTTP/2 connection; no HTTP/1.1 request starts with them."""
_TLS_HANDSHAKE = b"\x16\x03"
_SAFE_METHODS = (b"GET", b"HEAD", b"OPTIONS")


class _Flow(FlowControl):
    """Flow control that keeps uvicorn from resuming reads while the connection is held back."""

    is_held = False

    def resume_reading(self) -> None:
        """Resume reading, unless the connection is held back."""
        if not self.is_held:
            super().resume_reading()


class HttpProtocol(HttpToolsProtocol):
    """One HTTP connection.

    Attributes:
        is_for_probes: Whether the listening address only serves health, version and metrics.
    """

    is_for_probes = False

    def __init__(
        self,
        serving: Serving,
        config: UvicornConfig,
        server_state: ServerState,
        app_state: dict[str, Any],
        _loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        super().__init__(config, server_state, app_state, _loop)
        self._serving = serving
        self._limits = serving.limits
        self._address = ""
        self._slot: ConnectionSlot | None = None
        self._is_refused = False
        self._is_lingering = False
        self._is_in_request = False
        self._in_headers = False
        self._in_synthetic_head = False
        """Whether the parser is reading the synthetic head from `_head_for_body`."""
        self._begun_requests = 0
        """How many requests began in the bytes that are being parsed."""
        self._unfinished_head_bytes = 0
        self._header_bytes = 0
        self._body_bytes = 0
        self._refusal: tuple[CoordinatorError, int | None] | None = None
        self._first_bytes: bytes | None = b"" if serving.http2 is not None else None
        """The bytes received while they could still be the HTTP/2 preface; None afterwards."""
        self._deadline: asyncio.TimerHandle | None = None
        self._is_parsing = False
        self._wanted_deadline: tuple[float, str] | None = None
        """The deadline to set after parsing; most requests are complete by then, and need none."""
        self._stall_timer: asyncio.TimerHandle | None = None
        self._served: RequestResponseCycle | None = None
        """The request that was started last; with pipelining, ``cycle`` is a later one."""

    # ------------------------------------------------------------- opening and closing

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Accept a connection if there is a slot, and refuse it with an error if not."""
        super().connection_made(transport)
        self.flow = self._flow = _Flow(transport)
        if self.client is None:
            # The connection is already reset, so the client's address is unknown.
            transport.abort()
            return
        self.app_state["tls"] = transport.get_extra_info("ssl_object")
        self.app_state["client"] = self.client
        self._address = self.client[0]
        self._slot = self._serving.connection_slots.admit(self._address, transport)
        if self._slot is None:
            self._is_lingering = self._serving.connection_slots.may_linger()
            if not self._is_lingering:
                transport.abort()  # Each lingering connection costs a file descriptor.
                return
            self._refuse(Exhausted("too many connections", limit="connections"))
            return
        self.app_state["slot"] = self._slot
        self._set_deadline(self._limits.header_s, "headers")

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the slot and cancel all timers."""
        self._release_body()
        self._clear_deadline()
        self._unset_keepalive_if_required()
        if self._stall_timer is not None:
            self._stall_timer.cancel()
        if self._slot is not None:
            self._slot.leave()
        if self._is_lingering:
            self._is_lingering = False
            self._serving.connection_slots.lingering_closed()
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
        shortcut, run_app = self._serving.shortcut, super()._start_asgi_task
        if shortcut is None or not shortcut.serve(cycle, run_app):
            run_app(cycle, app)

    def _should_upgrade(self) -> bool:
        """Return whether to accept the upgrade: only to a WebSocket, by a GET."""
        return bool(self.parser.get_method() == b"GET") and super()._should_upgrade()

    def handle_websocket_upgrade(self) -> None:
        """Hand the connection and its slot over to the WebSocket."""
        self._clear_deadline()
        self._slot = None
        self.app_state["path"] = self.url.partition(b"?")[0].decode("latin-1")
        super().handle_websocket_upgrade()
        self.parser = None  # type: ignore[assignment]  # It refers back to this object.

    def _handle_http2(self, data: bytes) -> None:
        """Hand the connection and its slot over to HTTP/2."""
        make, slot = self._serving.http2, self._slot
        assert make is not None
        assert self.client is not None
        assert slot is not None
        self._clear_deadline()
        self._slot = None
        self.connections.discard(self)
        self._break_cycles()
        protocol = make(self.connections, self.client, slot)
        self.transport.set_protocol(protocol)
        protocol.connection_made(self.transport)
        protocol.data_received(data)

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
            self._stall_timer = self.loop.call_later(self._limits.silence_s, self.transport.abort)

    def resume_writing(self) -> None:
        """Cancel the stall timer, as the client reads again."""
        super().resume_writing()
        if self._stall_timer is not None:
            self._stall_timer.cancel()
            self._stall_timer = None

    # ------------------------------------------------------------- reading

    def data_received(self, data: bytes) -> None:
        """Parse received bytes, within the limits."""
        if self._is_refused or self.transport.is_closing():
            return
        if self._first_bytes is not None:
            data = self._first_bytes + data
            if not self.is_for_probes and HTTP2_PREFACE.startswith(data[: len(HTTP2_PREFACE)]):
                self._first_bytes = data
                if len(data) >= len(HTTP2_PREFACE):
                    self._handle_http2(data)
                return
            self._first_bytes = None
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
        self._body_bytes = 0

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
            f"headers: at most {limits.headers}, of {limits.header_bytes} bytes in total",
            field="headers",
        )
        return error, HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE

    def on_headers_complete(self) -> None:
        """Check size, host and origin before the application gets the request."""
        if self._in_synthetic_head:
            self._in_synthetic_head = False
            return
        self._in_headers = False
        self._set_deadline(self._limits.body_s, "body")
        declared = [value for name, value in self.headers if name == b"content-length"]
        if declared:
            self._check_body_size(int(declared[0]))
        is_safe = self.parser.get_method() in _SAFE_METHODS
        refusal = self._serving.origin_check.refusal(
            [value.decode("latin-1") for name, value in self.headers if name == b"host"],
            [
                value.decode("latin-1")
                for name, value in self.headers
                if name == b"origin" and not is_safe
            ],
            is_tls=self.app_state["tls"] is not None,
            needs_host=self.parser.get_http_version() != "1.0",
            is_probe=is_safe and is_probed(self.url.partition(b"?")[0]),
        )
        if refusal is not None:
            self._stop_parser(refusal)
        if self.is_for_probes and not is_probed(self.url.partition(b"?")[0]):
            self._stop_parser(NotFound("this address only serves health, version and metrics"))
        super().on_headers_complete()
        if 0 < len(self.pipeline) <= PIPELINED_READ_AHEAD:
            self._flow.resume_reading()  # Only reading notices that a waiting client has hung up.

    def on_body(self, body: bytes) -> None:
        """Count a part of the body, and refuse a body that is too large."""
        self._body_bytes += len(body)
        self._check_body_size(self._body_bytes)
        self._serving.partial_requests.hold(self, self._address, self._body_bytes)
        if self._is_refused:
            return
        super().on_body(body)

    def give_up(self, error: Exhausted) -> None:
        """Refuse the request, as partial requests use too much memory."""
        self._refuse(error)

    def pause_requests(self) -> None:
        """Pause reading, as large changes in flight use too much memory."""
        self._flow.is_held = True
        self._flow.pause_reading()
        self._clear_deadline()

    def resume_requests(self) -> None:
        """Resume reading after `pause_requests`."""
        if self._flow.is_held and not self.transport.is_closing():
            self._flow.is_held = False
            self._flow.resume_reading()
            if self._body_bytes:  # Else the request is complete.
                self._set_deadline(self._limits.body_s, "body")

    def _release_body(self) -> None:
        if self._body_bytes:
            self._body_bytes = 0
            self._serving.partial_requests.hold(self, self._address, 0)

    def _check_body_size(self, size: int) -> None:
        limit = self._limits.text_bytes
        if size > limit:
            self._stop_parser(RequestTooLarge(TOO_LARGE, field="body", limit=limit))

    def on_message_complete(self) -> None:
        """Finish a request, unless the parser has skipped its body."""
        if self.parser.should_upgrade() and not self._should_upgrade():
            return
        self._is_in_request = False
        self._release_body()
        self._clear_deadline()
        super().on_message_complete()

    # ------------------------------------------------------------- refusing

    def _stop_parser(self, error: CoordinatorError, status: int | None = None) -> NoReturn:
        """Refuse the request from a parser callback; `_parse` then sends the error."""
        self._refusal = error, status
        raise error

    def _refuse(self, error: CoordinatorError, status: int | None = None) -> None:
        """Answer with an error if no answer has begun, and close the connection."""
        self.resume_requests()  # Closing with unread bytes would reset the connection.
        self._release_body()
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
            self.transport.write(raw_error_response(error, status))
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
