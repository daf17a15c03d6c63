"""The real connection survives seeded random faults of one member at a time, in virtual time."""

from __future__ import annotations

import asyncio
import random

import pytest

from coordinator_sdk import Client
from coordinator_sdk._connection.endpoints import Endpoint
from coordinator_sdk._connection.heartbeat import Heartbeat
from coordinator_sdk._connection.leader_search import LeaderSearch
from tests.sdk.connection.network import BALANCER, Network, play

# The model members have no ports to secure.
pytestmark = [pytest.mark.medium, pytest.mark.own_authentication, pytest.mark.spreads]

SEEDS = range(6)
FAULTS = 10
LAYOUTS = ("direct", "balancer", "balancer and firewall", "advertised balancer")


class Writer:
    """Writes one key without end, and counts the acknowledgements."""

    def __init__(self, client: Client, pause: float) -> None:
        self.writes = 0
        self.is_stopping = False
        self.task = asyncio.create_task(self._run(client, pause))

    async def _run(self, client: Client, pause: float) -> None:
        while not self.is_stopping:
            await client.kv.put("key", "value")
            self.writes += 1
            await asyncio.sleep(pause)


def run_seed(seed: int, layout: str) -> None:
    """Check that no lock is lost, no write fails or is repeated, and no socket stays open."""
    chance = random.Random(seed)

    async def scene(network: Network) -> None:
        members = network.members
        network.has_firewall = layout == "balancer and firewall"
        if layout == "advertised balancer":
            network.cluster.urls = [BALANCER]
        leader_seconds = (0.7, 0.2, 0.0)[seed % 3]
        for member in members:
            member.leader_seconds = leader_seconds
        urls = network.cluster.urls if layout == "direct" else [BALANCER]
        async with Client(*urls) as client:
            lock = await client.locks.lock("lock").acquire()
            writer = Writer(client, pause=(20.0, 0.3)[seed % 2])
            for _ in range(FAULTS):
                await asyncio.sleep(chance.uniform(5, 20))
                current = members[client._connection.protocol_state.header.member - 1]
                victim = chance.choice([current, current, *members])
                fault = chance.choice([victim.kill, victim.freeze, victim.cut_off])
                network.routes = chance.sample(members, len(members))
                fault()
                await asyncio.sleep(chance.uniform(1, 40))
                victim.heal()
                assert lock.held, f"seed {seed}: the lock was lost after {fault.__name__}"
            writer.is_stopping = True
            await writer.task
            assert network.cluster.keys[b"key"].version == writer.writes, seed
        await asyncio.sleep(1)
        assert not any(member.connections for member in members), seed

    play(scene)


def run_seeds(layout: str) -> None:
    for seed in SEEDS:
        run_seed(seed, layout)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_client_survives_the_failure_of_any_one_member(layout: str) -> None:
    run_seeds(layout)


def test_a_leader_search_that_skips_the_current_url_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ask = LeaderSearch._ask

    async def ask_others(search: LeaderSearch, endpoints: list[Endpoint]) -> None:
        await ask(search, [one for one in endpoints if one != search._rotation.current()])

    monkeypatch.setattr(LeaderSearch, "_ask", ask_others)
    with pytest.raises(AssertionError, match="lost after cut_off"):
        run_seeds("balancer and firewall")


def test_a_client_that_ignores_silence_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Heartbeat, "is_unanswered", lambda heartbeat, at: False)
    with pytest.raises(AssertionError, match="lost after freeze"):
        run_seeds("balancer and firewall")
