"""The agent's HTTP server: uvicorn with the member's HTTP adapter, and a limit on connections."""

from __future__ import annotations

import contextlib
import socket
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import uvicorn

from coordinator.api.admission.settings import Limits
from coordinator.compat.consul_agent.errors import CannotStart
from coordinator.compat.consul_agent.waiting import WAITERS_MAX
from coordinator.server.http.adapter import HttpAdapter

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Iterator

    from starlette.types import ASGIApp

    from coordinator_sdk.errors import CoordinatorError

CONNECTIONS_MAX: Final = WAITERS_MAX + 1024
"""More than the blocking queries can take, so that heartbeats always get through."""
IDLE_SECONDS: Final = 120
STOP_SECONDS: Final = 3
LIMITS: Final = Limits(
    header_s=IDLE_SECONDS, body_s=IDLE_SECONDS, silence_s=IDLE_SECONDS, headers=4096
)
"""The adapter's limits, which are looser than a member's because the clients are local."""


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


class _Protocol(HttpAdapter):
    """One HTTP connection to the agent, which reports errors as plain text like Consul."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        if len(self.connections) > CONNECTIONS_MAX:
            # This closes at once, because each lingering connection would cost a file descriptor.
            self.send_400_response(f"the agent accepts at most {CONNECTIONS_MAX} connections")

    def _error_response(self, error: CoordinatorError, status: int | None) -> bytes:
        code, body = HTTPStatus(status or HTTPStatus.BAD_REQUEST), error.message.encode()
        head = (
            f"HTTP/1.1 {code.value} {code.phrase}\r\ncontent-type: text/plain; charset=utf-8\r\n"
            f"content-length: {len(body)}\r\nconnection: close\r\n\r\n"
        )
        return head.encode() + body


class HttpServer(uvicorn.Server):
    """Serves an application until ``should_exit`` is set."""

    def __init__(self, application: ASGIApp) -> None:
        config = uvicorn.Config(
            application,
            http=partial(_Protocol, LIMITS),  # type: ignore[arg-type]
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
