"""A client that is too new for a standby compares its member with others, in virtual time."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import patch

import pytest

from coordinator_sdk import Client
from coordinator_sdk._connection.standby import FIRST_SECONDS
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol.cluster import STANDBY, Hello, Ping
from tests.sdk.connection.network import BALANCER, Network, Transport, play
from tests.sdk.model import DECODER

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.


def client_of(network: Network) -> Client:
    """Return a client that starts at the first member."""
    network.has_firewall = False
    return Client(*(member.url for member in network.members), spread="none")


def handshakes(network: Network) -> list[int]:
    return [member.handshakes for member in network.members]


@pytest.mark.parametrize("has_session", [True, False])
@pytest.mark.parametrize("given", [1, 3])
def test_a_frozen_member_is_left_in_about_a_second(has_session: bool, given: int) -> None:
    async def scene(network: Network) -> None:
        network.has_firewall = False
        urls = [member.url for member in network.members[:given]]
        async with Client(*urls, spread="none") as client:
            if has_session:
                await client.sessions.open()
            await asyncio.sleep(0.7)
            network.members[0].freeze()
            async with asyncio.timeout(1.2):
                await client.kv.put("key", "value")
            assert sum(handshakes(network)) == 2

    play(scene)


def test_further_calls_do_not_delay_the_comparison() -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            await client.kv.put("large", bytes(100_000))
            await asyncio.sleep(0.1)
            network.members[0].freeze()
            async with asyncio.timeout(1.3), asyncio.TaskGroup() as writes:
                for _ in range(40):
                    writes.create_task(client.kv.put("key", bytes(256)))
                    await asyncio.sleep(0.025)

    play(scene)


@pytest.mark.parametrize("fault", ["kill", "freeze"])
@pytest.mark.parametrize("dead", [1, 2])
def test_a_dead_endpoint_is_passed_over(fault: str, dead: int) -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            getattr(network.members[dead], fault)()
            network.members[0].freeze()
            async with asyncio.timeout(2):
                await client.kv.put("key", "value")

    play(scene)


def test_another_member_is_found_through_a_balancer() -> None:
    async def scene(network: Network) -> None:
        async with Client(BALANCER) as client:
            network.members[0].freeze()
            async with asyncio.timeout(1.2):
                await client.kv.put("key", "value")
            assert handshakes(network) == [1, 1, 0]

    play(scene)


def test_a_long_running_client_makes_no_comparison() -> None:
    async def scene(network: Network) -> None:
        network.cluster.refuse = lambda body: (
            Exhausted("full") if isinstance(body, Hello) and STANDBY in body.features else None
        )
        async with client_of(network) as client:
            await asyncio.sleep(FIRST_SECONDS[1] + 1)
            greeting, before = client._connection.hello, handshakes(network)
            network.members[0].freeze()
            write = asyncio.ensure_future(client.kv.put("key", "value"))
            await asyncio.sleep(3)
            assert (client._connection.hello, handshakes(network)) == (greeting, before)
            await write

    play(scene)


def test_an_idle_client_makes_no_comparison() -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client, client.kv.watch("key"):
            await client.sessions.open()
            network.members[0].freeze()
            await asyncio.sleep(4.5)
            assert handshakes(network) == [1, 0, 0]

    play(scene)


def test_a_distant_member_causes_no_handshake() -> None:
    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            network.members[0].delay = 0.3
            network.members[0].leader_seconds = 0.9
            for _ in range(5):
                await client.kv.put("key", "value")
            assert handshakes(network) == [1, 0, 0]

    play(scene)


@pytest.mark.parametrize(("members", "most"), [(3, 4), (1, 0)])
def test_a_slow_call_causes_few_pings_and_none_without_another_member(members: int, most: int):
    send, pings = Transport.send, []

    def record(transport: Transport, payload: bytes) -> None:
        requests = DECODER.decode_timed(payload)[1]
        pings.extend(one for one in requests if isinstance(one.body, Ping))
        send(transport, payload)

    async def scene(network: Network) -> None:
        network.has_firewall = False
        del network.cluster.urls[members:]
        async with Client(network.members[0].url) as client:
            network.members[0].leader_seconds = 3.9
            await client.kv.put("key", "value")
            assert len(pings) <= most
            assert handshakes(network) == [1, 0, 0]

    with patch.object(Transport, "send", record):
        play(scene)


def test_a_slow_upload_is_not_taken_for_silence() -> None:
    """With TLS, a member can confirm nothing before a whole record of 16 KiB has arrived."""

    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            network.members[0].delay = 3
            await client.kv.put("key", bytes(16_000))
            assert handshakes(network) == [1, 0, 0]
            network.members[0].delay = 0.001

    play(scene)


@pytest.mark.parametrize("seconds", [0.3, 1, 3])
def test_a_blocked_event_loop_moves_nobody(seconds: float) -> None:
    async def scene(network: Network) -> None:
        loop: Any = asyncio.get_running_loop()
        async with client_of(network) as client:
            network.members[0].leader_seconds = 2
            write = asyncio.ensure_future(client.kv.put("key", "value"))
            while not write.done():
                await asyncio.sleep(0.001)
                loop.now += seconds
            await write
            assert client.endpoint == network.members[0].url
            assert network.members[0].handshakes == 1

    play(scene)


def test_a_call_causes_at_most_one_early_move() -> None:
    """Otherwise a slow download would start again and again."""

    async def scene(network: Network) -> None:
        async with client_of(network) as client:
            send = Transport.send

            def slow_down(transport: Any, payload: bytes) -> None:
                if b"large" in payload:
                    transport._member.delay = 2
                send(transport, payload)

            with patch.object(Transport, "send", slow_down):
                await client.kv.get("large")
            assert sum(handshakes(network)) == 2

    play(scene)
