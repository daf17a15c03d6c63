"""The HTTP server: uvicorn on several sockets, with a graceful stop."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeAlias, cast

import uvicorn

from coordinator.api.http.errors import raw_error_response
from coordinator.config import Config, parse_url
from coordinator.net.listener import Listener
from coordinator.net.peers.listening import bind_address
from coordinator.net.peers.log_throttle import LogThrottle
from coordinator.net.tls.setup import client_credentials
from coordinator.net.tls.sliced import SlicedTransport
from coordinator.server.drain import drain
from coordinator.server.http.protocol import HttpProtocol
from coordinator.server.serving import Serving
from coordinator.server.websocket.connection import WebSocketConnection
from coordinator_sdk.errors import InvalidRequest, PermissionDenied

if TYPE_CHECKING:
    from uvicorn.server import ServerState

    from coordinator.net.tls.credentials import TlsCredentials

BACKLOG = 1024
PROGRESS_SECONDS = 5
"""Interval of progress notifications to idle watches that asked for them."""
REJECTION_LOG_SECONDS = 10.0
"""Minimum interval between log lines about rejected TLS connections."""
STOP_SECONDS = 1.5
"""Grace period for clients and pending requests when the server stops."""


class CannotListen(Exception):
    """The server can't listen on an address; the message says what to do."""


Sockets: TypeAlias = "Sequence[tuple[socket.socket, TlsCredentials | None]]"
"""Listening sockets, each with its TLS credentials, or None for plain HTTP."""


def listen(config: Config) -> Sockets:
    """Bind every address of ``--listen-client-urls``; connections are refused until it serves.

    Raises:
        CannotListen: An address is in use, or does not belong to this machine.
        ConfigError: A file for TLS can't be used.
    """
    return _bind(config, config.listen_client_urls, "--listen-client-urls")


def listen_for_probes(config: Config) -> Sockets:
    """Bind every address of ``--listen-metrics-urls``.

    Raises:
        CannotListen: An address is in use, or does not belong to this machine.
        ConfigError: A file for TLS can't be used.
    """
    return _bind(config, config.listen_metrics_urls, "--listen-metrics-urls")


def _bind(config: Config, urls: Sequence[str], flag: str) -> Sockets:
    credentials = client_credentials(config) if urls else None
    bound: list[tuple[socket.socket, TlsCredentials | None]] = []
    addresses = [parse_url(url) for url in urls]
    try:
        for url in urls:
            address = parse_url(url)
            tls = credentials if address.scheme == "https" else None
            bound += [(listener, tls) for listener in bind_address(address, addresses)]
    except OSError as error:
        for listener, _ in bound:
            listener.close()
        raise CannotListen(
            f"cannot listen on {url}: {error.strerror or error}. {_advice(error)}choose another "
            f"address with {flag}"
        ) from error
    return bound


def _advice(error: OSError) -> str:
    """Return the first part of the advice for an address that can't be bound."""
    return {
        errno.EADDRINUSE: "Stop the process that uses it, or ",
        errno.EADDRNOTAVAIL: "This machine does not have that address: ",
        errno.EACCES: "Ports below 1024 require privileges: ",
    }.get(error.errno or 0, "Please ")


def _web_socket(
    serving: Serving, config: uvicorn.Config, server_state: ServerState, app_state: dict[str, Any]
) -> asyncio.Protocol:
    if serving.is_app_websocket(app_state["path"]):
        from coordinator.server.websocket.application import ApplicationSocket

        return ApplicationSocket(serving, config, server_state, app_state)
    return WebSocketConnection(serving, app_state["client"], app_state["slot"])


class Server(uvicorn.Server):
    """Serves an application until `stop` is called."""

    def __init__(
        self, app: Any, serving: Serving, sockets: Sockets, probe_sockets: Sockets = ()
    ) -> None:
        limits = serving.limits
        super().__init__(
            uvicorn.Config(
                app,
                http=HttpProtocol,
                ws=cast("Any", partial(_web_socket, serving)),
                lifespan="off",
                log_config=None,
                access_log=False,
                proxy_headers=False,
                server_header=False,
                timeout_keep_alive=cast("int", limits.keep_alive_s),
                ws_max_size=limits.text_bytes,
                ws_ping_interval=limits.ping_s,
                ws_ping_timeout=limits.silence_s,
                ws_per_message_deflate=False,
            )
        )
        self._serving = serving
        self._sockets = [(*socket_and_tls, False) for socket_and_tls in sockets]
        self._sockets += [(*socket_and_tls, True) for socket_and_tls in probe_sockets]
        self._credentials = next(
            (credentials for _, credentials, _ in self._sockets if credentials is not None), None
        )
        """The credentials of all TLS sockets; only these are reloaded."""
        if self._credentials is not None:
            serving.credentials.append(self._credentials)
        self._rejection_log = LogThrottle(
            REJECTION_LOG_SECONDS, logging.getLogger("coordinator.tls")
        )
        self._stop = asyncio.Event()

    def stop(self) -> None:
        """Ask the server to stop; `until_stopped` returns soon after."""
        self._stop.set()

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Accept connections on every socket."""
        await self.on_tick(0)
        self.servers = []
        for listener, credentials, is_for_probes in self._sockets:
            make = partial(
                HttpProtocol, self._serving, self.config, self.server_state, is_for_probes
            )
            reloaded = None if credentials is None else self._credentials
            self.servers.append(cast("asyncio.Server", self._listen(make, listener, reloaded)))

    def _listen(
        self,
        make: Callable[[], asyncio.Protocol],
        bound_socket: socket.socket,
        credentials: TlsCredentials | None,
    ) -> Listener:
        return Listener(
            bound_socket,
            credentials,
            make if credentials is None else lambda: SlicedTransport(make()),
            handshake_s=self._serving.limits.header_s,
            pending_max=self._serving.limits.handshakes,
            backlog=BACKLOG,
            plain=raw_error_response(InvalidRequest("this address speaks TLS: use https")),
            refuse=lambda reason: raw_error_response(PermissionDenied(reason)),
            warn=lambda text: self._rejection_log.warn(text, time.monotonic()),
        )

    async def until_stopped(self) -> None:
        """Serve until `stop` is called, then close all connections gracefully.

        Meanwhile, update the date header, reload certificates and send progress to idle watches.
        """
        ticks = 0
        while not self._stop.is_set():
            await self.on_tick(0)
            if self._credentials is not None:
                self._credentials.refresh()
            ticks += 1
            if ticks % PROGRESS_SECONDS == 0:
                await self._send_progress()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1.0):
                    await self._stop.wait()
        await self.shutdown()

    async def _send_progress(self) -> None:
        """Send progress notifications to idle watches, in turns with other requests."""
        node = self._serving.node
        for _ in node.hub.progress_steps():
            await node.turns.next()

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Stop accepting, notify every client of the shutdown, and wait for requests in flight."""
        serving = self._serving
        serving.node.cluster.statuses.is_stopping = True
        for server in self.servers:
            server.close()
        for server in self.servers:
            await server.wait_closed()
        await drain(serving.node, serving.websockets)
        for web_socket in list(serving.websockets):
            web_socket.shutdown()
        serving.close_streams()
        serving.authenticator.credentials.close()
        for connection in list(self.server_state.connections):
            connection.shutdown()
        clock = asyncio.get_running_loop().time
        deadline = clock() + STOP_SECONDS
        while self.server_state.connections or serving.websockets:
            if clock() > deadline:
                break
            await asyncio.sleep(0.01)
        for task in list(self.server_state.tasks):
            task.cancel("the member stopped before it could answer")
        transports = [client.transport for client in serving.websockets]
        transports += [client.transport for client in self.server_state.connections]
        for transport in transports:
            transport.abort()
