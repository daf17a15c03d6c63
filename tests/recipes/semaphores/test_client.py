"""Semaphores through the client, against a real coordinator."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import (
    AcquireTimeout,
    Client,
    Conflict,
    GuardFailed,
    InvalidRequest,
    LimitDiffers,
    LockLost,
    NotFound,
    WouldDeadlock,
    sync,
)
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]


async def waiting(client: Client, name: str, count: int) -> None:
    """Wait until so many wait for permits."""
    while (await client.semaphores.get(name)).waiting != count:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)


async def test_permits_are_held_for_the_duration_of_the_body(client: Client) -> None:
    """Permits are taken for the length of a body, shown meanwhile, and guard its writes."""
    async with client.locks.semaphore(
        "gpu", limit=4, permits=2, owner="a", reason="train"
    ) as permit:
        permit.check()
        assert (permit.limit, permit.permits) == (4, 2)
        await client.kv.put("gpu/last", "me", guard=permit)
        async with client.locks.semaphore("gpu", limit=4, owner="b"):  # beside the first
            info = await client.semaphores.get("gpu")
        assert (info.limit, info.taken) == (4, 3)
        assert info.holders[0].token == permit.token
        assert [holder.reason for holder in info.holders] == ["train", ""]
        assert [shown.name for shown in await client.semaphores.list("g")] == ["gpu"]
        guard = permit.guard()
    with pytest.raises(GuardFailed):
        await client.kv.put("gpu/last", "me", guard=guard)
    assert await client.semaphores.list("g") == []


@pytest.mark.medium
async def test_waiters_are_served_in_order(client: Client) -> None:
    """A large request is served before a small one that came later and would have fitted."""
    order: list[str] = []

    async def work(name: str, permits: int) -> None:
        async with client.locks.semaphore("order", limit=4, permits=permits):
            order.append(name)

    async with client.locks.semaphore("order", limit=4):
        large = asyncio.create_task(work("large", 4))
        await waiting(client, "order", 1)
        small = asyncio.create_task(work("small", 1))
        await waiting(client, "order", 2)
        assert not await client.locks.semaphore("order", limit=4).try_acquire()
    await asyncio.gather(large, small)
    assert order == ["large", "small"]


async def test_a_different_limit_is_rejected_with_advice(client: Client) -> None:
    """A limit that differs from the others' is rejected; impossible ones are rejected at once."""
    async with client.locks.semaphore("differs", limit=4):
        with pytest.raises(
            LimitDiffers, match="has a limit of 4, not 8: pass the same limit in every client"
        ):
            await client.locks.semaphore("differs", limit=8).acquire()
    for limit, permits in ((0, 1), (4, 0), (4, 2_000_000), (2_000_000, 1)):
        with pytest.raises(InvalidRequest, match=r"limit: must be|permits: must be"):
            client.locks.semaphore("differs", limit=limit, permits=permits)


async def test_a_resize_serves_the_waiters(client: Client) -> None:
    """More permits are granted at once, also to programs that still name the old limit."""
    async with client.locks.semaphore("grows", limit=1):
        second = asyncio.create_task(client.locks.semaphore("grows", limit=1).acquire())
        await waiting(client, "grows", 1)
        assert (await client.semaphores.resize("grows", 2)).changed
        async with asyncio.timeout(10):
            permit = await second
        assert (await client.semaphores.get("grows")).taken == 2
        await permit.release()


async def test_lost_permits_cancel_the_body(client: Client) -> None:
    """When an operator revokes permits, the body is cancelled and gets the reason on exit."""
    with pytest.raises(LockLost, match="semaphore 'lost' was lost: stuck"):  # noqa: PT012
        async with client.locks.semaphore("lost", limit=2) as permit:
            (holder,) = (await client.semaphores.get("lost")).holders
            await client.semaphores.force_release("lost", holder.ticket, "stuck")
            await asyncio.sleep(30)
    assert not permit.held
    with pytest.raises(NotFound):
        await client.semaphores.force_release("lost", holder.ticket, "again")


@pytest.mark.medium
async def test_a_wait_ends_with_its_timeout(client: Client) -> None:
    """A waiter that does not get its permits in time leaves the queue."""
    async with client.locks.semaphore("full", limit=1):
        with pytest.raises(AcquireTimeout):
            await client.locks.semaphore("full", limit=1, timeout=0.05).acquire()
        assert (await client.semaphores.get("full")).waiting == 0


async def test_a_body_does_not_wait_for_itself(client: Client) -> None:
    """A body that asks for more permits than exist beside its own is rejected instead of
    hanging."""
    async with client.locks.semaphore("self", limit=2):
        async with client.locks.semaphore("self", limit=2):
            with pytest.raises(WouldDeadlock):
                await client.locks.semaphore("self", limit=2).acquire()
        with pytest.raises(WouldDeadlock, match="held by an enclosing block"):
            await client.locks.semaphore("self", limit=2, permits=2).acquire()


async def test_after_a_resize_the_clusters_limit_decides_on_deadlocks(client: Client) -> None:
    """Nested permits are granted if they fit the new limit, and refused if they never can."""
    await client.semaphores.resize("nested", 3)
    async with client.locks.semaphore("nested", limit=2, permits=2):
        async with client.locks.semaphore("nested", limit=2):
            for declared in (2, 9):
                with pytest.raises(WouldDeadlock):
                    await client.locks.semaphore("nested", limit=declared).acquire()


async def test_after_a_resize_the_clusters_limit_bounds_a_request(client: Client) -> None:
    """A program can take more permits than its own limit, but only once there are that many."""
    permits = client.locks.semaphore("grown", limit=2, permits=4)
    with pytest.raises(InvalidRequest, match=r"limit \(2\), not 4"):
        await permits.acquire()
    await client.semaphores.resize("grown", 3)
    with pytest.raises(InvalidRequest, match=r"limit \(3\), not 4"):
        await permits.acquire()
    await client.semaphores.resize("grown", 8)
    async with permits:
        assert (await client.semaphores.get("grown")).taken == 4


async def test_a_resized_semaphore_can_be_removed(client: Client) -> None:
    """Once it is not in use, it is removed, and programs set the limit again."""
    await client.semaphores.resize("removed", 1)
    async with client.locks.semaphore("removed", limit=4):
        with pytest.raises(Conflict, match="is in use"):
            await client.semaphores.remove("removed")
    assert (await client.semaphores.remove("removed")).changed
    assert not (await client.semaphores.remove("removed")).changed
    assert await client.semaphores.list("removed") == []
    async with client.locks.semaphore("removed", limit=4, permits=4):
        pass


@pytest.mark.medium
def test_the_sync_client_supports_semaphores(server: CoordinatorProcess) -> None:
    """The sync client has the same methods."""
    with sync.Client(server.url) as client:
        with client.locks.semaphore("threads", limit=2, permits=2) as permit:
            client.kv.put("t", "1", guard=permit)
            assert (permit.limit, permit.permits, permit.held) == (2, 2, True)
            assert not client.locks.semaphore("threads", limit=2).try_acquire()
            assert client.semaphores.get("threads").taken == 2
        other = client.locks.semaphore("threads", limit=2).acquire()
        other.release()
        client.semaphores.resize("threads", 3)
        assert [info.limit for info in client.semaphores.list("threads")] == [3]
