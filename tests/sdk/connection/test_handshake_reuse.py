"""Clients use the handshakes that they have begun, and begin no needless ones; in virtual time."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from coordinator_sdk import Client, NoLeader
from coordinator_sdk._connection import standby, tls
from coordinator_sdk.protocol.cluster import STANDBY, Hello
from tests.sdk.connection.slow_members import Member, play

SETTLED_SECONDS = standby.FIRST_SECONDS[1] + standby.NEXT_SECONDS[1] + 5
pytestmark = [pytest.mark.own_authentication, pytest.mark.spreads]


def client_of(members: list[Member], spread: Any = "none") -> Client:
    members[0].cluster.urls = [member.url for member in members]
    return Client(*members[0].cluster.urls, spread=spread)


def handshakes(members: list[Member]) -> list[int]:
    return [member.handshakes for member in members]


def test_a_client_fails_over_to_a_standby_that_is_still_opening():
    async def scene(members: list[Member]) -> None:
        members[1].handshake_seconds = 1
        async with client_of(members) as client:
            while not members[1].handshakes:  # noqa: ASYNC110 (The time is virtual.)
                await asyncio.sleep(0.1)
            members[0].kill()
            await client.kv.put("a", "1")
            assert handshakes(members) == [1, 1, 0]

    play(scene)


def test_a_slower_attempt_becomes_the_standby():
    async def scene(members: list[Member]) -> None:
        members[0].handshake_seconds = 8
        async with client_of(members) as client:
            await asyncio.sleep(7)
            assert client.endpoint == members[1].url
            assert client._connection.standby.endpoint == client._connection.endpoints[0]
            await asyncio.sleep(SETTLED_SECONDS)
            assert handshakes(members) == [1, 1, 0]

    play(scene)


def test_closing_the_client_ends_an_unfinished_handshake():
    async def scene(members: list[Member]) -> None:
        members[0].handshake_seconds = 8
        async with client_of(members):
            pass
        await asyncio.sleep(10)
        assert not any(member.connections for member in members)

    play(scene)


@pytest.mark.parametrize(("is_balancer", "expected"), [(False, 1), (True, 3)])
def test_only_a_balancer_gets_a_new_handshake_after_a_refusal(is_balancer: bool, expected: int):
    async def scene(members: list[Member]) -> None:
        client, cluster = client_of(members), members[0].cluster
        if is_balancer:
            cluster.urls = [members[1].url]
        cluster.refuse = lambda body: (
            NoLeader("none") if isinstance(body, Hello) and STANDBY in body.features else None
        )
        async with client:
            for _ in range(3):
                with pytest.raises(NoLeader):
                    await client._connection.standby.open_at(
                        client._connection.endpoints[1], is_urgent=True
                    )
            assert members[1].handshakes == expected

    play(scene)


@pytest.mark.parametrize("lost", [0, 1], ids=["connection", "standby"])
@pytest.mark.parametrize("size", [3, 5])
def test_only_in_a_small_cluster_does_a_client_wait_for_a_lost_member(size: int, lost: int):
    async def scene(members: list[Member]) -> None:
        members += [Member(number, members[0].cluster) for number in range(3, size)]
        async with client_of(members) as client:
            await asyncio.sleep(SETTLED_SECONDS)
            members[lost].kill()
            await asyncio.sleep(standby.RESTART_SECONDS - 1)
            assert members[2].handshakes == (size > 3)
            await asyncio.sleep(standby.NEXT_SECONDS[1] + 2)
            assert client._connection.standby.endpoint == client._connection.endpoints[2]

    play(scene)


@pytest.mark.medium
def test_a_rolling_restart_costs_three_handshakes_for_two_broken_connections():
    """Each client loses its connection once and its standby once, and moves back once."""

    async def scene(members: list[Member]) -> None:
        clients = [await client_of(members, "given").connect() for _ in range(30)]
        await asyncio.sleep(SETTLED_SECONDS)
        before = sum(handshakes(members))
        for member in members:
            member.kill()
            await asyncio.sleep(20)
            member.is_down = False
            await asyncio.sleep(SETTLED_SECONDS)
        assert all(client._connection.standby.endpoint for client in clients)
        assert sum(handshakes(members)) - before == 3 * len(clients)
        await asyncio.gather(*(client.close() for client in clients))

    play(scene)


@pytest.mark.medium
def test_a_standby_keeps_its_place_in_a_long_queue(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(tls.TlsContexts, "context", lambda tls_contexts, endpoint: None)

    async def scene(members: list[Member]) -> None:
        for member in members:
            member.url = member.url.replace("http:", "https:")
        members[1].handshake_seconds = 2
        clients = [await client_of(members).connect() for _ in range(30)]
        await asyncio.sleep(SETTLED_SECONDS + 60)
        assert handshakes(members) == [30, 30, 0]
        await asyncio.gather(*(client.close() for client in clients))

    play(scene)


def test_only_the_standby_marks_its_handshake_as_not_urgent(monkeypatch: pytest.MonkeyPatch):
    offers = {}
    monkeypatch.setattr(
        tls.TlsContexts, "context", lambda own, endpoint: offers.update({endpoint.url: own._alpn})
    )

    async def scene(members: list[Member]) -> None:
        async with client_of(members):
            await asyncio.sleep(SETTLED_SECONDS)
        assert offers == {members[0].url: (), members[1].url: ("http/1.1", "coordinator-standby")}

    play(scene)


def test_a_client_without_a_standby_does_not_run_ahead_of_a_rolling_restart():
    async def scene(members: list[Member]) -> None:
        async with client_of(members) as client:
            for successor in (members[1], members[0]):
                socket = client._connection._socket
                assert socket is not None
                others = [member.url for member in members if member.url != client.endpoint]
                client._connection._rotation.learn(others)  # A closing notice lists only these.
                socket.data_received(b"\x88\x02" + (1012).to_bytes(2))
                socket.abort(ConnectionError())
                await asyncio.sleep(1)
                assert client.endpoint == successor.url

    play(scene)


@pytest.mark.medium
def test_a_standby_waits_for_the_queued_attempts_of_its_process(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(tls.TlsContexts, "context", lambda tls_contexts, endpoint: None)

    async def scene(members: list[Member]) -> None:
        for member in members:
            member.url = member.url.replace("http:", "https:")
        async with client_of(members) as client:
            crowd = [Client(members[1].url) for _ in range(60)]
            connecting = asyncio.gather(*(one.connect() for one in crowd))
            await asyncio.sleep(0.01)
            await client._connection.standby.open_at(
                client._connection.endpoints[1], is_urgent=False
            )
            assert all(one.connected for one in crowd)
            await connecting
            await asyncio.gather(*(one.close() for one in crowd))

    play(scene)
