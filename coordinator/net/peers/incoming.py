"""Receive frames on incoming links, one per member, and detect when a member's process dies.

When a link ends, either the member has died or only the connection was cut. To find out which, we
dial the member once, immediately:

    refused by every address   its process is gone
    another incarnation        its process is gone: the id in its hello is new with every start
    the same incarnation       it is alive; only the connection was cut
    anything else              unknown; left to the election timeout
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.net.peers.connection import Ending, PeerConnection
from coordinator.net.peers.dialling import ConnectionsRefused, Dialler, HandshakeCut
from coordinator.net.peers.errors import PeerUnreachable
from coordinator.net.peers.frames import Kind, ProtocolViolation
from coordinator.net.peers.interfaces import PeerHandler, PeerHello, Purpose
from coordinator.net.peers.log_throttle import log_failure, logger

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from coordinator.net.peers.outgoing import MemberDialler
    from coordinator.net.peers.traffic import Traffic

PROBE_TRIES: Final = 3
PROBE_PAUSE_SECONDS: Final = 0.005
"""A dying process may still accept a connection; after this pause, the next attempt is refused."""


class IncomingLinks:
    """Delivers the frames of all incoming links.

    Args:
        handler: Receives the frames, and is notified when a member's process has died.
        dialler: Makes the connections for probes.
        dialler_of: Returns the dialler of a member; None if it is not a peer.
        notify: Calls a method of the handler in the next turn of the loop.
        traffic: The counters for each peer.
    """

    def __init__(
        self,
        handler: PeerHandler,
        dialler: Dialler,
        dialler_of: Callable[[int], MemberDialler | None],
        notify: Callable[..., None],
        traffic: Mapping[int, Traffic],
    ) -> None:
        self._handler = handler
        self._notify = notify
        self._dialler = dialler
        self._dialler_of = dialler_of
        self._traffic = traffic
        self._links: dict[int, tuple[PeerConnection, PeerHello]] = {}
        self._probes: dict[int, asyncio.Task[None]] = {}
        self._lost: dict[int, PeerHello] = {}
        """Members whose link has ended and that have not been probed since."""

    def take(self, connection: PeerConnection, hello: PeerHello) -> None:
        """Deliver frames from a new connection, which replaces the member's previous one."""
        member, received, traffic = hello.member, self._handler.received, self._traffic
        former = self._links.get(member)
        self._links[member] = (connection, hello)

        def deliver(kind: int, body: bytes) -> None:
            if kind != Kind.MESSAGE:
                raise ProtocolViolation(f"unexpected frame of kind {kind} on a peer connection")
            counted = traffic.get(member)  # None if the member is not a peer yet, or no longer
            if counted is not None:
                counted.frames_received += 1
                counted.bytes_received += len(body)
            received(member, body)

        connection.on_frame = deliver
        connection.on_end = lambda: self._ended(connection, hello)
        if former:
            former[0].abort(detail="a newer link replaced it")
            if former[1].incarnation != hello.incarnation:
                self._process_died(member, "a new process has connected in its place")

    def drop(self, member: int) -> None:
        """Close the link of a member that is no longer a peer, and cancel its probe."""
        link = self._links.pop(member, None)
        if link:
            link[0].close()
        self._lost.pop(member, None)
        probe = self._probes.pop(member, None)
        if probe:
            probe.cancel()

    async def close(self) -> None:
        """Close all links, and cancel all probes."""
        probes = list(self._probes.values())
        for member in [*self._links, *self._probes]:
            self.drop(member)
        await asyncio.gather(*probes, return_exceptions=True)

    def _ended(self, connection: PeerConnection, hello: PeerHello) -> None:
        member = hello.member
        link = self._links.get(member)
        if link is None or link[0] is not connection:
            return  # replaced or dropped
        del self._links[member]
        logger.info("the link from member %x ended: %s", member, connection.detail)
        if connection.ending in (Ending.BY_PEER, Ending.NETWORK):
            self._lost[member] = hello
            self._probe_next(member)

    def _probe_next(self, member: int) -> None:
        """Probe a member whose link ended; if a probe is running, the next one follows it."""
        dialler = self._dialler_of(member)
        if member in self._lost and dialler and member not in self._probes:
            lost = self._lost.pop(member)
            probe = asyncio.get_running_loop().create_task(self._probe(dialler, lost))
            self._probes[member] = probe
            probe.add_done_callback(lambda _: self._probed(member, probe))
            probe.add_done_callback(log_failure)

    def _probed(self, member: int, probe: asyncio.Task[None]) -> None:
        if self._probes.get(member) is probe:
            del self._probes[member]
            self._probe_next(member)

    async def _probe(self, dialler: MemberDialler, lost: PeerHello) -> None:
        """Find out whether the process behind an ended link has died."""
        own = dialler.hello(Purpose.INQUIRY)
        incarnations = await asyncio.gather(*(self._incarnation(url, own) for url in dialler.urls))
        link = self._links.get(lost.member)
        if link and link[1].incarnation == lost.incarnation:
            return  # the same process has reconnected
        if incarnations and all(incarnation is None for incarnation in incarnations):
            self._process_died(lost.member, "all its addresses refuse connections")
        elif lost.incarnation not in incarnations and any(incarnations):
            self._process_died(lost.member, "another process answers at its addresses")

    async def _incarnation(self, url: str, hello: PeerHello) -> int | None:
        """Return the incarnation at a URL: None if the connection is refused, 0 if unknown."""
        for _ in range(PROBE_TRIES):
            try:
                connection, answer = await self._dialler.dial(url, hello, lambda *_: None)
            except ConnectionsRefused:
                return None
            except HandshakeCut:
                await asyncio.sleep(PROBE_PAUSE_SECONDS)
            except PeerUnreachable:
                return 0
            else:
                connection.abort()
                return answer.incarnation if answer.member == hello.target else 0
        return 0

    def _process_died(self, member: int, why: str) -> None:
        logger.info("the process of member %x is gone: %s", member, why)
        self._notify(self._handler.process_died, member)
