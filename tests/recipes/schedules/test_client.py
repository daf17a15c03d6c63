"""Functions that the SDK runs for schedules, against a real coordinator."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
from collections.abc import Callable
from datetime import timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from coordinator_sdk import Client, ClientClosed, InvalidRequest, NotFound, sync
from coordinator_sdk.errors import GuardFailed
from coordinator_sdk.protocol.schedules import (
    DONE,
    FAILED,
    LOST,
    RUNNING,
    ScheduleJoin,
    ScheduleSet,
)
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.schedules import ScheduledRun, interval_of
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.waiting import block_until, poll, until

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]

NIGHTLY = "0 3 * * *"


async def ended(client: Client, name: str) -> Any:
    """Wait until the last run of a schedule has ended; gives it."""
    async with client.kv.watch(prefix=b"", system=True) as changes:
        while True:
            schedule = await client.schedules.get(name)
            if schedule.runs and schedule.runs[0].ended_ms:
                return schedule.runs[0]
            await anext(changes)


async def test_a_run_goes_to_one_worker(server: CoordinatorProcess):
    """A run goes to one of two workers, which knows its planned time and writes under its guard."""
    name, ran = "one", []
    async with Client(server.url) as first, Client(server.url) as second:
        for client in (first, second):

            @client.schedules.every(NIGHTLY, name, zone=ZoneInfo("Asia/Tokyo"))
            async def work(run: Any, client: Client = client) -> None:
                await client.kv.put("one", "done", guard=run)
                ran.append((client, run.planned, run.tries, run.guard()))

            await client.schedules.ready()
        planned = await second.schedules.run(name)
        last = await ended(second, name)
        assert [(client, tries) for client, _, tries, _ in ran] == [(first, 1)]
        assert ran[0][1] == planned
        assert ran[0][1].utcoffset() == timedelta(hours=9)
        assert (last.state, last.text) == (DONE, "")
        assert (await second.schedules.list(name))[0].runs == [last]
        with pytest.raises(GuardFailed):
            await second.kv.put("one", "late", guard=ran[0][3])


@pytest.mark.medium
async def test_an_exception_fails_the_run_and_is_recorded(server: CoordinatorProcess):
    """A function that raises ends its run as failed, with the error, and serves the next one."""
    async with Client(server.url) as client:

        @client.schedules.every(NIGHTLY, "raises")
        async def work() -> None:
            raise ValueError("no\x1b paper")

        await client.schedules.ready()
        for _ in range(2):
            await client.schedules.run("raises")
            last = await ended(client, "raises")
            assert (last.state, last.text) == (FAILED, "ValueError: no? paper")


@pytest.mark.parametrize(("tries", "states"), [(1, [LOST]), (2, [RUNNING, DONE])])
async def test_a_closed_worker_hands_its_run_over(
    server: CoordinatorProcess, tries: int, states: list[str]
):
    """A function is cancelled after the grace period; another worker takes over, if it may."""
    name, begun, cancelled = f"closed-{tries}", asyncio.Event(), asyncio.Event()
    leaving = await Client(server.url).connect()

    @leaving.schedules.every(NIGHTLY, name, tries=tries)
    async def hang() -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    await leaving.schedules.ready()
    async with Client(server.url) as staying:
        seen = []

        @staying.schedules.every(NIGHTLY, name, tries=tries)
        async def work(run: Any) -> None:
            seen.append((await staying.schedules.get(name)).runs[0].state)
            assert run.tries == 2

        await staying.schedules.ready()
        await staying.schedules.run(name)
        await begun.wait()
        await leaving.close(grace=0)
        assert cancelled.is_set()
        last = await ended(staying, name)
        assert [*seen, last.state] == states


@pytest.mark.medium
async def test_a_run_passes_over_a_dead_worker(server: CoordinatorProcess):
    """A worker whose session outlives it holds a run up only briefly, and uses no try."""
    async with Client(server.url) as client:
        call = client._connection.call
        await call(ScheduleSet("default", "dead", NIGHTLY))
        session = (await call(SessionOpen(600_000))).session
        await call(ScheduleJoin("default", "dead", session, "dead", confirms=True))

        @client.schedules.every(NIGHTLY, "dead")
        async def work() -> None: ...

        await client.schedules.ready()
        await client.schedules.run("dead")
        last = await ended(client, "dead")
        assert (last.state, last.tries) == (DONE, 1)


@pytest.mark.medium
async def test_closing_lets_a_run_finish(server: CoordinatorProcess):
    """A closing client takes no further run, and the one in progress can still write."""
    begun, may_end = asyncio.Event(), asyncio.Event()
    leaving = await Client(server.url).connect()

    @leaving.schedules.every("@daily", "finishes")
    async def work(run: Any) -> None:
        begun.set()
        await may_end.wait()
        await leaving.kv.put("finishes", "yes", guard=run)

    await leaving.schedules.ready()
    async with Client(server.url) as other:
        await other.schedules.run("finishes")
        await begun.wait()
        closing = asyncio.create_task(leaving.close())
        assert (await other.schedules.get("finishes")).runs[0].state == RUNNING
        may_end.set()
        await closing
        schedule = await other.schedules.get("finishes")
        assert (schedule.runs[0].state, schedule.ready) == (DONE, 0)


@pytest.mark.medium
async def test_a_run_fails_at_its_time_limit(server: CoordinatorProcess):
    """A function that hangs is cancelled, and the worker serves the next run."""
    async with Client(server.url) as client:

        @client.schedules.every(NIGHTLY, "hangs", time_limit=timedelta(milliseconds=10))
        async def work() -> None:
            await asyncio.Event().wait()

        await client.schedules.ready()
        for _ in range(2):
            await client.schedules.run("hangs")
            last = await ended(client, "hangs")
            assert (last.state, "time_limit" in last.text) == (FAILED, True)


@pytest.mark.medium
def test_a_thread_that_overruns_keeps_its_worker_busy(server: CoordinatorProcess):
    """The run has failed, but the worker queues again only when the thread has ended."""
    may_end, calls = threading.Event(), []
    with sync.Client(server.url) as client:

        @client.schedules.every(NIGHTLY, "overruns", time_limit=0.01)
        def work() -> None:
            calls.append(may_end.is_set())
            may_end.wait(30)

        client.schedules.ready()
        client.schedules.run("overruns")
        block_until("a failure", lambda: client.schedules.get("overruns").runs[0].state == FAILED)
        client.schedules.run("overruns")
        schedule = client.schedules.get("overruns")
        assert (schedule.runs[0].tries, schedule.ready) == (0, 0)
        may_end.set()
        block_until("the next run", lambda: len(calls) == 2)
        assert calls == [False, True]


@pytest.mark.medium
async def test_a_removed_schedule_cancels_its_run(server: CoordinatorProcess):
    """A function whose schedule is removed is cancelled, and its process defines the schedule
    again."""
    async with Client(server.url) as client:
        begun, cancelled = asyncio.Event(), asyncio.Event()

        @client.schedules.every(NIGHTLY, "removed")
        async def work(run: Any) -> None:
            begun.set()
            try:
                await asyncio.Event().wait()
            finally:
                assert run.lost.is_set()
                cancelled.set()

        await client.schedules.ready()
        await client.schedules.run("removed")
        await begun.wait()
        async with client.kv.watch(prefix=b"", system=True) as changes:
            await client.schedules.remove("removed")
            await cancelled.wait()
            while True:
                await anext(changes)
                try:
                    assert (await client.schedules.get("removed")).runs == []
                    break
                except NotFound:
                    continue


async def test_an_invalid_schedule_is_rejected(server: CoordinatorProcess):
    """An invalid argument is rejected by name: at once, or by `ready` if only the cluster can
    tell."""

    async def wrong() -> None: ...

    async with Client(server.url) as early:
        early.schedules.every("0 0 30 2 *", "wrong")(wrong)
        with pytest.raises(InvalidRequest, match="every: "):
            await early.schedules.ready()
        with pytest.raises(InvalidRequest, match="already has a function"):
            early.schedules.every(NIGHTLY, "wrong")(wrong)
        with pytest.raises(InvalidRequest, match="is not asynchronous"):
            early.schedules.every(NIGHTLY, "plain")(lambda_like)
    with pytest.raises(InvalidRequest, match="every: expected a cron expression"):
        early.schedules.every(0.5, "half")
    assert interval_of(timedelta(minutes=5)) == "300s"


def lambda_like() -> None: ...


@pytest.mark.medium
def test_an_ordinary_function_runs_in_a_thread(server: CoordinatorProcess):
    """With the sync client an ordinary function runs in a thread, and writes under its guard."""
    with sync.Client(server.url) as client:
        done = threading.Event()

        @client.schedules.every(NIGHTLY, "sync", keep=5)
        def work(run: sync.ScheduledRun) -> None:
            run.check()
            assert (run.name, run.tries, run.held) == ("sync", 1, True)
            client.kv.put("sync", f"{run.planned:%Y}", guard=run)
            done.set()

        client.schedules.ready()
        assert client.schedules.pause("sync").changed
        client.schedules.run("sync")
        assert done.wait(30)
        assert client.schedules.resume("sync").changed
        assert client.schedules.get("sync").keep == 5
        assert client.schedules.remove("sync").changed


def first_of_none() -> None:
    next(iter(()))


@pytest.mark.medium
@pytest.mark.parametrize(
    ("work", "state", "text"),
    [
        (first_of_none, FAILED, "StopIteration"),
        (lambda: sys.exit(3), FAILED, "SystemExit"),
        (sys.exit, DONE, ""),
    ],
)
def test_the_client_survives_any_exit_of_a_function(
    server: CoordinatorProcess, work: Callable[[], None], state: str, text: str
):
    """However a function in a thread exits, its run ends and the client keeps working."""
    name = f"ends-{state}-{text}"
    with sync.Client(server.url) as client:
        client.schedules.every(NIGHTLY, name)(work)
        client.schedules.ready()
        for _ in range(2):
            client.schedules.run(name)
            with client.kv.watch(prefix=b"", system=True) as changes:
                while not (last := client.schedules.get(name).runs[0]).ended_ms:
                    next(changes)
            assert last.state == state
            assert text in last.text


@pytest.mark.medium
async def test_a_function_that_cancels_itself_has_failed(server: CoordinatorProcess):
    """Its run does not count as lost, and the schedule is still served."""
    async with Client(server.url) as client:

        @client.schedules.every(NIGHTLY, "cancels")
        async def work() -> None:
            part = asyncio.ensure_future(asyncio.Event().wait())
            part.cancel()
            await part

        await client.schedules.ready()
        for _ in range(2):
            await client.schedules.run("cancels")
            assert (await ended(client, "cancels")).state == FAILED


async def test_ready_connects_the_client(server: CoordinatorProcess):
    client = Client(server.url)
    client.schedules.every(NIGHTLY, "unconnected")(lambda: asyncio.sleep(0))
    try:
        await client.schedules.ready()
        assert (await client.schedules.get("unconnected")).name == "unconnected"
    finally:
        await client.close()
    with pytest.raises(ClientClosed):
        await client.schedules.ready()


@pytest.mark.medium
@pytest.mark.skipif(not hasattr(os, "fork"), reason="no fork")
def test_a_child_serves_what_was_defined_before_the_fork(server: CoordinatorProcess):
    """Functions of a client that was not connected yet are served by the child that connects it."""
    client = sync.Client(server.url)
    client.schedules.every(NIGHTLY, "forked")(first_of_none)
    child = os.fork()
    if not child:
        status = 1
        try:
            client.connect()
            client.schedules.ready()
            status = 0 if client.schedules.get("forked").ready else 2
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


@pytest.mark.medium
async def test_an_offer_that_lapses_is_not_reported_as_a_lost_run(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    """The first worker never confirms; it queues again without a warning."""
    confirm, offers = ScheduledRun._confirm, []

    async def confirm_all_but_the_first(run: ScheduledRun) -> Any:
        offers.append(run)
        if len(offers) == 1:
            await asyncio.Event().wait()
        return await confirm(run)

    async def work() -> None: ...

    async def have_both_joined() -> bool:
        return (await second.schedules.get("lapses")).ready == 2

    monkeypatch.setattr(ScheduledRun, "_confirm", confirm_all_but_the_first)
    async with Client(server.url) as first, Client(server.url) as second:
        for client in (first, second):
            client.schedules.every(NIGHTLY, "lapses")(work)
            await client.schedules.ready()
        await second.schedules.run("lapses")
        assert (await ended(second, "lapses")).state == DONE
        await poll(have_both_joined)
    assert "not confirmed" in offers[0].reason_lost
    assert [text for text in caplog.messages if "was lost" in text or "was revoked" in text] == []


@pytest.mark.medium
async def test_a_distant_worker_asks_for_time_to_confirm(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch
):
    """It measures the round trip when it defines the schedule, and again each time it joins."""
    clock, asked = iter([0.0, 1.0, 10.0, 12.0]), []
    make_acquire = ScheduledRun._make_acquire

    def record(run: ScheduledRun, session: int, timeout_ms: int | None) -> ScheduleJoin:
        join = make_acquire(run, session, timeout_ms)
        asked.append(join.offer_ms)
        return join

    monkeypatch.setattr("coordinator_sdk.schedules.now", lambda: next(clock, 20.0))
    monkeypatch.setattr(ScheduledRun, "_make_acquire", record)
    async with Client(server.url) as client:

        @client.schedules.every(NIGHTLY, "distant")
        async def work() -> None: ...

        await client.schedules.ready()
        await client.schedules.run("distant")
        await until(lambda: len(asked) == 2)
    assert asked == [2000, 4000]
