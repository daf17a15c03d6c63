"""A minimal gRPC client that multiplexes all calls over one HTTP/2 connection.

It shares frames and messages with the server side of etcd's API (`coordinator.net.grpc`).
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, cast
from urllib.parse import unquote

import hpack
from google.protobuf.message import DecodeError

from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from coordinator.net.grpc.codes import Code
from coordinator.net.grpc.frames import ConnectionBroken, H2Error
from coordinator.net.grpc.hpack_decoder import HpackDecoder
from coordinator.net.lookups import Target, connect_in_order

if TYPE_CHECKING:
    import ssl
    from collections.abc import Sequence

    from coordinator.config import Address
    from coordinator.net.grpc.classes import Message, Method

WINDOW_BYTES: Final = 8 << 20
"""Receive window of each stream."""
CONNECTION_WINDOW_BYTES: Final = 1 << 30
UNREAD_BYTES_MAX: Final = 4 << 20
"""A stream's window is not replenished while this much of its responses is unread."""
HEADER_BYTES_MAX: Final = 1 << 16
CACHED_BLOCKS_MAX: Final = 64
PONG_DELAY_S: Final = 0.05
"""Servers ping whenever we send data, so a pong waits this long to join the next request."""
LOGIN: Final = "/etcdserverpb.Auth/Authenticate"
"""The one call that never carries a token, because etcd would refuse it for an expired one."""


class CallFailed(Exception):
    """A call ended with an error.

    Attributes:
        code: The status; `Code.UNAVAILABLE` if the connection broke, which leaves the outcome
            unknown.
        message: The status message.
    """

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


class OutgoingCall:
    """A call in progress.

    Attributes:
        connection: The connection that carries it.
        unsent: Request bytes that are not sent yet.
        is_unary: Whether the request stream ends after the first message.
        send_window: The stream's flow-control window for sending.
    """

    def __init__(self, connection: GrpcConnection, stream: int, method: Method, window: int):
        self.unsent = bytearray()
        self.is_unary = False
        self.send_window = window
        self.connection = connection
        self._stream = stream
        self._method = method
        self._body = bytearray()
        self._answers: deque[tuple[Message, int]] = deque()
        self._unread_bytes = 0
        self._uncredited_bytes = 0  # Received, and not yet given back by a WINDOW_UPDATE.
        self._changed = asyncio.Event()
        self._has_ended = False
        self._failure: CallFailed | None = None

    async def answer(self) -> Message | None:
        """Wait for the next response; None once the call has ended successfully.

        Raises:
            CallFailed: The call has ended with an error.
        """
        while not self._answers:
            if self._failure is not None:
                raise CallFailed(self._failure.code, self._failure.message)
            if self._has_ended:
                return None
            self._changed.clear()
            await self._changed.wait()
        message, size = self._answers.popleft()
        self._unread_bytes -= size
        self._credit()
        return message

    def cancel(self) -> None:
        """Cancel the call, unless it has ended."""
        self.connection.cancel(self._stream)

    def take(self, payload: bytes) -> None:
        """Buffer the payload of a DATA frame, and decode the complete messages."""
        self._uncredited_bytes += len(payload)
        body = self._body
        body += payload
        while len(body) >= 5:  # A message's prefix: the compression flag and the size.
            is_compressed, size = struct.unpack_from(">BL", body)
            if is_compressed:
                self.cancel()  # We did not offer any compression.
                return
            if len(body) < 5 + size:
                break
            try:
                message = self._method.response.FromString(bytes(body[5 : 5 + size]))
            except DecodeError:
                raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "a response is malformed") from None
            del body[: 5 + size]
            self._answers.append((message, size))
            self._unread_bytes += size
            self._changed.set()
        self._credit()

    def end(self, failure: CallFailed | None) -> None:
        """Mark the call as ended, and wake its reader."""
        self._has_ended = True
        self._failure = failure
        self._changed.set()

    def _credit(self) -> None:
        """Replenish the stream's window, unless too much is unread."""
        if self._uncredited_bytes > WINDOW_BYTES // 4 and self._unread_bytes < UNREAD_BYTES_MAX:
            if not self._has_ended:
                self.connection.write(frames.window_update(self._stream, self._uncredited_bytes))
            self._uncredited_bytes = 0


class GrpcConnection(asyncio.Protocol):
    """An HTTP/2 connection to one gRPC server.

    Args:
        authority: Host and port of the server.

    Attributes:
        is_open: Whether calls can be made.
        error: What broke the connection, if anything has.
    """

    def __init__(self, authority: str) -> None:
        self.is_open = False
        self.error: Exception | None = None
        self._authority = authority
        self._transport: asyncio.Transport
        self._token = ""
        self._calls: dict[int, OutgoingCall] = {}
        self._unsent: dict[int, OutgoingCall] = {}
        """Calls with request bytes that wait for flow control."""
        self._next_stream = 1
        self._send_window = self._stream_window = frames.DEFAULT_WINDOW
        self._frame_bytes_max = frames.FRAME_BYTES_MIN
        self._encoder = hpack.Encoder()
        self._decoder = HpackDecoder(HEADER_BYTES_MAX)
        self._request_blocks: dict[str, bytes] = {}
        self._answer_blocks: dict[bytes, dict[bytes, bytes]] = {}
        self._rest = b""  # The start of an incomplete frame.
        self._continued: tuple[int, int, bytes] | None = None  # Headers awaiting CONTINUATION.
        self._uncredited_bytes = 0
        self._has_settings = False
        self._pongs = b""

    @property
    def token(self) -> str:
        """The auth token sent with each call; empty for none."""
        return self._token

    @token.setter
    def token(self, token: str) -> None:
        self._token = token
        self._request_blocks.clear()

    # ---------------------------------------------------------------- calls

    def begin(self, path: str, request: Message, *, is_unary: bool) -> OutgoingCall:
        """Start a call.

        Args:
            path: The method's path, such as ``/etcdserverpb.KV/Txn``.
            request: The first request.
            is_unary: Whether it is the only one.

        Raises:
            CallFailed: The connection is closed.
        """
        if self._next_stream > frames.WINDOW_MAX:  # Stream ids have 31 bits, like windows.
            self.close("the connection has run out of stream ids")
        if not self.is_open:
            raise CallFailed(Code.UNAVAILABLE, "the connection is closed")
        stream, self._next_stream = self._next_stream, self._next_stream + 2
        call = OutgoingCall(self, stream, METHODS[path], self._stream_window)
        data = request.SerializeToString()
        call.unsent += struct.pack(">BL", 0, len(data)) + data
        call.is_unary = is_unary
        self._calls[stream] = self._unsent[stream] = call
        head = frames.frame(frames.HEADERS, frames.END_HEADERS, stream, self._request_block(path))
        self.write(head + self._sendable())
        return call

    async def call(self, path: str, request: Message) -> Message:
        """Make a unary call and return its response.

        Raises:
            CallFailed: The call ended with an error.
        """
        call = self.begin(path, request, is_unary=True)
        try:
            answer = await call.answer()
            if answer is None or await call.answer() is not None:
                raise CallFailed(Code.INTERNAL, "a unary call must have exactly one response")
            return answer
        finally:
            call.cancel()

    def cancel(self, stream: int) -> None:
        """Reset a call's stream and fail the call, unless it has ended."""
        if stream in self._calls:
            self.write(frames.reset(stream, H2Error.CANCEL))
            self._finish(stream, CallFailed(Code.CANCELLED, "cancelled"))

    def close(self, why: str) -> None:
        """Abort the connection, and fail every call with the given reason."""
        self._end(CallFailed(Code.UNAVAILABLE, why))
        self._transport.abort()

    def write(self, data: bytes) -> None:
        """Send frames; nothing happens if the connection is closed."""
        if self.is_open and data:
            # uvloop raises if the connection has just broken; connection_lost follows.
            with contextlib.suppress(RuntimeError):
                self._transport.write(self._pongs + data if self._pongs else data)
            self._pongs = b""

    def _request_block(self, path: str) -> bytes:
        """Return a call's header block. It uses no dynamic table, so it can be cached."""
        block = self._request_blocks.get(path)
        if block is None:
            headers = [
                (":method", "POST"),
                (":scheme", "http"),
                (":path", path),
                (":authority", self._authority),
                ("content-type", "application/grpc"),
                ("te", "trailers"),
                ("hasleader", "true"),  # A member without a leader then fails the call at once.
            ]
            if self._token and path != LOGIN:
                headers.append(("token", self._token))
            block = self._encoder.encode([(*header, True) for header in headers], huffman=False)
            self._request_blocks[path] = block
        return block

    def _sendable(self) -> bytes:
        """Return DATA frames for as many unsent bytes as flow control allows."""
        parts = []
        for stream, call in list(self._unsent.items()):
            while call.unsent:
                room = min(self._send_window, call.send_window, self._frame_bytes_max)
                if room <= 0:
                    break
                payload = bytes(call.unsent[:room])
                del call.unsent[:room]
                self._send_window -= len(payload)
                call.send_window -= len(payload)
                is_last = call.is_unary and not call.unsent
                flags = frames.END_STREAM if is_last else 0
                parts.append(frames.frame(frames.DATA, flags, stream, payload))
            if not call.unsent:
                del self._unsent[stream]
        return b"".join(parts)

    # ---------------------------------------------------------------- from the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the preface and our settings."""
        self._transport = cast("asyncio.Transport", transport)
        self.is_open = True
        settings = {frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: WINDOW_BYTES}
        window = frames.window_update(0, CONNECTION_WINDOW_BYTES - frames.DEFAULT_WINDOW)
        self.write(frames.PREFACE + frames.settings_frame(settings) + window)

    def connection_lost(self, error: Exception | None) -> None:
        """Fail every call; their outcomes are unknown."""
        self.error = self.error or error
        why = f"the connection broke: {error}" if error else "the server closed the connection"
        if not self._has_settings:
            why += " before it sent anything; should its URL be https?"
        self._end(CallFailed(Code.UNAVAILABLE, why))

    def data_received(self, data: bytes) -> None:
        """Handle all complete frames."""
        data = self._rest + data if self._rest else data
        at, end = 0, len(data)
        try:
            while self.is_open and end - at >= 9:  # The size of a frame header.
                stop = at + 9 + int.from_bytes(data[at : at + 3], "big")
                kind, flags = data[at + 3], data[at + 4]
                if not self._has_settings and kind != frames.SETTINGS:
                    raise ConnectionBroken(
                        H2Error.PROTOCOL_ERROR, "the server does not speak HTTP/2"
                    )
                if stop > end:
                    break
                stream = int.from_bytes(data[at + 5 : at + 9], "big") & frames.WINDOW_MAX
                self._frame(kind, flags, stream, data[at + 9 : stop])
                at = stop
        except ConnectionBroken as error:
            self.error = error
            self.close(error.reason)
        self._rest = data[at:]
        if self._uncredited_bytes > CONNECTION_WINDOW_BYTES // 4:
            self.write(frames.window_update(0, self._uncredited_bytes))
            self._uncredited_bytes = 0

    def _end(self, failure: CallFailed) -> None:
        self.is_open = False
        calls, self._calls = self._calls, {}
        self._unsent.clear()
        for call in calls.values():
            call.end(failure)

    def _frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == frames.DATA:
            self._data(flags, stream, payload)
        elif kind == frames.HEADERS:
            self._headers(flags, stream, frames.header_block(flags, stream, payload))
        elif kind == frames.CONTINUATION and self._continued is not None:
            flags_before, stream, block = self._continued
            self._headers(flags_before | flags & frames.END_HEADERS, stream, block + payload)
        elif kind == frames.SETTINGS:
            self._has_settings = True
            if not flags & frames.ACK:
                self._settings(payload)
        elif kind == frames.WINDOW_UPDATE:
            amount = int.from_bytes(payload, "big") & frames.WINDOW_MAX
            if stream == 0:
                self._send_window += amount
            elif stream in self._calls:
                self._calls[stream].send_window += amount
            self.write(self._sendable())
        elif kind == frames.PING and not flags & frames.ACK:
            if not self._pongs:
                asyncio.get_running_loop().call_later(PONG_DELAY_S, self._answer_pings)
            self._pongs += frames.frame(frames.PING, frames.ACK, 0, payload)
        elif kind == frames.RST_STREAM:
            code = int.from_bytes(payload, "big")
            self._finish(stream, CallFailed(Code.UNAVAILABLE, f"the call was reset ({code})"))
        elif kind == frames.GOAWAY:
            reason = payload[8:].decode(errors="replace")
            self.close(f"the server ends the connection{reason and f': {reason}'}")

    def _answer_pings(self) -> None:
        pongs, self._pongs = self._pongs, b""
        self.write(pongs)

    def _data(self, flags: int, stream: int, payload: bytes) -> None:
        self._uncredited_bytes += len(payload)
        call = self._calls.get(stream)
        if call is not None:
            call.take(frames.without_padding(flags, payload))
            if flags & frames.END_STREAM:
                self._finish(stream, CallFailed(Code.INTERNAL, "the call ended without a status"))

    def _headers(self, flags: int, stream: int, block: bytes) -> None:
        if not flags & frames.END_HEADERS:
            if len(block) > HEADER_BYTES_MAX:
                raise ConnectionBroken(
                    H2Error.ENHANCE_YOUR_CALM, "the response headers are too large"
                )
            self._continued = flags, stream, block
            return
        self._continued = None
        headers = self._decoded(block)
        if flags & frames.END_STREAM:
            self._finish(stream, _failure_of(headers))

    def _decoded(self, block: bytes) -> dict[bytes, bytes]:
        """Decode a header block, caching those that leave the dynamic table unchanged."""
        headers = self._answer_blocks.get(block)
        if headers is None:
            changes = self._decoder.changes
            headers = {field.name: field.value for field in self._decoder.decode(block)}
            if self._decoder.changes != changes:
                self._answer_blocks.clear()
            elif len(self._answer_blocks) < CACHED_BLOCKS_MAX:
                self._answer_blocks[block] = headers
        return headers

    def _settings(self, payload: bytes) -> None:
        settings = frames.read_settings(payload)
        window = settings.get(frames.INITIAL_WINDOW_SIZE, self._stream_window)
        for call in self._calls.values():
            call.send_window += window - self._stream_window
        self._stream_window = window
        self._frame_bytes_max = settings.get(frames.MAX_FRAME_SIZE, self._frame_bytes_max)
        self.write(frames.frame(frames.SETTINGS, frames.ACK, 0) + self._sendable())

    def _finish(self, stream: int, failure: CallFailed | None) -> None:
        self._unsent.pop(stream, None)
        call = self._calls.pop(stream, None)
        if call is not None:
            call.end(failure)


def _failure_of(headers: dict[bytes, bytes]) -> CallFailed | None:
    """Return the failure that a call's trailers report; None for success."""
    status = headers.get(b"grpc-status")
    if status == b"0":
        return None
    if status is None:
        http_status = headers.get(b":status", b"no").decode("latin-1")
        return CallFailed(Code.UNAVAILABLE, f"not a gRPC response: HTTP status {http_status}")
    code = int(status) if status.isdigit() and len(status) < 10 else Code.UNKNOWN
    message = unquote(headers.get(b"grpc-message", b"").decode("latin-1"))
    return CallFailed(Code(code) if code <= max(Code) else Code.UNKNOWN, message)


async def dial(
    address: Address, context: ssl.SSLContext | None, targets: Sequence[Target]
) -> GrpcConnection:
    """Connect to a server.

    Args:
        address: Its host and port.
        context: For TLS; None for plain text.
        targets: The addresses of its host.

    Raises:
        OSError: It can't be reached, or TLS fails.
    """
    host = f"[{address.host}]" if ":" in address.host else address.host
    protocol = partial(GrpcConnection, f"{host}:{address.port}")
    connect = partial(asyncio.get_running_loop().create_connection, protocol)
    _, connection = await connect_in_order(connect, targets, context, address.host)
    assert isinstance(connection, GrpcConnection)
    return connection
