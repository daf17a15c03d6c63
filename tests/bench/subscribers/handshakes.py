"""Count the handshakes of all SDK clients in a process."""

from __future__ import annotations

import ssl
from collections import Counter
from typing import Any

from coordinator_sdk._connection import connection
from coordinator_sdk._connection.websocket import WebSocket


def count_handshakes(counts: Counter[str], *contexts: ssl.SSLContext | None) -> None:
    """Keep the totals of handshakes, and the open connections to each port, in ``counts``.

    A handshake starts with TLS, and is finished when the member has answered a request on it.
    """

    class CountedTls(ssl.SSLObject):
        is_counted = False

        def do_handshake(self) -> None:
            counts["handshakes started"] += not self.is_counted
            self.is_counted = True
            super().do_handshake()

    class CountedSocket(WebSocket):
        is_answered = False

        def _read(self, data: bytes) -> None:
            if not self.is_answered:
                self.is_answered = True
                counts["handshakes finished"] += 1
                counts[f"open at {self.endpoint.port}"] += 1
            super()._read(data)

        def connection_lost(self, exc: Any) -> None:
            counts[f"open at {self.endpoint.port}"] -= self.is_answered
            super().connection_lost(exc)

    for context in filter(None, contexts):
        context.sslobject_class = CountedTls
    vars(connection)["WebSocket"] = CountedSocket
