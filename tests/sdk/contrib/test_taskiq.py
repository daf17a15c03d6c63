"""Taskiq's own receivers and tasks over a real coordinator."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from taskiq import SimpleRetryMiddleware
from taskiq.api import run_receiver_task
from taskiq.exceptions import ResultGetError, SendTaskError

from coordinator_sdk import Client, InvalidRequest
from coordinator_sdk.contrib.taskiq import Broker, ResultBackend
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = pytest.mark.process


@pytest.fixture(autouse=True)
def environment(server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    """Say where the cluster is."""
    monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)


@asynccontextmanager
async def started(queue: str, *, works: bool = True) -> AsyncIterator[Broker]:
    """Start a broker, as a program does that sends tasks; and a worker, unless told otherwise."""
    broker = Broker(queue)
    broker.with_result_backend(ResultBackend()).add_middlewares(SimpleRetryMiddleware())
    await broker.startup()
    working = asyncio.create_task(run_receiver_task(broker)) if works else None
    try:
        yield broker
    finally:
        if working is not None:
            working.cancel()
            await asyncio.wait([working])
        await broker.shutdown()


async def test_the_sender_gets_a_tasks_result_or_failure() -> None:
    """A worker runs a task, and its sender reads the result or the failure."""
    async with started("results") as broker:

        @broker.task
        async def divide(dividend: int, divisor: int) -> float:
            return dividend / divisor

        good, bad = await divide.kiq(3, 2), await divide.kiq(3, 0)
        assert (await good.wait_result(0.01, 30)).return_value == 1.5
        failed = await bad.wait_result(0.01, 30)
        with pytest.raises(ZeroDivisionError):
            failed.raise_for_error()


async def test_a_task_is_done_by_one_worker() -> None:
    """Workers share the tasks: each runs once and leaves nothing behind."""
    async with started("shared") as first, started("shared") as second:
        done: list[int] = []
        all_done = asyncio.Event()

        async def note(number: int) -> None:
            done.append(number)
            if len(done) == 20:
                all_done.set()

        send = first.register_task(note, task_name="note")
        second.register_task(note, task_name="note")
        for task in [await send.kiq(number) for number in range(20)]:
            await task.wait_result(0.01, 30)
        await all_done.wait()
        assert sorted(done) == list(range(20))
    async with Client() as client:
        group = await client.consumers.get("shared")
        assert (group.under_way, group.waiting, group.dead) == (0, 0, 0)


async def test_an_unfinished_task_is_redelivered() -> None:
    """A task that a worker has not finished when it leaves is run by the next one."""
    begun, may_end = asyncio.Event(), asyncio.Event()

    async def wait() -> str:
        begun.set()
        await may_end.wait()
        return "done"

    async with started("left", works=False) as sender:
        async with started("left") as first:
            first.register_task(wait, task_name="wait")
            task = await sender.register_task(wait, task_name="wait").kiq()
            await begun.wait()
        assert not await task.is_ready()
        may_end.set()
        async with started("left") as second:
            second.register_task(wait, task_name="wait")
            assert (await task.wait_result(0.01, 30)).return_value == "done"


async def test_a_task_that_fails_is_sent_again() -> None:
    """Taskiq's retry middleware resends a task under the same id."""
    async with started("retried") as broker:
        tries: list[int] = []

        @broker.task(retry_on_error=True, max_retries=3)
        async def stumble() -> int:
            tries.append(1)
            if len(tries) < 3:
                raise ValueError
            return len(tries)

        task = await stumble.kiq()
        assert (await task.wait_result(0.01, 30)).return_value == 3


async def test_a_delayed_task_starts_later() -> None:
    """A label sets a task's delay; one that is not a number of seconds is rejected."""
    async with started("delayed") as broker:

        @broker.task
        async def when() -> float:
            return time.monotonic()

        sent = time.monotonic()
        task = await when.kicker().with_labels(delay="0.3").kiq()
        assert (await task.wait_result(0.01, 30)).return_value >= sent + 0.3
        for delay in ("soon", -1, 367 * 86_400):
            with pytest.raises(SendTaskError) as failure:
                await when.kicker().with_labels(delay=delay).kiq()
            assert isinstance(failure.value.__cause__, InvalidRequest)


async def test_acknowledging_a_lost_task_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    """A worker that acknowledges a task it no longer holds reports that, and continues."""

    async def nothing() -> None:
        pass

    async with started("lost", works=False) as broker:
        await broker.register_task(nothing, task_name="any").kiq()
        tasks = broker.listen()
        message = await anext(tasks)
        assert broker._consumer is not None
        await broker._consumer.close()
        with caplog.at_level(logging.WARNING, "coordinator_sdk"):
            await message.ack()  # type: ignore[misc]
        assert "was done, and may be done again" in caplog.text


async def test_a_missing_result_is_an_error() -> None:
    """Asked for a result that nobody has saved, the backend raises what Taskiq expects."""
    backend = ResultBackend[int]()
    await backend.startup()
    try:
        with pytest.raises(ResultGetError):
            await backend.get_result("nobody")
    finally:
        await backend.shutdown()
