"""A member's HTTP/1.1 connections: the shared adapter, with the member's own limits and checks.

Connections are counted, and bodies are limited in size, declared or actual. Host and Origin are
checked before the application sees a request. Refusals have the same JSON body as all errors.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from uvicorn.protocols.http.flow_control import FlowControl

from coordinator.api.admission.untrusted import untrusted_account
from coordinator.api.http.credentials import credential_of, origin_of
from coordinator.api.http.errors import raw_error_response
from coordinator.api.login.caller import Caller
from coordinator.api.login.origin_check import is_probed
from coordinator.net.grpc.frames import PREFACE
from coordinator.server.direct_response import in_one_write
from coordinator.server.http.adapter import HttpAdapter
from coordinator.server.http.cors import PREFLIGHT, cors_headers, is_preflight
from coordinator.wire.etcd_texts import TOO_LARGE
from coordinator_sdk.errors import CoordinatorError, Exhausted, NotFound, RequestTooLarge

if TYPE_CHECKING:
    import asyncio

    from uvicorn.config import Config as UvicornConfig
    from uvicorn.protocols.http.httptools_impl import RequestResponseCycle
    from uvicorn.server import ServerState

    from coordinator.api.admission.connection_slots import ConnectionSlot
    from coordinator.server.serving import Serving

UNTRUSTED_PIPELINE_MAX = 64
"""Requests of untrusted callers that may wait behind the one that is served."""
_SAFE_METHODS = (b"GET", b"HEAD", b"OPTIONS")


class _Flow(FlowControl):
    """Flow control that keeps uvicorn from resuming reads while the connection is held back."""

    is_held = False

    def resume_reading(self) -> None:
        """Resume reading, unless the connection is held back."""
        if not self.is_held:
            super().resume_reading()


class HttpProtocol(HttpAdapter):
    """One HTTP connection to a member.

    Args:
        serving: The state that all connections share.
        config: uvicorn's settings.
        server_state: uvicorn's registry of connections and tasks.
        is_for_probes: Whether the listening address only serves health, version and metrics.
    """

    def __init__(
        self,
        serving: Serving,
        config: UvicornConfig,
        server_state: ServerState,
        is_for_probes: bool,
    ) -> None:
        super().__init__(serving.limits, config, server_state, {})
        self._is_for_probes = is_for_probes
        self._serving = serving
        self._address = ""
        self._slot: ConnectionSlot | None = None
        self._is_lingering = False
        self._body_bytes = 0
        self._declared_bytes = 0
        self._account = ""
        """The untrusted account that pays for the buffers; empty for a trusted caller."""
        self._unread_bytes = 0
        self._first_bytes: bytes | None = b"" if serving.http2 is not None else None
        """The bytes received while they could still be the HTTP/2 preface; None afterwards."""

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

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the slot and the memory of a partial request."""
        self._release_body()
        self._serving.quotas.untrusted_buffers.release(self)
        if self._slot is not None:
            self._slot.leave()
        if self._is_lingering:
            self._is_lingering = False
            self._serving.connection_slots.lingering_closed()
        super().connection_lost(exc)

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: Any) -> None:
        self._served = cycle
        shortcut, run_app = self._serving.shortcut, super()._start_asgi_task
        origin_check, headers = self._serving.origin_check, list(cycle.scope["headers"])
        cycle.default_headers = cycle.default_headers + cors_headers(origin_check, headers)
        if cycle.scope["method"] == "OPTIONS" and is_preflight(origin_check, headers):
            run_app(cycle, PREFLIGHT)
        elif self._serving.etcd_v2 is not None and cycle.scope["path"].startswith("/v2/"):
            run_app(cycle, partial(self._serving.etcd_v2, cycle))
        elif shortcut is None or not shortcut.serve(cycle, run_app):
            run_app(cycle, partial(in_one_write, cycle, app))

    def handle_websocket_upgrade(self) -> None:
        """Hand the connection and its slot over to the WebSocket."""
        self._clear_deadline()
        self._slot = None
        self._serving.quotas.untrusted_buffers.release(self)
        self.app_state["path"] = self.url.partition(b"?")[0].decode("latin-1")
        super().handle_websocket_upgrade()
        self.parser = None  # type: ignore[assignment]  # The parser refers to this object.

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

    # ------------------------------------------------------------- reading

    def data_received(self, data: bytes | memoryview) -> None:
        """Hand a connection that begins with the preface over to HTTP/2, and parse any other."""
        if self._is_refused or self.transport.is_closing():
            return
        if self._first_bytes is not None:
            data = self._first_bytes + data
            if not self._is_for_probes and PREFACE.startswith(data[: len(PREFACE)]):
                self._first_bytes = data
                if len(data) >= len(PREFACE):
                    self._handle_http2(data)
                return
            self._first_bytes = None
        super().data_received(data)

    def _check_request(self) -> None:
        """Check size, host and origin before the application gets the request."""
        declared = [value for name, value in self.headers if name == b"content-length"]
        self._declared_bytes = int(declared[0]) if declared else 0
        self._check_body_size(self._declared_bytes)
        if len(self.pipeline) >= UNTRUSTED_PIPELINE_MAX and self._account_of_request():
            message = f"at most {UNTRUSTED_PIPELINE_MAX} requests may be pipelined by this caller"
            self._stop_parser(Exhausted(message, limit="visitor_pipeline"))
        is_safe = self.parser.get_method() in _SAFE_METHODS
        hosts = [value.decode("latin-1") for name, value in self.headers if name == b"host"]
        origins = [value.decode("latin-1") for name, value in self.headers if name == b"origin"]
        if is_safe and origins and hosts:
            self._serving.origin_check.note_read(origins[0], hosts[0])
        refusal = self._serving.origin_check.refusal(
            hosts,
            [] if is_safe else origins,
            is_tls=self.app_state["tls"] is not None,
            needs_host=self.parser.get_http_version() != "1.0",
            is_probe=is_safe and is_probed(self.url.partition(b"?")[0]),
        )
        if refusal is not None:
            self._stop_parser(refusal)
        if self._is_for_probes and not is_probed(self.url.partition(b"?")[0]):
            self._stop_parser(NotFound("this address only serves health, version and metrics"))

    def on_body(self, body: bytes) -> None:
        """Count a part of the body, and refuse a body that is too large."""
        if not self._body_bytes and len(body) != self._declared_bytes:
            self._account = self._account_of_request()
        self._body_bytes += len(body)
        self._check_body_size(self._body_bytes)
        if self._account:
            self._charge_buffers()
        else:
            self._serving.partial_requests.hold(self, self._address, self._body_bytes)
        if self._is_refused:
            return
        super().on_body(body)

    def _account_of_request(self) -> str:
        """Return the untrusted account of the request that is being parsed, if it has one."""
        serving = self._serving
        if not serving.node.machine.auth.enabled:
            return ""
        origin = origin_of(dict(self.scope))
        try:
            token = dict(self.headers).get(b"grpc-metadata-token")
            credential = token or credential_of(self.headers)
            caller = serving.authenticator.identify(credential, origin, self.app_state["tls"])
        except CoordinatorError:
            caller = Caller(origin=origin)
        return untrusted_account(serving.node, caller)

    def _charge_buffers(self) -> None:
        size = self._body_bytes + self._unread_bytes
        self._serving.quotas.untrusted_buffers.hold(
            self, self._account, size, self._unread_bytes, self._count_unread, self.transport
        )

    def pause_writing(self) -> None:
        """Count the response that an untrusted caller has not read."""
        super().pause_writing()
        caller = self._slot.caller if self._slot is not None else None
        caller = caller or Caller(origin=origin_of({"client": self.client}))
        self._account = untrusted_account(self._serving.node, caller)
        self._count_unread()

    def _count_unread(self) -> None:
        # While a request is in progress, the application may have the next response or event ready.
        cycle: RequestResponseCycle | None = self.cycle
        copies = 1 if cycle is None or cycle.response_complete else 2
        self._unread_bytes = copies * self.transport.get_write_buffer_size()
        self._charge_buffers()

    def resume_writing(self) -> None:
        """Stop counting the response, as the client has read it."""
        super().resume_writing()
        self._unread_bytes = 0
        self._charge_buffers()

    def evict(self, error: Exhausted) -> None:
        """Close, as too much is buffered for untrusted callers."""
        if self._unread_bytes:
            self.loop.call_soon(self.transport.abort)
        else:
            self._refuse(error)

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
            if self._account:
                self._charge_buffers()

    def _check_body_size(self, size: int) -> None:
        limit = self._limits.text_bytes
        if size > limit:
            self._stop_parser(RequestTooLarge(TOO_LARGE, field="body", limit=limit))

    def on_message_complete(self) -> None:
        """Stop counting the body as that of a partial request."""
        self._release_body()
        super().on_message_complete()

    # ------------------------------------------------------------- refusing

    def _refuse(self, error: CoordinatorError, status: int | None = None) -> None:
        self.resume_requests()  # Closing with unread bytes would reset the connection.
        self._release_body()
        super()._refuse(error, status)

    def _error_response(self, error: CoordinatorError, status: int | None) -> bytes:
        added = cors_headers(self._serving.origin_check, self.headers or ())
        v2_refusal = self._serving.etcd_v2_refusal
        if v2_refusal is not None and self._is_in_request and self.url.startswith(b"/v2/"):
            return v2_refusal(error, status, added)
        first, _, rest = raw_error_response(error, status).partition(b"\r\n")
        return b"\r\n".join((first, *map(b": ".join, added), rest))
