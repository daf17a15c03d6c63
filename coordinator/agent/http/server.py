"""The agent's HTTP server: uvicorn, with limits on connections and request heads."""

from __future__ import annotations

import contextlib
import socket
from typing import TYPE_CHECKING, Final

import uvicorn
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from coordinator.agent.errors import CannotStart
from coordinator.agent.waiting import WAITERS_MAX

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Iterator

    from starlette.types import ASGIApp

CONNECTIONS_MAX: Final = WAITERS_MAX + 1024
"""More than the blocking queries can take, so that heartbeats always get through."""
HEAD_BYTES_MAX: Final = 32_768
IDLE_SECONDS: Final = 120
STOP_SECONDS: Final = 3


def listen(host: str, port: int) -> socket.socket:
    """Open the listening socket.

    Raises:
        CannotStart: The address can't be used.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        return socket.create_server((host, port), family=family, backlog=2048)
    except OSError as error:
        raise CannotStart(f"--listen: cannot listen on {host} port {port}: {error}") from None


class _Protocol(HttpToolsProtocol):
    """Closes connections that are too many, or whose request head is too long or too slow."""

    _head_bytes: int | None = 0
    """How much of a request head has arrived; None while a body is being read."""
    _head_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._await_head()
        if len(self.connections) > CONNECTIONS_MAX:
            self.send_400_response(f"the agent accepts at most {CONNECTIONS_MAX} connections")

    def connection_lost(self, exc: Exception | None) -> None:
        self._end_head_timer()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        is_head = self._head_bytes is not None
        if self._head_bytes is not None:
            self._head_bytes += len(data)
        super().data_received(data)
        is_long = is_head and (self._head_bytes or 0) > HEAD_BYTES_MAX
        if is_long and not self.transport.is_closing():
            self.send_400_response(f"the request headers must be at most {HEAD_BYTES_MAX} bytes")

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self._await_head()

    def on_headers_complete(self) -> None:
        self._head_bytes = None
        self._end_head_timer()
        super().on_headers_complete()

    def on_message_complete(self) -> None:
        self._head_bytes = 0
        super().on_message_complete()

    def _await_head(self) -> None:
        if self._head_timer is None:
            self._head_timer = self.loop.call_later(IDLE_SECONDS, self.transport.close)

    def _end_head_timer(self) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None


class HttpServer(uvicorn.Server):
    """Serves an application until ``should_exit`` is set."""

    def __init__(self, application: ASGIApp) -> None:
        config = uvicorn.Config(
            application,
            http=_Protocol,
            ws="none",
            lifespan="off",
            interface="asgi3",
            log_config=None,
            log_level="error",
            access_log=False,
            proxy_headers=False,
            server_header=False,
            date_header=False,
            timeout_keep_alive=IDLE_SECONDS,
            timeout_graceful_shutdown=STOP_SECONDS,
        )
        super().__init__(config)

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave signals to the program, which first answers the blocking queries."""
        yield
