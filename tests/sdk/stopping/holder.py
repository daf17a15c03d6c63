"""A Python program that holds something as the manual says, and works until it must stop.

Arguments: the URL, the cell's folder, the client, what it holds, its work, and its time limit.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import work as recorded

from coordinator_sdk import Client, sync

URL, FOLDER, CLIENT, KIND, WORK = sys.argv[1], Path(sys.argv[2]), *sys.argv[3:6]
NAME, FIRST = FOLDER.name, FOLDER / "first"
LIMIT = {"time_limit": float(sys.argv[6])} if sys.argv[6:] else {}
GRACE = 20 if KIND in ("leader", "part") else 1
"""The work of a worker outlasts its grace period."""
CHILD = [sys.executable, "-S", recorded.__file__, str(FOLDER)]


def goes_on(held: Any) -> bool:
    if (FOLDER / "exception").exists():
        raise RuntimeError("the work has failed")
    if hasattr(held, "check"):
        held.check()
    is_asked = (FOLDER / "return").exists() or getattr(held, "asked_to_leave", False)
    return not (is_asked or held.lost.is_set())


def moment(may_run: Callable[[], bool]) -> bool:
    """Do work that takes no time, if it may run."""
    began = time.monotonic()
    if is_allowed := may_run():
        recorded.record(FIRST, began)
    return is_allowed


def steps(held: Any, is_abandoned: threading.Event) -> None:
    try:
        while not is_abandoned.is_set() and goes_on(held):
            for _ in range(recorded.STEP_MOMENTS):
                recorded.record(FIRST)
                time.sleep(recorded.MOMENT_SECONDS)
    finally:
        recorded.record(FIRST, "ended")


async def work_in_task(held: Any) -> None:
    if FIRST.exists():
        recorded.record(FOLDER / "second")
        return
    async with contextlib.AsyncExitStack() as cleanup:
        if WORK == "pool":
            cleanup.callback((is_abandoned := threading.Event()).set)
            await asyncio.to_thread(steps, held, is_abandoned)
        elif WORK == "child":
            child = await asyncio.create_subprocess_exec(*CHILD)
            cleanup.push_async_callback(child.wait)
            cleanup.callback(child.terminate)
            while goes_on(held):  # noqa: ASYNC110
                await asyncio.sleep(recorded.MOMENT_SECONDS)
        else:
            cleanup.callback(recorded.record, FIRST, "ended")
            while moment(lambda: goes_on(held)):  # noqa: ASYNC110
                await asyncio.sleep(recorded.MOMENT_SECONDS)


def work_in_thread(held: Any) -> None:
    if FIRST.exists():
        recorded.record(FOLDER / "second")
        return
    with contextlib.ExitStack() as cleanup:
        if WORK == "pool":
            pool = cleanup.enter_context(ThreadPoolExecutor(1))
            cleanup.callback((is_abandoned := threading.Event()).set)
            pool.submit(steps, held, is_abandoned).result()
        elif WORK == "child":
            child = subprocess.Popen(CHILD)
            cleanup.callback(child.wait)
            cleanup.callback(child.terminate)
            while goes_on(held):
                time.sleep(recorded.MOMENT_SECONDS)
        else:
            cleanup.callback(recorded.record, FIRST, "ended")
            while moment(lambda: goes_on(held)):
                time.sleep(recorded.MOMENT_SECONDS)


def declare_worker(client: Any, work: Callable[[Any], Any]) -> None:
    if KIND == "schedule":
        client.schedules.every("1s", NAME, **LIMIT)(work)
    elif KIND == "part":
        client.groups.shards(NAME, 1)(work)
    else:
        client.topics.handler(NAME, group=NAME, ordered_by="key", **LIMIT)(work)


def wait_for_close() -> None:
    while not (FOLDER / "close").exists():
        time.sleep(recorded.MOMENT_SECONDS)


async def hold_in_task() -> None:
    def close() -> None:
        wait_for_close()
        asyncio.run_coroutine_threadsafe(client.close(), loop)

    loop = asyncio.get_running_loop()
    async with Client(URL, grace=GRACE, connect_timeout=60) as client:
        threading.Thread(target=close, daemon=True).start()
        with contextlib.suppress(Exception):  # The program goes on, and so does any work.
            if KIND == "lock":
                async with client.locks.lock(NAME, **LIMIT) as lock:
                    await work_in_task(lock)
            elif KIND == "leader":
                await client.elections.run(NAME, work_in_task)
            elif KIND == "job":
                await client.jobs.once(NAME, work_in_task, **LIMIT)
            else:
                declare_worker(client, work_in_task)
        await asyncio.Event().wait()


def hold_in_thread() -> None:
    with sync.Client(URL, grace=GRACE, connect_timeout=60) as client:
        threading.Thread(target=lambda: (wait_for_close(), client.close()), daemon=True).start()
        with contextlib.suppress(Exception):
            if KIND == "lock":
                with client.locks.lock(NAME, **LIMIT) as lock:
                    work_in_thread(lock)
            elif CLIENT == "thread":
                lead_beside(client)
            elif KIND == "leader":
                client.elections.run(NAME, work_in_thread)
            elif KIND == "job":
                client.jobs.once(NAME, work_in_thread, **LIMIT)
            else:
                declare_worker(client, work_in_thread)
        threading.Event().wait()


def lead_beside(client: sync.Client) -> None:
    def lead(term: Any) -> None:
        is_ready.wait()
        work_in_thread(term)

    is_ready = threading.Event()
    threading.Thread(target=client.elections.run, args=(NAME, lead)).start()
    # Only the main thread can install the handler, which it does in its next call.
    while not callable(signal.getsignal(signal.SIGTERM)):
        client.cluster.ping()
    is_ready.set()


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job ignores it.
    asyncio.run(hold_in_task()) if CLIENT == "async" else hold_in_thread()
