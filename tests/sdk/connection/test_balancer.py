"""A client whose only reachable URL is a load balancer's, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol.cluster import STANDBY, Hello
from tests.sdk.connection.network import BALANCER, Network, play

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.


def test_the_first_connection_passes_over_a_frozen_member() -> None:
    async def scene(network: Network) -> None:
        network.members[0].freeze()
        network.routes = [network.members[0]] * 2
        async with Client(BALANCER) as client:
            await client.kv.put("a", "1")

    play(scene)


@pytest.mark.parametrize("has_firewall", [True, False])
def test_a_closed_connection_is_reopened_through_the_balancer_at_once(has_firewall: bool) -> None:
    async def scene(network: Network) -> None:
        network.has_firewall = has_firewall
        async with Client(BALANCER) as client:
            network.members[0].transports[0].abort()
            await asyncio.sleep(0.2)
            assert client.connected
            assert sum(member.handshakes for member in network.members) == 2

    play(scene)


@pytest.mark.parametrize("fault", ["kill", "freeze", "cut_off"])
def test_a_busy_session_survives_three_more_choices_of_the_failed_member(fault: str) -> None:
    async def scene(network: Network) -> None:
        failed, *others = network.members
        for member in others:
            member.leader_seconds = 0.6
        async with Client(BALANCER) as client:
            session = await client.sessions.open()
            for _ in range(3):  # The last answer arrives just before the first renewal.
                await asyncio.sleep(1.1)
                await client.kv.put("a", "1")
            network.routes = [failed] * 3 + others
            getattr(failed, fault)()
            await asyncio.sleep(30)
            assert session.alive

    play(scene)


@pytest.mark.parametrize("standbys", ["granted", "exhausted"])
def test_a_leader_search_passes_over_a_frozen_member(standbys: str) -> None:
    def refuse(body: object) -> Exhausted | None:
        is_standby = isinstance(body, Hello) and STANDBY in body.features
        return Exhausted("too many standbys") if is_standby and standbys == "exhausted" else None

    async def scene(network: Network) -> None:
        first, frozen, healthy = network.members
        network.cluster.refuse = refuse
        async with Client(BALANCER) as client:
            session = await client.sessions.open()
            network.routes = [frozen, healthy, healthy]
            first.cut_off()
            frozen.freeze()
            await asyncio.sleep(30)
            assert session.alive
            assert healthy.handshakes == (1 if standbys == "granted" else 2)

    play(scene)


def test_a_member_that_answers_only_pings_is_left_at_a_sole_url() -> None:
    async def scene(network: Network) -> None:
        network.cluster.urls = [BALANCER]
        async with Client(BALANCER) as client:
            session = await client.sessions.open()
            network.members[0].is_cut_off = True  # It never notices that.
            await asyncio.sleep(30)
            assert session.alive

    play(scene)


def test_slow_answers_from_distant_members_cause_no_reconnection() -> None:
    async def scene(network: Network) -> None:
        async with Client(BALANCER) as client:
            network.members[0].delay = 0.3
            network.members[0].leader_seconds = 4 * 0.3
            session = await client.sessions.open()
            for pause in range(12):
                await client.kv.get("a")
                await asyncio.sleep(pause)
            assert session.alive
            assert [member.handshakes for member in network.members] == [1, 0, 0]

    play(scene)
