"""The network between real machines: framed streams over TCP, with or without TLS.

Each pair of members has two connections, one dialled by each; a connection carries frames from the
member that dialled it. Snapshots and inquiries have their own connections, so that heartbeats never
wait behind them.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any

from coordinator.config import Address
from coordinator.net.listener import Listener
from coordinator.net.peers.accepting import Acceptor
from coordinator.net.peers.connection import PeerConnection, PeerConnections
from coordinator.net.peers.dialling import Dialler
from coordinator.net.peers.errors import CannotListenForPeers, PeerRefused, PeerUnreachable
from coordinator.net.peers.frames import Kind
from coordinator.net.peers.hello import anonymous, problem_of_answer
from coordinator.net.peers.incoming import IncomingLinks
from coordinator.net.peers.interfaces import PeerHandler, Purpose
from coordinator.net.peers.limits import TransportLimits
from coordinator.net.peers.listening import BACKLOG, bind, cannot_listen
from coordinator.net.peers.log_throttle import logger
from coordinator.net.peers.outgoing import MemberDialler, OutgoingLink
from coordinator.net.peers.snapshot_in import IncomingSnapshots
from coordinator.net.peers.snapshot_out import OutgoingSnapshot
from coordinator.net.peers.traffic import LinkState, Traffic

if TYPE_CHECKING:
    import socket
    from collections.abc import AsyncIterator, Callable, Mapping, Sequence

    from coordinator.net.tls.credentials import TlsCredentials

_MESSAGE = int(Kind.MESSAGE)


class StreamNetwork:
    """An `interfaces.PeerNetwork` over TCP.

    Args:
        listen: The addresses to listen on; port 0 picks a free one. An https address needs
            `credentials`.
        limits: The defaults suit a cluster within one site as well as across sites.
        credentials: The certificates for https addresses and URLs.
    """

    def __init__(
        self,
        listen: Sequence[Address],
        *,
        limits: TransportLimits | None = None,
        credentials: TlsCredentials | None = None,
    ) -> None:
        self._listen = tuple(listen)
        self._limits = limits or TransportLimits()
        self.credentials = credentials
        self._random = random.SystemRandom()
        self._connections = PeerConnections()
        self._dialler = Dialler(self._limits, self._connections, credentials)
        self._sockets: list[tuple[Address, socket.socket]] | None = None
        self._servers: list[asyncio.Server | Listener] = []
        self._handler: PeerHandler | None = None
        self._acceptor: Acceptor | None = None
        self._incoming: IncomingLinks | None = None
        self._snapshots: IncomingSnapshots | None = None
        self._peers: dict[int, tuple[str, ...]] = {}
        self._links: dict[int, PeerConnection] = {}
        self._traffic: dict[int, Traffic] = {}
        self._outgoing: dict[int, OutgoingLink] = {}
        self._streams: dict[asyncio.Task[None], int] = {}
        self._stopping: dict[asyncio.Task[None], None] = {}
        self._ping_timer: asyncio.TimerHandle | None = None
        self._has_had_peers = asyncio.Event()
        self._opening: asyncio.Task[None] | None = None
        self._is_closed = False

    # ---------------------------------------------------------------- listening

    def bind(self) -> list[Address]:
        """Bind the addresses without listening yet; return them with their actual ports.

        Connections are refused until `start`, which also binds if this was not called.

        Raises:
            CannotListenForPeers: An address can't be listened on.
        """
        if self._sockets is None:
            self._sockets = bind(self._listen)
        return [
            Address(address.scheme, address.host, listener.getsockname()[1])
            for address, listener in self._sockets
        ]

    @property
    def redial_s(self) -> float:
        """The longest time between two calls of a peer; see `PeerNetwork.redial_s`."""
        limits = self._limits
        if not any(address.port for address in self._listen):
            return 0.0  # Nobody can know a port that is picked now.
        if all(address.is_loopback for address in self._listen):
            return 1.25 * limits.backoff_s_max
        # An attempt at a dead machine, or at a pod's former address, must time out first.
        return limits.handshake_s + 2 * limits.backoff_s_max

    async def start(self, handler: PeerHandler, *, is_optional: bool = False) -> None:
        """Listen, and start to dial the peers; see `PeerNetwork.start`."""
        assert self._handler is None, "started twice"
        self._handler = handler
        self._incoming = IncomingLinks(
            handler, self._dialler, self._dialler_of, self._notify, self._traffic
        )
        self._snapshots = IncomingSnapshots(handler, self._limits)
        self._acceptor = Acceptor(
            handler,
            self._limits,
            self._connections,
            {Purpose.LINK: self._take_link, Purpose.SNAPSHOT: self._snapshots.take},
        )
        try:
            await self._open_ports()
        except CannotListenForPeers:
            if not is_optional:
                raise
            self._opening = asyncio.create_task(self._open_ports_for_first_peer())
        self._ping()
        peers, self._peers = self._peers, {}
        self.set_peers(peers)

    async def _open_ports(self) -> None:
        self.bind()
        assert self._sockets is not None
        assert self._acceptor
        for address, listener in self._sockets:
            try:
                # Listen here, because uvloop would not report a failure.
                listener.listen(BACKLOG)
            except OSError as error:  # Another process has bound the address after we did.
                raise cannot_listen(address, error) from error
        loop = asyncio.get_running_loop()
        for address, listener in self._sockets:
            if address.scheme == "https":
                self._servers.append(self._tls_listener(listener))
            else:
                server = await loop.create_server(
                    self._acceptor.protocol, sock=listener, backlog=BACKLOG
                )
                self._servers.append(server)

    async def _open_ports_for_first_peer(self) -> None:
        await self._has_had_peers.wait()
        try:
            await self._open_ports()
        except CannotListenForPeers as error:
            logger.error("no other member can connect until this one is restarted: %s", error)

    def _tls_listener(self, bound_socket: socket.socket) -> Listener:
        assert self.credentials, "an https address needs credentials"
        assert self._acceptor
        return Listener(
            bound_socket,
            self.credentials,
            self._acceptor.protocol,
            handshake_s=self._limits.handshake_s,
            pending_max=self._limits.handshakes_max,
            backlog=BACKLOG,
            warn=self._acceptor.warn,
        )

    def _take_link(self, connection: PeerConnection, hello: Any) -> None:
        assert self._incoming
        self._incoming.take(connection, hello)
        link = self._outgoing.get(hello.member)
        if link:
            link.nudge()

    def _ping(self) -> None:
        self._connections.check_silence()
        if self.credentials:
            self.credentials.refresh()
        loop = asyncio.get_running_loop()
        self._ping_timer = loop.call_later(self._limits.ping_interval_s, self._ping)

    # ---------------------------------------------------------------- peers

    def set_peers(self, peers: Mapping[int, Sequence[str]]) -> None:
        """Set the peers and their URLs; see `PeerNetwork.set_peers`."""
        wanted = {member: tuple(urls) for member, urls in peers.items()}
        gone = [member for member in self._peers if member not in wanted]
        self._peers = wanted
        if wanted:
            self._has_had_peers.set()
        if self._handler is None or self._is_closed:
            return
        for member in gone:
            self._drop(member)
        for member, urls in wanted.items():
            link = self._outgoing.get(member)
            if link is None:
                self._traffic.setdefault(member, Traffic())
                dialler = MemberDialler(member, urls, self._dialler, self._handler)
                link = OutgoingLink(dialler, self._links, self._random, self._notify)
                self._outgoing[member] = link
            elif link.dialler.urls != urls:
                link.dialler.urls = urls
                link.nudge()

    def _drop(self, member: int) -> None:
        assert self._incoming
        assert self._snapshots
        self._incoming.drop(member)
        self._snapshots.drop(member)
        self._end_streams(member)
        self._traffic.pop(member, None)
        task = self._outgoing.pop(member).stop()
        self._stopping[task] = None
        task.add_done_callback(lambda task: self._stopping.pop(task, None))

    def _dialler_of(self, member: int) -> MemberDialler | None:
        link = self._outgoing.get(member)
        return link.dialler if link else None

    def _notify(self, method: Callable[..., None], *arguments: Any) -> None:
        """Call the handler in the next turn, unless the network is closed by then."""
        asyncio.get_running_loop().call_soon(self._call, method, arguments)

    def _call(self, method: Callable[..., None], arguments: tuple[Any, ...]) -> None:
        if not self._is_closed:
            method(*arguments)

    # ---------------------------------------------------------------- sending

    def send(self, member: int, frame: bytes) -> bool:
        """Queue a frame on the outgoing link; see `PeerNetwork.send`.

        Raises:
            ValueError: The frame is larger than the limit.
        """
        connection, traffic = self._links.get(member), self._traffic.get(member)
        if connection is None or traffic is None:
            if traffic is not None:
                traffic.dropped += 1
            return False
        if len(frame) > self._limits.frame_bytes_max:
            raise ValueError(f"a frame of {len(frame)} bytes exceeds the size limit")
        if connection.is_full:
            traffic.dropped += 1
            self._outgoing[member].overflow()
            return False
        connection.send(_MESSAGE, frame)
        traffic.frames_sent += 1
        traffic.bytes_sent += len(frame)
        return True

    def links(self) -> list[LinkState]:
        """Return the state of the links to all peers, for metrics."""
        return [
            LinkState(member, link is not None, traffic, link.round_trip_s if link else None)
            for member, traffic in sorted(self._traffic.items())
            for link in (self._links.get(member),)
        ]

    def is_linked(self, member: int) -> bool:
        """Whether the outgoing link is up."""
        return member in self._links

    def is_stopped(self, member: int) -> bool:
        """Whether the member's host refuses connections to its peer URLs."""
        link = self._outgoing.get(member)
        return link is not None and link.dialler.is_stopped

    def waiting_bytes(self, member: int) -> int:
        """Return the number of bytes in the write buffer of a member's link."""
        connection = self._links.get(member)
        return 0 if connection is None else connection.waiting_bytes

    async def send_snapshot(self, member: int, head: bytes, chunks: AsyncIterator[bytes]) -> None:
        """Stream a snapshot on a connection of its own; see `PeerNetwork.send_snapshot`.

        Raises:
            ValueError: The head or a chunk is larger than a frame may be.
        """
        try:
            dialler = self._dialler_of(member)
            if dialler is None or self._is_closed:
                raise PeerUnreachable(f"member {member:x} is not a peer")
            stream = OutgoingSnapshot(dialler, head, chunks, self._random)
            task = asyncio.get_running_loop().create_task(stream.run())
            self._streams[task] = member
            try:
                await task
            except asyncio.CancelledError:
                if task in self._streams:
                    raise
                raise PeerUnreachable(f"member {member:x} is no longer a peer") from None
            finally:
                self._streams.pop(task, None)
        finally:
            close = getattr(chunks, "aclose", None)
            if close:
                await close()

    def _end_streams(self, member: int | None = None) -> list[asyncio.Task[None]]:
        """Cancel the outgoing snapshots to one member, or all; return their tasks."""
        ended = [task for task, to in self._streams.items() if member in (None, to)]
        for task in ended:
            del self._streams[task]
            task.cancel()
        return ended

    async def inquire(self, url: str) -> bytes:
        """Ask the member at a peer URL to describe itself; see `PeerNetwork.inquire`."""
        if self._is_closed:
            raise PeerUnreachable("this member is stopping")
        hello = anonymous(Purpose.INQUIRY)
        description: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

        def take(kind: int, body: bytes) -> None:
            if kind == Kind.DESCRIPTION and not description.done():
                description.set_result(body)

        connection, answer = await self._dialler.dial(url, hello, take)
        try:
            if problem := problem_of_answer(answer, 0):
                raise PeerRefused(problem)
            connection.on_end = description.cancel
            if not connection.is_open and not description.done():
                raise PeerUnreachable(f"{url}: {connection.detail}")
            await asyncio.wait([description])  # bounded by the connection's handshake timeout
            if description.cancelled():
                raise PeerUnreachable(f"{url}: {connection.detail}")
            return description.result()
        finally:
            connection.on_end = lambda: None
            connection.abort()

    # ---------------------------------------------------------------- closing

    async def close(self) -> None:
        """Close all links and listeners; the handler is not called afterwards.

        The listeners close first, so that peers that probe us learn that we are gone. Buffered
        frames get a moment to be sent.
        """
        if self._is_closed:
            return
        self._is_closed = True
        if self._opening:
            self._opening.cancel()
        if self._ping_timer:
            self._ping_timer.cancel()
        if self._acceptor:
            self._acceptor.is_closed = True
        for server in self._servers:
            server.close()
        for _, listener in self._sockets or ():
            listener.close()
        if self._incoming:
            await self._incoming.close()
        streams = self._end_streams()
        stops = [link.stop() for link in self._outgoing.values()]
        await asyncio.gather(*stops, *streams, *self._stopping, return_exceptions=True)
        self._outgoing.clear()
        if self._snapshots:
            await self._snapshots.close()
        await self._connections.close(self._limits.stop_s)
        for server in self._servers:
            with contextlib.suppress(OSError):
                await server.wait_closed()
