"""A client does not wait behind idle connections that a firewall has forgotten, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client, Password
from coordinator_sdk._connection.standby import FIRST_SECONDS
from tests.sdk.connection.network import Network, play
from tests.sdk.gate import Gate

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.


def client_of(network: Network, **options) -> Client:
    """Return a client that starts at the first member."""
    network.has_firewall = False
    return Client(*(member.url for member in network.members), spread="none", **options)


def forget_connections(network: Network) -> None:
    for member in network.members:
        for transport in member.transports:
            transport.is_forgotten = True


def test_dead_spares_of_a_leader_search_do_not_cost_the_session() -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            session = await client.sessions.open(ttl=20)
            for member in network.members:
                member.cut_off()
            await asyncio.sleep(3)
            assert [member.connections for member in network.members] == [2, 1, 1]
            forget_connections(network)
            for member in network.members:
                member.heal()
            await asyncio.sleep(30)
            assert session.alive

    play(scene)


def test_a_dead_standby_does_not_block_the_only_reachable_member() -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            session = await client.sessions.open()
            await asyncio.sleep(FIRST_SECONDS[1] + 1)
            forget_connections(network)
            network.members[0].kill()
            network.members[2].kill()
            await asyncio.sleep(30)
            assert session.alive

    play(scene)


def test_a_slow_greeting_on_a_live_standby_causes_no_second_handshake_there() -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            await asyncio.sleep(FIRST_SECONDS[1] + 1)
            network.members[1].leader_seconds = 10
            network.members[0].kill()
            network.members[2].kill()
            await asyncio.sleep(11)
            assert client.connected
            assert network.members[1].handshakes == 1
            network.members[1].leader_seconds = 0

    play(scene)


def test_a_login_on_a_dead_standby_does_not_suspend_the_other_attempts() -> None:
    async def scene(network: Network) -> None:
        network.cluster.gate = gate = Gate()
        async with client_of(network, auth=Password("ada", "hunter2")) as client:
            session = await client.sessions.open()
            await asyncio.sleep(FIRST_SECONDS[1] + 1)
            assert client._connection.standby.endpoint is not None
            forget_connections(network)
            client._connection.credentials._token = ""  # The token is due at this very moment.
            network.members[0].kill()
            await asyncio.sleep(30)
            assert session.alive
            assert gate.proofs["Login"] == 2

    play(scene)
