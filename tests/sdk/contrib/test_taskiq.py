"""Taskiq's own receivers and tasks over a real coordinator."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from pydantic import create_model
from taskiq import (
    SimpleRetryMiddleware,
    TaskiqDepends,
    TaskiqMessage,
    TaskiqMiddleware,
    TaskiqResult,
)
from taskiq.api import run_receiver_task
from taskiq.depends.progress_tracker import ProgressTracker, TaskProgress
from taskiq.exceptions import ResultGetError, SendTaskError

from coordinator_sdk import Client, InvalidRequest, Password, PermissionDenied, TopicFull
from coordinator_sdk.contrib.taskiq import Broker, ResultBackend
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.support.waiting import poll, until

pytestmark = pytest.mark.process


@pytest.fixture(autouse=True)
def environment(server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    """Say where the cluster is."""
    monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)


@asynccontextmanager
async def started(queue: str, *, works: bool = True, grace: float = 20) -> AsyncIterator[Broker]:
    """Start a broker, as a program does that sends tasks; and by default a worker."""

    class WithGrace(Broker):
        def make_client(self) -> Client:
            return Client(grace=grace)

    broker = WithGrace(queue)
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


@pytest.mark.medium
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


@pytest.mark.medium
async def test_an_unfinished_task_is_redelivered() -> None:
    """A task that a worker has not finished when it leaves is run by the next one."""
    begun, may_end = asyncio.Event(), asyncio.Event()

    async def wait() -> str:
        begun.set()
        await may_end.wait()
        return "done"

    async with started("left", works=False) as sender:
        async with started("left", grace=0) as first:
            first.register_task(wait, task_name="wait")
            task = await sender.register_task(wait, task_name="wait").kiq()
            await begun.wait()
        assert not await task.is_ready()
        may_end.set()
        async with started("left") as second:
            second.register_task(wait, task_name="wait")
            assert (await task.wait_result(0.01, 30)).return_value == "done"


@pytest.mark.medium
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


@pytest.mark.medium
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


@pytest.mark.medium
async def test_acknowledging_a_lost_task_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    """A worker that acknowledges a task it no longer holds reports that, and continues."""

    async def nothing() -> None:
        pass

    async with started("lost", works=False) as broker:
        await broker.register_task(nothing, task_name="any").kiq()
        tasks = broker.listen()
        message = await anext(tasks)
        assert broker._consumer is not None
        await broker._consumer.close(grace=0)
        with caplog.at_level(logging.WARNING, "coordinator_sdk"):
            await message.ack()  # type: ignore[misc]
        assert "completed, but may run again" in caplog.text


async def test_a_full_topic_refuses_tasks_instead_of_dropping_them() -> None:
    """Tasks are held from the first one on, before any worker has run."""

    async def double(number: int) -> int:
        return 2 * number

    async with Client() as client:
        await client.topics.create("full", max_messages=3)
    async with started("full", works=False) as sender:
        send = sender.register_task(double, task_name="double")
        tasks = [await send.kiq(number) for number in range(3)]
        with pytest.raises(SendTaskError) as failure:
            await send.kiq(3)
        assert isinstance(failure.value.__cause__, TopicFull)
        async with started("full") as worker:
            worker.register_task(double, task_name="double")
            assert [(await task.wait_result(0.01, 30)).return_value for task in tasks] == [0, 2, 4]


@pytest.mark.medium
async def test_a_task_is_retried_after_its_middleware_raises() -> None:
    """The task goes back to the group instead of staying in flight."""
    failures = [ConnectionError("the middleware's database is down")]

    class Failing(TaskiqMiddleware):
        def pre_execute(self, message: TaskiqMessage) -> TaskiqMessage:
            if failures:
                raise failures.pop()
            return message

    async with started("middleware") as broker:
        broker.add_middlewares(Failing())

        @broker.task
        async def answer() -> int:
            return 42

        task = await answer.kiq()
        assert ((await task.wait_result(0.01, 30)).return_value, failures) == (42, [])


@pytest.mark.parametrize(
    "value", ["x" * 2_000_000, b"\xff", object()], ids=["large", "binary", "object"]
)
async def test_a_result_that_cannot_be_stored_becomes_an_error(value: object) -> None:
    """The sender gets an error instead of waiting forever."""
    async with started("unstorable") as broker:

        @broker.task
        async def produce() -> object:
            return value

        result = await (await produce.kiq()).wait_result(0.01, 30)
        with pytest.raises(ValueError, match="its result cannot be stored"):
            result.raise_for_error()


@pytest.mark.medium
async def test_progress_can_be_read() -> None:
    """The sender reads what a task reports through Taskiq's tracker."""
    async with started("progress", works=False) as sender, started("progress") as worker:

        async def work(tracker: ProgressTracker[Any] = TaskiqDepends()) -> None:  # noqa: B008
            await tracker.set_progress("STARTED", {"percent": 50})

        worker.register_task(work, task_name="work")
        assert await sender.result_backend.get_progress("nobody") is None
        task = await sender.register_task(work, task_name="work").kiq()
        progress = await poll(task.get_progress)
        assert (progress.state, progress.meta) == ("STARTED", {"percent": 50})


@pytest.mark.medium
async def test_shutdown_lets_a_running_task_finish() -> None:
    """Its result is stored, and it is acknowledged, before the broker disconnects."""
    begun = asyncio.Event()
    async with started("draining", works=False) as sender:
        async with started("draining") as worker:

            async def outlast() -> str:
                begun.set()
                await until(lambda: worker._client._connection.workers.is_stopping, interval=0.01)
                return "done"

            worker.register_task(outlast, task_name="outlast")
            task = await sender.register_task(outlast, task_name="outlast").kiq()
            await begun.wait()
        assert (await task.get_result()).return_value == "done"
        assert (await sender._client.consumers.get("draining")).under_way == 0


async def test_a_missing_result_is_an_error() -> None:
    """Asked for a result that nobody has saved, the backend raises what Taskiq expects."""
    backend = ResultBackend[int]()
    await backend.startup()
    try:
        with pytest.raises(ResultGetError):
            await backend.get_result("nobody")
    finally:
        await backend.shutdown()


async def test_a_sender_restores_a_removed_group() -> None:
    """Tasks are held again without a restart of the sender."""
    async with started("removed", works=False) as sender, Client() as client:
        send = sender.register_task(lambda: None, task_name="any")
        await send.kiq()
        await client.consumers.remove("removed")
        sender._hold_check_at = 0
        await send.kiq()
        assert (await client.consumers.get("removed")).hold


@pytest.mark.medium
async def test_results_are_stored_after_their_lease_has_ended() -> None:
    """A lease that was revoked, or lost in a restore, is replaced."""
    async with started("revoked") as broker, Client() as client:
        send = broker.register_task(lambda: 42, task_name="answer")
        for _ in range(2):
            task = await send.kiq()
            assert (await task.wait_result(0.01, 30)).return_value == 42
            stored = await client.kv.get(f"taskiq/results/{task.task_id}")
            assert stored is not None
            await client.leases.revoke(stored.lease)


@pytest.mark.slow
async def test_a_team_runs_tasks_with_its_generated_role(monkeypatch: pytest.MonkeyPatch) -> None:
    """Results and progress are stored under its key prefix."""

    class ShopBroker(Broker):
        def make_client(self) -> Client:
            return Client(namespace="shop")

    with running() as member:
        async with Client(member.url) as setup:
            await setup.namespaces.add("shop")
            await setup.auth.add_user("orders", "a password for tests")
            await setup.auth.grant_role("orders", "shop-app")
            await setup.auth.init("a password for root")
        monkeypatch.setenv("COORDINATOR_ENDPOINTS", member.url)
        monkeypatch.setenv("COORDINATOR_USER", "orders")
        monkeypatch.setenv("COORDINATOR_PASSWORD", "a password for tests")
        broker = ShopBroker().with_result_backend(ResultBackend(prefix="shop/results/"))
        send = broker.register_task(lambda: 42, task_name="answer")
        await broker.startup()
        working = asyncio.create_task(run_receiver_task(broker))
        try:
            task = await send.kiq()
            assert (await task.wait_result(0.01, 30)).return_value == 42
            assert await task.get_progress() is None
        finally:
            working.cancel()
            await asyncio.wait([working])
            await broker.shutdown()


@pytest.mark.slow
async def test_a_sender_that_may_only_publish_holds_its_tasks() -> None:
    """A full topic refuses its tasks. It can change nothing else."""
    password = "a password for tests"
    with running() as member:

        def connect(user: str) -> Client:
            return Client(member.url, auth=Password(user, password), connect_timeout=60)

        class Limited(Broker):
            def make_client(self) -> Client:
                return connect("web")

        async def send(queue: str) -> None:
            broker = Limited(queue)
            await broker.startup()
            try:
                await broker.register_task(lambda: None, task_name="any").kiq()
            finally:
                await broker.shutdown()

        async with Client(member.url) as setup:
            await setup.topics.create("shop", max_messages=1)
            await setup.consumers.set("shared", "other")
            await setup.auth.add_role("web")
            for topic in ("shop", "shared"):
                await setup.auth.allow("web", "topic:publish", "default", topic)
            await setup.auth.add_user("web", password)
            await setup.auth.grant_role("web", "web")
            await setup.auth.init(password)
        await send("shop")
        with pytest.raises(SendTaskError) as refused:
            await send("shop")
        assert isinstance(refused.value.__cause__, TopicFull)
        await send("shared")
        async with connect("web") as web:
            for change in (
                lambda: web.consumers.set("shop", "shop", hold=False),
                lambda: web.consumers.set("shop", "shop", hold=True, tries=1),
                lambda: web.consumers.set("shop", "shop", hold=True, ack_within=1),
                lambda: web.consumers.set("second", "shop", hold=True),
                lambda: web.consumers.set("foreign", "foreign", hold=True),
            ):
                with pytest.raises(PermissionDenied):
                    await change()


@pytest.mark.medium
async def test_a_task_stays_unacknowledged_until_its_result_has_room(client, caplog) -> None:
    await client.kv.put("taskiq/results/earlier", "")  # An unused quota admits one write.
    await client.quotas.set(prefix="taskiq/results/", max_bytes=1)
    async with started("no-room") as broker:
        try:
            task = await broker.register_task(lambda: 7, task_name="seven").kiq()
            await until(lambda: "could not store" in caplog.text, interval=0.01)
            assert (await client.consumers.get("no-room")).under_way == 1
        finally:
            await client.quotas.remove(prefix="taskiq/results/")
        assert (await task.wait_result(0.01, 30)).return_value == 7


@pytest.mark.medium
async def test_a_task_that_a_worker_does_not_know_is_retried(client) -> None:
    await client.consumers.set("deployed", "deployed", backoff=3600)
    async with started("deployed"), started("deployed", works=False) as newer:
        await newer.register_task(lambda: 7, task_name="only-in-the-new-version").kiq()

        async def is_handled() -> bool:
            [position] = await client.consumers.positions("deployed")
            return not (position.behind or (await client.consumers.get("deployed")).under_way)

        await poll(is_handled)
        assert (await client.consumers.get("deployed")).waiting == 1


async def test_infinity_and_nan_survive_in_results_and_progress() -> None:
    value = {"best": math.inf, "others": [-math.inf, math.nan]}
    backend: ResultBackend[Any] = ResultBackend()
    try:
        result = TaskiqResult(is_err=False, return_value=value, execution_time=0)
        await backend.set_result("floats", result)
        await backend.set_progress("floats", TaskProgress(state="STARTED", meta=value))
        assert repr((await backend.get_result("floats")).return_value) == repr(value)
        assert repr((await backend.get_progress("floats")).meta) == repr(value)

        result.return_value = create_model("Score", best=(float, ...))(best=math.inf)
        await backend.set_result("model", result)
        assert (await backend.get_result("model")).return_value == {"best": math.inf}
    finally:
        await backend.shutdown()


@pytest.mark.medium
@pytest.mark.parametrize("ack_type", ["when_saved", "when_executed"])
async def test_a_task_whose_body_has_not_run_is_not_acknowledged(ack_type: str) -> None:
    """Taskiq takes the generator for the task's result."""
    async with started(ack_type) as broker, Client() as client:

        @broker.task(ack_type=ack_type)
        async def stream() -> AsyncIterator[None]:
            yield

        async def has_returned() -> bool:
            return (await client.consumers.get(ack_type)).waiting == 1

        await stream.kiq()
        await poll(has_returned)


@pytest.mark.medium
async def test_a_sender_leaves_the_backlog_of_another_pattern_in_its_group() -> None:
    async with started("mixed", works=False) as broker, Client() as client:
        await client.consumers.set("mixed", "mixed-orders")
        await client.topics.publish("mixed-orders", "bread")
        await broker.register_task(lambda: None, task_name="nothing").kiq()
        group = await client.consumers.get("mixed")
        assert (group.patterns, group.hold) == (["mixed-orders", "mixed"], True)
