"""A grant is kept while a step may run under it, and everything else is released at once."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import anyio.to_thread
import pytest

from coordinator_sdk import Client, ClientClosed, NotFound, NotHeld, sync
from coordinator_sdk._connection.process import innermost_frames
from coordinator_sdk._grants import thread_calls
from coordinator_sdk._grants.thread_calls import _thread_call_in
from coordinator_sdk.testing import running
from coordinator_sdk.web import coordinated
from tests.sdk.holding.candidates import Candidate
from tests.sdk.holding.stepping import TTL
from tests.support.steps import steps_of
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.medium, pytest.mark.process]

PROGRAM = Path(__file__).with_name("stepping.py")


@pytest.fixture(scope="module")
def judge() -> Iterator[sync.Client]:
    with running() as member, sync.Client(member.url) as client:
        yield client


@pytest.fixture
def name() -> str:
    return f"n{os.urandom(8).hex()}"


@contextlib.contextmanager
def signaled(judge: sync.Client, name: str, way: str, number: int) -> Iterator[Any]:
    command = [sys.executable, str(PROGRAM), str(judge.endpoint), name, way]
    with Candidate(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        try:
            program.wait_for("step")
            program.send_signal(number)
            yield program
        finally:
            program.kill()


def holder(judge: sync.Client, kind: str, name: str) -> object:
    field = {"locks": "holder", "elections": "leader", "jobs": "runner"}[kind]
    try:
        return getattr(getattr(judge, kind).get(name), field)
    except NotFound:
        return None


@pytest.mark.parametrize(
    ("way", "number", "kind"),
    [
        ("inner", signal.SIGTERM, "locks"),
        ("own_handler", signal.SIGTERM, "elections"),
        ("web", signal.SIGTERM, "elections"),
        ("unclosed", signal.SIGINT, "locks"),
    ],
)
def test_a_step_keeps_its_grant(
    judge: sync.Client, name: str, way: str, number: int, kind: str
) -> None:
    with signaled(judge, name, way, number) as program:
        program.wait_for("left")
        assert holder(judge, kind, name)
        if way not in ("web", "unclosed"):  # Their clients have ended, so their sessions expire.
            program.stdin.close()
            block_until("the release", lambda: not holder(judge, kind, name))


@pytest.mark.parametrize(
    ("way", "number", "kind"),
    [
        ("idle_thread", signal.SIGINT, "locks"),
        ("timer", signal.SIGTERM, "elections"),
        ("exiting_handler", signal.SIGTERM, "locks"),
    ],
)
def test_a_program_releases_as_it_ends(
    judge: sync.Client, name: str, way: str, number: int, kind: str
) -> None:
    with signaled(judge, name, way, number):
        block_until("the release", lambda: not holder(judge, kind, name))


async def test_a_block_in_the_cleanup_releases_beside_an_unrelated_step(judge, name):
    has_begun, may_end = threading.Event(), threading.Event()

    async def clean_up():
        try:
            await asyncio.Event().wait()
        finally:
            async with client.locks.lock(name, ttl=TTL):
                pass

    async with Client(str(judge.endpoint)) as client:
        task = asyncio.create_task(clean_up())
        step = asyncio.create_task(asyncio.to_thread(lambda: (has_begun.set(), may_end.wait())))
        try:
            await asyncio.to_thread(has_begun.wait)
            task.cancel()
            await asyncio.wait([task])
            async with client.locks.lock(name, ttl=TTL, timeout=0):
                assert not step.done()
        finally:
            may_end.set()
            await step


async def test_closing_keeps_a_lock_that_another_task_has_entered(judge, name):
    has_begun, may_end = threading.Event(), threading.Event()

    async def hold():
        async with contextlib.AsyncExitStack() as stack:
            await asyncio.gather(stack.enter_async_context(client.locks.lock(name, ttl=TTL)))
            await asyncio.to_thread(lambda: (has_begun.set(), may_end.wait(PATIENCE_SECONDS)))

    client = Client(str(judge.endpoint))
    task = asyncio.create_task(hold())
    await asyncio.to_thread(has_begun.wait)
    closing = asyncio.create_task(client.close())
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task, closing])
    assert holder(judge, "locks", name)
    may_end.set()


@pytest.mark.parametrize("swallowed", [(), (asyncio.CancelledError,)])
async def test_closing_keeps_the_lock_of_a_step_and_tells_the_step(
    judge: sync.Client, name: str, swallowed
) -> None:
    has_begun, may_end = threading.Event(), threading.Event()

    def step() -> None:
        has_begun.set()
        may_end.wait(PATIENCE_SECONDS)

    async def hold() -> None:
        async with lock:
            with contextlib.suppress(*swallowed):
                await asyncio.to_thread(step)

    client = Client(str(judge.endpoint))
    lock = client.locks.lock(name, ttl=TTL)
    task = asyncio.create_task(hold())
    await asyncio.to_thread(has_begun.wait)
    closing = asyncio.create_task(client.close())
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task, closing])
    assert holder(judge, "locks", name)
    with pytest.raises(NotHeld):
        lock.check()
    may_end.set()


class Step:
    """A blocking call that lasts until the test ends it."""

    def __init__(self) -> None:
        self.has_begun, self.may_end = threading.Event(), threading.Event()

    def __call__(self) -> None:
        self.has_begun.set()
        self.may_end.wait(PATIENCE_SECONDS)

    async def in_pool(self, pool: str) -> None:
        if pool == "executor":
            await asyncio.get_running_loop().run_in_executor(None, self)
        elif pool == "anyio":
            await anyio.to_thread.run_sync(self, abandon_on_cancel=True)
        elif pool == "shielded":
            await asyncio.shield(asyncio.to_thread(self))
        else:
            await asyncio.to_thread(self)

    async def begun(self) -> None:
        assert await asyncio.to_thread(self.has_begun.wait, PATIENCE_SECONDS)

    async def abandon(self, pool: str) -> None:
        task = asyncio.create_task(self.in_pool(pool))
        await self.begun()
        task.cancel()
        await asyncio.wait([task])

    async def fail_beside(self) -> None:
        await self.begun()
        raise ValueError


@pytest.fixture
async def step() -> AsyncIterator[Step]:
    yield (step := Step())
    step.may_end.set()


@pytest.mark.parametrize("pool", ["to_thread", "executor", "anyio", "shielded"])
@pytest.mark.parametrize("way", ["block", "release", "timeout", "term", "job", "failed job"])
async def test_a_program_that_stops_waiting_for_a_step_keeps_its_grant(
    judge: sync.Client, name: str, step: Step, way: str, pool: str
) -> None:
    limit = asyncio.timeout(None)

    async def work(_: object = None) -> None:
        async with limit:
            await step.in_pool(pool)

    async def hold() -> None:
        lock = client.locks.lock(name, ttl=TTL)
        if kind == "elections":
            await client.elections.run(name, work, ttl=TTL)
        elif kind == "jobs":
            await client.jobs.once(name, work, ttl=TTL)
        elif way == "release":
            await lock.acquire()
            try:
                await work()
            finally:
                await lock.release()
        else:
            async with lock:
                await work()

    kind = {"term": "elections", "job": "jobs", "failed job": "jobs"}.get(way, "locks")
    async with Client(str(judge.endpoint)) as client:
        task = asyncio.create_task(hold())
        await step.begun()
        if times_out := way in ("timeout", "failed job"):
            limit.reschedule(0)
        else:
            task.cancel()
        with pytest.raises(TimeoutError if times_out else asyncio.CancelledError):
            await task
        await client.kv.put(name, "")  # The cluster has seen any release by now.
        assert holder(judge, kind, name)
        step.may_end.set()
        await asyncio.to_thread(block_until, "the release", lambda: not holder(judge, kind, name))


@pytest.mark.parametrize("pool", ["to_thread", "executor", "anyio"])
@pytest.mark.parametrize("way", ["gather", "group", "release", "job"])
async def test_a_holder_that_fails_beside_its_step_keeps_its_grant(
    judge: sync.Client, name: str, step: Step, way: str, pool: str
) -> None:
    async def work() -> None:
        if way != "group":
            await asyncio.gather(step.in_pool(pool), step.fail_beside())
        async with asyncio.TaskGroup() as group:
            group.create_task(step.in_pool(pool))
            group.create_task(step.fail_beside())

    async def hold() -> None:
        lock = client.locks.lock(name, ttl=TTL)
        if way == "job":
            await client.jobs.once(name, work, ttl=TTL)
        elif way == "release":
            await asyncio.wait_for(lock.acquire(), PATIENCE_SECONDS)
            try:
                await work()
            finally:
                await lock.release()
        else:
            async with lock:
                await work()

    kind = "jobs" if way == "job" else "locks"
    async with Client(str(judge.endpoint)) as client:
        with pytest.raises(ExceptionGroup if way == "group" else ValueError):
            await hold()
        await client.kv.put(name, "")
        assert holder(judge, kind, name)
        step.may_end.set()
        await asyncio.to_thread(block_until, "the release", lambda: not holder(judge, kind, name))


async def test_a_scheduled_run_that_fails_beside_its_step_stays_active(
    judge: sync.Client, name: str, step: Step
) -> None:
    has_failed = asyncio.Event()

    async def work() -> None:
        try:
            await asyncio.gather(step.in_pool("to_thread"), step.fail_beside())
        finally:
            has_failed.set()

    def states() -> list[str]:
        return [run.state for run in judge.schedules.get(name).runs]

    async with Client(str(judge.endpoint)) as client:
        client.schedules.every("@yearly", name, ttl=TTL)(work)
        await client.schedules.ready()
        await client.schedules.run(name)
        await has_failed.wait()
        await client.kv.put(name, "")
        assert states() == ["running"]
        step.may_end.set()
        await asyncio.to_thread(block_until, "the outcome", lambda: states() == ["failed"])


@pytest.mark.parametrize("pool", ["to_thread", "anyio"])
@pytest.mark.parametrize("is_acquired_in_task", [False, True])
async def test_a_holder_that_goes_on_after_a_timeout_keeps_its_lock(
    judge: sync.Client, name: str, step: Step, pool: str, is_acquired_in_task: bool
) -> None:
    async with Client(str(judge.endpoint)) as client:
        lock = client.locks.lock(name, ttl=TTL)
        await (asyncio.create_task(lock.acquire()) if is_acquired_in_task else lock.acquire())
        await step.abandon(pool)
        await lock.release()
        await client.kv.put(name, "")
        assert holder(judge, "locks", name)
        step.may_end.set()


async def test_a_step_that_outlasts_the_ttl_is_reported(
    judge: sync.Client, name: str, step: Step, caplog: pytest.LogCaptureFixture, monkeypatch
) -> None:
    async with Client(str(judge.endpoint)) as client:
        async with client.locks.lock(name, ttl=TTL):
            await step.abandon("to_thread")
        monkeypatch.setattr("coordinator_sdk._grants.thread_calls.now", lambda: float("inf"))
        await asyncio.to_thread(
            block_until, "the release", lambda: not holder(judge, "locks", name)
        )
    assert any(each.levelname == "ERROR" and name in each.getMessage() for each in caplog.records)


async def test_a_late_release_watches_only_its_own_step(
    judge: sync.Client, name: str, step: Step, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Searching all threads for each poll of each late release would starve the event loop."""
    async with Client(str(judge.endpoint)) as client:
        async with client.locks.lock(name, ttl=TTL):
            await step.abandon("to_thread")
        search = Mock(return_value=())
        monkeypatch.setattr("coordinator_sdk._grants.thread_calls._running_thread_calls", search)
        step.may_end.set()
        await asyncio.to_thread(
            block_until, "the release", lambda: not holder(judge, "locks", name)
        )
        search.assert_not_called()


async def test_a_release_collects_no_garbage_while_it_lists_the_threads(
    judge: sync.Client, name: str, step: Step, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That would deadlock early releases of Python 3.11, such as that of Debian 12."""
    could_collect: set[bool] = set()

    def list_frames() -> dict[int, object]:
        could_collect.add(gc.isenabled())
        return {}

    async with Client(str(judge.endpoint)) as client, client.locks.lock(name, ttl=TTL):
        await step.abandon("to_thread")
        monkeypatch.setattr(sys, "_current_frames", list_frames)
    assert could_collect == {sys.version_info >= (3, 12)}
    assert gc.isenabled()


@pytest.mark.parametrize("way", ["empty", "writing", "raising", "limited", "job"])
async def test_an_ordinary_release_looks_at_no_thread(
    judge: sync.Client, name: str, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So it costs the same with any number of them."""
    search = Mock(return_value=())

    async def work() -> None:
        if way != "empty":
            await client.kv.put(name, "")
        monkeypatch.setattr(thread_calls, "_running_thread_calls", search)
        if way == "raising":
            raise KeyError

    async with Client(str(judge.endpoint)) as client:
        with contextlib.suppress(KeyError):
            if way == "job":
                await client.jobs.once(name, work)
            else:
                async with client.locks.lock(name, time_limit=TTL if way == "limited" else None):
                    await work()
    search.assert_not_called()


async def test_many_threads_make_searches_rare_and_only_pools_are_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    may_end, frames = threading.Event(), Mock(wraps=thread_calls.innermost_frames)
    threads = [threading.Thread(target=may_end.wait) for _ in range(100)]
    monkeypatch.setattr(thread_calls, "innermost_frames", frames)
    monkeypatch.setattr(thread_calls, "time", Mock(monotonic=lambda: 1.0))
    monkeypatch.setattr(thread_calls, "_last_search", (0.0, frozenset()))
    await asyncio.to_thread(int)
    few = steps_of(lambda: list(thread_calls._running_thread_calls()))
    for thread in threads:
        thread.start()
    try:
        assert steps_of(lambda: list(thread_calls._running_thread_calls())) <= few + 4 * len(
            threads
        )
        frames.reset_mock()
        for _ in range(3):
            thread_calls.earlier_thread_calls()
        frames.assert_called_once()
    finally:
        may_end.set()


@pytest.mark.parametrize("is_enabled", [True, False])
def test_other_threads_never_see_a_release_change_the_collector(is_enabled: bool) -> None:
    """Another thread can run wherever a profiler does, and may save or set the state there."""
    states, profiler = set(), sys.getprofile()
    if not is_enabled:
        gc.disable()
    sys.setprofile(lambda *_: states.add(gc.isenabled()))
    try:
        innermost_frames()
    finally:
        sys.setprofile(profiler)
        gc.enable()
    assert states == {is_enabled}


@pytest.mark.parametrize("state", ["busy", "idle", "stopped"])
def test_only_a_busy_worker_of_an_older_anyio_runs_a_step(state: str) -> None:
    """These are the worker's variables in AnyIO 4.4, which keeps the last future."""
    worker, future = Mock(), object()
    worker.idle_workers = [worker] if state == "idle" else []
    variables = {"self": worker, "item": None if state == "stopped" else (), "future": future}
    frame = Mock(f_globals={"__name__": "anyio._backends._asyncio"}, f_locals=variables)
    assert (_thread_call_in(frame)[0] is future) == (state == "busy")


@pytest.mark.parametrize("pool", ["to_thread", "executor", "anyio", "unawaited"])
async def test_a_block_that_ends_normally_does_not_wait_for_its_background_task(
    judge: sync.Client, name: str, step: Step, pool: str
) -> None:
    async with Client(str(judge.endpoint)) as client:
        async with client.locks.lock(name, ttl=TTL):
            if pool == "unawaited":
                task = asyncio.get_running_loop().run_in_executor(None, step)
            else:
                task = asyncio.create_task(step.in_pool(pool))
            await step.begun()
        assert not holder(judge, "locks", name)
        step.may_end.set()
        await task


@pytest.mark.parametrize("pool", ["to_thread", "executor", "anyio"])
async def test_a_block_that_ends_normally_does_not_wait_for_an_earlier_step(
    judge: sync.Client, name: str, step: Step, pool: str
) -> None:
    async with Client(str(judge.endpoint)) as client:
        lock = client.locks.lock(name, ttl=TTL)
        await step.abandon(pool)
        async with lock:
            pass
        assert not holder(judge, "locks", name)


@pytest.mark.parametrize("is_earlier", [False, True])
@pytest.mark.parametrize("cause", [KeyError, TimeoutError])
async def test_a_block_that_raises_waits_for_a_new_untraced_step_only_after_a_timeout(
    judge: sync.Client, name: str, step: Step, cause: type[Exception], is_earlier: bool
) -> None:
    """A web handler raises routinely, and must not wait for another request's DNS lookup."""
    async with Client(str(judge.endpoint)) as client:
        if is_earlier:
            await step.abandon("executor")
        with pytest.raises(ValueError):  # noqa: PT011, PT012
            async with client.locks.lock(name, ttl=TTL):
                if not is_earlier:
                    await step.abandon("executor")
                try:
                    raise cause
                except cause:
                    raise ValueError from None
        await client.kv.put(name, "")
        assert bool(holder(judge, "locks", name)) == (cause is TimeoutError and not is_earlier)
        step.may_end.set()


@pytest.mark.parametrize("pool", ["to_thread", "executor", "anyio", "abandoned"])
async def test_an_unrelated_step_delays_no_release(
    judge: sync.Client, name: str, step: Step, pool: str
) -> None:
    leads = asyncio.Event()

    async def lead() -> None:
        async with client.locks.lock(name, ttl=TTL):
            leads.set()
            await asyncio.Event().wait()

    async with Client(str(judge.endpoint)) as client:
        leader = asyncio.create_task(client.elections.run(name, lead, ttl=TTL))
        await leads.wait()
        unrelated = asyncio.create_task(step.in_pool(pool))
        await step.begun()
        if pool == "abandoned":
            unrelated.cancel()
        await client._connection.workers.drain()
        leader.cancel()
        await asyncio.wait([leader])
        assert not holder(judge, "locks", name)
        assert not holder(judge, "elections", name)
        step.may_end.set()
        await asyncio.wait([unrelated])


async def test_a_leader_that_swallows_its_cancellation_resigns(
    judge: sync.Client, name: str
) -> None:
    leads, url = asyncio.Event(), str(judge.endpoint)

    async def lead() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            leads.set()
            await asyncio.Event().wait()

    app = coordinated(service=name, port=1, leader_only={name: lead}, client=lambda: Client(url))
    async with app():
        await leads.wait()
    assert not holder(judge, "elections", name)


def test_a_terminated_holder_removes_its_instance(judge: sync.Client, name: str) -> None:
    with signaled(judge, name, "instance", signal.SIGTERM):
        block_until("the removal", lambda: not judge.services.discover(name))
        assert holder(judge, "locks", name)


async def test_closing_beside_a_holder_removes_instances_and_waiters(
    judge: sync.Client, name: str
) -> None:
    async def close() -> None:  # Not the holder's own call.
        await client.close()

    client = Client(str(judge.endpoint))
    await client.locks.lock(name, ttl=TTL).acquire()
    instance = await client.services.register(name, address="127.0.0.1", port=1, ttl=TTL)
    waiter = asyncio.create_task(client.locks.lock(name, ttl=TTL).acquire())
    await asyncio.to_thread(block_until, "the waiter", lambda: judge.locks.get(name).waiting)
    await asyncio.create_task(close())
    with pytest.raises(ClientClosed):
        await waiter
    block_until("the removal", lambda: not judge.services.discover(name))
    block_until("the withdrawal", lambda: not judge.locks.get(name).waiting)
    assert holder(judge, "locks", name)
    assert not instance.gone.is_set()


@pytest.mark.parametrize("way", ["gather", "wait_for", "beside"])
async def test_a_wrapped_close_releases_its_callers_lock(
    judge: sync.Client, name: str, way: str
) -> None:
    async def close() -> None:
        await asyncio.wait_for(client.close(), 60)

    client = Client(str(judge.endpoint))
    await client.locks.lock(name, ttl=TTL).acquire()
    if way == "wait_for":
        await close()
    else:
        await asyncio.gather(client.close() if way == "gather" else close(), asyncio.sleep(0))
    assert bool(holder(judge, "locks", name)) == (way == "beside")


def test_closing_releases_the_lock_of_a_thread_that_has_ended(
    judge: sync.Client, name: str
) -> None:
    with sync.Client(str(judge.endpoint)) as client:
        thread = threading.Thread(target=client.locks.lock(name, ttl=TTL).acquire)
        thread.start()
        thread.join()
    assert not holder(judge, "locks", name)


@pytest.mark.slow
def test_a_blocked_loop_still_runs_its_cleanup(judge: sync.Client, name: str) -> None:
    with signaled(judge, name, "blocked_loop", signal.SIGTERM) as program:
        with pytest.raises(subprocess.TimeoutExpired):
            program.wait(3.5)  # Beyond the wait for an unresponsive loop.
        program.stdin.close()
        assert "cleaned" in program.remaining_events()


@pytest.mark.filterwarnings("ignore:unclosed <Client:ResourceWarning")
@pytest.mark.parametrize("kind", ["lead", "join", "sessions"])
async def test_what_a_program_keeps_of_a_dropped_client_keeps_it_open(
    judge: sync.Client, name: str, kind: str
) -> None:
    async def use(each: Any) -> None:
        async with each.open() if kind == "sessions" else each:
            pass

    async def keep() -> tuple[Any, Any]:
        client = Client(str(judge.endpoint))
        kept: Any = client.sessions
        if kind != "sessions":
            kept = client.elections.lead(name) if kind == "lead" else client.groups.join(name)
        await use(kept)
        return kept, client._connection

    async def wait_until_closed(link: Any) -> None:
        async with asyncio.timeout(PATIENCE_SECONDS):
            while not link.closed:
                gc.collect()
                await asyncio.sleep(0.05)

    kept, link = await keep()
    gc.collect()
    await wait_until_closed((await keep())[1])  # It was dropped later, and nothing of it is kept.
    await use(kept)
    del kept
    await wait_until_closed(link)
