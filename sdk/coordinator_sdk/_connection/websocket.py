"""One WebSocket connection, as an asyncio protocol.

The sans-I/O core of websockets handles the handshake, closing and control frames. Nearly all
traffic is unfragmented binary messages, which this module reads and writes directly; everything
else goes through the core, frame by frame.
"""

from __future__ import annotations

import asyncio
import os
from ssl import SSLError
from typing import TYPE_CHECKING, Any, cast

from websockets.client import ClientProtocol
from websockets.exceptions import InvalidHandshake, InvalidStatus
from websockets.frames import DATA_OPCODES, Frame, Opcode
from websockets.http11 import Response
from websockets.protocol import OPEN
from websockets.uri import parse_uri

from ..errors import ConnectionLost
from ..protocol.frames import SUBPROTOCOL_MSGPACK, WEBSOCKET_PATH
from ..reaching import connect
from .clock import now
from .tls import explain_silence

try:
    from websockets.speedups import apply_mask
except ImportError:  # pragma: no cover - platforms without the C extension
    from websockets.utils import apply_mask

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from .endpoints import Endpoint

MESSAGE_BYTES_MAX = 2 * 1024 * 1024 * 1024
"""Current members split large items into parts; older ones may send this much in one message."""
_NOT_HTTP = "the server's response is not HTTP"
_HEAD_BYTES_MAX = 65_536
_BINARY_FINAL = 0x82  # the first byte of an unfragmented binary frame
_TLS_ALERT = 0x15  # the first byte of a TLS alert record


class WebSocket(asyncio.Protocol):
    """A connection to one endpoint; it ends if ``on_message`` raises `ConnectionLost`.

    Attributes:
        endpoint: Where it leads.
        on_message: Receives each message.
        opened: Done when the handshake has ended; has an exception if it failed.
        lost: Gets the reason when the connection has ended.
        can_send: Whether the transport accepts more data right now.
        stepped_at: When the TLS handshake or the WebSocket handshake last succeeded.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        on_message: Callable[[memoryview | bytes], None],
        on_lost: Callable[[Exception], None],
        on_writable: Callable[[], None],
    ) -> None:
        scheme = "wss" if endpoint.secure else "ws"
        self._core = ClientProtocol(
            parse_uri(f"{scheme}://{endpoint.authority}{WEBSOCKET_PATH}"),
            subprotocols=cast("Any", [SUBPROTOCOL_MSGPACK]),
            max_size=MESSAGE_BYTES_MAX,
        )
        self.endpoint = endpoint
        self.on_message = on_message
        self._on_lost = on_lost
        self._on_writable = on_writable
        self._transport: asyncio.Transport | None = None
        self._partial = bytearray()
        self._fragments: list[bytes] = []
        self._error: Exception | None = None
        self._is_open = False
        self.can_send = True
        self.stepped_at = float("-inf")
        self.opened: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.lost: asyncio.Future[Exception] = asyncio.get_running_loop().create_future()

    async def dial(self, context: ssl.SSLContext | None, name: str | None, tcp_s: float) -> None:
        """Connect, and return after the handshake.

        Args:
            context: The SSL context; None for plain text.
            name: The name expected in the server's certificate.
            tcp_s: The timeout of the TCP connection, which costs a member nothing until it exists.
        """
        async with asyncio.timeout(tcp_s):
            connection = await connect(self.endpoint.host, self.endpoint.port)
        loop = asyncio.get_running_loop()
        await loop.create_connection(
            lambda: self, sock=connection, ssl=context, server_hostname=name if context else None
        )
        await self.opened

    # ------------------------------------------------------------- asyncio's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the handshake."""
        self._transport, self.stepped_at = cast("asyncio.Transport", transport), now()
        request = self._core.connect()
        self._core.send_request(request)
        self._write_core()

    def data_received(self, data: bytes) -> None:
        """Handle received bytes."""
        if not self._is_open:
            self._handshake(data)
            return
        try:
            if self._partial:
                self._partial += data
                used = self._read(self._partial, copy=True)
                del self._partial[:used]
            elif (used := self._read(data, copy=False)) < len(data):
                self._partial += memoryview(data)[used:]
        except ConnectionLost as error:
            self.abort(error)

    def eof_received(self) -> None:
        """Note the end of the stream; the transport closes itself."""
        self._core.receive_eof()

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the owner, once."""
        error = self._error or exc
        if not self._is_open and not self._partial and not isinstance(error, SSLError):
            error = self._error or ConnectionLost(explain_silence(self.endpoint))
        elif not self._is_open and not b"HTTP/".startswith(self._partial[:5]):
            error = self._error or ConnectionLost(_NOT_HTTP, is_stranger=True)
        if error is None:
            code, reason = self._core.close_code, self._core.close_reason
            error = ConnectionLost(f"the server closed the connection ({code}) {reason}".rstrip())
        if not self.opened.done():
            self.opened.set_exception(error)
            self.opened.exception()  # retrieved, so that asyncio does not log it if nobody waits
        if not self.lost.done():
            self.lost.set_result(error)
        on_lost, self._on_lost = self._on_lost, _ignore
        on_lost(error)

    def pause_writing(self) -> None:
        """Stop sending frames."""
        self.can_send = False

    def resume_writing(self) -> None:
        """Resume sending frames."""
        self.can_send = True
        self._on_writable()

    # ------------------------------------------------------------- the owner's side

    @property
    def own_address(self) -> str:
        """The local address of the socket; empty without a connection."""
        name = None if self._transport is None else self._transport.get_extra_info("sockname")
        return str(name[0]) if isinstance(name, tuple) else ""

    def send(self, payload: bytes) -> None:
        """Send one binary message."""
        if self._transport is None or self._transport.is_closing():
            return
        size, mask = len(payload), os.urandom(4)
        if size < 126:  # RFC 6455, 5.2: 0x80 means masked; 126 and 127 announce 2 and 8 size bytes.
            head = bytes((_BINARY_FINAL, 0x80 | size))
        elif size < 65_536:
            head = b"\x82\xfe" + size.to_bytes(2, "big")
        else:
            head = b"\x82\xff" + size.to_bytes(8, "big")
        self._transport.write(b"".join((head, mask, apply_mask(payload, mask))))

    def close(self) -> None:
        """Begin the closing handshake."""
        if self._is_open and self._core.state is OPEN:
            self._core.send_close(1000)  # normal closure
            self._write_core()
        else:
            self.abort(ConnectionLost("the connection was closed"))

    def abort(self, error: Exception) -> None:
        """Drop the connection without a closing handshake."""
        self._error = self._error or error
        if self._transport is not None:
            self._transport.abort()

    def sever(self) -> None:
        """Close this process's end of the socket, and nothing else.

        It touches neither the event loop nor the peer: the loop may have ended, or both may belong
        to a parent process. The descriptor is redirected to the null device, in case it is still
        used.
        """
        socket = None if self._transport is None else self._transport.get_extra_info("socket")
        if socket is not None and socket.fileno() >= 0:
            devnull = os.open(os.devnull, os.O_RDWR)
            os.dup2(devnull, socket.fileno(), inheritable=False)
            os.close(devnull)

    # ------------------------------------------------------------- inside

    def _handshake(self, data: bytes) -> None:
        if not self._partial and data[0] == _TLS_ALERT and not self.endpoint.secure:
            url = f"https://{self.endpoint.authority}"
            self.abort(ConnectionLost(f"{self.endpoint.url} speaks TLS: use {url}"))
            return
        self._partial += data
        end = self._partial.find(b"\r\n\r\n") + 4
        if end < 4:
            if len(self._partial) > _HEAD_BYTES_MAX:
                self.abort(ConnectionLost(_NOT_HTTP, is_stranger=True))
            return
        head, rest = bytes(self._partial[:end]), bytes(self._partial[end:])
        self._core.receive_data(head)
        if self._core.state is not OPEN:
            self._partial.clear()
            self._core.receive_data(rest)
            self._core.receive_eof()
            self._fail_handshake()
            return
        self._core.events_received()
        self._partial.clear()
        self._is_open, self.stepped_at = True, now()
        if not self.opened.done():
            self.opened.set_result(None)
        if rest:
            self.data_received(rest)

    def _fail_handshake(self) -> None:
        error: Exception | None = self._core.handshake_exc
        for event in self._core.events_received():
            if isinstance(event, Response) and isinstance(error, InvalidStatus):
                body = (event.body or b"")[:300].decode("utf-8", "replace").strip()
                status = event.status_code
                error = ConnectionLost(
                    f"the server answered HTTP {status} {body}".rstrip(),
                    # A stranger is a program other than a coordinator; see `connect_error`.
                    is_stranger=status in (200, 404, 405) or (status < 500 and not body),
                    is_refusal=status in (401, 403) and bool(body),
                )
        if error is None or isinstance(error, InvalidHandshake | EOFError | ValueError):
            error = ConnectionLost(
                f"the server does not speak the Coordinator protocol: {error}", is_stranger=True
            )
        self.abort(error)

    def _read(self, data: bytes | bytearray, copy: bool) -> int:
        """Handle the complete frames at the start of ``data``; return their total length."""
        at, end = 0, len(data)
        view = None if copy else memoryview(data)
        while end - at >= 2:
            size, start = data[at + 1], at + 2
            if size == 126:
                start = at + 4
                size = int.from_bytes(data[at + 2 : start], "big") if end >= start else end
            elif size == 127:
                start = at + 10
                size = int.from_bytes(data[at + 2 : start], "big") if end >= start else end
            elif size > 127:
                self.abort(
                    ConnectionLost(
                        "the server sent a masked frame, which violates the WebSocket protocol"
                    )
                )
                return end
            stop = start + size
            if size > MESSAGE_BYTES_MAX:
                self.abort(
                    ConnectionLost(
                        f"the server sent a message of {size} bytes, which exceeds the size limit"
                    )
                )
                return end
            if stop > end:
                break
            if data[at] == _BINARY_FINAL and not self._fragments:
                self.on_message(bytes(data[start:stop]) if view is None else view[start:stop])
            else:
                self._read_by_core(bytes(data[at:stop]))
            at = stop
        return at

    def _read_by_core(self, frame: bytes) -> None:
        self._core.receive_data(frame)
        for event in self._core.events_received():
            if not isinstance(event, Frame) or event.opcode not in DATA_OPCODES:
                continue
            if event.opcode is Opcode.TEXT:
                self.abort(
                    ConnectionLost("the server sent text instead of a binary WebSocket message")
                )
                return
            self._fragments.append(bytes(event.data))
            if event.fin:
                message = b"".join(self._fragments)
                self._fragments.clear()
                self.on_message(message)
        self._write_core()

    def _write_core(self) -> None:
        if self._transport is None:
            return
        for data in self._core.data_to_send():
            if data:
                self._transport.write(data)
            else:
                self._transport.close()
                return
        if self._core.close_expected() and self._core.close_code is not None:
            self._transport.close()


def _ignore(error: Exception) -> None:
    """Replaces ``on_lost`` after its first call."""
