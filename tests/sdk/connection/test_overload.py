"""Clients add no load to members that are only slow, but leave those that cannot serve them."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import patch

import pytest

from coordinator.all_domains import apis
from coordinator_sdk import Client, sessions
from coordinator_sdk._connection import heartbeat
from coordinator_sdk._connection.websocket import WebSocket
from coordinator_sdk.errors import NotApplied
from tests.sdk.connection import network as models
from tests.sdk.connection.network import Network
from tests.sdk.connection.real_cluster import Member, connect, play

pytestmark = [pytest.mark.medium, pytest.mark.own_authentication]

BALANCER = "http://127.0.0.1:9"  # No socket is opened.
FLAPPING_SECONDS = 60
POLL_SECONDS = 0.25


def test_a_client_without_a_session_stays_while_all_members_are_slow():
    async def scene(members: list[Member]) -> None:
        async with await connect(members[1], members[2]) as client:
            greeting = client._connection.hello
            for member in members:
                member.host.disk.congestion = 6
            await client.kv.put("key", "value")
            assert client._connection.hello is greeting

    play(scene)


def test_a_session_that_opens_slowly_is_not_lost():
    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client:
            for member in members:
                member.host.disk.stalled_until = asyncio.get_running_loop().time() + 12
            assert (await client.sessions.open(10)).alive

    play(scene)


def test_a_holder_keeps_its_connection_and_seldom_pings_while_renewals_are_slow():
    async def scene(network: Network) -> None:
        network.has_firewall = False
        async with Client(*network.cluster.urls) as client:
            greeting, lock = client._connection.hello, await client.locks.lock("lock").acquire()
            for seconds in (2, 5.2):
                for member in network.members:
                    member.leader_seconds = seconds
                await asyncio.sleep(6)
            with patch.object(heartbeat, "Ping", wraps=heartbeat.Ping) as pings:
                await asyncio.sleep(100)
            assert (lock.held, client._connection.hello is greeting) == (True, True)
            assert pings.call_count <= 35
            for member in network.members:
                member.leader_seconds = 0

    models.play(scene)


@pytest.mark.parametrize("has_lease", [False, True])
def test_a_follower_with_a_hung_disk_loses_its_clients(has_lease: bool):
    async def scene(members: list[Member]) -> None:
        async with await connect(members[1], members[2]) as client:
            lease = await client.leases.grant(10) if has_lease else None
            members[1].host.disk.stalled_until = asyncio.get_running_loop().time() + 60
            async with asyncio.timeout(4):
                await client.kv.put("key", "value")
            assert client.endpoint == members[2].url
            assert lease is None or lease.state == "connected"

    play(scene)


@pytest.mark.parametrize("is_balanced", [False, True])
def test_locks_survive_when_two_of_five_members_are_cut_off_together(is_balanced: bool):
    """The clients use the follower. Their standbys or their first new attempts reach the leader."""

    async def scene(members: list[Member]) -> None:
        leader, follower, *majority = members
        routes: list[Member] = []

        async def dial_balancer(socket: WebSocket, *_: object) -> None:
            if socket.endpoint.url != BALANCER:
                raise ConnectionRefusedError
            await asyncio.sleep(0.3)  # The handshakes of a crowd take time.
            await (routes.pop() if routes else follower).accept(socket)

        with patch.object(WebSocket, "dial", dial_balancer if is_balanced else WebSocket.dial):
            joining = (
                Client(BALANCER).connect() if is_balanced else connect(follower, leader)
                for _ in range(12)
            )
            clients, locks = await asyncio.gather(*joining), []
            for number, client in enumerate(clients):
                locks.append(await client.locks.lock(f"lock-{number}").acquire())
                await asyncio.sleep(0.1)  # The cut finds each at another point between renewals.
            routes += majority * 50 + [leader, follower] * len(clients)
            switchboard = leader.host.cluster.switchboard
            for one, other in itertools.product((leader, follower), majority):
                switchboard.cut(one.host.name, other.host.name)
                switchboard.cut(other.host.name, one.host.name)
            await asyncio.sleep(3)  # Without the leader's poll, the follower would wait for 3.5 s.
            has_noticed = follower.node.serving.is_leaderless
            await asyncio.sleep(12)
            held = [lock.held for lock in locks]
            await asyncio.gather(*(client.close() for client in clients))
        assert has_noticed
        assert all(held)

    play(scene, size=5, domains=apis())


async def register(client: Client) -> None:
    await client.services.register("web", address="127.0.0.1", port=1)


async def campaign(client: Client) -> None:
    async def lead(term: object) -> None:
        await asyncio.Event().wait()

    await client.elections.run("leader", lead)


async def consume(client: Client) -> None:
    await client.topics.publish("orders", "first")
    async with client.topics.consume("orders", group="workers") as consumer:
        async for message in consumer:
            await message.ack()


async def schedule(client: Client) -> None:
    @client.schedules.every(3600, "report")
    async def report() -> None:
        pass


async def end_sessions(operator: Client, seconds: float) -> int:
    """End every session as soon as it appears, and return how many there were."""
    ended, loop = 0, asyncio.get_running_loop()
    until = loop.time() + seconds
    while loop.time() < until:
        for session in await operator.sessions.list():
            with contextlib.suppress(NotApplied):
                await operator.sessions.end(session.session)
                ended += 1
        await asyncio.sleep(POLL_SECONDS)
    return ended


@pytest.fixture
def _longest_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    longest: Any = random.Random()
    longest.random = lambda: 1.0
    monkeypatch.setattr(sessions, "generator", longest)


@pytest.mark.usefixtures("_longest_pauses")
@pytest.mark.parametrize("work", [register, campaign, consume, schedule])
def test_repeated_losses_are_repaired_after_growing_pauses(
    work: Callable[[Client], Awaitable[None]],
):
    """A call of the program does not wait, and after a quiet time a loss counts as the first."""

    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client, Client(members[0].url) as operator:
            working = asyncio.ensure_future(work(client))
            await end_sessions(operator, FLAPPING_SECONDS)
            assert 0 < await end_sessions(operator, FLAPPING_SECONDS) <= 4
            while not await end_sessions(operator, POLL_SECONDS):
                pass
            await asyncio.sleep(4)
            assert await operator.sessions.list() == []
            async with asyncio.timeout(1), client.locks.lock("lock"):
                pass

            await asyncio.sleep((sessions.STABLE_TTLS + 1) * sessions.DEFAULT_TTL)
            assert await end_sessions(operator, POLL_SECONDS) == 1
            await asyncio.sleep(4)
            assert len(await operator.sessions.list()) == 1
            working.cancel()
            await asyncio.wait([working])

    play(scene, domains=apis())


@pytest.mark.usefixtures("_longest_pauses")
def test_a_new_registration_does_not_wait_for_the_pause():
    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client, Client(members[0].url) as operator:
            await register(client)
            await end_sessions(operator, FLAPPING_SECONDS)
            while not await end_sessions(operator, POLL_SECONDS):
                pass
            await asyncio.sleep(4)
            assert await operator.sessions.list() == []
            async with asyncio.timeout(1):
                await register(client)

    play(scene, domains=apis())
