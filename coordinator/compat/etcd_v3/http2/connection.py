"""An HTTP/2 server connection: frames, flow control and limits.

All responses to one read leave in one write, as do all responses from one turn of the node.
Everything that a client can make us store or do is bounded: streams, headers, frames that carry no
request, resets, bytes of partial messages, and unread bytes. Frames beyond the connection's share
of the member wait in a backlog, which only renewals overtake.

A flood of resets, pings or settings closes the connection with ``ENHANCE_YOUR_CALM``. At the limit
on streams or watches, only the one that exceeds it is rejected.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from coordinator.api.admission.untrusted import untrusted_account
from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v3.caller_cache import CallerCache, CallerLookup
from coordinator.compat.etcd_v3.http2 import grpc_responses
from coordinator.compat.etcd_v3.http2.backlog import FRAMES_PER_CALL, FrameBacklog
from coordinator.compat.etcd_v3.http2.headers import RequestHead, RequestHeadDecoder
from coordinator.net.grpc import frames
from coordinator.net.grpc.frames import ConnectionBroken, H2Error, StreamBroken
from coordinator.net.grpc.hpack_decoder import BAD, PSEUDO, TABLE_BYTES_MAX
from coordinator.node.clients.shares import SHARE
from coordinator.server.http.adapter import CLOSE_GRACE_SECONDS, close_gracefully

if TYPE_CHECKING:
    from coordinator.api.admission.connection_slots import ConnectionSlot
    from coordinator.compat.etcd_v3.call_metrics import ClientBytes
    from coordinator.compat.etcd_v3.http2.grpc_stream import GrpcStream
    from coordinator.server.serving import Serving
    from coordinator_sdk.errors import Exhausted

CONNECTION_WINDOW: Final = 8 << 20
"""Our receive window for the whole connection."""
CONTINUATIONS_MAX: Final = 16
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
_PING = b"coordctr"
CALL_BYTES = 2048
"""About how much memory an open call takes, without its credential and messages."""


MakeStream = Callable[["Http2Connection", int, RequestHead], "GrpcStream"]


class Http2Connection(asyncio.Protocol):
    """The HTTP/2 connection of one client.

    Args:
        serving: The state that all connections share.
        make_stream: Makes the stream for a request, given its id and headers.
        client_bytes: Counts the bytes received and sent.
        connections: uvicorn's set of all connections; this one adds and removes itself.
        client: The client's host and port, which the transport no longer reports after a reset.
        slot: This connection's place under the connection limit.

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
        queued_watch_bytes: The part of those that belongs to watches.
        ahead_bytes: Response bytes that will be sent at the end of this turn.
        owes_table_size: Whether the next header block must announce an HPACK table size of zero.
        is_trusted: Whether a trusted user has made a call on it.
    """

    transport: asyncio.Transport

    def __init__(
        self,
        serving: Serving,
        make_stream: MakeStream,
        client_bytes: ClientBytes,
        connections: set[Any],
        client: tuple[str, int],
        slot: ConnectionSlot,
    ) -> None:
        self.node = serving.node
        self.limits = limits = serving.limits
        self._client_bytes = client_bytes
        # Count a client as slow well before it is disconnected for unread output.
        self._queued_high = max(WRITE_HIGH_BYTES, min(QUEUED_HIGH_BYTES, limits.output_bytes // 4))
        self.send_window = frames.DEFAULT_WINDOW
        self.initial_window = frames.DEFAULT_WINDOW
        self.frame_max = frames.FRAME_BYTES_MIN
        self.held_bytes = 0
        self.queued_bytes = 0
        self.queued_watch_bytes = 0
        self.ahead_bytes = 0
        self.owes_table_size = False
        self._streams: dict[int, GrpcStream] = {}
        self._orphaned_calls = 0
        """Calls whose stream is closed while the service still works on them."""
        self._blocked: dict[int, GrpcStream] = {}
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
        self._serving = serving
        self._accounts = serving.dispatcher.accounts
        self._make_stream = make_stream
        self.large_change_budget = serving.large_change_budget
        self.leader_wait = serving.leader_wait
        self._connections = connections
        self._host = client[0]
        self._slot = slot
        self.address = f"{client[0]}:{client[1]}"
        self.is_trusted = False
        self._caller = Caller(origin=self.address)
        self._call_bytes = CALL_BYTES
        self._loop = asyncio.get_running_loop()
        self._reader = RequestHeadDecoder(self.limits.header_bytes)
        self._unparsed = b""
        self._backlog = FrameBacklog()
        self._is_held = False
        """Whether reading is paused for the large changes of all clients."""
        self._last_stream = 0
        self._block: tuple[int, int, list[bytes]] | None = None
        """Flags, stream and parts of a header block that waits for its CONTINUATION frames."""
        self._block_bytes = 0
        self._receive_window = CONNECTION_WINDOW
        self._has_preface = self._has_partial_request = self._is_read_paused = False
        self._has_settings = False
        self._silence_s = 0.0
        self._stalled_s = 0.0
        self._unsent_at_last_tick = 0
        self._timer: asyncio.TimerHandle | None = None

    # ------------------------------------------------------------- opening and closing

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Take over a connection that has a slot, and send our settings."""
        self.transport = cast("asyncio.Transport", transport)
        self.transport.set_write_buffer_limits(high=WRITE_HIGH_BYTES)
        self._connections.add(self)
        tls = transport.get_extra_info("ssl_object")
        lookup = CallerLookup(self.node, self._serving.authenticator, self.address, tls)
        self.caller_cache = CallerCache(lookup, self._slot)
        self._timer = self._loop.call_later(self.limits.header_s, self._check_settings_arrived)
        self.transport.write(
            frames.settings_frame(
                {
                    frames.MAX_CONCURRENT_STREAMS: self.limits.streams_per_connection,
                    frames.INITIAL_WINDOW_SIZE: frames.STREAM_WINDOW,
                    frames.MAX_HEADER_LIST_SIZE: self.limits.header_bytes,
                }
            )
            + frames.window_update(0, CONNECTION_WINDOW - frames.DEFAULT_WINDOW)
        )

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the slot, and end all streams and timers."""
        self._connections.discard(self)
        self._slot.leave()
        self._end()

    def _end(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        streams, self._streams = self._streams, {}
        for stream in streams.values():
            stream.release()
        self._unparsed, self._block = b"", None
        self.count_held()
        self._backlog.clear()
        self._blocked.clear()
        self._deferred.clear()

    def shutdown(self) -> None:
        """Refuse new calls, end the streams, and close after the last answer."""
        if self._is_closed or self._is_shutting_down:
            return
        self._is_shutting_down = True
        self.write(frames.goaway(self._last_stream, H2Error.NO_ERROR, "the member is stopping"))
        for stream in list(self._streams.values()):
            stream.stop()
        self._close_if_idle()

    def _close_with_error(self, error: ConnectionBroken) -> None:
        """Send GOAWAY with the reason for a connection error, and close."""
        if self._is_closed:
            return
        self._backlog.clear()
        self.resume_requests()  # Closing with unread data would reset the connection.
        self._out.append(frames.goaway(self._last_stream, error.code, error.reason))
        self.flush()
        self._end()
        close_gracefully(self.transport, self._loop)

    def allows(self, origin: bytes) -> bool:
        """Whether a web page of this origin may make calls, which it does through a gRPC proxy."""
        return self._serving.origin_check.allows(origin.decode("latin-1"))

    # ------------------------------------------------------------- liveness

    def _check_settings_arrived(self) -> None:
        self._timer = None
        if not self._has_settings:
            self.transport.abort()
            return
        self._tick()

    def _tick(self) -> None:
        """Ping, and close the connection if the client is silent or does not read."""
        limits = self.limits
        self._timer = self._loop.call_later(limits.ping_s, self._tick)
        self._frame_budget = max(self._frame_budget, FRAME_BUDGET)
        self._reset_budget = max(self._reset_budget, RESET_BUDGET)
        unsent = self.transport.get_write_buffer_size() + self.queued_bytes
        self._stalled_s = self._stalled_s + limits.ping_s if self._is_stuck(unsent) else 0.0
        self._unsent_at_last_tick = unsent
        self._silence_s += 0.0 if self._is_read_paused else limits.ping_s
        if max(self._silence_s, self._stalled_s) > limits.silence_s:
            self.transport.abort()
            return
        self.write(frames.frame(frames.PING, 0, 0, _PING))

    def _is_stuck(self, unsent: int) -> bool:
        return self.is_full and unsent > WRITE_HIGH_BYTES and unsent >= self._unsent_at_last_tick

    def _charge_useless_frame(self) -> None:
        """Charge a frame that does no useful work to the connection's budget.

        Raises:
            ConnectionBroken: The budget is used up.
        """
        self._frame_budget -= 1
        if self._frame_budget < 0:
            raise ConnectionBroken(H2Error.ENHANCE_YOUR_CALM, "too many control or empty frames")

    # ------------------------------------------------------------- reading

    def data_received(self, data: bytes) -> None:
        """Receive bytes, and serve all complete frames."""
        if self._is_closed:
            return
        self._silence_s = 0.0
        self._client_bytes.received += len(data)
        if self._unparsed:
            data = self._unparsed + data
        if not self._has_preface:
            length = len(frames.PREFACE)
            if not data.startswith(frames.PREFACE[: len(data)]):
                self.transport.abort()
                return
            if len(data) < length:
                self._unparsed = data
                return
            self._has_preface = True
            data = data[length:]
        self._is_reading = True
        try:
            self._unparsed = data[self._handle_frames(data) :]
        except ConnectionBroken as error:
            self._close_with_error(error)
        finally:
            self._is_reading = False
        if not self._is_closed:
            self.count_held()
            self._replenish()
            self.flush()

    def note_caller(self, caller: Caller, credential_bytes: int) -> None:
        """Record who makes a call on a connection that is not trusted yet."""
        self._caller = caller
        self._call_bytes = max(self._call_bytes, CALL_BYTES + credential_bytes)
        self.is_trusted = not untrusted_account(self.node, caller)

    def _account(self) -> str:
        return "" if self.is_trusted else untrusted_account(self.node, self._caller)

    def evict(self, error: Exhausted) -> None:
        """Close, as too much is buffered for untrusted callers."""
        self._loop.call_soon(self.give_up, error)

    def count_held(self) -> None:
        """Report the bytes buffered for partial frames, header blocks and messages."""
        held = self.held_bytes + len(self._unparsed) + (self._block_bytes if self._block else 0)
        buffers = self._serving.quotas.untrusted_buffers
        if not self._is_closed and (account := self._account()):
            held += (len(self._streams) + self._orphaned_calls) * self._call_bytes
            held += self._backlog.size + self.queued_bytes + self.transport.get_write_buffer_size()
            buffers.hold(self, account, held)
            held = 0
        elif buffers.total:
            buffers.release(self)
        if held or self._has_partial_request:
            self._has_partial_request = held > 0
            self._serving.partial_requests.hold(self, self._host, held)

    def pause_requests(self) -> None:
        """Pause reading because the large changes of all clients use too much memory."""
        self._is_held = True
        self._regulate_reading()

    def resume_requests(self) -> None:
        """Resume reading."""
        self._is_held = False
        self._regulate_reading()

    def _regulate_reading(self) -> None:
        wanted = not self._is_closed and (self._is_held or self._backlog.is_full)
        if wanted != self._is_read_paused and not self.transport.is_closing():
            self._is_read_paused = wanted
            if wanted:
                self.transport.pause_reading()
            else:
                self.transport.resume_reading()

    def give_up(self, error: Exhausted) -> None:
        """Close the connection because partial requests use too much memory."""
        text = f"{error.message} ({error.details['limit']})"
        self._close_with_error(ConnectionBroken(H2Error.ENHANCE_YOUR_CALM, text))

    def _handle_frames(self, data: bytes) -> int:
        """Handle every complete frame; return the number of bytes consumed."""
        at, end, waiting = 0, len(data), self._backlog.streams
        allowed = 0 if waiting else FRAMES_PER_CALL * self.node.shares.allowance(len(self._streams))
        overtaking = SHARE
        was_waiting = bool(waiting)
        if self._account():
            allowed = overtaking = 0
        while end - at >= 9:
            length_and_kind, flags, stream = frames.read_header(data, at)
            length = length_and_kind >> 8
            if length > frames.FRAME_BYTES_MIN:
                raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "a frame is too large")
            body = at + 9
            stop = body + length
            if stop > end:
                break
            kind = length_and_kind & 0xFF
            stream &= frames.WINDOW_MAX
            at = stop
            if allowed > 0:
                allowed -= 1
                self._frame(kind, flags, stream, data[body:stop])
            elif overtaking and stream not in waiting and self._is_renewal(kind, stream):
                overtaking -= 1
                self._data(flags, stream, data[body:stop])
            else:
                frame = kind, flags, stream, data[body:stop]
                self._backlog.add(frame, is_renewal=self._is_renewal(kind, stream))
            if self._is_closed:
                return end
        if waiting:
            if not was_waiting:
                self._wait_for_share()
            self._regulate_reading()
        return at

    def _wait_for_share(self) -> None:
        if account := self._account():
            work = partial(self._take_share, FRAMES_PER_CALL)
            self._loop.call_soon(self.node.untrusted_turns.run, account, work)
        else:
            self.node.shares.wait(self._take_share)

    def _frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if self._block is not None and kind != frames.CONTINUATION:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "expected a CONTINUATION frame")
        if kind == frames.DATA:
            self._data(flags, stream, payload)
        elif kind == frames.HEADERS:
            self._headers(flags, stream, payload)
        else:
            self._control_frame(kind, flags, stream, payload)

    def _is_renewal(self, kind: int, stream: int) -> bool:
        open_stream = self._streams.get(stream)
        return kind == frames.DATA and open_stream is not None and open_stream.is_renewing

    def _take_share(self, count: int = FRAMES_PER_CALL * SHARE) -> None:
        """Handle the next waiting frames, as it is this connection's turn."""
        backlog = self._backlog
        try:
            for _ in range(count):
                if backlog.has_renewals:  # Renewals may pass the rest of a header block.
                    self._data(*backlog.take()[1:])
                elif backlog.streams:
                    self._frame(*backlog.take())
        except ConnectionBroken as error:
            self._close_with_error(error)
        except Exception:
            self.transport.abort()  # As the event loop does if `data_received` raises.
            raise
        if self._is_closed:
            return
        if backlog.streams:
            self._wait_for_share()
        self.count_held()
        self._replenish()
        self._regulate_reading()
        self.flush()
        if self._has_client_goaway and not backlog.streams:
            self._loop.call_later(CLOSE_GRACE_SECONDS, self._close_if_idle)

    def _control_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if not self._has_settings and kind != frames.SETTINGS:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "the first frame is not SETTINGS")
        if kind == frames.WINDOW_UPDATE:
            self._window_update(stream, payload)
        elif kind == frames.CONTINUATION:
            self._continuation(flags, stream, payload)
        elif kind == frames.SETTINGS:
            self._settings(flags, stream, payload)
        elif kind == frames.PING:
            self._ping(flags, stream, payload)
        elif kind == frames.RST_STREAM:
            self._reset(stream, payload)
        elif kind == frames.PRIORITY:
            if stream == 0:
                raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "PRIORITY must not be on stream 0")
            if len(payload) != 5:
                raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "PRIORITY has an invalid length")
            self._charge_useless_frame()
        elif kind == frames.PUSH_PROMISE:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "a client must not send PUSH_PROMISE")
        elif kind == frames.GOAWAY:
            if stream or len(payload) < 8:
                raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "GOAWAY is malformed")
            # GOAWAY restricts only its receiver: the client's next call may still arrive.
            self._charge_useless_frame()
            self._has_client_goaway = True
            self._loop.call_later(CLOSE_GRACE_SECONDS, self._close_if_idle)
        else:
            self._charge_useless_frame()  # Unknown frame types must be ignored.

    # ------------------------------------------------------------- requests

    def _headers(self, flags: int, stream: int, payload: bytes) -> None:
        if not self._has_settings:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "the first frame is not SETTINGS")
        if stream % 2 == 0:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "a client's stream id must be odd")
        if flags & (frames.PADDED | frames.HAS_PRIORITY):
            payload = frames.header_block(flags, stream, payload)
        if flags & frames.END_HEADERS:
            self._request(flags, stream, payload)
        else:
            self._block = (flags, stream, [payload])
            self._block_bytes = len(payload)

    def _continuation(self, flags: int, stream: int, payload: bytes) -> None:
        if self._block is None or self._block[1] != stream:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        first_flags, _, parts = self._block
        parts.append(payload)
        self._block_bytes += len(payload)
        if self._block_bytes > self.limits.header_bytes or len(parts) > CONTINUATIONS_MAX:
            raise ConnectionBroken(H2Error.ENHANCE_YOUR_CALM, "the headers are too large")
        if flags & frames.END_HEADERS:
            self._block = None
            self._request(first_flags, stream, b"".join(parts))

    def _request(self, flags: int, stream: int, block: bytes) -> None:
        if len(block) > self.limits.header_bytes:
            raise ConnectionBroken(H2Error.ENHANCE_YOUR_CALM, "the headers are too large")
        is_last = bool(flags & frames.END_STREAM)
        if stream <= self._last_stream:
            self._trailers(stream, block, is_last)
            return
        self._last_stream = stream
        try:
            head = self._reader.read(block)
        except StreamBroken:
            self.write(frames.reset(stream, H2Error.PROTOCOL_ERROR))
            self._charge_useless_frame()
            return
        if self._is_shutting_down:
            return
        if len(self._streams) + self._orphaned_calls >= self.limits.streams_per_connection:
            self.write(frames.reset(stream, H2Error.REFUSED_STREAM))
            self._charge_useless_frame()
            return
        # Clients send window updates for every call, some as soon as they start it.
        self.credit_useful_frames(2)
        new_stream = self._make_stream(self, stream, head)
        if new_stream.is_closed:
            return
        self._streams[stream] = new_stream
        self._accounts.count(self.address)
        if is_last:
            new_stream.receive_data(b"", True)

    def _trailers(self, stream: int, block: bytes, is_last: bool) -> None:
        headers = self._reader.decode(block)
        open_stream = self._streams.get(stream)
        if open_stream is None:
            self._charge_useless_frame()  # The client may not know yet that the call has ended.
            return
        if not is_last or any(header.kind in (PSEUDO, BAD) for header in headers):
            self.reset_stream(open_stream, H2Error.PROTOCOL_ERROR)
            return
        open_stream.receive_data(b"", True)

    def _data(self, flags: int, stream: int, payload: bytes) -> None:
        self._receive_window -= len(payload)
        if self._receive_window < 0:
            raise ConnectionBroken(
                H2Error.FLOW_CONTROL_ERROR, "DATA exceeds the flow-control window"
            )
        open_stream = self._streams.get(stream)
        if open_stream is None:
            if stream == 0 or stream > self._last_stream or stream % 2 == 0:
                raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "DATA on an unopened stream")
            self._charge_useless_frame()
            return
        if flags & frames.PADDED:
            whole = len(payload)
            payload = frames.without_padding(flags, payload)
            open_stream.charge_padding(whole - len(payload))
        is_last = bool(flags & frames.END_STREAM)
        if not payload and not is_last:
            self._charge_useless_frame()
        open_stream.receive_data(payload, is_last)

    def _replenish(self) -> None:
        """Send a window update once the client has used half of its window."""
        if self._receive_window < CONNECTION_WINDOW // 2:
            self._out.append(frames.window_update(0, CONNECTION_WINDOW - self._receive_window))
            self._receive_window = CONNECTION_WINDOW

    def _reset(self, stream: int, payload: bytes) -> None:
        if len(payload) != 4:
            raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "RST_STREAM has an invalid length")
        if stream == 0 or stream > self._last_stream:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "RST_STREAM on an unopened stream")
        open_stream = self._streams.pop(stream, None)
        if open_stream is None:
            self._charge_useless_frame()
            return
        self._reset_budget -= 1
        if self._reset_budget < 0:
            raise ConnectionBroken(H2Error.ENHANCE_YOUR_CALM, "the client reset too many calls")
        if open_stream.is_in_flight:
            self._orphaned_calls += 1
        open_stream.release()
        self._close_if_idle()

    # ------------------------------------------------------------- settings, pings, windows

    def _settings(self, flags: int, stream: int, payload: bytes) -> None:
        if stream:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "SETTINGS must be on stream 0")
        if flags & frames.ACK:
            if payload:
                raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "SETTINGS ACK must be empty")
            return
        settings = frames.read_settings(payload)
        if self._has_settings:
            self._charge_useless_frame()
        self._has_settings = True
        if frames.INITIAL_WINDOW_SIZE in settings:
            change = settings[frames.INITIAL_WINDOW_SIZE] - self.initial_window
            self.initial_window += change
            for open_stream in self._streams.values():
                open_stream.send_window += change
                if open_stream.send_window > frames.WINDOW_MAX:
                    raise ConnectionBroken(
                        H2Error.FLOW_CONTROL_ERROR, "the flow-control window overflowed"
                    )
        if settings.get(frames.HEADER_TABLE_SIZE, TABLE_BYTES_MAX) < TABLE_BYTES_MAX:
            self.owes_table_size = True
        self.frame_max = min(settings.get(frames.MAX_FRAME_SIZE, self.frame_max), 1 << 16)
        self.write(frames.frame(frames.SETTINGS, frames.ACK, 0))
        self._pump()

    def _ping(self, flags: int, stream: int, payload: bytes) -> None:
        if stream:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "PING must be on stream 0")
        if len(payload) != 8:
            raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "PING has an invalid length")
        self._charge_useless_frame()
        if not flags & frames.ACK:
            self.write(frames.frame(frames.PING, frames.ACK, 0, payload))

    def _window_update(self, stream: int, payload: bytes) -> None:
        if len(payload) != 4:
            raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "WINDOW_UPDATE has an invalid length")
        amount = int.from_bytes(payload, "big") & frames.WINDOW_MAX
        self._charge_useless_frame()
        if stream == 0:
            self.send_window += amount
            if not amount:
                raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "WINDOW_UPDATE must not be 0")
            if self.send_window > frames.WINDOW_MAX:
                raise ConnectionBroken(
                    H2Error.FLOW_CONTROL_ERROR, "the flow-control window overflowed"
                )
            self._pump()
            return
        open_stream = self._streams.get(stream)
        if open_stream is None:
            if stream > self._last_stream or stream % 2 == 0:
                raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "WINDOW_UPDATE on unopened stream")
            return
        open_stream.send_window += amount
        if not amount or open_stream.send_window > frames.WINDOW_MAX:
            code = H2Error.FLOW_CONTROL_ERROR if amount else H2Error.PROTOCOL_ERROR
            self.reset_stream(open_stream, code)
            return
        self._pump()

    # ------------------------------------------------------------- writing

    def write(self, data: bytes) -> None:
        """Queue bytes, to be sent at the end of this turn."""
        if self._is_closed:
            return
        self._out.append(data)
        if not self._is_flushing and not self._is_reading:
            self._is_flushing = True
            self.node.soon(self.flush)

    def write_response(self, data: bytes, body_bytes: int) -> None:
        """Queue the three frames of a whole response, whose body fits into the send window."""
        self.send_window -= body_bytes
        self.write(data)
        # This is `credit_useful_frames`, inlined because every unary call comes here.
        if self._frame_budget < FRAME_BUDGET_MAX:
            self._frame_budget += 3 * BUDGET_PER_USEFUL_FRAME

    def write_queued(self, frame: bytes, body_bytes: int) -> None:
        """Queue a DATA frame whose body has waited in a stream, and fits into the window."""
        self.send_window -= body_bytes
        self.ahead_bytes += body_bytes
        self.write(frame)
        self.credit_useful_frames(1)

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
        if self._frame_budget < FRAME_BUDGET_MAX:
            self._frame_budget += count * BUDGET_PER_USEFUL_FRAME

    def close_stream(self, stream: GrpcStream) -> None:
        """Remove a stream whose response is complete."""
        self._streams.pop(stream.id, None)
        if self._reset_budget < 2 * RESET_BUDGET:
            self._reset_budget += 1
        if stream.is_in_flight:
            self._orphaned_calls += 1
        if self._is_shutting_down or self._has_client_goaway:
            asyncio.get_running_loop().call_soon(self._close_if_idle)

    def orphan_done(self) -> None:
        """Record that the service is done with a call whose stream was already closed."""
        self._orphaned_calls -= 1

    def reset_stream(self, stream: GrpcStream, code: H2Error) -> None:
        """Reset a stream."""
        if self._streams.pop(stream.id, None) is not None:
            if stream.is_in_flight:
                self._orphaned_calls += 1
            self.write(frames.reset(stream.id, code))
            stream.release()

    def block(self, stream: GrpcStream) -> None:
        """Register a stream that waits for the client's flow control window."""
        self._blocked[stream.id] = stream

    @property
    def has_room(self) -> bool:
        """Whether more response data may be sent in this turn."""
        return self.ahead_bytes < AHEAD_BYTES and not self._is_write_paused

    def _pump(self) -> None:
        """Send what the windows allow, round-robin among the blocked streams."""
        stuck: dict[int, GrpcStream] = {}
        blocked, queued_before = self._blocked, self.queued_bytes
        while blocked and self.has_room and self.send_window > 0 and not self._is_closed:
            stream = blocked.pop(next(iter(blocked)))
            if stream.pump():
                blocked[stream.id] = stream
            elif stream.id in self._streams:
                stuck[stream.id] = stream
        blocked.update(stuck)
        if self.queued_bytes < queued_before:
            self._stalled_s = 0.0  # The client is reading, even if new answers refill the queue.
        self._resume()

    # ------------------------------------------------------------- slow readers

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly to be sent more for now."""
        limit = self._queued_high if self.send_window > 0 else WRITE_HIGH_BYTES
        return self._is_write_paused or self.queued_bytes > limit

    @property
    def has_watch_reserve(self) -> bool:
        """Whether watches may queue events even if the connection is full.

        Large reads can keep it full for as long as the client repeats them.
        """
        return (
            self.queued_watch_bytes <= WRITE_HIGH_BYTES
            and self.queued_bytes <= self.limits.output_bytes // 2
        )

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
        if self._is_closed or (self.is_full and not self.has_watch_reserve):
            return
        while self._deferred and not self.is_full:
            self._deferred.popleft()()
        if self.node.hub.is_lagging:
            self.node.catch_up()

    def _close_if_idle(self) -> None:
        """Close the connection if either side has sent GOAWAY and no stream is left."""
        is_over = self._is_shutting_down or (self._has_client_goaway and not self._backlog.streams)
        if is_over and not self._streams and not self._is_closed:
            self.flush()
            self.transport.close()
