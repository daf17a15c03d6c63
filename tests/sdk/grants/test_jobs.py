"""Jobs that run once: the runner, the waiters, and failures."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest

from coordinator_sdk import (
    AcquireTimeout,
    Client,
    GuardFailed,
    InvalidRequest,
    JobFailed,
    JobLost,
    NoSpace,
    Run,
    WouldDeadlock,
    sync,
)
from coordinator_sdk.jobs._run_followers import STREAMS_MAX
from coordinator_sdk.protocol.jobs import JobInfo
from coordinator_sdk.testing import CoordinatorProcess, running


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    """Run a coordinator."""
    with running() as process:
        yield process


@pytest.fixture
async def replicas(
    member: CoordinatorProcess, request: pytest.FixtureRequest
) -> AsyncIterator[list[Client]]:
    """Connect three processes of a service, in a namespace of the test's own."""
    clients = [Client(member.url, namespace=request.node.name[:200]) for _ in range(3)]
    async with clients[0], clients[1], clients[2]:
        yield clients


async def until_job(
    client: Client, condition: Callable[[JobInfo], bool], name: str = "job"
) -> JobInfo:
    """Wait until a job reaches a state."""
    while True:
        for job in await client.jobs.list(name):
            if condition(job):
                return job
        await asyncio.sleep(0)


async def until_following(*clients: Client) -> None:
    """Wait until the clients that asked for a job follow its runner."""
    while not all(client._connection.protocol_state.has_streams() for client in clients):  # noqa: ASYNC110
        await asyncio.sleep(0)


async def test_one_caller_runs_the_job_and_all_get_the_outcome(replicas: list[Client]) -> None:
    """Of three concurrent callers one does the work; all get its result, and so do later
    callers."""
    calls: list[int] = []

    async def migrate() -> Any:
        calls.append(1)
        await asyncio.sleep(0.05)
        return {"tables": (1, 2)}

    outcomes = await asyncio.gather(*(each.jobs.once("job", migrate) for each in replicas))
    outcomes.append(await replicas[0].jobs.once("job", migrate))
    assert outcomes == [{"tables": [1, 2]}] * 4
    assert len(calls) == 1


async def test_a_failure_reaches_all_callers_and_the_job_runs_again(replicas: list[Client]) -> None:
    """The runner gets the exception, the waiters its text; the next call runs the job again."""
    first, second, third = replicas
    is_waited_for, tries = asyncio.Event(), []

    async def migrate() -> str:
        tries.append(1)
        if len(tries) == 1:
            await is_waited_for.wait()
            raise ValueError("no such\x00 table")
        return "done"

    working = asyncio.ensure_future(first.jobs.once("job", migrate))
    await until_job(second, lambda job: job.state == "running")
    waiting = [asyncio.ensure_future(each.jobs.once("job", migrate)) for each in (second, third)]
    await until_following(second, third)
    is_waited_for.set()
    with pytest.raises(ValueError, match="no such"):
        await working
    for wait in waiting:
        with pytest.raises(JobFailed, match=r"ValueError: no such\? table; the next call"):
            await wait
    assert await third.jobs.once("job", migrate) == "done"
    assert len(tries) == 2


@pytest.mark.parametrize("end", ["cancelled", "closed", "killed"])
async def test_a_waiter_takes_over_an_abandoned_job(replicas: list[Client], end: str) -> None:
    """A waiter takes over when the work is cancelled, its client closed or its session ended."""
    first, second, third = replicas
    workers: list[str] = []
    is_cancelled = asyncio.Event()

    async def work(name: str) -> str:
        workers.append(name)
        if name == "first":
            try:
                await asyncio.Event().wait()
            finally:
                is_cancelled.set()
        return name

    def once(client: Client, name: str) -> asyncio.Task[Any]:
        return asyncio.create_task(client.jobs.once("job", functools.partial(work, name)))

    working = once(first, "first")
    job = await until_job(second, lambda job: job.state == "running")
    waiting = [once(second, "second"), once(third, "third")]
    await until_following(second, third)
    assert job.runner is not None
    if end == "cancelled":
        working.cancel()
        with pytest.raises(asyncio.CancelledError):
            await working
    elif end == "closed":
        await first.close(grace=0)
        with pytest.raises(JobLost):
            await working
    else:
        async with third.sessions.open():
            from coordinator_sdk.protocol.sessions import SessionClose

            await third._connection.call(SessionClose(job.runner.session))
        with pytest.raises(JobLost):
            await working
    assert is_cancelled.is_set()
    outcomes = await asyncio.gather(*waiting)
    assert outcomes == [workers[1]] * 2
    assert len(workers) == 2


async def test_a_waiter_times_out_and_the_job_continues(replicas: list[Client]) -> None:
    """A waiter that times out learns who runs the job, and the job continues."""
    first, second, _ = replicas
    is_over = asyncio.Event()

    async def work() -> None:
        await is_over.wait()

    working = asyncio.create_task(first.jobs.once("job", work))
    await until_job(second, lambda job: job.state == "running")
    for timeout in (0, 0.05):
        with pytest.raises(AcquireTimeout, match="it is still running on"):
            await second.jobs.once("job", work, timeout=timeout)
    is_over.set()
    assert await working is None
    assert await second.jobs.once("job", work, timeout=0) is None


async def test_a_run_guards_writes(replicas: list[Client]) -> None:
    """A function that needs an argument gets the run, whose guard passes until it has ended."""
    client, runs = replicas[0], []

    async def work(run: Run) -> int:
        runs.append(run)
        run.check()
        await client.kv.put("guarded", "1", guard=run)
        return run.token

    token = await client.jobs.once("job", work)
    assert runs[0].token == 0, "it has ended"
    job = await client.jobs.get("job")
    assert job.last is not None
    assert job.last.token == token
    assert job.last.work.endswith("test_a_run_guards_writes.<locals>.work")


async def test_a_late_write_is_refused(replicas: list[Client]) -> None:
    """Writes guarded by a run that has ended are refused."""
    client, guards = replicas[0], []

    async def work(run: Run) -> None:
        guards.append(run.guard())

    await client.jobs.once("job", work)
    with pytest.raises(GuardFailed):
        await client.kv.put("guarded", "1", guard=guards[0])


async def test_a_job_runs_again_after_its_outcome_is_removed(replicas: list[Client]) -> None:
    """An outcome stays until somebody removes it."""
    numbers = iter(range(9))

    async def work() -> int:
        return next(numbers)

    client = replicas[0]
    assert [await client.jobs.once("job", work) for _ in range(2)] == [0, 0]
    await client.jobs.forget("job")
    assert await replicas[1].jobs.once("job", work) == 1


async def test_a_job_does_not_wait_for_itself(replicas: list[Client]) -> None:
    """Work that asks for its own job gets an error instead of waiting forever."""
    client = replicas[0]

    async def work() -> None:
        await client.jobs.once("job", work)

    with pytest.raises(WouldDeadlock, match="would wait for itself"):
        await client.jobs.once("job", work)


def plain() -> None:
    """Do nothing, as an ordinary function."""


async def proper(run: Run) -> None:
    """Do nothing, as an asynchronous function."""


async def two(first: int, second: int) -> None:
    """Need more than a run."""


@pytest.mark.parametrize(
    ("work", "advice"),
    [
        (plain, r"define it with `async def`, or pass `lambda: asyncio.to_thread\(plain\)`"),
        (lambda: plain(), r"must return a coroutine, such as `asyncio.to_thread\(function\)`"),
        (two, "bind its other arguments with `functools.partial`"),
        ("migrate", "expected a function, got 'migrate'"),
    ],
)
async def test_an_unsuitable_function_is_rejected(
    replicas: list[Client], work: Any, advice: str
) -> None:
    """An unsuitable function is refused, with advice on what to do instead."""
    with pytest.raises(InvalidRequest, match=advice):
        await replicas[0].jobs.once("job", work)


async def test_a_coroutine_in_place_of_a_function_is_rejected(replicas: list[Client]) -> None:
    """Passing a coroutine instead of its function is reported, and leaves no unawaited
    coroutine."""
    with pytest.raises(InvalidRequest, match="pass the function itself, without parentheses"):
        await replicas[0].jobs.once("job", two(1, 2))  # type: ignore[arg-type]


async def test_two_functions_do_not_share_a_name(replicas: list[Client]) -> None:
    """A second function under the name of a job is refused, as it would never run."""
    client = replicas[0]
    await client.jobs.once("job", proper)

    async def another() -> None:
        """Do something else."""

    with pytest.raises(
        InvalidRequest, match=r"runs .*proper in this program.* a different job name"
    ):
        await client.jobs.once("job", another)


@pytest.mark.parametrize("outcome", [{1, 2}, b"bytes", float("nan"), "x" * 65_536])
async def test_an_unstorable_outcome_fails_the_job(replicas: list[Client], outcome: object) -> None:
    """A job whose result can't be stored fails for all, and the error says what can be returned."""

    async def work() -> object:
        return outcome

    with pytest.raises(JobFailed, match="has run, but its outcome cannot be stored: .*Return None"):
        await replicas[0].jobs.once("job", work)
    job = await replicas[1].jobs.get("job")
    assert job.last is not None
    assert (job.state, job.last.error[:7]) == ("failed", "its out")


@pytest.mark.medium
async def test_a_finished_jobs_outcome_is_readable_with_a_full_quota() -> None:
    """With a full quota no job begins, but a replica that starts gets the outcome of one that is
    done."""

    async def work() -> int:
        return 7

    has_started, may_end = asyncio.Event(), asyncio.Event()

    async def wait() -> int:
        has_started.set()
        await may_end.wait()
        return 8

    with running(options=["--quota-backend-bytes", str(2 << 20)]) as full:
        async with Client(full.url) as client:
            await client.jobs.once("done", work)
            running_job = asyncio.ensure_future(client.jobs.once("running", wait))
            await has_started.wait()
            with contextlib.suppress(NoSpace):
                for number in itertools.count():
                    await client.kv.put(f"full/{number}", b"v" * 65_536)
            assert await client.jobs.once("done", work) == 7
            with pytest.raises(NoSpace):
                await client.jobs.once("new", work)
            with pytest.raises(AcquireTimeout):  # It would wait: that needs no space.
                await client.jobs.once("running", wait, timeout=0)
            may_end.set()
            assert await client.jobs.once("running", wait) == await running_job == 8


@pytest.mark.medium
async def test_running_jobs_leave_streams_for_watches() -> None:
    """However many they are."""
    count = 2 * STREAMS_MAX
    all_started = asyncio.Barrier(count + 1)

    async def work() -> None:
        await all_started.wait()
        await asyncio.Event().wait()

    with running(options=["--max-streams-per-connection", str(STREAMS_MAX + 1)]) as process:
        async with Client(process.url) as client:
            jobs = [asyncio.ensure_future(client.jobs.once(str(n), work)) for n in range(count)]
            await all_started.wait()
            async with client.kv.watch("key"):
                for job in jobs:
                    job.cancel()
                await asyncio.wait(jobs)


def test_threads_share_a_job(member: CoordinatorProcess) -> None:
    """Threads share a job too: one works, in its own thread, and all get the outcome."""
    workers: list[str] = []
    runs: list[sync.Run] = []

    def work(run: sync.Run) -> int:
        runs.append(run)
        workers.append(threading.current_thread().name)
        run.check()
        client.kv.put("guarded", "1", guard=run)
        return run.token

    outcomes: list[int] = []
    with sync.Client(member.url, namespace="sync") as client:

        def ask() -> None:
            outcomes.append(client.jobs.once("job", work))

        threads = [threading.Thread(target=ask, name=f"asker-{number}") for number in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(set(outcomes)) == 1
        assert len(outcomes) == 3
        assert len(workers) == 1
        assert workers[0].startswith("asker")
        with pytest.raises(JobLost, match="it has ended"):
            runs[0].check()
        with pytest.raises(InvalidRequest, match="is asynchronous: use `coordinator_sdk.Client`"):
            client.jobs.once("other", proper)
        with pytest.raises(InvalidRequest, match="is asynchronous: use `coordinator_sdk.Client`"):
            client.jobs.once("other", lambda run: proper(run))


def test_an_interrupted_program_gives_its_job_up(member: CoordinatorProcess) -> None:
    """After an exception from a signal handler another caller runs the job; after any other
    exception it has failed."""

    def interrupted() -> None:
        raise KeyboardInterrupt

    def broken() -> None:
        raise ValueError("no")

    with sync.Client(member.url, namespace="interrupted") as client:
        with pytest.raises(KeyboardInterrupt):
            client.jobs.once("given up", interrupted)
        with pytest.raises(ValueError, match="no"):
            client.jobs.once("broken", broken)
        with sync.Client(member.url, namespace="interrupted") as other:
            assert other.jobs.once("given up", lambda: 7) == 7
            assert other.jobs.get("broken").state == "failed"
