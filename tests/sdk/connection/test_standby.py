"""How clients keep a standby and spread over the members."""

from __future__ import annotations

import asyncio
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator_sdk import Client, InvalidRequest
from coordinator_sdk._connection import leader_search, standby, tls
from coordinator_sdk.protocol.cluster import Ping
from tests.sdk.connection.slow_members import Member, close, fleet, play
from tests.support.cluster import Together, together
from tests.support.waiting import until

SETTLED_SECONDS = standby.FIRST_SECONDS[1] + standby.NEXT_SECONDS[1] + 5
virtual = pytest.mark.own_authentication  # The model members have no ports to secure.
pytestmark = pytest.mark.spreads


def busiest_to_mean(clients: list[Client], members: list[Member]) -> float:
    return max(Counter(one.endpoint for one in clients).values()) * len(members) / len(clients)


@virtual
def test_a_short_lived_program_opens_one_connection():
    async def scene(members: list[Member]) -> None:
        clients = await fleet(members, 20)
        await asyncio.sleep(standby.FIRST_SECONDS[0] - 1)
        await close(clients)
        await asyncio.sleep(SETTLED_SECONDS)
        assert sum(member.handshakes for member in members) == 20
        assert all(member.handshakes for member in members)

    play(scene)


@pytest.mark.medium
@virtual
@pytest.mark.parametrize("failure", ["kill", "freeze"])
def test_failover_needs_no_handshake(failure: str):
    """The survivors could not finish a single handshake within the TTL."""

    async def scene(members: list[Member]) -> None:
        clients = await fleet(members, 12)
        registrations = [
            await client.services.register("web", address="127.0.0.1", port=1) for client in clients
        ]
        await asyncio.sleep(SETTLED_SECONDS)
        sessions = set(members[0].cluster.sessions)
        for member in members:
            member.handshake_seconds = 60
        assert members[0].url in {client.endpoint for client in clients}
        getattr(members[0], failure)()
        await asyncio.sleep(15)
        assert members[0].url not in {client.endpoint for client in clients}
        assert all(client.connected for client in clients)
        assert set(members[0].cluster.sessions) == sessions
        assert len(members[0].cluster.instances) == len(registrations)
        await close(clients)

    play(scene)


@pytest.mark.medium
@virtual
def test_clients_spread_and_return_gradually_after_a_restart():
    async def scene(members: list[Member]) -> None:
        clients = await fleet(members, 300)
        assert busiest_to_mean(clients, members) < 1.2
        homes = [client.endpoint for client in clients]
        await asyncio.sleep(SETTLED_SECONDS)
        members[1].kill()
        await asyncio.sleep(5)
        members[1].is_down = False
        await asyncio.sleep(1)
        assert sum(client.endpoint == members[1].url for client in clients) < 30
        await asyncio.sleep(SETTLED_SECONDS)
        assert [client.endpoint for client in clients] == homes
        await asyncio.sleep(2 * standby.CHECK_SECONDS)
        handshakes = [member.handshakes for member in members]
        await asyncio.sleep(3 * standby.CHECK_SECONDS)
        assert [member.handshakes for member in members] == handshakes  # Nobody keeps moving.
        await close(clients)

    play(scene)


@pytest.mark.medium
@virtual
@pytest.mark.parametrize(
    ("spread", "given", "used"), [("given", 1, 1), ("given", 2, 2), ("all", 1, 3), ("none", 3, 1)]
)
def test_the_option_chooses_the_endpoints_in_use(spread: str, given: int, used: int):
    """Every client has a standby, if need be at a learned endpoint."""

    async def scene(members: list[Member]) -> None:
        members[0].cluster.urls = [member.url for member in members]
        clients = await fleet(members[:given], 30, spread=spread)
        await asyncio.sleep(SETTLED_SECONDS)
        assert {one.endpoint for one in clients} == {member.url for member in members[:used]}
        assert all(client._connection.standby.endpoint for client in clients)
        await close(clients)
        await asyncio.sleep(1)
        assert not any(member.connections for member in members)

    play(scene)


@pytest.mark.medium
@virtual
def test_the_clients_of_one_member_fail_over_to_all_others():
    async def scene(members: list[Member]) -> None:
        members[0].cluster.urls = [member.url for member in members]
        clients = await fleet(members[:1], 30)
        await asyncio.sleep(SETTLED_SECONDS)
        members[0].kill()
        await asyncio.sleep(1)
        assert {client.endpoint for client in clients} == {members[1].url, members[2].url}
        await close(clients)

    play(scene)


@pytest.mark.medium
@virtual
def test_a_client_that_always_has_a_call_in_flight_moves_without_resending_one():
    async def scene(members: list[Member]) -> None:
        members[0].cluster.urls = [member.url for member in members]
        async with Client(members[0].url) as client:
            members[0].kill()
            await asyncio.sleep(1)
            members[0].is_down, members[1].delay, members[2].delay = False, 0.05, 0.05
            calls = []
            for _ in range(round(SETTLED_SECONDS / 0.03)):
                calls.append(client._connection.call_once(Ping()))
                await asyncio.sleep(0.03)
            assert client.endpoint == members[0].url
            await asyncio.gather(*calls)

    play(scene)


@pytest.mark.medium
@virtual
def test_the_clients_of_one_process_limit_their_tls_handshakes(monkeypatch: pytest.MonkeyPatch):
    """Handshakes that a frozen member never answers do not keep clients from the other members."""
    monkeypatch.setattr(tls.TlsContexts, "context", lambda tls_contexts, endpoint: None)

    async def scene(members: list[Member]) -> None:
        for member in members:
            member.url = member.url.replace("http:", "https:")
        members[0].freeze()
        clients = [Client(*(one.url for one in members), spread="none") for _ in range(40)]
        connecting = asyncio.gather(*(client.connect() for client in clients))
        await asyncio.sleep(1)
        assert members[0].handshakes == tls.ATTEMPTS_AT_ONCE
        await connecting
        members[0].handshakes = 0
        await asyncio.sleep(standby.FIRST_SECONDS[1])
        assert members[0].handshakes == tls.STANDBYS_AT_ONCE
        await asyncio.sleep(standby.CHECK_SECONDS)
        assert all(client._connection.standby.endpoint for client in clients)
        await close(clients)

    play(scene)


@pytest.mark.medium
@virtual
def test_a_client_that_waits_for_its_turn_does_not_queue_elsewhere(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(tls.TlsContexts, "context", lambda tls_contexts, endpoint: None)

    async def scene(members: list[Member]) -> None:
        for member in members:
            member.url, member.handshake_seconds = member.url.replace("http:", "https:"), 0.02
        urls = [member.url for member in members]
        clients = [Client(*urls, spread="none") for _ in range(200)]
        await asyncio.gather(*(client.connect() for client in clients))
        assert [member.handshakes for member in members] == [200, 0, 0]
        await close(clients)

    play(scene)


@virtual
def test_a_client_returns_from_a_learned_endpoint():
    async def scene(members: list[Member]) -> None:
        members[0].cluster.urls = [member.url for member in members]
        async with Client(members[0].url) as client:
            members[0].kill()
            await asyncio.sleep(600)
            assert client.endpoint != members[0].url
            members[0].is_down = False
            await asyncio.sleep(standby.CHECK_SECONDS + SETTLED_SECONDS)
            assert client.endpoint == members[0].url

    play(scene)


def test_an_unknown_way_to_spread_is_refused():
    with pytest.raises(InvalidRequest, match="spread: expected 'given', 'all' or 'none'"):
        Client(spread="yes")  # type: ignore[arg-type]


@pytest.fixture
def prompt_standbys(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the pauses, which the tests in virtual time cover."""
    monkeypatch.setattr(standby, "FIRST_SECONDS", (0.0, 0.0))
    monkeypatch.setattr(standby, "NEXT_SECONDS", (0.0, 0.0))


def urls_from(cluster: Together, first: str) -> list[str]:
    return [cluster.url(name) for name in sorted(cluster.members, key=lambda one: one != first)]


@pytest.mark.medium
@pytest.mark.usefixtures("prompt_standbys")
@pytest.mark.production
async def test_moving_loses_no_call_item_or_place_in_a_queue(tmp_path: Path):
    events: list[str] = []

    async def note(event: Any) -> None:
        events.append(event.kind)

    async with (
        together(tmp_path, apis(), election_timeout=1000) as cluster,
        Client(cluster.url("a"), spread="none") as other,
        Client(*urls_from(cluster, "a"), spread="none", on_event=note) as client,
        client.kv.watch("n") as watch,
        client.topics.subscribe("t") as subscription,
    ):
        held = await other.locks.lock("l").acquire()
        first = asyncio.create_task(client.locks.lock("l").acquire())
        while not (await other.locks.get("l")).waiting:
            pass
        second = asyncio.create_task(other.locks.lock("l").acquire())
        link, visited = client._connection, set()
        for number in range(12):
            await until(lambda: link.standby.endpoint and not link.protocol_state.awaits_answers())
            publishing = asyncio.ensure_future(other.topics.publish("t", str(number)))
            assert link.standby.endpoint is not None
            link.move_to(link.standby.endpoint)
            await asyncio.gather(client.kv.put("n", str(number)), publishing)
            visited.add(client.endpoint)
        assert len(visited) > 1
        expected = [str(number).encode() for number in range(12)]
        assert [(await anext(watch)).value for _ in expected] == expected
        assert [(await anext(subscription)).payload for _ in expected] == expected
        await held.release()
        lock = await first
        assert not second.done()
        await lock.release()
        await (await second).release()
    assert events == ["connected"]


@pytest.mark.medium
@pytest.mark.production
async def test_a_quiet_watch_resumes_although_its_start_was_compacted(tmp_path: Path):
    async with (
        together(tmp_path, apis(), election_timeout=1000) as cluster,
        Client(cluster.url("a")) as client,
        client.kv.watch("quiet") as watch,
    ):
        for _ in range(3):
            revision = (await client.kv.put("busy", "1")).revision
        list(cluster.members["a"].node.hub.progress_steps())  # A member does this periodically.
        await client.kv.compact(revision)
        client._connection.move_to(client._connection.endpoint)
        await client.kv.put("quiet", "1")
        assert (await anext(watch)).value == b"1"


@pytest.mark.medium
@pytest.mark.usefixtures("prompt_standbys")
@pytest.mark.production
async def test_a_client_that_could_miss_signals_does_not_move(tmp_path: Path):
    async with together(tmp_path, apis()) as cluster, Client(cluster.url("a")) as client:
        async with client.topics.listen("t"):
            await until(lambda: not client._connection.protocol_state.busy())
            assert not client._connection.protocol_state.may_move()
        await until(client._connection.protocol_state.may_move)


@pytest.mark.medium
@pytest.mark.usefixtures("prompt_standbys")
@pytest.mark.production
async def test_a_client_finds_a_leader_through_its_standby(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """It opens no connection to ask the other members."""
    monkeypatch.delattr(leader_search.LeaderSearch, "_probe")
    async with together(tmp_path, apis()) as cluster:
        name = cluster.follower()
        async with Client(*urls_from(cluster, name), spread="none") as client:
            await until(lambda: client._connection.standby.endpoint)
            target = client._connection.standby.endpoint
            assert target is not None
            cluster.cut_off(name)
            await until(lambda: client.endpoint == target.url)
            await client.kv.put("a", "1")
