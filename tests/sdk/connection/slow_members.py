"""Real clients in virtual time, and model members whose handshakes take time, one after the other.

Only the socket is replaced, so this also runs with the SDK of an earlier release: as a program, it
prints how a fleet fares when its member fails.
"""

from __future__ import annotations

import asyncio
import json
import random
import sys
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import Mock, patch

from websockets.server import ServerProtocol

from coordinator.server.websocket.handshake import frame_head
from coordinator_sdk import Client
from coordinator_sdk._connection import clock
from coordinator_sdk._connection.websocket import WebSocket
from coordinator_sdk.errors import ClusterMismatch
from coordinator_sdk.protocol.cluster import Hello
from tests.sdk.model import Cluster, ModelConnection
from tests.simulation.clock import VirtualLoop, end_loop

DISTANCES = "coordinator_sdk._connection.distances"
CLIENTS = 200
HANDSHAKE_SECONDS = 0.03
"""Ten times a real one, so that the fleet stands for one of ten times its size."""
BINARY, PING, PONG = 0x82, 0x89, 0x8A
"""The first bytes of WebSocket frames."""


class Member:
    """Does every handshake that it is sent, even for a client that has left.

    Attributes:
        is_down: Whether it refuses connections.
        is_frozen: Whether it accepts connections, but answers nothing.
        delay: The seconds that an answer takes.
        round_trip: The seconds that a bare TCP handshake takes.
        measured: How many of those were sent to it.
        handshakes: How many handshakes were sent to it.
    """

    def __init__(self, number: int, cluster: Cluster) -> None:
        self.id = number + 1
        self.url = f"http://m{number}:2379"
        self.cluster = cluster
        self.is_down = self.is_frozen = False
        self.handshake_seconds = HANDSHAKE_SECONDS
        self.greeting_seconds = 0.0
        self.delay = 0.001
        self.round_trip = 0.0001
        self.handshakes = self.measured = 0
        self.transports: list[Transport] = []
        self._busy_until = 0.0

    async def accept(self, socket: WebSocket) -> None:
        if self.is_down:
            raise ConnectionRefusedError
        loop = asyncio.get_running_loop()
        self.handshakes += 1
        if self.is_frozen:
            await loop.create_future()
        self._busy_until = max(self._busy_until, loop.time()) + self.handshake_seconds
        await asyncio.sleep(self._busy_until - loop.time())
        transport: Any = Transport(self, socket)
        self.transports.append(transport)
        socket.connection_made(transport)
        # The library reads frames only after it has read the response to its handshake.
        response = ServerProtocol().accept(socket._core.connect())
        socket._core.receive_data(response.serialize())
        socket._core.events_received()
        socket._is_open = True
        socket.stepped_at = clock.now()
        await asyncio.sleep(self.greeting_seconds)

    def kill(self) -> None:
        self.is_down = True
        for transport in list(self.transports):
            transport.abort()

    def freeze(self) -> None:
        self.is_frozen = True

    @property
    def connections(self) -> int:
        return len(self.transports)

    def replace_cluster(self, cluster: Cluster) -> None:
        """Come back as a member of another cluster, which refuses the clients of the old one."""
        self.cluster, self.is_down = cluster, False
        cluster.refuse = lambda body: (
            ClusterMismatch("this member belongs to another cluster")
            if isinstance(body, Hello) and body.cluster not in (0, cluster.id)
            else None
        )


class Transport:
    """Carries whole frames between a client's socket and a member.

    Attributes:
        is_forgotten: Whether a firewall silently drops this connection's packets.
    """

    is_forgotten = False

    def __init__(self, member: Member, socket: WebSocket) -> None:
        self._socket, self._model = socket, ModelConnection(member.cluster, member.id)
        self._member, self._is_closed = member, False

    def send(self, payload: bytes) -> None:
        if self._member.is_frozen or self.is_forgotten:
            return
        if not self._is_closed and (items := self._model.handle(payload) + self._model.pump()):
            asyncio.get_running_loop().call_later(
                self._member.delay, self._deliver, self._model.frame(items)
            )

    def write(self, data: bytes) -> None:
        """Answer a ping, and drop other control frames; messages go through `send`."""
        if data[0] == PING and not self._member.is_frozen:
            asyncio.get_running_loop().call_later(self._member.delay, self._deliver, b"", PONG)

    def _deliver(self, frame: bytes, kind: int = BINARY) -> None:
        if not (self._is_closed or self.is_forgotten):
            self._socket.data_received(frame_head(kind, len(frame)) + frame)

    def abort(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._member.transports.remove(self)
            asyncio.get_running_loop().call_soon(self._socket.connection_lost, ConnectionError())

    def get_extra_info(self, name: str) -> None:
        return None


def play(scene: Callable[[list[Member]], Awaitable[Any]]) -> Any:
    """Run a scene with three members, and return its result."""
    loop, cluster, state = VirtualLoop(), Cluster(), random.getstate()
    members = [Member(number, cluster) for number in range(3)]

    async def dial(socket: WebSocket, *_: object) -> None:
        endpoint = vars(socket).get("endpoint") or vars(socket)["_endpoint"]  # as in 0.6.0
        await next(one for one in members if one.url == endpoint.url).accept(socket)

    async def round_trip(endpoint: Any) -> float:
        member = next((one for one in members if one.url == endpoint.url), None)
        if member is None or member.is_down:
            raise ConnectionRefusedError
        member.measured += 1
        await asyncio.sleep(member.round_trip)
        return member.round_trip

    with (
        # The SDK of an earlier release has no such module.
        patch.object(sys.modules.get(DISTANCES, Mock()), "round_trip", round_trip),
        patch.object(clock, "_read", loop.time),
        patch.multiple(random.SystemRandom, random=random.random, getrandbits=random.getrandbits),
        patch.object(WebSocket, "dial", dial),
        patch.object(WebSocket, "send", lambda socket, payload: socket._transport.send(payload)),
        patch.object(WebSocket, "close", lambda socket: socket._transport.abort()),
    ):
        random.seed(1)
        try:
            return loop.run_until_complete(scene(members))
        finally:
            random.setstate(state)
            end_loop(loop, [])


async def fleet(members: list[Member], count: int, **options: Any) -> list[Client]:
    urls = [member.url for member in members]
    return [await Client(*urls, **options).connect() for _ in range(count)]


async def close(clients: list[Client]) -> None:
    await asyncio.gather(*(client.close() for client in clients))


async def fleet_loses_its_member(members: list[Member]) -> dict[str, int]:
    """Kill the member of all clients, each of which has a session, and wait up to 20 s for them."""
    clients = [await Client(*(one.url for one in members)).connect() for _ in range(CLIENTS)]
    for client in clients:
        await client.services.register("web", address="127.0.0.1", port=1)
    members[0].kill()
    for _ in range(20):
        await asyncio.sleep(1)
        if (connected := sum(client.connected for client in clients)) == CLIENTS:
            break
    await asyncio.gather(*(client.close() for client in clients))
    return {"connected": connected, "handshakes": sum(one.handshakes for one in members[1:])}


if __name__ == "__main__":
    print(json.dumps(play(fleet_loses_its_member)))  # noqa: T201
