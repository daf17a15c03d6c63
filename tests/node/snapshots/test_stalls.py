"""What a hung or slow peer holds on the other end of a snapshot, in virtual time."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine
from typing import Any
from unittest.mock import Mock, patch

import msgspec
import pytest

from coordinator.net.peers.connection import PeerConnection, PeerConnections
from coordinator.net.peers.frames import PREAMBLE, Kind, SnapshotHead, encode
from coordinator.net.peers.limits import TransportLimits
from coordinator.net.peers.snapshot_in import IncomingSnapshots
from coordinator.node.snapshots import transfer
from coordinator.node.snapshots.transfer import LOAD_BYTES, PROGRESS_SECONDS, SnapshotSender
from coordinator.wire.raft import ConfState, Message, MessageType, Snapshot, SnapshotMetadata
from tests.net.peers.member import Sink
from tests.simulation.clock import VirtualLoop

CHUNKS = 10
DAY_SECONDS = 86_400
SICK, HEALTHY = 2, 3


def run(scenario: Coroutine[Any, Any, None]) -> None:
    loop = VirtualLoop()
    try:
        loop.run_until_complete(scenario)
    finally:
        loop.close()


class Leader:
    """A sender with one slot, whose database and network record what it holds.

    Args:
        read: Seconds that the leader needs to read a chunk.
        store: Seconds that the member `SICK` needs to store one.
        load: Seconds that it needs to load the whole state.
    """

    def __init__(self, read: float = 0, store: float = 0, load: float = 0) -> None:
        self.read, self.store, self.load = read, store, load
        self.open_reads = self.attempts = 0
        self.pins: set[int] = set()
        both: Any = self
        with patch.object(transfer, "SENDING_MAX", 1):
            self.sender = SnapshotSender(
                both, both, match_of=lambda member: None, last_index=lambda: 1
            )

    def pin(self, member: int, index: int) -> None:
        self.pins.add(member)

    def unpin(self, member: int) -> None:
        self.pins.discard(member)

    async def flush(self) -> int:
        return 1

    async def read_snapshot(self) -> AsyncGenerator[bytes, None]:
        self.open_reads += 1
        try:
            for chunk in [bytes(LOAD_BYTES)] * CHUNKS:
                await asyncio.sleep(self.read)
                yield chunk
        finally:
            self.open_reads -= 1

    async def send_snapshot(self, member: int, head: bytes, chunks: AsyncIterator[bytes]) -> None:
        self.attempts += 1
        async for _ in chunks:
            await asyncio.sleep(self.store if member == SICK else 0)
        await asyncio.sleep(self.load if member == SICK else 0)

    async def catch_up(self, member: int) -> None:
        """Retry as the core does, until a member has a snapshot and the entries after it."""
        snapshot = Snapshot(b"", SnapshotMetadata(ConfState(), 1, 1))
        message = Message(MessageType.MSG_SNAP, member, 1, 1, snapshot=snapshot)
        outcomes: asyncio.Queue[bool] = asyncio.Queue()
        for _ in range(10):
            self.sender.send(message, lambda got: outcomes.put_nowait(got and member in self.pins))
            if await outcomes.get():
                return
        pytest.fail("the member never catches up")


@pytest.mark.parametrize(("step", "timeouts"), [("store", 1), ("load", CHUNKS + 1)])
def test_a_hung_receiver_holds_nothing(step: str, timeouts: int) -> None:
    """The read, the pin and the slot are released, and no retry starts until the disk recovers."""

    async def scenario() -> None:
        leader = Leader(**{step: DAY_SECONDS})
        sick = asyncio.create_task(leader.catch_up(SICK))
        for seconds in (timeouts * PROGRESS_SECONDS + 1, DAY_SECONDS / 2):
            await asyncio.sleep(seconds)
            assert (leader.open_reads, leader.pins, leader.attempts) == (0, set(), 1)
        await asyncio.wait_for(leader.catch_up(HEALTHY), 1)
        leader.store = leader.load = 0
        await sick

    run(scenario())


@pytest.mark.parametrize(
    ("step", "timeouts", "attempts"),
    [("store", 0.9, 1), ("read", 3, 1), ("load", CHUNKS, 1), ("store", 3, 3), ("load", 30, 3)],
)
def test_a_slow_transfer_finishes(step: str, timeouts: float, attempts: int) -> None:
    """Steady progress needs one attempt, and a receiver that is slower still gets more time."""

    async def scenario() -> None:
        leader = Leader(**{step: timeouts * PROGRESS_SECONDS})
        await leader.catch_up(SICK)
        assert leader.attempts == attempts

    run(scenario())


def test_a_chunk_may_arrive_slowly() -> None:
    """The receiver keeps waiting for a chunk that has begun to arrive, however long it takes."""

    async def scenario() -> None:
        limits, sink = TransportLimits(), Sink(b"")
        snapshots = IncomingSnapshots(Mock(open_snapshot=lambda member, head: sink), limits)
        connection = PeerConnection(limits, PeerConnections())
        connection.connection_made(Mock())
        connection.establish()
        snapshots.take(connection, Mock(member=1))
        head = msgspec.msgpack.encode(SnapshotHead(bytes(16), 0, b""))
        connection.data_received(PREAMBLE + encode(Kind.HEAD, head))
        chunk = bytes(int(3 * limits.next_chunk_s))
        for byte in encode(Kind.CHUNK, chunk) + encode(Kind.END, (1).to_bytes(8, "big")):
            connection.data_received(bytes([byte]))
            await asyncio.sleep(1)
        assert (sink.chunks, sink.end) == ([chunk], "finished")

    run(scenario())
