"""A body that notices its loss itself is cancelled when it next waits, whatever it holds."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest

from coordinator_sdk import Client, JobLost, LockLost, MessageLost
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.timeout(20)]

Work = Callable[[], Awaitable[None]]
TTL = 60


async def in_lock(client: Client, work: Work) -> None:
    async with client.locks.lock("lock", ttl=TTL):
        await work()


async def in_job(client: Client, work: Work) -> None:
    await client.jobs.once("job", work, ttl=TTL)


async def in_message(client: Client, work: Work) -> None:
    await client.topics.publish("work", "x")
    async with await anext(client.topics.consume("work", group="work", ttl=TTL)):
        await work()


KINDS = pytest.mark.parametrize(
    ("run", "lost"), [(in_lock, LockLost), (in_job, JobLost), (in_message, MessageLost)]
)


@pytest.fixture
async def client(member: CoordinatorProcess, namespace: str) -> AsyncIterator[Client]:
    async with Client(member.url, namespace=namespace) as connected:
        yield connected


async def notice_loss(client: Client) -> None:
    """Lose the session in this task without waiting, as when a request finds that it has ended."""
    (await client.sessions.shared(TTL))._end("the session does not exist")


async def assert_not_cancelled() -> None:
    """Give a late cancellation the chance to arrive, and fail if one does."""
    steps = 0
    with contextlib.suppress(asyncio.CancelledError):
        while steps < 3:
            await asyncio.sleep(0)
            steps += 1
    task = asyncio.current_task()
    assert task is not None
    assert (steps, task.cancelling()) == (3, 0)


@KINDS
async def test_the_body_is_cancelled_when_it_next_waits(client: Client, run, lost) -> None:
    steps = []

    async def work() -> None:
        await notice_loss(client)
        steps.append("noticed")
        await asyncio.sleep(0)
        steps.append("went on")

    with pytest.raises(lost):
        await run(client, work)
    assert steps == ["noticed"]
    await assert_not_cancelled()


@KINDS
async def test_the_code_after_the_body_is_not_cancelled(client: Client, run, lost) -> None:
    async def work() -> None:
        await notice_loss(client)

    with pytest.raises(lost):
        await run(client, work)
    await assert_not_cancelled()


@KINDS
async def test_another_cancellation_is_not_taken_for_the_loss(client: Client, run, lost) -> None:
    async def work() -> None:
        await notice_loss(client)
        asyncio.get_running_loop().call_soon(task.cancel)
        await asyncio.Event().wait()

    task = asyncio.create_task(run(client, work))
    await asyncio.wait([task])
    assert task.cancelled()
