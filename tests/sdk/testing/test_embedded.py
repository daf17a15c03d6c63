"""In-process coordinators for tests: controlling time, server faults and client faults."""

from __future__ import annotations

import asyncio
import importlib
import json
import urllib.request
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import (
    Client,
    ConnectFailed,
    InvalidRequest,
    LeadershipLost,
    LockLost,
    NoSpace,
    sync,
)
from coordinator_sdk.testing import (
    EmbeddedCluster,
    EmbeddedCoordinator,
    embedded,
    embedded_cluster,
)


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture
def near(server: EmbeddedCoordinator) -> Iterator[sync.Client]:
    with sync.Client(server.url) as client:
        yield client


@pytest.fixture(scope="module")
def cluster() -> Iterator[EmbeddedCluster]:
    with embedded_cluster() as started:
        yield started


def test_a_lease_ends_when_its_time_has_passed(
    server: EmbeddedCoordinator, near: sync.Client
) -> None:
    """An unrenewed one-minute lease deletes its key after a minute and no sooner, without a real
    wait."""
    near.kv.put("brief", "x", lease=near.leases.grant(60, keepalive=False))
    near.kv.put("kept", "x", lease=near.leases.grant(60))
    server.clock.advance(30)
    assert near.kv.get("brief") is not None
    server.clock.advance(30)
    assert near.kv.get("brief") is None
    assert near.kv.get("kept") is not None


def test_a_live_client_keeps_what_it_holds(server: EmbeddedCoordinator, near: sync.Client) -> None:
    """Clients of this process renew their sessions, however much time passes."""
    with (
        near.locks.lock("kept", ttl=10) as lock,
        near.services.register("kept", address="127.0.0.1", port=1),
    ):
        server.clock.advance(365 * 86_400)
        assert lock.held
        assert near.locks.get("kept").holder is not None
        assert len(near.services.discover("kept")) == 1


def test_a_cut_off_clients_session_expires(server: EmbeddedCoordinator, near: sync.Client) -> None:
    """What a silent client held is granted to the next waiter; both sides know when."""
    with sync.Client(server.url) as silent:
        lock = silent.locks.lock("silent", ttl=60).acquire()
        with server.partition(silent):
            server.clock.advance(50)
            assert lock.held
            server.clock.advance(10)
            assert not lock.held
            near.locks.lock("silent", timeout=5).acquire().release()
        silent.kv.put("back", "x")


@pytest.mark.medium
async def test_a_schedule_runs_at_each_planned_time(server: EmbeddedCoordinator) -> None:
    """Advancing by an hour triggers that hour's run, even right after the schedule was defined."""
    async with Client(server.url) as client:
        planned: asyncio.Queue[Any] = asyncio.Queue()

        @client.schedules.every(3600, "hourly")
        async def hourly(run: Any) -> None:
            planned.put_nowait(run.planned)

        await client.schedules.ready()
        times = []
        for _ in range(3):
            server.clock.advance(3600)
            times.append(await planned.get())
        assert [later - time for time, later in zip(times, times[1:], strict=False)] == [
            timedelta(hours=1)
        ] * 2


@pytest.mark.medium
async def test_delayed_messages_arrive_when_time_advances(server: EmbeddedCoordinator) -> None:
    """A message published for tomorrow arrives after a day, and one that a worker delays by an hour
    is redelivered after that hour."""
    async with Client(server.url) as client:
        await client.topics.publish("reminders", "pay", delay=86_400)
        async with client.topics.consume("reminders", group="reminders") as consumer:
            server.clock.advance(86_400)
            async with await anext(consumer) as message:
                await message.retry(delay=3600)
            server.clock.advance(3600)
            async with await anext(consumer) as message:
                assert (message.payload, message.tries) == (b"pay", 1)


async def test_a_session_expires(server: EmbeddedCoordinator) -> None:
    """A holder learns at once that its session has ended."""
    async with Client(server.url) as client:

        async def hold(held: Any) -> None:
            async with held:
                server.session(held).expire()
                assert not held.held
                await asyncio.Event().wait()

        with pytest.raises(LockLost):
            await hold(client.locks.lock("l"))
        with pytest.raises(LeadershipLost):
            await hold(client.elections.lead("e"))
        session = await client.sessions.open(ttl=60)
        server.session(session.id).expire()
        assert session.lost.is_set()
        with pytest.raises(InvalidRequest, match="session: expected a session"):
            server.session("l")


async def test_an_instance_is_registered_again(server: EmbeddedCoordinator) -> None:
    """An instance whose session has expired registers again by itself."""
    async with (
        Client(server.url) as client,
        client.services.register("s", address="127.0.0.1", port=1),
    ):
        changes = client.services.watch("s")
        assert len(await anext(changes)) == 1
        server.expire_sessions()
        assert await anext(changes) == []
        assert len(await anext(changes)) == 1
        await changes.close()


def test_a_synchronous_holder_learns_at_once(
    server: EmbeddedCoordinator, near: sync.Client
) -> None:
    """When `expire` returns, the client in its own thread knows of it."""
    lock = near.locks.lock("threads").acquire()
    server.session(lock).expire()
    assert lock.lost.is_set()


def test_writes_are_rejected_while_the_disk_is_full(
    server: EmbeddedCoordinator, near: sync.Client
) -> None:
    """Writes are rejected while the disk is full, and accepted afterwards."""
    with server.full_disk(), pytest.raises(NoSpace):
        near.kv.put("a", "x")
    near.kv.put("a", "x")


@pytest.mark.medium
def test_a_killed_server_comes_back_with_its_data(tmp_path: Path) -> None:
    """Its clients reconnect; a second server in the process answers HTTP with its own state."""
    with embedded(tmp_path / "data") as server, sync.Client(server.url) as client:
        client.kv.put("a", "x")
        with client.locks.lock("l") as lock:
            server.kill()
            assert not server.is_running
            server.start()
            client.kv.put("b", "x", guard=lock)
        assert client.kv.get("a") is not None
        with urllib.request.urlopen(f"{server.url}/v1/sessions", timeout=10) as answer:
            assert len(json.load(answer)["sessions"]) == 1


def test_a_paused_server_answers_later(server: EmbeddedCoordinator, near: sync.Client) -> None:
    """Nothing is answered during a pause, and nothing is lost by it."""
    near.kv.put("paused", "x")
    server.pause()
    with pytest.raises(AssertionError, match="paused"):
        server.expire_sessions()
    server.resume()
    assert near.kv.get("paused") is not None


@pytest.mark.medium
def test_a_server_that_cannot_start_says_why(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A wrong option, a folder in use, a server of another release and a missing one are named."""
    with pytest.raises(InvalidRequest, match="no-such-option"):
        EmbeddedCoordinator(tmp_path / "data", options=["--no-such-option"]).start()
    with embedded(tmp_path / "data"):
        second = EmbeddedCoordinator(tmp_path / "data")
        with pytest.raises(ConnectFailed, match="did not start"):
            second.start()
        assert not second.is_running

    monkeypatch.setattr("coordinator.__version__", "0.1.7")
    with pytest.raises(ConnectFailed, match=r"0\.1\.7, does not match"):
        EmbeddedCoordinator(tmp_path / "data").start()

    def missing(name: str) -> None:
        raise ModuleNotFoundError(name=name)

    monkeypatch.setattr(importlib, "import_module", missing)
    with pytest.raises(ConnectFailed, match="server is not installed"):
        EmbeddedCoordinator(tmp_path / "data").start()


@pytest.mark.medium
def test_the_environment_does_not_affect_a_test_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Settings for a server of this machine do not change that of a test."""
    monkeypatch.setenv("COORDINATOR_REQUIRE_AUTH", "true")
    with embedded() as server, sync.Client(server.url) as client:
        client.kv.put("a", "x")


@pytest.mark.slow
def test_a_cluster_survives_the_loss_of_its_leader(cluster: EmbeddedCluster) -> None:
    """If the leader is killed, cut off or paused, the others elect another, and the former one
    follows."""
    with sync.Client(cluster.url) as client:
        client.kv.put("a", "0")
        killed = cluster.leader()
        killed.kill()
        client.kv.put("a", "1")
        killed.start()
        apart = cluster.leader()
        with cluster.partition(apart):
            client.kv.put("a", "2")
            assert cluster.leader() is not apart
        assert apart in [cluster.leader(), *cluster.followers()]
        with sync.Client(apart.url) as there:
            found = there.kv.get("a")
            assert found is not None
            assert found.value == b"2"


@pytest.mark.medium
def test_time_passes_for_a_cluster(cluster: EmbeddedCluster) -> None:
    """The members keep their leader, and a lease ends for all."""
    with sync.Client(cluster.url) as client:
        leader = cluster.leader()
        client.kv.put("brief", "x", lease=client.leases.grant(3600, keepalive=False))
        lock = client.locks.lock("kept").acquire()
        cluster.clock.advance(1800)
        assert client.kv.get("brief") is not None
        cluster.clock.advance(1800)
        assert client.kv.get("brief") is None
        assert lock.held
        assert cluster.leader() is leader
        cluster.session(lock).expire()
        assert not lock.held
