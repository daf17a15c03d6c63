"""A temporary refusal never makes a client give up a release, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from coordinator_sdk import Client, ConnectFailed, ConnectionLost, SessionLost
from coordinator_sdk.errors import CoordinatorError, Exhausted, NoSpace, PermissionDenied
from tests.sdk.connection.slow_members import Member, play
from tests.sdk.model import Cluster

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.

READ_ONLY = NoSpace("the database is read-only", limit="log")
BLOCKS: dict[str, Callable[[Client], Any]] = {
    "lock": lambda client: client.locks.lock("l"),
    "leadership": lambda client: client.elections.lead("e"),
    "registration": lambda client: client.services.register("web"),
}


def refuse_changes(cluster: Cluster, seconds: float, error: CoordinatorError = READ_ONLY) -> None:
    loop = asyncio.get_running_loop()
    ends_at = loop.time() + seconds
    cluster.refuse = lambda body: error if body.is_change and loop.time() < ends_at else None


def holdings(cluster: Cluster) -> int:
    return len(cluster.instances) + sum(len(queue.places) for queue in cluster.queues.values())


@pytest.mark.parametrize("kind", BLOCKS)
@pytest.mark.parametrize("error", [READ_ONLY, Exhausted("too many requests")])
def test_a_block_waits_out_a_short_refusal_and_leaves_a_long_one_to_the_background(
    kind: str, error: CoordinatorError
) -> None:
    async def scene(members: list[Member]) -> None:
        cluster = members[0].cluster
        async with Client(members[0].url) as client:
            async with BLOCKS[kind](client):
                refuse_changes(cluster, 2, error)
            assert holdings(cluster) == 0
            async with BLOCKS[kind](client):
                refuse_changes(cluster, 60, error)
            assert holdings(cluster) == 1
            await asyncio.sleep(70)
            assert holdings(cluster) == 0

    play(scene)


def test_cancelled_waiters_and_cancelled_releases_leave_the_queue() -> None:
    async def scene(members: list[Member]) -> None:
        cluster = members[0].cluster
        async with Client(members[0].url) as client:
            lock = await client.locks.lock("l").acquire()
            waiter = asyncio.create_task(client.locks.lock("l").acquire())
            await asyncio.sleep(1)
            assert holdings(cluster) == 2
            refuse_changes(cluster, 60)
            release = asyncio.create_task(lock.release())
            await asyncio.sleep(0)
            waiter.cancel()
            release.cancel()
            await asyncio.sleep(70)
            assert holdings(cluster) == 0

    play(scene)


def test_a_session_is_closed_after_the_refusal() -> None:
    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client:
            async with client.sessions.open(ttl=600):
                refuse_changes(members[0].cluster, 60)
            await asyncio.sleep(70)
            assert not members[0].cluster.sessions

    play(scene)


def test_a_permanent_refusal_is_raised() -> None:
    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url) as client:
            lock = await client.locks.lock("l").acquire()
            refuse_changes(members[0].cluster, 1, PermissionDenied("no"))
            with pytest.raises(PermissionDenied):
                await lock.release()

    play(scene)


@pytest.mark.parametrize("succeeds", [True, False])
def test_only_a_successful_registration_ends_a_pending_deregistration(succeeds: bool) -> None:
    async def scene(members: list[Member]) -> None:
        cluster = members[0].cluster
        async with Client(members[0].url) as client:
            async with client.services.register("web", instance="a"):
                refuse_changes(cluster, 60)
            if succeeds:
                refuse_changes(cluster, 0)
                await client.services.register("web", instance="a")
            else:
                with pytest.raises(NoSpace):
                    await client.services.register("web", instance="a")
            await asyncio.sleep(70)
            assert bool(cluster.instances) == succeeds

    play(scene)


@pytest.mark.parametrize("owner", [None, "fixed"])
@pytest.mark.parametrize("is_reused", [True, False])
def test_a_request_does_not_collide_with_its_own_retried_release(
    owner: str | None, is_reused: bool
) -> None:
    async def scene(members: list[Member]) -> None:
        cluster = members[0].cluster
        async with Client(members[0].url) as client:
            async with client.locks.lock("l", owner=owner) as lock:
                refuse_changes(cluster, 60)
            await asyncio.sleep(30)
            refuse_changes(cluster, 0)
            async with lock if is_reused else client.locks.lock("l", owner=owner):
                assert holdings(cluster) == 1
            assert lock.session is not None
            assert not lock.session._releases

    play(scene)


def test_a_single_attempt_that_cannot_open_a_session_reports_an_outage() -> None:
    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url, timeout=1) as client:
            for member in members:
                member.kill()
            await asyncio.sleep(1)
            with pytest.raises(ConnectFailed) as caught:
                await client.locks.lock("l").try_acquire()
            assert isinstance(caught.value, ConnectionLost)
            assert isinstance(caught.value, SessionLost)

    play(scene)


def test_a_caller_that_joins_the_opening_of_a_session_learns_its_own_wait() -> None:
    async def scene(members: list[Member]) -> None:
        async with Client(members[0].url, timeout=30) as client:
            for member in members:
                member.kill()
            await asyncio.sleep(1)
            first = asyncio.create_task(client.sessions.shared(10))
            await asyncio.sleep(26)
            with pytest.raises(ConnectFailed, match=r" 4\.\d s"):
                await client.locks.lock("l", ttl=10, timeout=5).acquire()
            with pytest.raises(ConnectFailed, match=" 30 s"):
                await first

    play(scene)
