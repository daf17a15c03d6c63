"""A failed `TaskGroup` hides neither a loss nor a real cancellation, in virtual time.

Before Python 3.13, such a group leaves its task marked as cancelled.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import weakref
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

import pytest

from coordinator.all_domains import apis
from coordinator_sdk import Client, JobLost, LeadershipLost, LockLost, MessageLost
from coordinator_sdk._base.cancellations import count_cancellations
from coordinator_sdk.errors import AnswerFailed
from tests.sdk.connection.real_member import URL, RealMember, play

pytestmark = [pytest.mark.own_authentication, pytest.mark.medium]

SERVED = ("locks", "elections", "semaphores", "jobs", "schedules", "topics", "signals")
TTL = 60
HOUR = 3600
Work = Callable[[], Awaitable[None]]


def with_client(scene: Callable[[Client], Awaitable[None]]) -> None:
    async def connect(member: RealMember) -> None:
        duties = [api.leader_task for api in apis() if api.domain.name == "schedules"]
        member.node.on_tick += [duty(member.node) for duty in duties if duty is not None]
        async with Client(URL) as client:
            await scene(client)

    play(connect, 0, SERVED)


async def fail() -> None:
    await asyncio.sleep(0.1)
    raise OSError


async def handle_a_failed_group(body_seconds: float = 0) -> None:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
            await asyncio.sleep(body_seconds)
    except* OSError:
        pass


async def in_lock(client: Client, work: Work) -> None:
    async with client.locks.lock("lock", ttl=TTL):
        await work()


async def in_term(client: Client, work: Work) -> None:
    async with client.elections.lead("leader", ttl=TTL):
        await work()


async def in_permit(client: Client, work: Work) -> None:
    async with client.locks.semaphore("permits", limit=2, ttl=TTL):
        await work()


async def in_nested_blocks(client: Client, work: Work) -> None:
    await in_term(client, lambda: in_lock(client, work))


async def in_job(client: Client, work: Work) -> None:
    await client.jobs.once("job", work, ttl=TTL)


async def in_message(client: Client, work: Work) -> None:
    await client.topics.publish("work", "x")
    async with await anext(client.topics.consume("work", group="work", ttl=TTL)):
        await work()


KINDS = pytest.mark.parametrize(
    ("run", "lost"),
    [
        (in_lock, LockLost),
        (in_term, LeadershipLost),
        (in_permit, LockLost),
        (in_nested_blocks, LeadershipLost),
        (in_job, JobLost),
        (in_message, MessageLost),
    ],
)


@KINDS
def test_a_loss_raises_its_own_error(run: Any, lost: type[Exception]) -> None:
    async def scene(client: Client) -> None:
        async def work() -> None:
            session = await client.sessions.shared(TTL)
            await handle_a_failed_group()
            await handle_a_failed_group(HOUR)  # This group withdraws its cancellation itself.
            asyncio.get_running_loop().call_later(1, session._end, "it has expired")
            try:
                await asyncio.sleep(HOUR)
            finally:
                await handle_a_failed_group()

        task = asyncio.create_task(run(client, work))
        await asyncio.wait([task])
        assert not task.cancelled()
        assert isinstance(task.exception(), lost)
        assert task.cancelling() == 0

    with_client(scene)


@pytest.mark.parametrize("run", [in_lock, in_job, in_message])
@pytest.mark.parametrize("gap", [None, 1], ids=["at once", "during the cleanup"])
@pytest.mark.parametrize("is_loss_first", [True, False])
def test_a_real_cancellation_prevails(run: Any, gap: float | None, is_loss_first: bool) -> None:
    async def scene(client: Client) -> None:
        is_waiting = asyncio.Event()

        async def work() -> None:
            await handle_a_failed_group()
            await handle_a_failed_group(HOUR)
            is_waiting.set()
            try:
                await asyncio.sleep(HOUR)
            finally:
                await asyncio.sleep(3)

        session = await client.sessions.shared(TTL)
        task = asyncio.create_task(run(client, work))
        await is_waiting.wait()
        causes: list[Callable[[], object]] = [task.cancel, lambda: session._end("it has expired")]
        for cause in reversed(causes) if is_loss_first else causes:
            cause()
            if gap:
                await asyncio.sleep(gap)
        await asyncio.wait([task])
        assert task.cancelled()

    with_client(scene)


def test_a_time_limit_raises_its_own_error() -> None:
    async def work() -> None:
        await handle_a_failed_group()
        await asyncio.sleep(HOUR)

    async def scene(client: Client) -> None:
        with pytest.raises(TimeoutError, match="time_limit"):
            await client.jobs.once("job", work, time_limit=1)

    with_client(scene)


async def suppress_a_cancellation() -> None:
    """Leave the task marked as cancelled on any Python, as a careless library does."""
    task = asyncio.current_task()
    assert task is not None
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(HOUR)


class Handler:
    """Leaves a cancellation behind, then fails by awaiting something cancelled, then works."""

    def __init__(self) -> None:
        self.calls = 0
        self.has_worked = asyncio.Event()

    async def handle(self, _: object) -> None:
        self.calls += 1
        if self.calls == 1:
            await suppress_a_cancellation()
        elif self.calls == 2:
            await handle_a_failed_group()
            raise asyncio.CancelledError
        else:
            self.has_worked.set()


def test_a_consumer_outlives_its_handlers_cancellations() -> None:
    async def scene(client: Client) -> None:
        handler = Handler()
        await client.topics.publish_many([("work", "")] * 3)
        async with client.topics.consume("work", group="work", tries=1) as consumer:
            serving = asyncio.create_task(consumer.handle(handler.handle))
            await asyncio.wait_for(handler.has_worked.wait(), TTL)
        await serving
        assert (await client.consumers.get("work")).dead == 1

    with_client(scene)


def test_a_handler_cannot_swallow_the_cancellation_of_its_consumer() -> None:
    async def scene(client: Client) -> None:
        async def handle(_: object) -> None:
            serving.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(HOUR)

        await client.topics.publish("work", "")
        async with client.topics.consume("work", group="work") as consumer:
            serving = asyncio.create_task(consumer.handle(handle))
            await asyncio.wait([serving], timeout=TTL)
            assert serving.cancelled()

    with_client(scene)


def test_a_schedule_outlives_its_handlers_cancellations() -> None:
    async def scene(client: Client) -> None:
        handler = Handler()
        client.schedules.every(1, "tick")(handler.handle)
        await asyncio.wait_for(handler.has_worked.wait(), TTL)

    with_client(scene)


def test_a_request_server_outlives_its_handlers_cancellations() -> None:
    async def scene(client: Client) -> None:
        async with client.topics.serve("ask") as questions:
            serving = asyncio.create_task(questions.handle(Handler().handle))
            await client.topics.request("ask", "")
            with pytest.raises(AnswerFailed, match="canceled task or future"):
                await client.topics.request("ask", "")
            await client.topics.request("ask", "")
        await serving

    with_client(scene)


async def test_a_counted_task_is_freed_without_a_garbage_collection() -> None:
    task = asyncio.create_task(asyncio.sleep(0))
    count_cancellations(task)
    reference = weakref.ref(task)
    gc.disable()
    try:
        await task
        del task
        await asyncio.sleep(0)
        assert reference() is None
    finally:
        gc.enable()


async def test_a_counted_task_may_end_while_its_cancel_is_mocked() -> None:
    task = asyncio.create_task(asyncio.sleep(0))
    count_cancellations(task)
    with mock.patch.object(task, "cancel") as cancel:
        await task
        assert task.cancel is cancel
