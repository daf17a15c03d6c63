"""Partitions, a load balancer and a firewall for the model members, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import patch

from coordinator_sdk._connection.websocket import WebSocket
from coordinator_sdk.errors import NoLeader
from coordinator_sdk.protocol.cluster import STANDBY, Hello, HelloResult, Ping
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Header
from tests.sdk.connection import slow_members
from tests.sdk.model import DECODER

BALANCER = "http://balancer:2379"
NOTICE_SECONDS = 2.0
"""A member reports that it has no leader after two election timeouts."""


class Member(slow_members.Member):
    """A member that can lose its peers.

    Attributes:
        is_cut_off: Whether requests that need the leader wait, or are refused.
        leaderless_ms: What its frames report.
        leader_seconds: What a request that needs the leader takes.
    """

    is_cut_off = False
    leaderless_ms = 0
    leader_seconds = 0.0

    def cut_off(self) -> None:
        self.is_cut_off = True
        asyncio.get_running_loop().call_later(NOTICE_SECONDS, self._announce)

    def heal(self) -> None:
        self.is_down = self.is_frozen = self.is_cut_off = False
        self._announce()

    def _announce(self) -> None:
        self.leaderless_ms = int(1000 * NOTICE_SECONDS) if self.is_cut_off else 0
        for transport in self.transports:
            assert isinstance(transport, Transport)
            transport.resume()


class Transport(slow_members.Transport):
    """Holds back what its member cannot answer yet."""

    _member: Member

    def __init__(self, member: Member, socket: WebSocket) -> None:
        super().__init__(member, socket)
        self._held: list[bytes] = []

    def resume(self) -> None:
        self._answer([])
        held, self._held = self._held, []
        for payload in held:
            self.send(payload)

    def send(self, payload: bytes) -> None:
        if self._is_closed or self.is_forgotten:
            return
        member = self._member
        floor, requests, _, _ = DECODER.decode_timed(payload)
        for request in requests:
            body = request.body
            single = MSGPACK.encode_requests(floor, [(request.id, body)])
            is_standby = isinstance(body, Hello) and STANDBY in body.features
            if member.is_frozen:
                self._held.append(single)
            elif isinstance(body, Ping) or (is_standby and not member.leaderless_ms):
                self._answer(self._model.handle(single))
            elif not member.is_cut_off:
                self._answer(self._model.handle(single) + self._model.pump(), member.leader_seconds)
            elif not member.leaderless_ms:
                self._held.append(single)
            elif isinstance(body, Hello) and not is_standby:
                self._answer([MSGPACK.encode_result(request.id, 0, self._greeting(body))])
            else:
                self._answer([MSGPACK.encode_failure(request.id, NoLeader("no leader"))])

    def _greeting(self, hello: Hello) -> HelloResult:
        member = self._member
        result = HelloResult(1, hello.client, False, member.cluster.id, member.id)
        result.endpoints = sorted(member.cluster.urls, key=lambda url: url != member.url)
        result.leaderless_ms = member.leaderless_ms
        return result

    def _answer(self, items: list[bytes], seconds: float = 0.0) -> None:
        member = self._member
        header = Header(member.cluster.id, member.id, 1, member.cluster.revision)
        header.leaderless_ms = member.leaderless_ms
        frame = MSGPACK.join_frame(header, items)
        asyncio.get_running_loop().call_later(member.delay + seconds, self._deliver, frame)


class Network:
    """What lies between the clients and the members.

    Attributes:
        members: The members, which advertise their own URLs at first.
        has_firewall: Whether packets to the members' own URLs are dropped.
        routes: The balancer's next choices; after them, it takes the members in turn. It has no
            health check.
    """

    def __init__(self, members: list[Member]) -> None:
        self.members = members
        self.cluster = members[0].cluster
        self.cluster.urls = [member.url for member in members]
        self.has_firewall = True
        self.routes: list[Member] = []

    async def dial(self, socket: WebSocket, tcp_seconds: float) -> None:
        if socket.endpoint.url == BALANCER:
            self.routes = self.routes or list(self.members)
            await self.routes.pop(0).accept(socket)
        elif self.has_firewall:
            await asyncio.sleep(tcp_seconds)
            raise TimeoutError
        else:
            await next(one for one in self.members if one.url == socket.endpoint.url).accept(socket)


def play(scene: Callable[[Network], Awaitable[Any]]) -> Any:
    """Run a scene with three members behind a balancer, and return its result."""

    async def run(members: Any) -> Any:
        network = Network(members)

        async def dial(socket: WebSocket, context: object, name: object, seconds: float) -> None:
            await network.dial(socket, seconds)

        with patch.object(WebSocket, "dial", dial):
            return await scene(network)

    with patch.multiple(slow_members, Member=Member, Transport=Transport):
        return slow_members.play(run)
