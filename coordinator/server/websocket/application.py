"""WebSockets that the ASGI application handles: those of etcd's gateway."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from coordinator.api.admission.untrusted import untrusted_account
from coordinator.api.login.caller import Caller
from coordinator.server.websocket.handshake import free_core

if TYPE_CHECKING:
    from uvicorn.config import Config as UvicornConfig
    from uvicorn.server import ServerState

    from coordinator.server.serving import Serving
    from coordinator_sdk.errors import Exhausted

_QUIET = logging.getLogger("coordinator.websockets")


class ApplicationSocket(WebSocketsSansIOProtocol):
    """uvicorn's WebSocket protocol, with a connection slot and a limit on partial messages."""

    def __init__(
        self,
        serving: Serving,
        config: UvicornConfig,
        server_state: ServerState,
        app_state: dict[str, Any],
    ) -> None:
        super().__init__(config, server_state, app_state)
        self.logger = _QUIET
        self._serving = serving
        self._anonymous = Caller(origin="{}:{}".format(*app_state["client"]))
        self._address: str = app_state["client"][0]
        self._slot = app_state["slot"]
        self._unfinished_bytes = 0
        self._delivered_bytes = 0
        """An untrusted caller may send little in all, so its complete messages stay counted."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the slot, and notify the application."""
        self._delivered_bytes = 0
        self._hold(0)
        self._slot.leave()
        super().connection_lost(exc)
        free_core(self.conn)

    def data_received(self, data: bytes) -> None:
        """Receive bytes, and count those of an incomplete message."""
        self._unfinished_bytes += len(data)
        super().data_received(data)
        if not (self.frames or self.conn.reader.buffer):
            self._unfinished_bytes = 0  # Pings and pongs are not part of a message.
        if self._unfinished_bytes and not self.transport.is_closing():
            self._hold(self._unfinished_bytes)

    def send_receive_event_to_app(self) -> None:
        """Pass a complete message on as bytes, so that the application can reject invalid text."""
        self._delivered_bytes += self._unfinished_bytes
        self._hold(0)
        self.curr_msg_data_type = "bytes"
        super().send_receive_event_to_app()

    def _hold(self, size: int) -> None:
        self._unfinished_bytes = size
        serving = self._serving
        account = untrusted_account(serving.node, self._slot.caller or self._anonymous)
        serving.partial_requests.hold(self, self._address, 0 if account else size)
        serving.quotas.untrusted_buffers.hold(self, account, size + self._delivered_bytes)

    def evict(self, error: Exhausted) -> None:
        """Close, as too much is buffered for untrusted callers."""
        self.give_up(error)

    def give_up(self, error: Exhausted) -> None:
        """Close, as unfinished messages take too much memory."""
        self._unfinished_bytes = 0
        self.transport.abort()

    def pause_requests(self) -> None:
        """Keep reading: partial messages are bounded, and large changes count once complete."""

    def resume_requests(self) -> None:
        """Do nothing, as `pause_requests` does not pause."""
