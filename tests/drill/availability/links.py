"""Links between members that delay every byte, and that can be cut silently.

Each member advertises a proxy in front of its peer port. The proxy does not terminate TLS, so it
works for any system. It asks Linux which process has dialed.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from contextlib import suppress
from functools import partial
from typing import cast

from tests.drill.availability.sockets import owner_of

END = b""
"""Stands for the end of a connection, which is delayed like its data."""
TIMER_SECONDS = 0.001
"""The resolution of the event loop's timers."""


class Network:
    """The links of one cluster.

    Attributes:
        pids: The process ID of each member, by name.
        isolated: The name of the member that is cut off, if any.
        lags: How many seconds later than intended each delivery was.
        sides: Both sides of every proxied connection.
    """

    def __init__(self, round_trip: float) -> None:
        self.round_trip = round_trip
        self.pids: dict[str, int] = {}
        self.isolated: str | None = None
        self.lags: list[float] = []
        self.sides: set[Side] = set()
        self._servers: list[asyncio.Server] = []

    async def listen(self, name: str, port: int, peer_port: int) -> None:
        """Forward the connections at a port to a member's peer port."""
        accept = partial(AcceptedSide, self, name, peer_port)
        loop = asyncio.get_running_loop()
        self._servers.append(await loop.create_server(accept, "127.0.0.1", port))

    def heal(self) -> None:
        """End the partition, and deliver what it held back, as TCP's retransmissions do."""
        name, self.isolated = self.isolated, None
        for side in list(self.sides):
            if name in side.members:
                side.retransmit()

    def disconnect(self, name: str) -> None:
        """Close a member's connections, so that both sides have to dial again."""
        for side in list(self.sides):
            if name in side.members:
                side.close()

    def close(self) -> None:
        """Close the proxies and their connections."""
        for server in self._servers:
            server.close()
        for side in list(self.sides):
            side.close()


class Side(asyncio.Protocol):
    """One socket of a proxied connection, with the data that is in flight to it."""

    opposite: Side

    def __init__(self, network: Network, members: set[str]) -> None:
        self.network = network
        self.members = members
        self._transport: asyncio.Transport | None = None
        self._in_flight: deque[tuple[float, bytes]] = deque()
        self._timer: asyncio.TimerHandle | None = None
        network.sides.add(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self.retransmit()

    def data_received(self, data: bytes) -> None:
        self.opposite.send(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.network.sides.discard(self)
        self.opposite.send(END)

    def send(self, data: bytes) -> None:
        """Write to the socket after half a round trip."""
        self._in_flight.append((time.monotonic() + self.network.round_trip / 2, data))
        if self._timer is None:
            self._deliver()

    def retransmit(self) -> None:
        """Restart the delay of the data that could not be delivered."""
        held, self._in_flight = self._in_flight, deque()
        for _, data in held:
            self.send(data)

    def close(self) -> None:
        """Close the socket, if it has been opened."""
        self.network.sides.discard(self)
        if self._transport is not None:
            self._transport.close()

    def _deliver(self) -> None:
        self._timer = None
        if self._transport is None or self.network.isolated in self.members:
            return
        while self._in_flight and self in self.network.sides and not self._transport.is_closing():
            due, data = self._in_flight[0]
            lag = time.monotonic() - due
            if lag < 0:
                delay = max(-lag, TIMER_SECONDS)
                self._timer = asyncio.get_running_loop().call_later(delay, self._deliver)
                return
            self._in_flight.popleft()
            self.network.lags.append(lag)
            if data == END:
                self.close()
            else:
                self._transport.write(data)


class AcceptedSide(Side):
    """The side of the member that has dialed. It opens the opposite side."""

    def __init__(self, network: Network, target: str, peer_port: int) -> None:
        super().__init__(network, {target})
        self._peer_port = peer_port
        self.opposite = Side(network, self.members)
        self.opposite.opposite = self
        self._retransmitted = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        ports = [transport.get_extra_info(name)[1] for name in ("peername", "sockname")]
        self._dialing = asyncio.create_task(self._dial(*ports))

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if self._dialing.cancel():  # The target never sees an attempt that was given up.
            self.opposite.close()

    def retransmit(self) -> None:
        super().retransmit()
        self._retransmitted.set()

    async def _dial(self, source_port: int, target_port: int) -> None:
        with suppress(OSError):
            if source := owner_of(source_port, target_port, self.network.pids):
                self.members.add(source)
                await asyncio.sleep(self.network.round_trip)  # TCP's handshake takes this long.
                while self.network.isolated in self.members:
                    self._retransmitted.clear()
                    await self._retransmitted.wait()
                loop = asyncio.get_running_loop()
                await loop.create_connection(lambda: self.opposite, "127.0.0.1", self._peer_port)
                return
        self.opposite.close()
        self.send(END)
