"""A member's findings, events and figures of the last hour, with a controlled clock and disk."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import httpx
import pytest

from coordinator.api.monitoring.formatting import span
from coordinator_sdk import Client, InvalidRequest, Lock
from coordinator_sdk.cluster import ClusterEvent, ClusterFinding
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.api.monitoring.helpers import pass_a_second

pytestmark = pytest.mark.timeout(60)


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


async def finding(
    client: Client, kind: str, server: EmbeddedCoordinator | None = None
) -> ClusterFinding:
    """Wait until the member finds something wrong; with a server, let its time pass meanwhile."""
    while True:
        for found in await client.cluster.findings():
            if found.kind == kind:
                return found
        if server is not None:
            await pass_a_second(server, client)


async def event(client: Client, kind: str, name: str) -> ClusterEvent:
    """Wait until the member tells of an event."""
    while True:
        for reported in (await client.cluster.events()).events:
            if (reported.kind, reported.name) == (kind, name):
                return reported


@asynccontextmanager
async def waiting(client: Client, lock: Lock) -> AsyncIterator[None]:
    """Have somebody in the queue of a lock meanwhile."""
    task = asyncio.create_task(lock.acquire())
    while not (await client.locks.get(lock.name)).waiting:
        pass
    try:
        yield
    except BaseException:
        # The holder has not released the lock, so waiting would hide the failure.
        task.cancel()
        raise
    await task
    await lock.release()


async def test_a_lock_held_for_unusually_long_is_stuck(server: EmbeddedCoordinator) -> None:
    """The finding names holder, usual hold time, waiters and remedy, and ends on release."""
    async with Client(server.url) as client:
        for _ in range(3):
            async with client.locks.lock("nightly"):
                server.clock.advance(4)
        second = client.locks.lock("nightly", owner="second")
        holder = await client.locks.lock("nightly", owner="worker-7").acquire()
        async with client.locks.lock("alone"), waiting(client, second):
            server.clock.advance(35)
            found = await finding(client, "lock_stuck", server)
            assert (found.namespace, found.domain, found.name) == ("default", "locks", "nightly")
            assert "worker-7" in found.found
            assert "(usually 4 s) and is blocking 1 waiter" in found.found
            [named] = (await client.locks.get("nightly")).holders
            command = f"coordctl lock release nightly --reason stuck --ticket={named.ticket}"
            assert found.command == command
            assert command in found.advice
            await holder.release()
        server.clock.advance(10)
        over = await event(client, "lock_stuck_over", "nightly")
        held = span(over.time_ms - found.since_ms)
        assert (over.level, over.what) == ("info", f"Resolved: lock 'nightly' was held for {held}")
        assert all(each.kind != "lock_stuck" for each in await client.cluster.findings())


async def test_a_subscriber_that_never_reads_is_reported(server: EmbeddedCoordinator) -> None:
    """The finding names the topic and the backlog; a subscriber that reads is not reported."""
    async with Client(server.url) as client, Client(server.url) as other:
        hanging = other.topics.subscribe("orders", name="invoicer", start="earliest", credit=2)
        reading = client.topics.subscribe("orders", name="reader", start="earliest", credit=2)
        async with hanging, reading:
            for number in range(8):
                await client.topics.publish("orders", str(number))
                await anext(reading)
            await anext(hanging)
            found = await finding(client, "subscriber_stuck", server)
            assert "Subscriber 'invoicer' of 'orders' is stuck" in found.found
            assert "Its backlog is" in found.found
            names = [one.found for one in await client.cluster.findings()]
            assert not any("reader" in name for name in names)


@pytest.mark.medium
async def test_a_full_disk_is_reported_during_and_after(server: EmbeddedCoordinator) -> None:
    """The member reports a full disk while it lasts, and keeps a record of it afterwards."""
    async with Client(server.url) as client:
        with server.full_disk():
            found = await finding(client, "no_space")
            assert (found.level, "is full" in found.found) == ("bad", True)
            assert "Free space" in found.advice
        server.clock.advance(10)
        await event(client, "no_space_over", (await client.cluster.status()).name)


@pytest.mark.medium
async def test_a_manually_raised_alarm_is_reported(server: EmbeddedCoordinator) -> None:
    """When an alarm blocks writes although space is left, the finding says how to clear it."""
    async with Client(server.url) as client, httpx.AsyncClient(base_url=server.url) as etcd:
        alarm = {"action": "ACTIVATE", "alarm": "NOSPACE"}
        assert (await etcd.post("/v3/maintenance/alarm", json=alarm)).is_success
        found = await finding(client, "no_space")
        assert "The NOSPACE alarm was raised manually" in found.found
        assert "coordctl alarm disarm" in found.advice
        await client.cluster.disarm()
        while any(each.kind == "no_space" for each in await client.cluster.findings()):
            pass


async def test_losses_with_a_session_are_reported_as_events(server: EmbeddedCoordinator) -> None:
    """Locks, leaderships and instances lost with a session are events; written keys are not."""
    async with Client(server.url) as client, Client(server.url) as gone:
        before = (await client.cluster.events()).events
        after = before[-1].id if before else 0
        session = await gone.sessions.open(ttl=60)
        await gone.locks.lock("lost", owner="worker-1", session=session).acquire()
        await client.kv.put("plain", "1")
        server.session(session.id).expire()
        reported = await event(client, "lock_lost", "lost")
        assert reported.what.endswith("lost lock 'lost' because its session expired")
        assert "worker-1" in reported.what
        assert reported.revision
        later = await client.cluster.events(after=after)
        assert all("plain" not in each.what for each in later.events)
        assert later.since_ms < later.time_ms
        assert (await client.cluster.events(after=later.events[-1].id)).events == []


async def test_a_repeated_event_is_merged_with_a_count(server: EmbeddedCoordinator) -> None:
    """A flapping instance is one event with a count, under a new id each time."""
    async with Client(server.url) as client:
        for _ in range(3):
            async with client.services.register(
                "flapping", instance="a", address="127.0.0.1", port=1
            ):
                pass
        reported = await event(client, "instance_left", "flapping")
        while reported.count < 3:
            reported = await event(client, "instance_left", "flapping")
        kinds = [each.name for each in (await client.cluster.events()).events]
        assert kinds.count("flapping") == 1


@pytest.mark.medium
async def test_monitoring_history_covers_one_hour(server: EmbeddedCoordinator) -> None:
    """Figures are sampled unprompted and kept for an hour; older events are dropped."""
    async with Client(server.url) as client:
        async with client.services.register("old", instance="a", address="127.0.0.1", port=1):
            pass
        await event(client, "instance_left", "old")
        names = ["coordinator_connections", "cluster.writes"]
        times: list[float] = []
        while len(times) < 3:
            server.clock.advance(10)
            kept = await client.cluster.metrics(names)
            times = kept.times
        assert set(kept.metrics) == set(names)
        assert kept.metrics["coordinator_connections"][-1]
        later = await client.cluster.metrics(names, after=times[-2])
        assert later.times[0] == times[-1]
        server.clock.advance(3601)
        assert all(each.name != "old" for each in (await client.cluster.events()).events)
        with pytest.raises(InvalidRequest, match="is not a recorded metric"):
            await client.cluster.metrics(["no_such"])
