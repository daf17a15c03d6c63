"""Deadlock detection through the client, against a real coordinator."""

from __future__ import annotations

import asyncio
import threading

import pytest

from coordinator_sdk import AcquireTimeout, Client, WouldDeadlock, sync
from coordinator_sdk.elections import Elections
from coordinator_sdk.locks import Locks
from coordinator_sdk.protocol.tickets import Awaited
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(60)]


async def somebody_waits(grants: Locks | Elections, name: str) -> None:
    """Wait until there is somebody in a queue."""
    while not (await grants.get(name)).waiting:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)


async def test_the_task_that_would_deadlock_is_rejected(client: Client) -> None:
    """Two tasks acquire in opposite order: the later one gets an error, the other proceeds."""
    has_lock, has_term = asyncio.Event(), asyncio.Event()

    async def first() -> str:
        async with client.locks.lock("stock", owner="first"):
            has_lock.set()
            await has_term.wait()
            async with client.elections.lead("orders"):
                return "done"

    async def second() -> str:
        await has_lock.wait()
        async with client.elections.lead("orders", owner="second"):
            has_term.set()
            await somebody_waits(client.elections, "orders")
            holder = (await client.locks.get("stock")).holder
            assert holder is not None
            assert holder.waits_for == Awaited("elections", "default", "orders")
            with pytest.raises(AcquireTimeout):  # That wait would have ended by itself.
                await client.locks.lock("stock", timeout=0.01).acquire()
            with pytest.raises(WouldDeadlock) as refusal:
                await client.locks.lock("stock").acquire()
            return str(refusal.value)

    done, refused = await asyncio.gather(first(), second())
    assert done == "done"
    assert "you hold leadership 'orders' and want lock 'stock'; " in refused
    assert "holds lock 'stock' and waits for leadership 'orders'" in refused


async def test_child_tasks_do_not_inherit_held_locks(client: Client) -> None:
    """What a task takes does not count as held by the tasks that it starts."""
    async with client.locks.lock("outer"):
        waiting = asyncio.create_task(client.locks.lock("outer").acquire())
        await somebody_waits(client.locks, "outer")
    await (await waiting).release()


async def test_a_group_member_can_acquire_a_lock(client: Client) -> None:
    """A body can acquire a lock whatever other grant it runs under."""
    async with client.groups.join("crew"), client.locks.lock("of the crew") as lock:
        assert lock.held


def test_a_deadlock_between_threads_is_detected(server: CoordinatorProcess) -> None:
    """Two threads that share a client wait for each other: one of them is rejected."""
    outcomes: list[str] = []
    together = threading.Barrier(2)

    def work(client: sync.Client, names: tuple[str, str]) -> None:
        with client.locks.semaphore(names[0], limit=1):
            together.wait()
            try:
                with client.locks.semaphore(names[1], limit=1):
                    outcomes.append("done")
            except WouldDeadlock:
                outcomes.append("refused")

    orders = ("a", "b"), ("b", "a")
    with sync.Client(server.url) as client:
        threads = [threading.Thread(target=work, args=(client, names)) for names in orders]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert sorted(outcomes) == ["done", "refused"]
