"""Send one snapshot on its own connection, and resume on a new one if that breaks.

Each chunk is buffered until the receiver has written it, so that it can be resent. The buffer is
bounded, and the source is read only while the buffer has room.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING

import msgspec

from coordinator.net.peers.errors import PeerRefused, PeerUnreachable
from coordinator.net.peers.frames import (
    Kind,
    ProtocolViolation,
    SnapshotHead,
    SnapshotReady,
    decode,
)
from coordinator.net.peers.interfaces import Purpose
from coordinator.net.peers.log_throttle import logger
from coordinator.net.peers.outgoing import Backoff, MemberDialler

if TYPE_CHECKING:
    import random
    from collections.abc import AsyncIterator

    from coordinator.net.peers.connection import PeerConnection


class OutgoingSnapshot:
    """One snapshot that is being sent.

    Args:
        dialler: Dials the member.
        head: The argument for the receiver's `PeerHandler.open_snapshot`.
        chunks: The content.
        random: The source of jitter and of the stream's id.
    """

    def __init__(
        self,
        dialler: MemberDialler,
        head: bytes,
        chunks: AsyncIterator[bytes],
        random: random.Random,
    ) -> None:
        self._dialler = dialler
        self._limits = dialler.limits
        self._head = head
        self._chunks = chunks
        self._stream = random.getrandbits(128).to_bytes(16, "big")
        self._backoff = Backoff(dialler.limits, random)
        self._changed = asyncio.Event()
        # `_buffer` starts with chunk number `_base`; chunks below `_next` need not be sent on the
        # current connection. Invariant: base <= next <= base + len(buffer).
        self._buffer: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._base = 0
        self._next = 0
        self._window = 0
        self._is_exhausted = False
        self._is_ready = False
        self._made_progress = True
        self._outcome: tuple[int, str] | None = None
        self._give_up_at_s = 0.0

    async def run(self) -> None:
        """Send the whole snapshot, and wait until the receiver has accepted it.

        Raises:
            PeerUnreachable: No connection, or it broke and did not come back in time.
            PeerRefused: The other side refused the snapshot, or its sink failed.
        """
        connection = await self._dialler.connect_any(Purpose.SNAPSHOT, self._handle_frame)
        while True:
            try:
                await self._pump(connection)
            except BaseException:
                connection.send(Kind.ABORT)
                connection.on_end = lambda: None
                connection.drain(self._limits.handshake_s)
                raise
            connection.on_end = lambda: None
            connection.close()
            if self._outcome is not None:
                break
            connection = await self._reconnect(connection.detail)
        kind, reason = self._outcome
        if kind == Kind.FAILED:
            raise PeerRefused(reason)
        if kind == Kind.FORGOTTEN:
            raise PeerUnreachable("the receiver has discarded the interrupted snapshot")

    async def _reconnect(self, detail: str) -> PeerConnection:
        logger.info("snapshot to member %x interrupted: %s", self._dialler.member, detail)
        loop = asyncio.get_running_loop()
        if self._made_progress:
            self._made_progress = False
            self._give_up_at_s = loop.time() + self._limits.resume_s
            self._backoff.reset()
        else:
            await asyncio.sleep(self._backoff.next_s())
        while True:
            try:
                return await self._dialler.connect_any(Purpose.SNAPSHOT, self._handle_frame)
            except PeerUnreachable as error:
                pause_s = self._backoff.next_s()
                if loop.time() + pause_s > self._give_up_at_s:
                    raise PeerUnreachable(f"the snapshot could not be resumed: {error}") from None
                await asyncio.sleep(pause_s)

    async def _pump(self, connection: PeerConnection) -> None:
        """Send on one connection until it ends or the outcome is known."""
        connection.on_end = self._changed.set
        self._is_ready = False
        has_sent_end = False
        head = SnapshotHead(self._stream, self._base, self._head)
        self._send(connection, Kind.HEAD, msgspec.msgpack.encode(head))
        while connection.is_open and self._outcome is None:
            if not self._is_ready or self._next - self._base >= self._window:
                await self._wait()
            elif self._next < self._base + len(self._buffer):
                self._send(connection, Kind.CHUNK, self._buffer[self._next - self._base])
                self._next += 1
            elif self._is_exhausted:
                if not has_sent_end:
                    has_sent_end = True
                    self._send(connection, Kind.END, self._next.to_bytes(8, "big"))
                await self._wait()
            elif self._buffered_bytes >= self._limits.snapshot_bytes_in_flight_max:
                await self._wait()
            else:
                await self._read_source()

    async def _read_source(self) -> None:
        try:
            chunk = await anext(self._chunks)
        except StopAsyncIteration:
            self._is_exhausted = True
        else:
            self._buffer.append(chunk)
            self._buffered_bytes += len(chunk)

    async def _wait(self) -> None:
        self._changed.clear()
        await self._changed.wait()

    def _send(self, connection: PeerConnection, kind: Kind, body: bytes) -> None:
        if len(body) > self._limits.frame_bytes_max:
            raise ValueError(
                f"{kind.name.lower()} of {len(body)} bytes exceeds the limit of "
                f"{self._limits.frame_bytes_max}"
            )
        connection.send(kind, body)

    def _handle_frame(self, kind: int, body: bytes) -> None:
        if kind == Kind.WRITTEN:
            self._acknowledge(int.from_bytes(body, "big"))
        elif kind == Kind.READY:
            ready = decode(body, SnapshotReady, "answer")
            if (
                not self._base <= ready.next <= self._base + len(self._buffer)
                or ready.chunks_max < 1
            ):
                raise ProtocolViolation("the receiver requested an invalid position or window")
            self._next = ready.next
            self._window = min(ready.chunks_max, self._limits.chunks_in_flight_max)
            self._is_ready = True
            self._made_progress = True
        elif kind in (Kind.FINISHED, Kind.FAILED, Kind.FORGOTTEN):
            self._outcome = (kind, body.decode(errors="replace"))
        else:
            raise ProtocolViolation(f"unexpected frame of kind {kind} in a response")
        self._changed.set()

    def _acknowledge(self, written: int) -> None:
        """Drop the buffered chunks that the receiver has written."""
        if not self._base <= written <= self._next:
            raise ProtocolViolation("the receiver acknowledged more chunks than were sent")
        while self._base < written:
            self._base += 1
            self._buffered_bytes -= len(self._buffer.popleft())
        self._made_progress = True
