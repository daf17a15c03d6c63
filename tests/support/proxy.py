"""Links between members that can be cut: a proxy in front of every member's peer port.

Each member advertises its proxy's address, so all peer traffic passes through the proxies. The
hello message that starts each connection identifies the dialing member. A cut behaves like a
network partition: data stops in one or both directions without an error, and resumes afterward.
Under the production profile, the proxy terminates TLS on both sides, so that it can read the hello.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable
from contextlib import suppress
from urllib.parse import urlsplit

from coordinator.net.peers.frames import FrameReader, Kind
from coordinator.net.peers.hello import decode_hello
from coordinator.node.bootstrap.initial_cluster import InitialCluster
from coordinator_sdk.testing import ClusterProcess
from coordinator_sdk.trust import dialling_context
from tests.support import production
from tests.support.listeners import close_listener

TOKEN = "coordinator"
"""The default cluster token."""
CHUNK = 65_536
FRAME_BYTES_MAX = 16 << 20


class Network:
    """The links between the members of one cluster.

    Use: ``network = Network()``, ``ClusterProcess(..., advertise=network.advertise)``, then
    ``async with network.between(cluster)``.
    """

    def __init__(self) -> None:
        self._sockets: list[tuple[socket.socket, str]] = []
        self._servers: list[asyncio.Server] = []
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._writers: dict[tuple[str, str], list[asyncio.StreamWriter]] = {}
        self._names: dict[int, str] = {}
        self._cuts: set[tuple[str, str]] = set()
        self._not_dialing: set[str] = set()
        self._changed = asyncio.Event()
        self._accepting = self._dialing = None
        if production.is_chosen:
            self._accepting = production.server_context("peer")
            self._dialing = dialling_context(production.certificate("peer-ca"))
            self._dialing.load_cert_chain(*map(production.certificate, ("peer", "peer-key")))

    # ------------------------------------------------------------ set up

    def advertise(self, listens: str) -> str:
        """Return the address of a member's proxy, for the member to advertise."""
        proxy = socket.socket()
        proxy.setblocking(False)
        proxy.bind(("127.0.0.1", 0))
        self._sockets.append((proxy, listens))
        return production.url(proxy.getsockname()[1])

    def between(self, cluster: ClusterProcess) -> Network:
        """Attach the network to a cluster."""
        self._members = [member.name for member in cluster.members]
        text = ",".join(f"{one.name}={one.peer_url}" for one in cluster.members)
        initial = InitialCluster.parse(text, TOKEN)
        self._names = {initial.member_id(name): name for name in self._members}
        return self

    async def __aenter__(self) -> Network:
        for (one, listens), name in zip(self._sockets, self._members, strict=True):
            port = urlsplit(listens).port
            assert port is not None
            accept = self._accept(name, port)
            self._servers.append(await asyncio.start_server(accept, sock=one, ssl=self._accepting))
        return self

    async def __aexit__(self, *exc: object) -> None:
        for server in self._servers:
            await close_listener(server)
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.sleep(0)  # for the sockets to be closed

    # ------------------------------------------------------------ faults

    def cut(self, source: str, target: str) -> None:
        """Block the traffic from one member to another, in that direction only."""
        self._cuts.add((source, target))

    def isolate(self, name: str, others: Iterable[str] = ()) -> None:
        """Partition a member from the given members, or by default from all others."""
        for other in others or self._members:
            if other != name:
                self.cut(name, other)
                self.cut(other, name)

    def block_dialing(self, name: str) -> None:
        """End and block the connections that a member opens; those that it accepts still work."""
        self._not_dialing.add(name)
        for other in self._members:
            for writer in self._writers.pop((name, other), []):
                writer.transport.abort()

    def reset(self, one: str, other: str) -> None:
        """Reset the connections between two members, which can then reconnect."""
        for pair in ((one, other), (other, one)):
            for writer in self._writers.pop(pair, []):
                writer.transport.abort()

    def heal(self) -> None:
        """Remove all partitions."""
        self._cuts.clear()
        self._not_dialing.clear()
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    # ------------------------------------------------------------ carrying

    async def _passable(self, source: str, target: str) -> None:
        while (source, target) in self._cuts:
            await self._changed.wait()

    def _accept(self, target: str, port: int):
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.current_task()
            assert task is not None
            self._tasks[task] = None
            try:
                with suppress(OSError, EOFError, asyncio.CancelledError):
                    await self._carry(target, port, reader, writer)
            finally:
                del self._tasks[task]
                writer.transport.abort()

        return serve

    async def _carry(
        self, target: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        start, source = await self._greeting(reader)
        while source in self._not_dialing:
            await self._changed.wait()
        await self._passable(source, target)
        inner_reader, inner_writer = await asyncio.open_connection(
            "127.0.0.1", port, ssl=self._dialing
        )
        known = self._writers.setdefault((source, target), [])
        known += (writer, inner_writer)
        try:
            inner_writer.write(start)
            pumps = (
                asyncio.ensure_future(self._pump(reader, inner_writer, source, target)),
                asyncio.ensure_future(self._pump(inner_reader, writer, target, source)),
            )
            try:
                # A process that ends closes both directions at once, as members do.
                await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for pump in pumps:
                    pump.cancel()
                await asyncio.gather(*pumps, return_exceptions=True)
        finally:
            for one in (writer, inner_writer):
                if one in known:
                    known.remove(one)
            inner_writer.close()

    async def _greeting(self, reader: asyncio.StreamReader) -> tuple[bytes, str]:
        """Read through the hello message, and return the bytes read and the sender's name."""
        frames, start = FrameReader(FRAME_BYTES_MAX), b""
        while True:
            data = await reader.read(CHUNK)
            if not data:
                raise EOFError
            start += data
            for kind, body in frames.feed(data):
                assert kind == Kind.HELLO
                return start, self._names.get(decode_hello(kind, body).member, "")

    async def _pump(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        source: str,
        target: str,
    ) -> None:
        while data := await reader.read(CHUNK):
            await self._passable(source, target)
            writer.write(data)
            await writer.drain()
        # The end of a connection is news as well: a cut holds it back.
        await self._passable(source, target)
