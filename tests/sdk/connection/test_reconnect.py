"""How clients reconnect to members that are slow, frozen or replaced, in virtual time."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import patch

import pytest

from coordinator_sdk import Client, ClusterMismatch, ConnectFailed
from coordinator_sdk._connection.connect_timeouts import ATTEMPT_SECONDS_MAX, EXTENSION_SECONDS_MAX
from coordinator_sdk._connection.endpoints import BALANCER_ATTEMPTS_MAX
from coordinator_sdk._connection.reconnect import REPLACED_SECONDS
from tests.releases.released import ROOT, release_of
from tests.sdk.connection.slow_members import CLIENTS, Member, fleet_loses_its_member, play
from tests.sdk.model import Cluster
from tests.simulation.clock import VirtualLoop

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.


def urls(members: list[Member]) -> list[str]:
    return [member.url for member in members]


@pytest.mark.medium
def test_a_fleet_recovers_although_handshakes_queue_up() -> None:
    """No client sends a survivor more than one handshake."""
    outcome = play(fleet_loses_its_member)
    assert outcome["connected"] == CLIENTS
    assert outcome["handshakes"] <= 2 * CLIENTS


@pytest.mark.slow
def test_the_same_fleet_collapses_if_clients_abandon_slow_attempts() -> None:
    """The clients of 0.6.0 do, which shows that the scenario is hard enough."""
    program = (
        f"import coordinator, coordinator_sdk, runpy, sys; sys.path.insert(0, {str(ROOT)!r});"
        "runpy.run_module('tests.sdk.connection.slow_members', run_name='__main__')"
    )
    done = release_of(6).run("-c", program)
    assert done.returncode == 0, done.stderr
    outcome = json.loads(done.stdout)
    assert outcome["connected"] < 2 * CLIENTS / 3
    assert outcome["handshakes"] > 5 * CLIENTS


def test_a_frozen_member_is_passed_over_within_the_connect_timeout() -> None:
    async def scene(members: list[Member]) -> None:
        members[0].is_frozen = members[1].is_frozen = True
        async with Client(*urls(members)) as client:
            assert client.endpoint == members[2].url
            await client.kv.put("a", "1")

    play(scene)


def test_an_earlier_attempt_may_still_win() -> None:
    async def scene(members: list[Member]) -> None:
        members[0].handshake_seconds = 4
        members[1].is_frozen = members[2].is_frozen = True
        async with Client(*urls(members)) as client:
            assert client.endpoint == members[0].url
            assert [member.handshakes for member in members] == [1, 1, 1]
            assert not client._connection.protocol_state.busy()

    play(scene)


def test_a_member_that_makes_progress_causes_no_second_attempt() -> None:
    async def scene(members: list[Member]) -> None:
        members[0].handshake_seconds = members[0].greeting_seconds = 1.5
        async with Client(*urls(members)):
            assert [member.handshakes for member in members] == [1, 0, 0]

    play(scene)


def keep_loop_busy(seconds: float) -> None:
    """Let each further iteration of the virtual loop take some time."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualLoop)
    loop.now += seconds
    loop.call_later(0, keep_loop_busy, seconds)


def test_a_busy_event_loop_does_not_use_up_the_connect_timeout() -> None:
    async def scene(members: list[Member]) -> None:
        began = asyncio.get_running_loop().time()
        keep_loop_busy(0.6)
        async with Client(*urls(members), connect_timeout=3) as client:
            assert client.connected
            assert asyncio.get_running_loop().time() - began > 3

    play(scene)


@pytest.mark.parametrize(("lag", "expected"), [(0, 5), (0.6, 5 + EXTENSION_SECONDS_MAX)])
def test_the_connect_timeout_ends_however_busy_the_loop_is(lag, expected) -> None:
    async def scene(members: list[Member]) -> None:
        for member in members:
            member.is_frozen = True
        began = asyncio.get_running_loop().time()
        if lag:
            keep_loop_busy(lag)
        with pytest.raises(ConnectFailed):
            await Client(*urls(members)).connect()
        waited = asyncio.get_running_loop().time() - began
        assert expected - 0.01 <= waited <= expected + 0.01 + 8 * lag

    play(scene)


def test_an_attempt_that_never_ends_is_replaced() -> None:
    """A proxy may accept a connection and lose it, while new ones work."""

    async def scene(members: list[Member]) -> None:
        members[0].is_frozen = True
        async with Client(members[0].url, connect_timeout=0, timeout=None) as client:
            await asyncio.sleep(ATTEMPT_SECONDS_MAX - 1)
            assert members[0].handshakes == BALANCER_ATTEMPTS_MAX
            members[0].is_frozen = False
            await client.kv.put("a", "1")

    play(scene)


def test_a_session_survives_when_a_load_balancer_chooses_a_frozen_member_again() -> None:
    async def scene(members: list[Member]) -> None:
        routes = iter([members[0], members[0], members[0], members[1]])
        with patch.object(members[2], "accept", lambda socket: next(routes).accept(socket)):
            async with Client(members[2].url) as client:
                session = await client.sessions.shared(10)
                members[0].freeze()
                await asyncio.sleep(30)
                assert session.alive

    play(scene)


@pytest.mark.parametrize(("given", "attempts"), [(1, BALANCER_ATTEMPTS_MAX), (3, 1)])
def test_open_attempts_are_limited_while_a_session_is_at_stake(given: int, attempts: int) -> None:
    async def scene(members: list[Member]) -> None:
        async with Client(*urls(members[:given])) as client:
            await client.sessions.shared(15)
            for member in members:
                member.freeze()
                member.handshakes = 0
            members[0].transports[0].abort()
            await asyncio.sleep(ATTEMPT_SECONDS_MAX - 1)
            assert members[0].handshakes == attempts

    play(scene)


@pytest.mark.medium
def test_a_registration_moves_to_a_new_cluster_although_old_endpoints_stay_dead() -> None:
    """It waits for the old cluster first, and the client's other calls are refused."""

    async def scene(members: list[Member]) -> None:
        recovered = Cluster(78)
        async with Client(*urls(members)) as client:
            await client.services.register("web", instance="a", address="127.0.0.1", port=1)
            for member in members:
                member.kill()
            members[1].replace_cluster(recovered)
            await asyncio.sleep(REPLACED_SECONDS - 1)
            assert not recovered.instances
            await asyncio.sleep(15)
            assert [instance.instance for instance in recovered.instances.values()] == ["a"]
            with pytest.raises(ClusterMismatch):
                await client.kv.put("a", "1")

    play(scene)


@pytest.mark.medium
def test_a_learned_endpoint_of_another_cluster_proves_nothing() -> None:
    async def scene(members: list[Member]) -> None:
        stranger = Cluster(78)
        async with Client(members[0].url) as client:
            client._connection._rotation.learn(urls(members))
            await client.services.register("web", address="127.0.0.1", port=1)
            for member in members:
                member.kill()
            members[1].replace_cluster(stranger)
            await asyncio.sleep(2 * REPLACED_SECONDS)
            with pytest.raises(ConnectFailed):
                await client.kv.put("a", "1")
            assert members[1].handshakes
            assert not stranger.clients

    play(scene)
