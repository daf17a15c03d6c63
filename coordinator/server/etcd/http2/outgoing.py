"""Send the frames of an HTTP/2 connection: batched, and within the client's flow control."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final, Protocol

from coordinator.net.grpc import frames
from coordinator.server.etcd.http2 import grpc_responses

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.limits.settings import Limits
    from coordinator.net.grpc.frames import H2Error
    from coordinator.node.node import Node
    from coordinator.server.etcd.call_metrics import ClientBytes

FRAME_BUDGET: Final = 1000
"""Budget of frames that do no useful work, such as pings, settings and window updates.

It is topped up to this value with each of our pings."""
FRAME_BUDGET_MAX: Final = 100_000
BUDGET_PER_USEFUL_FRAME: Final = 4
"""What each useful frame adds to that budget, as clients acknowledge data and send pings."""
RESET_BUDGET: Final = 1000
"""Calls that a client may reset between two of our pings; each completed call allows one more."""
WRITE_HIGH_BYTES: Final = 262_144
QUEUED_HIGH_BYTES: Final = 2 << 20
"""Bytes that may wait for stream windows before the whole connection counts as slow."""
AHEAD_BYTES: Final = 256 << 10
"""Response bytes handed to the transport in one turn, however large the client's windows are.

This is far less than a client may leave unread; more follows as it reads."""


class Http2Stream(Protocol):
    """A stream, as its connection sees it."""

    id: int
    send_window: int
    is_in_flight: bool
    is_closed: bool

    def receive_data(self, data: bytes, is_last: bool) -> None:
        """Receive a part of the body."""

    def charge_padding(self, size: int) -> None:
        """Charge a DATA frame's padding, with its length byte, to the receive window."""

    def pump(self) -> bool:
        """Send one frame of queued data; return whether more could be sent at once."""

    def release(self) -> None:
        """Release everything, because the stream was reset or the client is gone."""

    def stop(self) -> None:
        """End the stream because the server stops."""


class Http2Sender(asyncio.Protocol):
    """The sending half of an HTTP/2 connection.

    Attributes:
        transport: The transport.
        node: The member.
        limits: The limits for clients.
        address: The client's address, ``host:port``.
        send_window: The connection's flow control window for sending.
        initial_window: The send window of each new stream.
        frame_max: The largest frame that we may send.
        held_bytes: Buffered bytes of partial messages, over all streams.
        queued_bytes: Response bytes that wait for a window, or for the client to read.
        ahead_bytes: Response bytes that will be sent at the end of this turn.
        owes_table_size: Whether the next header block must announce an HPACK table size of zero.
    """

    transport: asyncio.Transport

    def __init__(self, node: Node, limits: Limits, client_bytes: ClientBytes) -> None:
        self.node = node
        self.limits = limits
        self.address = ""
        self._client_bytes = client_bytes
        # Count a client as slow well before it is disconnected for unread output.
        self._queued_high = max(WRITE_HIGH_BYTES, min(QUEUED_HIGH_BYTES, limits.output_bytes // 4))
        self.send_window = frames.DEFAULT_WINDOW
        self.initial_window = frames.DEFAULT_WINDOW
        self.frame_max = frames.FRAME_BYTES_MIN
        self.held_bytes = 0
        self.queued_bytes = 0
        self.ahead_bytes = 0
        self.owes_table_size = False
        self._streams: dict[int, Http2Stream] = {}
        self._orphaned_calls = 0
        """Calls whose stream is closed while the service still works on them."""
        self._blocked: dict[int, Http2Stream] = {}
        self._deferred: deque[Callable[[], None]] = deque()
        self._out: list[bytes] = []
        self._is_flushing = False
        self._is_reading = False
        self._is_write_paused = False
        self._is_shutting_down = False
        self._has_client_goaway = False
        self._is_closed = False
        self._frame_budget = FRAME_BUDGET
        self._reset_budget = RESET_BUDGET

    def write(self, data: bytes) -> None:
        """Queue bytes, to be sent at the end of this turn."""
        if self._is_closed:
            return
        self._out.append(data)
        if not self._is_flushing and not self._is_reading:
            self._is_flushing = True
            self.node.soon(self.flush)

    def write_headers(self, flags: int, stream: int, block: bytes) -> None:
        """Queue a header frame."""
        if self.owes_table_size:
            self.owes_table_size = False
            block = grpc_responses.NO_TABLE + block
        self.write(frames.frame(frames.HEADERS, frames.END_HEADERS | flags, stream, block))

    def flush(self) -> None:
        """Send all queued bytes."""
        self._is_flushing = False
        if self._out and not self._is_closed:
            out, self._out = self._out, []
            data = out[0] if len(out) == 1 else b"".join(out)
            self._client_bytes.sent += len(data)
            self.transport.write(data)
            is_at_limit, self.ahead_bytes = not self.has_room, 0
            if is_at_limit and self._blocked:
                asyncio.get_running_loop().call_soon(self._pump)

    def credit_useful_frames(self, count: int) -> None:
        """Add to the budget of useless frames, for `count` useful ones."""
        self._frame_budget = min(
            self._frame_budget + count * BUDGET_PER_USEFUL_FRAME, FRAME_BUDGET_MAX
        )

    def close_stream(self, stream: Http2Stream) -> None:
        """Remove a stream whose response is complete."""
        self._streams.pop(stream.id, None)
        self._reset_budget = min(self._reset_budget + 1, 2 * RESET_BUDGET)
        if stream.is_in_flight:
            self._orphaned_calls += 1
        if self._is_shutting_down or self._has_client_goaway:
            asyncio.get_running_loop().call_soon(self._close_if_idle)

    def orphan_done(self) -> None:
        """Record that the service is done with a call whose stream was already closed."""
        self._orphaned_calls -= 1

    def reset_stream(self, stream: Http2Stream, code: H2Error) -> None:
        """Reset a stream."""
        if self._streams.pop(stream.id, None) is not None:
            if stream.is_in_flight:
                self._orphaned_calls += 1
            self.write(frames.reset(stream.id, code))
            stream.release()

    def block(self, stream: Http2Stream) -> None:
        """Register a stream that waits for the client's flow control window."""
        self._blocked[stream.id] = stream

    @property
    def has_room(self) -> bool:
        """Whether more response data may be sent in this turn."""
        return self.ahead_bytes < AHEAD_BYTES and not self._is_write_paused

    def _pump(self) -> None:
        """Send what the windows allow, round-robin among the blocked streams."""
        stuck: dict[int, Http2Stream] = {}
        blocked = self._blocked
        while blocked and self.has_room and self.send_window > 0 and not self._is_closed:
            stream = blocked.pop(next(iter(blocked)))
            if stream.pump():
                blocked[stream.id] = stream
            elif stream.id in self._streams:
                stuck[stream.id] = stream
        blocked.update(stuck)
        self._resume()

    # ------------------------------------------------------------- slow readers

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly to be sent more for now."""
        limit = self._queued_high if self.send_window > 0 else WRITE_HIGH_BYTES
        return self._is_write_paused or self.queued_bytes > limit

    def defer(self, work: Callable[[], None]) -> bool:
        """Schedule ``work`` for when the client has caught up; False, and no call, if it has."""
        if self.is_full:
            self._deferred.append(work)
            return True
        return False

    def pause_writing(self) -> None:
        """Stop sending; disconnect the client if it has left too much unread."""
        self._is_write_paused = True
        if self.transport.get_write_buffer_size() > self.limits.output_bytes:
            self.transport.abort()

    def resume_writing(self) -> None:
        """Resume sending, now that the client reads again."""
        self._is_write_paused = False
        self._pump()

    def _resume(self) -> None:
        if self.is_full or self._is_closed:
            return
        while self._deferred and not self.is_full:
            self._deferred.popleft()()
        if self.node.hub.is_lagging:
            self.node.catch_up()

    def _close_if_idle(self) -> None:
        """Close the connection if either side has sent GOAWAY and no stream is left."""
        is_over = self._is_shutting_down or self._has_client_goaway
        if is_over and not self._streams and not self._is_closed:
            self.flush()
            self.transport.close()
