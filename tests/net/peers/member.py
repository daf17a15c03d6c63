"""A member that records its network's callbacks, and a machine that starts such members."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Sequence
from typing import Any

from coordinator.config import Address
from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello
from coordinator.net.peers.limits import TransportLimits
from coordinator.net.peers.network import StreamNetwork
from tests.support.tcp_proxy import Proxy

CLUSTER = 77
HANGING_SECONDS = 10
"""Only ends a test that hangs."""

QUICK = TransportLimits(
    frame_bytes_max=16 << 20, ping_interval_s=0.05, backoff_s_max=0.1, resume_s=5.0
)
"""The bounds of most tests: soon back after a break."""

incarnations = itertools.count(1000)


class Sink:
    """Keeps a snapshot in memory, at a pace that the test sets.

    Attributes:
        gate: Writes proceed only while it is set.
        last_gate: The same for the end.
        is_complete: Whether the end was asked for.
        fails_at: Number of the chunk whose writing fails; -1 is the end.
    """

    def __init__(self, head: bytes) -> None:
        self.head = head
        self.chunks: list[bytes] = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.last_gate = asyncio.Event()
        self.last_gate.set()
        self.is_complete = False
        self.fails_at: int | None = None
        self.end = ""
        self.changed: Callable[[], None] = lambda: None

    async def write(self, chunk: bytes) -> None:
        await self.gate.wait()
        assert not self.end
        if self.fails_at == len(self.chunks):
            raise OSError("the disk is full")
        self.chunks.append(chunk)
        self.changed()

    async def finish(self) -> None:
        self.is_complete = True
        self.changed()
        await self.last_gate.wait()
        assert not self.end
        if self.fails_at == -1:
            raise ValueError("the archive is damaged")
        self.end = "finished"
        self.changed()

    async def abort(self) -> None:
        assert not self.end
        self.end = "aborted"
        self.changed()


class RecordingPeer:
    """Notes what happens as tuples in `events`."""

    def __init__(
        self, member: int, network: StreamNetwork, url: str, limits: TransportLimits
    ) -> None:
        self.member, self.network, self.url, self.limits = member, network, url, limits
        self.incarnation = next(incarnations)
        self.cluster, self.format = CLUSTER, PEER_FORMAT
        self.events: list[tuple[Any, ...]] = []
        self.frames: list[bytes] = []
        self.sinks: list[Sink] = []
        self.greeted: list[PeerHello] = []
        self.prepare: Callable[[Sink], None] = lambda sink: None
        self.refusal = ""
        self._changed = asyncio.Event()

    async def until(self, holds: Callable[[], Any]) -> None:
        """Wait until something holds; looked at after each event."""
        async with asyncio.timeout(HANGING_SECONDS):
            while not holds():
                self._changed.clear()
                await self._changed.wait()

    async def until_event(self, *event: Any) -> None:
        await self.until(lambda: event in self.events)

    async def until_linked(self, other: RecordingPeer) -> None:
        """Wait for the link in both directions."""
        await self.until(lambda: self.network.is_linked(other.member))
        await other.until(lambda: other.network.is_linked(self.member))

    def count(self, *event: Any) -> int:
        return self.events.count(event)

    def _note(self, *event: Any) -> None:
        self.events.append(event)
        self._changed.set()

    def hello(self) -> PeerHello:
        return PeerHello(self.format, self.cluster, self.member, 5, self.incarnation)

    def admit(self, hello: PeerHello) -> str:
        self.greeted.append(hello)
        self._changed.set()
        if hello.cluster != self.cluster:
            return f"cluster {hello.cluster} is not {self.cluster}"
        return self.refusal

    def received(self, member: int, frame: bytes) -> None:
        self.frames.append(frame)
        self._note("received", member, frame)

    def linked(self, member: int) -> None:
        self._note("linked", member)

    def unreachable(self, member: int) -> None:
        self._note("unreachable", member)

    def process_died(self, member: int) -> None:
        self._note("process_died", member)

    def refused(self, member: int, reason: str) -> None:
        self._note("refused", member, reason)

    def open_snapshot(self, member: int, head: bytes) -> Sink:
        if head == b"unwanted":
            raise ValueError("an older snapshot is of no use")
        sink = Sink(head)
        self.prepare(sink)
        sink.changed = self._changed.set
        self.sinks.append(sink)
        self._changed.set()
        return sink

    def describe(self) -> bytes:
        self._note("described")
        return b"member %d" % self.member


class Machine:
    """Starts members and proxies."""

    def __init__(self) -> None:
        self._open: list[RecordingPeer | Proxy | asyncio.StreamWriter] = []

    async def member(
        self, number: int, *, limits: TransportLimits = QUICK, port: int = 0, **settings: Any
    ) -> RecordingPeer:
        """Start a member without peers."""
        scheme = "https" if settings.get("credentials") else "http"
        network = StreamNetwork([Address(scheme, "127.0.0.1", port)], limits=limits, **settings)
        url = f"{scheme}://127.0.0.1:{network.bind()[0].port}"
        one = RecordingPeer(number, network, url, limits)
        self._open.append(one)
        await network.start(one)
        return one

    async def pair(self, limits: TransportLimits = QUICK) -> tuple[RecordingPeer, RecordingPeer]:
        """Start members 1 and 2, linked both ways."""
        one, two = await self.member(1, limits=limits), await self.member(2, limits=limits)
        connect(one, two)
        await one.until_linked(two)
        return one, two

    async def restart(self, member: RecordingPeer) -> RecordingPeer:
        """Close a member and start another process of it at the same address."""
        await member.network.close()
        port = int(member.url.rpartition(":")[2])
        return await self.member(member.member, limits=member.limits, port=port)

    async def proxy(self, url: str) -> Proxy:
        """Put a proxy before a URL."""
        proxy = Proxy(url)
        await proxy.start()
        self._open.append(proxy)
        return proxy

    async def raw(self, url: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a TCP connection without a handshake."""
        port = int(url.rpartition(":")[2])
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        self._open.append(writer)
        return reader, writer

    async def close(self) -> None:
        """Close everything that was started, the proxies behind the members that dial them."""
        for one in sorted(self._open, key=lambda one: isinstance(one, Proxy)):
            if isinstance(one, RecordingPeer):
                await one.network.close()
            elif isinstance(one, Proxy):
                await one.close()
            else:
                one.transport.abort()


def connect(*members: RecordingPeer) -> None:
    """Tell members about each other."""
    for one in members:
        one.network.set_peers({m.member: (m.url,) for m in members if m is not one})


def via(member: RecordingPeer, *peers: tuple[RecordingPeer, Sequence[str]]) -> None:
    """Tell a member at which URLs it finds others."""
    member.network.set_peers({peer.member: tuple(urls) for peer, urls in peers})
