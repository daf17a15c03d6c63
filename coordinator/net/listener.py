"""Accepts connections at a pace that spares established clients, and with the newest certificates.

The event loop's TLS servers keep one context forever, and send no reply to plain HTTP. So this
listener accepts connections itself, peeks at the first byte, and hands those that start like TLS to
the event loop with the current context. The application sees a connection only after its
certificate has been admitted.

A handshake costs milliseconds of the thread that also runs Raft and serves established clients. So
handshakes wait in a queue. When it is full, further connections stay in the kernel's backlog until
it is empty. Standbys come last, because their clients already have a member.

What a new client costs is unknown here: it depends on the key exchange, on the member's CPU limit,
and on the streams that the client reopens. So the pace follows the duration of the loop's turns,
which is the time that established clients wait. It grows while they are quick, and starts over
after a slow one. It never reaches zero, because a peer or an operator must get in too.

Without TLS, WebSocket handshakes wait in the same queue. In the kernel's backlog, they would be
served oldest first, and an overloaded member would only ever reach those whose clients have left.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import select
import socket
import ssl
import time
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from coordinator_sdk.protocol.frames import ALPN_STANDBY, WEBSOCKET_PATH

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.net.tls.credentials import TlsCredentials

HANDSHAKE: Final = b"\x16"
"""The first byte of TLS; neither HTTP nor our own peers begin like this."""
_STANDBY_OFFER: Final = bytes([len(ALPN_STANDBY)]) + ALPN_STANDBY.encode()
"""How the offer appears in the client's first message, which is not encrypted."""
_UPGRADE: Final = f"GET {WEBSOCKET_PATH}".encode()
_PEEKED_BYTES: Final = 4096
_ACCEPTED_AT_ONCE: Final = 64
HANDSHAKES_PER_TURN: Final = 4
FIRST_PACE: Final = 0.25
"""Handshakes per turn, at first and after a slow turn; a handshake is computed a few turns late."""
_PACE_GROWTH: Final = 1.25
SLOW_TURN_SECONDS: Final = 0.25
"""A renewal needs a few turns, and a client that waits for half a second starts to send pings."""
_STARVED_CORES: Final = 0.1
STARVED_SECONDS, STARVED_TURN_SECONDS = 1.0, 0.025
"""After a slow turn with less processor time than that, the pace stays low for the first duration,
and each turn lasts the second. A CPU limit may allow a burst, and then stops the member for it."""
OVERDUE_SECONDS: Final = 5.0
"""Once a handshake has waited this long, the newest go first: the oldest are about to give up."""
_HUNG_UP: Final = getattr(select, "POLLRDHUP", 0)
"""Reports a closed connection before its data is read; only Linux has it."""
_PAUSE_SECONDS: Final = 0.5
"""How long accepting pauses after the system ran out of descriptors or memory."""
_LINGER_SECONDS: Final = 1.0
"""How long a rejected client has to read the reason."""
_CLOSED_BY_CLIENT: Final = (
    "the other side closed the connection; its log says whether it rejected this member's "
    "certificate"
)
"""The meaning of a handshake error without a text; the event loop describes timeouts itself."""
_EXHAUSTED: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)


class Listener:
    """Accepts connections on a socket, from its creation until `close`.

    Args:
        listening: A bound, non-blocking socket.
        credentials: The certificates and rules of the port; None for a port without TLS.
        make: The protocol factory, called for each admitted connection.
        handshake_s: Timeout for the first byte, and again for the handshake.
        pending_max: The most handshakes in progress; one more evicts a standby, or the oldest.
        backlog: The backlog of the socket.
        plain: The reply to a client that does not speak TLS.
        refuse: Builds the reply to a rejected HTTP/1.1 client from the reason.
        warn: Called with a message for each failed or rejected connection.

    Raises:
        OSError: Another process has taken the address since it was bound.
    """

    def __init__(
        self,
        listening: socket.socket,
        credentials: TlsCredentials | None,
        make: Callable[[], asyncio.BaseProtocol],
        *,
        handshake_s: float,
        pending_max: int = 1024,
        backlog: int = 1024,
        plain: bytes = b"",
        refuse: Callable[[str], bytes] = lambda reason: b"",
        warn: Callable[[str], None] = lambda text: None,
    ) -> None:
        self.credentials = credentials
        self.make = make
        self.plain = plain
        self.refuse = refuse
        self._warn = warn
        self._listening = listening
        self._handshake_s = handshake_s
        self._pending_max = pending_max
        self._loop = asyncio.get_running_loop()
        self._pending: dict[_PendingConnection, None] = {}
        self._queue: dict[_PendingConnection, None] = {}
        """The pending connections whose handshake can start, oldest first."""
        self._standbys: dict[_PendingConnection, None] = {}
        """The same for standbys. They do not stop the accepting, so that others can overtake."""
        self._is_turn_scheduled = False
        self._starved_until = float("-inf")
        self._pace = FIRST_PACE
        self._allowance = 1.0
        """How many handshakes may start; each turn adds the pace."""
        self._awaits_queue = False
        self._pause: asyncio.TimerHandle | None = None
        self._is_closed = False
        listening.listen(backlog)
        self._loop.add_reader(listening, self._accept)

    def close(self) -> None:
        """Stop accepting, and close the connections whose handshake is pending."""
        if self._is_closed:
            return
        self._is_closed = True
        if self._pause:
            self._pause.cancel()
        self._loop.remove_reader(self._listening)
        self._listening.close()
        for pending in list(self._pending):
            # The loop may have given a plain one to its protocol, which would never learn its end.
            if self.credentials is not None or pending in self._queue:
                pending.end()

    async def wait_closed(self) -> None:
        """Wait the few turns until the connections that `close` has spared are made."""
        for pending in list(self._pending):
            await pending.wait()

    def _accept(self) -> None:
        if self._queue and len(self._pending) + _ACCEPTED_AT_ONCE > self._pending_max:
            self._loop.remove_reader(self._listening)  # It would keep waking the loop.
            self._awaits_queue = True
            return
        for _ in range(_ACCEPTED_AT_ONCE):
            if self.credentials is None and len(self._pending) >= self._pending_max:
                return  # None of them can stall, so there will be room soon.
            try:
                connection, address = self._listening.accept()
            except (BlockingIOError, InterruptedError, ConnectionAbortedError):
                return
            except OSError as error:
                if error.errno not in _EXHAUSTED:
                    raise
                self._warn(f"temporarily unable to accept connections: {error.strerror}")
                self._loop.remove_reader(self._listening)
                self._pause = self._loop.call_later(_PAUSE_SECONDS, self._resume)
                return
            connection.setblocking(False)
            if len(self._pending) >= self._pending_max:
                self._evict()
            pending = _PendingConnection(self, connection, str(address[0]))
            self._pending[pending] = None
            if self.credentials is not None:
                pending.begin(self._handshake_s)
            elif pending.wants_websocket():
                self.enqueue(pending, is_standby=False)
            else:
                pending.start_handshake(self._handshake_s)
                return  # One in each turn, because it counts against no limit until it is made.

    def _evict(self) -> None:
        if self._standbys:  # Nothing was spent on it, and its client retries later.
            next(reversed(self._standbys)).end()
        else:
            next(iter(self._pending)).end("too many pending handshakes")

    def _resume(self) -> None:
        self._pause = None
        self._loop.add_reader(self._listening, self._accept)

    def enqueue(self, pending: _PendingConnection, *, is_standby: bool) -> None:
        """Start a connection's handshake when its turn has come."""
        (self._standbys if is_standby else self._queue)[pending] = None
        self._schedule_turn()

    def _schedule_turn(self) -> None:
        if self._is_turn_scheduled:
            return
        self._is_turn_scheduled, now = True, time.monotonic()
        turn = partial(self._start_handshakes, now, time.thread_time())
        if now < self._starved_until:
            self._loop.call_later(STARVED_TURN_SECONDS, turn)
        else:
            self._loop.call_soon(turn)

    def _start_handshakes(self, scheduled_at: float, scheduled_at_cpu_s: float) -> None:
        self._is_turn_scheduled, now = False, time.monotonic()
        turn_s, cpu_s = now - scheduled_at, time.thread_time() - scheduled_at_cpu_s
        if turn_s > SLOW_TURN_SECONDS and cpu_s < _STARVED_CORES * turn_s:
            self._starved_until = now + STARVED_SECONDS
        is_slow = turn_s > SLOW_TURN_SECONDS or now < self._starved_until
        most = HANDSHAKES_PER_TURN if self._queue else 1
        self._pace = FIRST_PACE if is_slow else min(self._pace * _PACE_GROWTH, most)
        self._allowance = min(self._allowance + self._pace, most)
        queue = self._queue or self._standbys
        while queue and self._allowance >= 1:
            pending = next(iter(queue))
            if self._loop.time() > pending.accepted_at + OVERDUE_SECONDS and not pending.has_left():
                pending = next(reversed(queue))
            del queue[pending]
            if pending.has_left():
                pending.end()
            else:
                pending.start_handshake(self._handshake_s)
                self._allowance -= 1
        if self._queue or self._standbys or self._allowance < 1:
            self._schedule_turn()
        else:
            self._pace, self._allowance = FIRST_PACE, 1.0
        if self._awaits_queue and not (self._queue or self._is_closed):
            self._awaits_queue = False
            self._resume()

    def discard(self, pending: _PendingConnection) -> None:
        """Stop tracking a connection whose handshake has ended."""
        self._pending.pop(pending, None)
        self._queue.pop(pending, None)
        self._standbys.pop(pending, None)

    def report_rejected(self, address: str, reason: str) -> None:
        """Warn that a connection was rejected."""
        self._warn(f"a connection from {address} was rejected: {reason}")


class _PendingConnection:
    """A connection from accept to the end of its handshake."""

    def __init__(self, listener: Listener, connection: socket.socket, address: str) -> None:
        self._listener = listener
        self._socket = connection
        self._address = address
        self._loop = asyncio.get_running_loop()
        self.accepted_at = self._loop.time()
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, seconds: float) -> None:
        """Wait for the first byte."""
        self._timer = self._loop.call_later(seconds, self.end, "sent nothing in time")
        self._loop.add_reader(self._socket, self._first_byte)

    def _first_byte(self) -> None:
        try:
            # Only peek: the event loop has to read these bytes again.
            first = self._socket.recv(_PEEKED_BYTES, socket.MSG_PEEK)
        except (BlockingIOError, InterruptedError):
            return
        except OSError:
            self.end()
            return
        self._loop.remove_reader(self._socket)
        self._cancel_timer()
        if first.startswith(HANDSHAKE):
            self._listener.enqueue(self, is_standby=_STANDBY_OFFER in first)
            return
        if first:
            self._answer_plainly()
        self.end("does not speak TLS" if first else "")

    def wants_websocket(self) -> bool:
        """Return whether a WebSocket handshake has arrived already, as it has at a busy member."""
        try:
            return self._socket.recv(len(_UPGRADE), socket.MSG_PEEK) == _UPGRADE
        except OSError:
            return False

    def has_left(self) -> bool:
        """Return whether the client has closed the connection, although its hello is unread."""
        if not _HUNG_UP:
            return False
        poll = select.poll()
        poll.register(self._socket, _HUNG_UP)
        return bool(poll.poll(0))

    def start_handshake(self, seconds: float) -> None:
        """Hand the connection to the event loop, which does the TLS handshake if there is one."""
        credentials = self._listener.credentials
        opening = self._shake_hands(credentials, seconds) if credentials else self._open_plainly()
        self._task = self._loop.create_task(opening)

    async def wait(self) -> None:
        """Wait for the end of a handshake that has started."""
        if self._task:
            await asyncio.wait([self._task])

    async def _open_plainly(self) -> None:
        try:
            await self._loop.connect_accepted_socket(self._listener.make, self._socket)
        except OSError:
            self._socket.close()
        finally:
            self._task = None
            self._listener.discard(self)

    def _answer_plainly(self) -> None:
        with contextlib.suppress(OSError):
            # Read the request first: closing with unread data could discard the reply.
            self._socket.recv(65_536)
            self._socket.send(self._listener.plain)

    async def _shake_hands(self, credentials: TlsCredentials, seconds: float) -> None:
        listener = self._listener
        reason = ""
        try:
            await self._loop.connect_accepted_socket(
                lambda: _Admission(listener, credentials, self._address),
                self._socket,
                ssl=credentials.server,
                ssl_handshake_timeout=seconds,
            )
        except ssl.SSLError as error:
            reason = f"TLS handshake failed: {error.reason or error}"
        except OSError as error:
            reason = f"TLS handshake failed: {str(error) or _CLOSED_BY_CLIENT}"
        finally:
            self._task = None
            listener.discard(self)
        if reason:
            self._socket.close()
            self._listener.report_rejected(self._address, reason)

    def _cancel_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None

    def end(self, reason: str = "") -> None:
        """Close the connection, and log ``reason`` if there is one."""
        if self._timer:
            self._loop.remove_reader(self._socket)
        self._cancel_timer()
        if self._task:
            self._task.cancel()
        self._listener.discard(self)
        self._socket.close()
        if reason:
            self._listener.report_rejected(self._address, reason)


class _Admission(asyncio.Protocol):
    """Checks the remote certificate before the application sees the connection."""

    def __init__(self, listener: Listener, credentials: TlsCredentials, address: str) -> None:
        self._listener = listener
        self._credentials = credentials
        self._address = address

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Hand the connection to the application, or reject it."""
        connected = cast("asyncio.Transport", transport)
        listener = self._listener
        connection = connected.get_extra_info("ssl_object")
        problem = self._credentials.admit(connected)
        if not problem:
            protocol: Any = listener.make()
            connected.set_protocol(protocol)
            protocol.connection_made(connected)
            return
        listener.report_rejected(self._address, problem)
        if connection.selected_alpn_protocol() != "h2":
            connected.write(listener.refuse(problem))
        connected.close()
        # A TLS shutdown would wait for the remote end to close as well.
        asyncio.get_running_loop().call_later(_LINGER_SECONDS, connected.abort)
