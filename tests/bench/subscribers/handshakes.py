"""Count the handshakes of all SDK clients in a process, and why some are abandoned."""

from __future__ import annotations

import asyncio
import ssl
import sys
import time
from collections import Counter
from contextvars import ContextVar
from functools import partial
from typing import Any

from coordinator_sdk._connection import connection
from coordinator_sdk._connection.websocket import WebSocket

ABANDONED = "abandoned: "
WAITED = "seconds until abandoned: "
KINDS = ("urgent", "standby")

_dialing: ContextVar[CountedSocket] = ContextVar("dialing")


class Handshakes:
    """Keeps the totals of handshakes, and the open connections to each port, in ``counts``.

    A handshake starts with TLS, and is finished when the member has answered a request on it.

    Attributes:
        restarting_port: The port of the member that is being restarted; 0 for none.
    """

    def __init__(
        self, counts: Counter[str], urgent: ssl.SSLContext, standby: ssl.SSLContext
    ) -> None:
        self.counts = counts
        self.restarting_port = 0
        for kind, context in zip(KINDS, (urgent, standby), strict=True):
            _report_starts(context, kind)
        vars(connection)["WebSocket"] = partial(CountedSocket, self)


def _report_starts(context: ssl.SSLContext, kind: str) -> None:
    class CountedTls(context.sslobject_class):
        is_counted = False

        def do_handshake(self) -> None:
            if not self.is_counted:
                self.is_counted = True
                _dialing.get().start_counting(kind)
            super().do_handshake()

    context.sslobject_class = CountedTls


class CountedSocket(WebSocket):
    """A socket that counts the outcome of its handshake once."""

    def __init__(self, handshakes: Handshakes, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._handshakes = handshakes
        self._counts = handshakes.counts
        self._kind = ""
        self._began = 0.0
        self._is_pending = False
        self._has_asked = False
        self._is_answered = False

    def start_counting(self, kind: str) -> None:
        """Note that the TLS handshake begins."""
        self._kind = kind
        self._began = time.monotonic()
        self._is_pending = True
        self._counts[f"{kind} handshakes"] += 1

    async def dial(self, *arguments: Any) -> None:
        _dialing.set(self)
        try:
            await super().dial(*arguments)
        except asyncio.CancelledError:
            # A client that cancels for another reason has already aborted the socket.
            self._abandon("client timeout")
            raise
        except OSError:
            self._abandon_by_member()
            raise

    def send(self, payload: bytes) -> None:
        self._has_asked = True
        super().send(payload)

    def _fail_handshake(self) -> None:
        self._abandon_by_member()
        super()._fail_handshake()

    def _read(self, data: bytes) -> None:
        if not self._is_pending:
            super()._read(data)
            return
        deliver = self.on_message

        def finish_and_deliver(message: memoryview | bytes) -> None:
            self._finish()
            deliver(message)

        # Only a message is an answer; a ping or a close frame is not.
        self.on_message = finish_and_deliver
        try:
            super()._read(data)
        finally:
            self.on_message = deliver

    def abort(self, error: Exception) -> None:
        # The SDK passes the same error in both cases, but aborts while it handles the timeout.
        is_timeout = isinstance(sys.exception(), TimeoutError)
        self._abandon("client timeout" if is_timeout else "no longer needed")
        super().abort(error)

    def connection_lost(self, exc: Exception | None) -> None:
        self._abandon_by_member()
        self._counts[f"open at {self.endpoint.port}"] -= self._is_answered
        super().connection_lost(exc)

    def _finish(self) -> None:
        if self._is_pending:
            self._is_pending = False
            self._is_answered = True
            self._counts["handshakes finished"] += 1
            self._counts[f"open at {self.endpoint.port}"] += 1

    def _abandon_by_member(self) -> None:
        has_stopped = self.endpoint.port == self._handshakes.restarting_port
        self._abandon("member stopped" if has_stopped else "closed by the member")

    def _abandon(self, reason: str) -> None:
        if self._is_pending:
            self._is_pending = False
            cause = f"{self._kind}, {self._stage()}, {reason}"
            self._counts[ABANDONED + cause] += 1
            self._counts[WAITED + cause] += time.monotonic() - self._began

    def _stage(self) -> str:
        if self._transport is None:
            return "TLS"
        if not self._is_open:
            return "upgrade"
        return "greeting" if self._has_asked else "unused"


def summary(counts: Counter[str]) -> dict[str, Any]:
    """Return the totals, and the causes of abandoned handshakes with the most frequent first."""
    started = {kind: counts[f"{kind} handshakes"] for kind in KINDS}
    causes = {}
    for name, count in counts.most_common():
        if name.startswith(ABANDONED):
            cause = name.removeprefix(ABANDONED)
            causes[cause] = {"count": count, "mean_age_s": counts[WAITED + cause] / count}
    return {
        "started": sum(started.values()),
        **started,
        "finished": counts["handshakes finished"],
        "abandoned": sum(cause["count"] for cause in causes.values()),
        "causes": causes,
    }
