"""SIGTERM lets running work finish, in programs and in coordctl, and then has its usual effect."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from coordinator_sdk import AnswerFailed, Client, NotServed, sync
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(60)]

PROGRAM = Path(__file__).with_name("program.py")


@pytest.mark.parametrize(
    ("form", "handler", "status"),
    [
        ("async", "none", -signal.SIGTERM),
        ("async", "before", 3),
        ("async", "loop", 0),
        ("async", "after", 0),
        ("sync", "none", -signal.SIGTERM),
        ("sync", "before", 3),
        ("handler", "none", -signal.SIGTERM),
        ("job", "none", -signal.SIGTERM),
        ("schedule", "none", -signal.SIGTERM),
        ("async-ack", "none", -signal.SIGTERM),
        ("sync-ack", "before", 3),
        ("gunicorn", "none", 0),
        ("gunicorn-preload", "none", 0),
        ("gunicorn-threads", "none", 0),
        ("uvicorn", "none", -signal.SIGTERM),
        ("fork", "none", signal.SIGTERM),
    ],
)
async def test_a_program_finishes_its_work(
    member: CoordinatorProcess, namespace: str, form: str, handler: str, status: int
) -> None:
    """The work is settled, the program's own handler runs, and a lock in use is kept."""
    arguments = (str(PROGRAM), form, handler, member.url, namespace)
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        sys.executable, *arguments, stdout=pipe, stderr=pipe
    )
    assert process.stdout is not None
    async with Client(member.url, namespace=namespace) as client:
        pid = int((await process.stdout.readline()).removeprefix(b"ready "))
        try:
            asking = None
            if form in ("handler", "uvicorn") or form.endswith(("-ack", "-preload", "-threads")):
                await client.topics.publish("work", "x")
            elif form in ("schedule", "gunicorn"):
                await client.schedules.run("work")
            elif form != "job":
                asking = asyncio.ensure_future(client.topics.request("work", timeout=60))
            assert await process.stdout.readline() == b"begun\n"
            os.kill(pid, signal.SIGTERM)
            out, err = await process.communicate()
        finally:
            if process.returncode is None:
                os.kill(pid, signal.SIGKILL)
                await process.wait()
        expected = {b"finished"} if handler == "none" else {b"finished", b"handler"}
        assert (process.returncode, set(out.split()), err) == (status, expected, b"")
        if asking is not None:
            assert (await asking).payload == b"done"
        elif form in ("schedule", "gunicorn"):
            assert [run.state for run in (await client.schedules.get("work")).runs] == ["done"]
        elif form == "job":
            assert (await client.jobs.get("work")).state == "done"
        else:
            group = await client.consumers.get("work")
            assert (group.waiting, group.under_way) == (0, 0)
        is_killed = handler == "none" and form != "uvicorn" and not form.startswith("gunicorn")
        assert await client.locks.lock("held").try_acquire() != is_killed


@pytest.fixture
def ctl(member: CoordinatorProcess) -> Iterator[Ctl]:
    ctl = Ctl(f"127.0.0.1:{member.port}")
    yield ctl
    ctl.end()


def until_exists(path: Path) -> list[str]:
    """Return a command that runs until a file exists."""
    return ["sh", "-c", f"echo begun >&2; until test -e {path}; do sleep 0.02; done; echo done"]


@pytest.mark.parametrize("signals", [1, 2])
def test_topic_serve_finishes_its_command(
    member: CoordinatorProcess, ctl: Ctl, namespace: str, tmp_path: Path, signals: int
) -> None:
    """A second signal stops the command at once."""
    serving = ctl.start(
        "topic", "serve", namespace, "--grace=1h", "--", *until_exists(tmp_path / "end")
    )

    def request(timeout: float) -> bytes | None:
        try:
            return client.topics.request(namespace, timeout=timeout).payload
        except NotServed:
            return None

    with sync.Client(member.url) as client, ThreadPoolExecutor() as pool:
        asking = pool.submit(block_until, "an answer", lambda: request(50))
        serving.shows("begun")
        serving.send(signal.SIGTERM)
        assert request(50) is None, "it takes no more"
        if signals == 1:
            (tmp_path / "end").touch()
            assert asking.result() == b"done"
        else:
            serving.send(signal.SIGTERM)
            assert isinstance(asking.exception(), AnswerFailed)
        assert serving.ends() == -signal.SIGTERM


def test_once_finishes_its_command(ctl: Ctl, namespace: str) -> None:
    """The outcome is stored before coordctl ends by the signal."""
    script = "kill -TERM $PPID; sleep 0.2; echo done"
    done = ctl.run("once", namespace, "--expire-after=1h", "--", "sh", "-c", script)
    assert (done.returncode, done.stdout) == (-signal.SIGTERM, "done\n")
    shown = ctl.ok("job", "show", namespace)
    assert "was done" in shown
    assert "expires" in shown


def test_once_stops_its_command_at_the_time_limit(ctl: Ctl, namespace: str) -> None:
    done = ctl.run("once", namespace, "--time-limit=100ms", "--", "sleep", "600")
    assert done.returncode == 124
    assert "time_limit=0.1" in ctl.ok("job", "show", namespace)
