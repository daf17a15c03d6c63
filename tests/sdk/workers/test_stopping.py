"""Request servers and jobs finish what they have begun, keep their slots, and obey time limits."""

from __future__ import annotations

import asyncio
import gc
import logging
import signal
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from datetime import timedelta
from functools import partial
from typing import Any, cast

import pytest

from coordinator_sdk import (
    AcquireTimeout,
    AnswerFailed,
    Client,
    ClientClosed,
    JobLost,
    NotServed,
    Question,
    sync,
)
from coordinator_sdk._parts.part import UNSTARTED
from coordinator_sdk._workers.worker import TURN_SECONDS, Worker
from coordinator_sdk.testing import CoordinatorProcess, free_port
from coordinator_sdk.web import coordinated
from tests.support.waiting import block_until, poll, until

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]

NEVER = 3600.0
"""A grace period that makes a test time out if anything waits for it."""
NewClient = Callable[..., Client]


@pytest.fixture
def new_client(member: CoordinatorProcess, namespace: str) -> NewClient:
    return partial(Client, member.url, namespace=namespace, grace=NEVER)


@pytest.fixture
async def caller(new_client: NewClient) -> AsyncIterator[Client]:
    async with new_client() as client:
        yield client


def ask(caller: Client) -> asyncio.Future[Any]:
    return asyncio.ensure_future(caller.topics.request("work", timeout=NEVER))


@pytest.mark.parametrize("closed", ["server", "client"])
async def test_closing_answers_what_is_begun(
    new_client: NewClient, caller: Client, closed: str
) -> None:
    """The handler finishes and can use its client; an unread request is returned."""
    begun, may_end = asyncio.Event(), asyncio.Event()

    async def answer(question: Question) -> str:
        begun.set()
        await may_end.wait()
        async with client.locks.lock("late", ttl=7):  # Its TTL needs a new session.
            await client.topics.publish("late", "x")
        return "done"

    async with new_client() as client:
        questions = await client.topics.serve("work").open()
        serving = asyncio.ensure_future(questions.handle(answer))
        first = ask(caller)
        await begun.wait()
        second = ask(caller)
        await until(lambda: questions._stream.items)
        closing = asyncio.ensure_future(questions.close() if closed == "server" else client.close())
        with pytest.raises(NotServed):
            await second
        assert not closing.done()
        may_end.set()
        assert (await first).payload == b"done"
        await closing
        [ended] = await asyncio.gather(serving, return_exceptions=True)
        assert ended is None if closed == "server" else isinstance(ended, ClientClosed)


async def test_a_request_in_transit_goes_to_another_server(
    new_client: NewClient, caller: Client
) -> None:
    """The member has chosen a server that closes before the request arrives."""
    async with new_client() as other:
        closing = await caller.topics.serve("work").open()
        staying = await other.topics.serve("work").open()
        asking = ask(caller)
        await asyncio.sleep(0)  # The request is now queued, ahead of everything that close sends.
        await closing.close()
        reading = asyncio.ensure_future(anext(staying))
        await asyncio.wait([asking, reading], return_when=asyncio.FIRST_COMPLETED)
        assert not asking.done(), asking.exception()
        await reading.result().reply("done")
        assert (await asking).payload == b"done"


async def test_a_cancellation_within_a_handler_fails_only_its_request(caller: Client) -> None:
    async def answer(question: Question) -> str:
        if not question.payload:
            cancelled = asyncio.get_running_loop().create_future()
            cancelled.cancel()
            await cancelled
        return "done"

    async with caller.topics.serve("work") as questions:
        serving = asyncio.ensure_future(questions.handle(answer))
        with pytest.raises(AnswerFailed, match="canceled"):
            await ask(caller)
        assert (await caller.topics.request("work", "next", timeout=NEVER)).payload == b"done"
    await serving


@pytest.mark.parametrize("end", ["grace", "cancelled"])
async def test_a_hung_handler_is_cancelled(new_client: NewClient, caller: Client, end: str) -> None:
    """That happens after the grace period, or at once if the client's block is cancelled."""
    begun = asyncio.Event()

    async def hang(question: Question) -> None:
        begun.set()
        await asyncio.Event().wait()

    async def hold() -> None:
        async with client:
            await asyncio.Event().wait()

    client = await new_client().connect()
    holding = asyncio.ensure_future(hold())
    serving = asyncio.ensure_future((await client.topics.serve("work").open()).handle(hang))
    asking = ask(caller)
    await begun.wait()
    if end == "grace":
        await client.close(grace=timedelta(milliseconds=1))
    holding.cancel()
    ended = await asyncio.gather(holding, serving, asking, return_exceptions=True)
    assert [type(each) for each in ended[:2]] == [asyncio.CancelledError, ClientClosed]
    assert client.closed


async def test_handlers_that_close_wait_for_neither_themselves_nor_each_other(
    new_client: NewClient, caller: Client
) -> None:
    """This includes a task that a handler has started; both can still answer."""
    both = asyncio.Barrier(2)

    async def answer(question: Question) -> str:
        await both.wait()
        await asyncio.create_task(questions.close())
        return "done"

    async with new_client() as client, client.topics.serve("work") as questions:
        asked = asyncio.gather(ask(caller), ask(caller))
        await questions.handle(answer, workers=2)
        assert [each.payload for each in await asked] == [b"done"] * 2


@pytest.mark.parametrize("form", ["handle", "loop", "job"])
async def test_a_thread_that_closes_its_client_does_not_wait_for_itself(
    member: CoordinatorProcess, namespace: str, caller: Client, form: str
) -> None:
    client = sync.Client(member.url, namespace=namespace, grace=NEVER)
    closed = threading.Event()

    def close(*_: object) -> None:
        client.close()
        closed.set()

    def work() -> None:
        if form == "job":
            client.jobs.once("job", close)
        elif form == "handle":
            questions.handle(close)
        else:
            with next(questions):
                close()

    questions = client.topics.serve("work").open()
    await asyncio.gather(asyncio.to_thread(work), ask(caller), return_exceptions=True)
    await asyncio.to_thread(closed.wait)


@pytest.mark.parametrize("status", [0, 2])
async def test_an_exit_in_one_thread_stops_the_request_server(
    member: CoordinatorProcess, namespace: str, caller: Client, status: int
) -> None:
    """The server does not continue with fewer threads, and a failure's status is not lost."""

    def serve() -> object:
        try:
            questions.handle(lambda _: sys.exit(status), workers=3)
        except SystemExit as exited:
            return exited.code
        return None

    with sync.Client(member.url, namespace=namespace, grace=NEVER) as client:
        questions = client.topics.serve("work").open()
        serving = asyncio.ensure_future(asyncio.to_thread(serve))
        with pytest.raises(AnswerFailed):
            await ask(caller)
        assert await serving == (status or None)


@pytest.mark.medium
async def test_a_thread_that_overruns_keeps_its_slot(
    member: CoordinatorProcess, namespace: str, caller: Client
) -> None:
    """Its request fails at the time limit, but the next one starts only after the thread's end."""
    calls: list[str] = []
    may_end = threading.Event()

    def answer(question: sync.Question) -> None:
        calls.append("begun")
        may_end.wait()
        calls.append("ended")

    with sync.Client(member.url, namespace=namespace) as client:
        questions = client.topics.serve("work").open()
        serving = asyncio.ensure_future(
            asyncio.to_thread(questions.handle, answer, time_limit=0.05)
        )
        with pytest.raises(AnswerFailed, match=r"time_limit=0\.05"):
            await ask(caller)
        second = ask(caller)
        inner = cast(Any, questions)._inner
        await until(lambda: inner._stream.items, interval=0.001)
        await caller.kv.get("a round trip")
        may_end.set()
        await asyncio.gather(second, return_exceptions=True)
        await asyncio.to_thread(questions.close)
        await serving
    assert calls == ["begun", "ended"] * 2


@pytest.mark.medium
async def test_steps_that_never_await_let_the_loop_turn(caller: Client) -> None:
    """However many slots there are, the loop turns after every slow item."""
    worker, order = Worker(caller._connection), list[str]()

    async def step() -> None:
        if len(order) > 40:
            raise StopAsyncIteration
        order.append("item")
        time.sleep(2 * TURN_SECONDS)  # noqa: ASYNC251 - stands for a computation
        asyncio.get_running_loop().call_soon(order.append, "turn")

    await worker.serve(step, 3)
    assert order[-10:].count("turn") >= 4
    assert "item" * 3 not in "".join(order[10:])


async def test_a_job_finishes_when_its_lifespan_ends(new_client: NewClient, caller: Client) -> None:
    """The lifespan's grace period replaces that of its client."""
    begun = asyncio.Event()

    async def work() -> int:
        begun.set()
        await until(lambda: client._connection.workers.is_stopping)
        await client.kv.get("a round trip")
        return 7

    make = partial(new_client, grace=0)
    app = coordinated(service="app", port=free_port(), client=make, grace=NEVER)
    async with app():
        client = app.client
        working = asyncio.ensure_future(client.jobs.once("job", work))
        await begun.wait()
    assert await working == 7
    assert (await caller.jobs.get("job")).state == "done"


async def test_a_job_re_enters_the_lock_of_its_caller(caller: Client) -> None:
    lock = caller.locks.lock("outer", reentrant=True)

    async def work() -> int:
        async with lock:
            return 7

    async with lock:
        assert await caller.jobs.once("job", work) == 7


async def test_a_job_fails_at_its_time_limit(caller: Client) -> None:
    async def hang() -> None:
        await asyncio.Event().wait()

    with pytest.raises(TimeoutError, match="time_limit"):
        await caller.jobs.once("job", hang, time_limit=0.01)
    assert (await caller.jobs.get("job")).state == "failed"


def test_a_job_in_a_thread_fails_at_its_time_limit(
    member: CoordinatorProcess, namespace: str
) -> None:
    """Other callers learn that while the thread still runs."""

    def overrun(run: sync.Run) -> None:
        block_until("the failure", lambda: client.jobs.get("job").state == "failed")
        with pytest.raises(JobLost):
            run.check()

    with sync.Client(member.url, namespace=namespace) as client:
        with pytest.raises(TimeoutError, match="time_limit"):
            client.jobs.once("job", overrun, time_limit=0.01)
        assert client.jobs.get("job").state == "failed"


@pytest.mark.medium
async def test_a_job_runs_again_once_its_outcome_has_expired(caller: Client) -> None:
    runs: list[None] = []

    async def work() -> int:
        runs.append(None)
        return len(runs)

    async def has_run_again() -> bool:
        return bool(await caller.jobs.once("job", work) == 2)

    assert await caller.jobs.once("job", work, expire_after=timedelta(milliseconds=50)) == 1
    await poll(has_run_again)


async def test_sigterm_is_handled_only_while_there_are_workers(caller: Client) -> None:
    before = signal.getsignal(signal.SIGTERM)
    async with caller.locks.lock("no worker"):
        assert signal.getsignal(signal.SIGTERM) == before
    async with caller.topics.serve("work"):
        assert signal.getsignal(signal.SIGTERM) != before
    assert signal.getsignal(signal.SIGTERM) == before


@pytest.mark.slow
def test_a_client_with_a_handler_that_never_connects_warns(
    member: CoordinatorProcess, caplog: pytest.LogCaptureFixture
) -> None:
    client = sync.Client(member.url)
    client.topics.handler("work", group="work")(print)
    block_until("the warning", lambda: UNSTARTED in caplog.text)
    client.close()


@pytest.mark.slow
async def test_a_cancelled_close_leaves_no_failed_task(
    new_client: NewClient, caller: Client, caplog: pytest.LogCaptureFixture
) -> None:
    """The requests that end its sessions fail with the connection, and nobody awaits them."""
    client = await new_client().connect()
    session = await client.sessions.open()
    closing = asyncio.ensure_future(client.close())
    await until(lambda: not session.alive)
    closing.cancel()
    await asyncio.wait([closing])
    del closing
    await caller.kv.get("a round trip")
    gc.collect()
    assert "never retrieved" not in caplog.text


@pytest.mark.parametrize("error", [ValueError, asyncio.CancelledError])
@pytest.mark.slow
async def test_leaving_by_an_exception_leaves_no_failed_task(
    new_client: NewClient, caller: Client, caplog: pytest.LogCaptureFixture, error: type[Exception]
) -> None:
    """Whatever is still open, asyncio has no unretrieved exception to report."""

    async def idle(*_: object) -> None:
        pass

    async def program() -> None:
        async with new_client() as client:
            client.topics.handler("a", group="a")(idle)
            client.schedules.every("1h", "hourly")(idle)
            await client.topics.publish("b", "x")
            left_open = AsyncExitStack()
            consumer = await left_open.enter_async_context(client.topics.consume("b", group="b"))
            await anext(consumer)
            for each in (
                client.topics.serve("c"),
                client.topics.listen("c"),
                client.topics.subscribe("c"),
                client.kv.watch("c"),
                client.services.watch("c"),
                client.elections.observe("c"),
                client.cache("c"),
                client.config.follow("c", dict, defaults=True),
                client.sessions.open(),
                client.leases.grant(60),
                client.services.register("c", address="127.0.0.1", port=1),
                client.limits.rate("c", 100).take(),
            ):
                await left_open.enter_async_context(each)
            await client.locks.lock("c").acquire()
            await client.elections.lead("c").campaign()
            await anext(client.groups.share("d", 2))
            client.topics.handler("late", group="late")(idle)
            client.schedules.every("1h", "late")(idle)
            await asyncio.sleep(0)  # Both are in the middle of their first request.
            raise error

    [ended] = await asyncio.gather(program(), return_exceptions=True)
    assert type(ended) is error
    del ended
    await caller.kv.get("a round trip")
    gc.collect()
    assert [each.getMessage() for each in caplog.records if each.levelno >= logging.ERROR] == []


@pytest.mark.parametrize("moment", ["before", "during"])
async def test_a_closing_client_starts_only_the_jobs_of_its_handlers(
    new_client: NewClient, caller: Client, moment: str
) -> None:
    """Another call leaves the job to other processes, even if it was made just before the stop."""
    begun, may_end, runs = asyncio.Event(), asyncio.Event(), list[object]()

    async def work() -> str:
        runs.append(None)
        return "done"

    async def outer() -> Any:
        begun.set()
        await may_end.wait()
        return await client.jobs.once("inner", work)

    async with new_client() as client:
        running = asyncio.ensure_future(client.jobs.once("outer", outer))
        await begun.wait()
        calls = [client.jobs.once("new", work), client.close()]
        tasks = list(map(asyncio.ensure_future, calls if moment == "before" else calls[::-1]))
        await until(lambda: client._connection.workers.is_stopping)
        with pytest.raises(AcquireTimeout, match="stopping"):
            await client.jobs.once("impatient", work, timeout=0)
        await client.kv.put("a round trip", "")
        assert await caller.jobs.once("new", partial(asyncio.sleep, 0, "other")) == "other"
        may_end.set()
        assert await running == "done"
        results = await asyncio.gather(*tasks, return_exceptions=True)
    assert {type(result) for result in results} == {type(None), ClientClosed}
    assert len(runs) == 1


@pytest.mark.medium
async def test_a_job_starts_after_a_stop_that_the_client_outlives(caller: Client) -> None:
    """A web application still serves requests then, and shutdown hooks run."""
    await caller._connection.workers.drain()
    assert await caller.jobs.once("job", partial(asyncio.sleep, 0, 7)) == 7
