"""A long-running client prefers the nearest member."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk._connection import distances, standby
from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk.testing import free_port
from tests.bench.server import Server
from tests.sdk.connection.slow_members import Member, close, fleet, play
from tests.support import production, zones
from tests.support.member import running
from tests.support.member_flags import peer_flags
from tests.support.nodejs import run_client_tests
from tests.support.waiting import until

pytestmark = [pytest.mark.spreads, pytest.mark.own_authentication, pytest.mark.medium]

FAR_SECONDS = 0.002
SETTLED_SECONDS = standby.FIRST_SECONDS[1] + standby.NEXT_SECONDS[1] + 5
PASS_SECONDS = standby.CHECK_SECONDS + SETTLED_SECONDS


def places(clients: list[Client]) -> list[str | None]:
    return [client.endpoint for client in clients]


def test_clients_gather_in_their_zone_and_survive_the_loss_of_its_member():
    """The other members could not finish a single handshake within the TTL."""

    async def scene(members: list[Member]) -> None:
        near, *far = members
        far[0].round_trip = far[1].round_trip = FAR_SECONDS
        clients = await fleet(members, 12)
        for client in clients:
            await client.services.register("web", address="127.0.0.1", port=1)
        await asyncio.sleep(standby.FIRST_SECONDS[0] - 2)
        assert not any(member.measured for member in members)
        await asyncio.sleep(SETTLED_SECONDS)
        assert set(places(clients)) == {near.url}
        sessions = set(near.cluster.sessions)
        far[0].handshake_seconds = far[1].handshake_seconds = 60
        near.kill()
        await asyncio.sleep(15)
        assert set(places(clients)) == {member.url for member in far}
        assert all(client.connected for client in clients)
        assert set(near.cluster.sessions) == sessions
        await close(clients)

    play(scene)


@pytest.mark.parametrize("round_trips", [(0.00002, 0.0002, 0.0005), (0.020, 0.024, 0.028)])
def test_members_that_are_about_equally_near_keep_their_clients(round_trips: tuple[float, ...]):
    """Neither a slow member nor later congestion moves a client, or costs a handshake."""

    async def scene(members: list[Member]) -> None:
        for member, seconds in zip(members, round_trips, strict=True):
            member.round_trip = seconds
        members[1].delay = 0.05
        clients = await fleet(members, 12)
        before = places(clients)
        await asyncio.sleep(SETTLED_SECONDS)
        members[0].round_trip = 0.5
        await asyncio.sleep(PASS_SECONDS)
        assert places(clients) == before
        assert sum(member.handshakes for member in members) == 2 * len(clients)
        await close(clients)

    play(scene)


@pytest.mark.parametrize("was_down", [True, False], ids=["down", "congested"])
def test_a_member_is_measured_again_until_its_distance_is_known(was_down: bool):
    async def scene(members: list[Member]) -> None:
        near, *far = members
        far[0].round_trip = far[1].round_trip = FAR_SECONDS
        near.is_down, near.round_trip = was_down, 0.1
        clients = await fleet(members, 4)
        await asyncio.sleep(SETTLED_SECONDS)
        assert near.url not in places(clients)
        near.is_down, near.round_trip = False, 0.0001
        await asyncio.sleep(distances.MEASUREMENTS_MAX * PASS_SECONDS)
        assert set(places(clients)) == {near.url}
        measured = [member.measured for member in members]
        await asyncio.sleep(PASS_SECONDS)
        assert [member.measured for member in members] == measured
        await close(clients)

    play(scene)


def test_a_member_that_is_too_far_for_all_samples_counts_as_far():
    async def scene(members: list[Member]) -> None:
        near, far, farthest = members
        far.round_trip = FAR_SECONDS
        farthest.round_trip = distances.MEASUREMENT_SECONDS_MAX / distances.SAMPLES
        clients = await fleet(members, 12)
        await asyncio.sleep(SETTLED_SECONDS)
        assert set(places(clients)) == {near.url}
        await close(clients)

    play(scene)


def test_a_client_that_does_not_spread_stays_at_a_far_member():
    async def scene(members: list[Member]) -> None:
        members[0].round_trip = FAR_SECONDS
        clients = await fleet(members, 3, spread="none")
        await asyncio.sleep(SETTLED_SECONDS)
        assert set(places(clients)) == {members[0].url}
        assert not any(member.measured for member in members)
        await close(clients)

    play(scene)


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_measurement_leaves_no_trace_in_the_log(
    scheme: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    urls = (f"{scheme}://127.0.0.1:0",)
    settings: dict[str, Any] = {"listen_client_urls": urls, "advertise_client_urls": urls}
    if scheme == "https":
        settings["cert_file"] = production.certificate("server")
        settings["key_file"] = production.certificate("server-key")
    if production.is_chosen:
        settings = {}
    async with running(tmp_path, **settings) as member:
        caplog.clear()
        caplog.set_level(logging.INFO, "coordinator")
        await distances.round_trip(parse_endpoint(member.url))
        # The member accepts in order, so it has seen the measurement once it serves this one.
        context = production.client_context() if settings.get("cert_file") else production.context()
        _, writer = await asyncio.open_connection("127.0.0.1", member.port, ssl=context)
        writer.close()
        await writer.wait_closed()
        assert not [line for line in caplog.messages if "127.0.0.1" in line]


@pytest.fixture
def members_in_zones(tmp_path: Path) -> Iterator[list[Any]]:
    """Run three real members, of which only the last is in this thread's zone."""
    if not zones.is_possible():
        pytest.skip(zones.NEEDS)
    with zones.zones(round_trip_ms=100), zones.in_zone(2), ExitStack() as stack:
        peers = {f"m{zone}": f"http://127.0.0.1:{free_port()}" for zone in range(3)}
        members = []
        for name, host in zip(peers, zones.HOSTS, strict=True):
            port = free_port()
            url = f"http://{host}:{port}"
            flags = ["--listen-client-urls", f"http://{zones.ANY_HOST}:{port}", "--insecure-open"]
            flags += ["--advertise-client-urls", url, *peer_flags(name, peers)]
            server = Server(tmp_path / name, *flags, port=port)
            server.spawn()
            stack.callback(server.kill)
            members.append(SimpleNamespace(url=url, pid=server.pid, server=server))
        for member in members:
            member.server.wait_ready()
        yield members


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.timeout(120)
def test_each_client_finds_its_zone_on_a_real_network(members_in_zones: list[Any]):
    """Both Python clients run for as long as they really need; Node's clock is set forward."""
    urls = [member.url for member in members_in_zones]

    async def scene() -> None:
        clients = [await Client(*urls).connect() for _ in range(4)]
        with ExitStack() as stack:
            blocking = [stack.enter_context(sync.Client(*urls)) for _ in range(4)]
            everyone: list[Any] = [*clients, *blocking]
            await asyncio.to_thread(run_client_tests, ["zones"], members_in_zones)
            await until(lambda: set(places(everyone)) == {urls[-1]}, interval=0.1)
        await close(clients)

    asyncio.run(scene())


async def test_a_handshake_that_was_not_timed_makes_no_member_near(monkeypatch):
    """Linux reports 0 for a handshake that it had to repeat."""
    near, far, untimed = (parse_endpoint(f"http://{name}:2379") for name in "abc")
    samples = {
        near: iter([0.0001] * 99),
        far: iter([0, *[FAR_SECONDS] * 99]),
        untimed: iter([0] * 99),
    }

    async def round_trip(endpoint: Any) -> float:
        return next(samples[endpoint])

    monkeypatch.setattr(distances, "round_trip", round_trip)
    monkeypatch.setattr(distances, "PAUSE_SECONDS", 0)
    known = distances.Distances()
    for _ in range(2 * distances.MEASUREMENTS_MAX):
        await known.measure([near, far, untimed])
    assert [known.is_far(each) for each in samples] == [False, True, False]
    assert len(list(samples[untimed])) == 99 - distances.MEASUREMENTS_MAX * distances.SAMPLES
