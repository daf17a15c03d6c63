"""No part of a child command outlives what coordctl holds for it."""

import asyncio
import contextlib
import os
import pty
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from uuid import uuid4

import psutil
import pytest

from coordinator.cli import process_tree
from coordinator.cli.child import Child
from tests.support.ctl import Ctl, Running, environment
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

WORK = "import os, time; print('pid', os.getpid(), 'works', flush=True); time.sleep(300)"
STUBBORN = f"import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); {WORK}"


def script(code: str) -> list[str]:
    """Return the arguments for a shell that dies on SIGTERM, and whose child does the work."""
    return ["--", "sh", "-c", '"$@"; true', "sh", sys.executable, "-c", code]


def has_ended(process: psutil.Process) -> bool:
    """Tell whether a process has exited, whether or not it has been reaped."""
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@contextlib.contextmanager
def ends_the_worker(output: str) -> Iterator[None]:
    """Check that the block causes the end of the process that printed ``output``."""
    worker = psutil.Process(int(output.partition("pid ")[2].split()[0]))
    try:
        yield
        block_until("the end of the worker", lambda: has_ended(worker))
    finally:
        with contextlib.suppress(psutil.NoSuchProcess):
            worker.kill()


def working(ctl: Ctl, words: str, code: str) -> Running:
    """Start coordctl with a script, and wait until the script's child runs."""
    running = ctl.start(*words.split(), *script(code))
    running.shows("works")
    return running


@pytest.mark.parametrize(
    "words",
    [
        "lock killed --kill-after=100ms",
        "lock killed-at-once --on-lost=kill",
        "lock killed-permit --permits=2 --kill-after=100ms",
        "elect killed --kill-after=100ms",
        "once killed --kill-after=100ms",
    ],
)
def test_a_killed_holder_leaves_nothing_running(ctl: Ctl, words: str) -> None:
    """Even a grandchild that ignores SIGTERM ends."""
    running = working(ctl, words, STUBBORN)
    with ends_the_worker(running.stdout):
        running.send(signal.SIGKILL)


@pytest.mark.parametrize("words", ["consumer run group work", "service register web 127.0.0.1:80"])
def test_a_killed_consumer_or_instance_leaves_nothing_running(ctl: Ctl, words: str) -> None:
    """The command does not run beside the redelivery, or without its registration."""
    ctl.ok("topic", "publish", "work", "one")
    running = working(ctl, words, WORK)
    with ends_the_worker(running.stdout):
        running.send(signal.SIGKILL)


def test_on_lost_ignore_outlives_a_killed_coordctl(ctl: Ctl) -> None:
    """No watchdog runs, and the command finishes."""
    code = "import sys; print('works', flush=True); sys.stdin.read(); print('done')"
    running = working(ctl, "lock ignored --on-lost=ignore", code)
    coordctl = psutil.Process(running.process.pid)
    assert len(coordctl.children()) == 1
    running.send(signal.SIGKILL)
    block_until("the end of coordctl", lambda: has_ended(coordctl))
    running.process.stdin.close()
    running.shows("done")


@pytest.mark.parametrize("verb", ["lock", "elect", "once"])
def test_a_command_runs_without_standard_input(ctl: Ctl, verb: str) -> None:
    """Some supervisors close it, instead of connecting it to /dev/null."""
    command = ctl.command(verb, "no-input", "--", "echo", "works")
    done = subprocess.run(
        ["sh", "-c", 'exec "$@" <&-', "sh", *command],
        env=environment(ctl.endpoint),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert "works" in done.stdout


def test_a_grandchild_may_clean_up_after_its_parent_has_died(ctl: Ctl) -> None:
    """It gets SIGTERM, and all of --kill-after."""
    cleanup = "lambda *_: (print('cleans', flush=True), sys.stdin.read(), sys.exit('cleaned'))"
    code = f"import signal, sys; signal.signal(signal.SIGTERM, {cleanup}); {WORK}"
    running = working(ctl, "lock tidy --kill-after=10m", code)
    ctl.ok("lock", "release", "tidy", "--reason=test")
    running.shows("cleans")
    ctl.ok("lock", "tidy", "--", "true")
    assert not has_ended(psutil.Process(running.process.pid))
    running.process.stdin.close()
    assert running.ends() == 1
    assert "cleaned" in running.stderr


@pytest.mark.parametrize(
    "code", [STUBBORN, f"import os; os.setpgid(0, 0); {STUBBORN}"], ids=["same-group", "own-group"]
)
def test_a_loss_ends_a_grandchild_that_ignores_sigterm(ctl: Ctl, code: str) -> None:
    """The exit of the script does not spare its child, even one in another process group."""
    running = working(ctl, "lock lost --kill-after=100ms", code)
    with ends_the_worker(running.stdout):
        ctl.ok("lock", "release", "lost", "--reason=test")
    assert running.ends() == 1


@pytest.mark.parametrize("setup", ["pass", "os.setpgid(0, 0)"], ids=["same-group", "own-group"])
def test_after_sigterm_the_lock_is_held_until_the_last_step_ends(ctl: Ctl, setup: str) -> None:
    """The shell dies at once, while its step shuts down gracefully."""
    cleanup = "lambda *_: (print('cleans', flush=True), sys.stdin.read(), sys.exit())"
    code = f"import os, signal, sys; {setup}; signal.signal(signal.SIGTERM, {cleanup}); {WORK}"
    running = working(ctl, "lock graceful", code)
    running.send(signal.SIGTERM)
    running.shows("cleans")
    assert ctl.start("lock", "graceful", "--timeout=1s", "--", "true").ends() != 0
    running.process.stdin.close()
    assert running.ends() == 128 + signal.SIGTERM
    ctl.ok("lock", "graceful", "--timeout=1s", "--", "true")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_second_signal_kills_a_step_that_outlives_its_script(ctl: Ctl, number: int) -> None:
    """The script exits with a code of its own, and its background job ignores both signals."""
    shell = ["sh", "-c", 'trap "exit 3" INT TERM; "$@" & wait', "sh"]
    running = ctl.start("lock", "twice", "--", *shell, sys.executable, "-c", STUBBORN)
    running.shows("works")
    with ends_the_worker(running.stdout):
        running.send(number)
        block_until("the notice of the wait", lambda: running.stderr)
        running.send(number)
    assert running.ends() == 3


def test_a_service_that_the_cleanup_starts_does_not_keep_the_lock(ctl: Ctl) -> None:
    """It is neither awaited nor stopped."""
    text = "trap 'sleep 300 >&- 2>&- & echo service $!; exit 3' TERM; \"$@\" & wait"
    running = ctl.start("lock", "restart", "--", "sh", "-c", text, "sh", sys.executable, "-c", WORK)
    running.shows("works")
    running.send(signal.SIGTERM)
    assert running.ends() == 3
    service = psutil.Process(int(running.stdout.split()[-1]))
    assert not has_ended(service)
    service.kill()


@pytest.mark.parametrize("cause", ["loss", "SIGKILL", "SIGTERM"])
def test_on_a_terminal_the_children_of_a_script_are_stopped(ctl: Ctl, cause: str) -> None:
    """There, the command shares coordctl's process group."""
    name = uuid4().hex
    code = WORK if cause == "SIGTERM" else STUBBORN
    with contextlib.ExitStack() as stack:
        keyboard, terminal = pty.openpty()
        stack.callback(os.close, keyboard)
        stack.callback(os.close, terminal)
        coordctl = subprocess.Popen(
            ctl.command("lock", name, "--kill-after=100ms", *script(code)),
            env=environment(ctl.endpoint),
            stdin=terminal,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        stack.enter_context(coordctl)
        stack.callback(coordctl.kill)
        assert coordctl.stdout is not None
        with ends_the_worker(coordctl.stdout.readline()):
            if cause == "loss":
                ctl.ok("lock", "release", name, "--reason=test")
            else:
                coordctl.send_signal(signal.Signals[cause])
        assert coordctl.wait(PATIENCE_SECONDS) != 0


async def test_repeated_cancellations_do_not_abandon_a_child() -> None:
    """The SDK cancels a lost block again, which must not interrupt the wait before SIGKILL."""
    started: asyncio.Queue[Child] = asyncio.Queue()
    reader, writer = os.pipe()

    async def work() -> None:
        command = (sys.executable, "-c", STUBBORN)
        async with Child.supervised(
            command, {}, 0.2, stdin=subprocess.DEVNULL, stdout=writer
        ) as child:
            started.put_nowait(child)
            await child.wait()

    with open(reader) as output, open(writer, "w"):  # noqa: ASYNC230
        task = asyncio.create_task(work())
        child = await started.get()
        with ends_the_worker(await asyncio.to_thread(output.readline)):
            while task.cancel():
                await asyncio.wait({task}, timeout=0.01)
        assert task.cancelled()
        assert await child.wait() == 128 + signal.SIGKILL


@pytest.mark.skipif(shutil.which("ps") is None, reason="ps is not installed")
def test_the_process_table_is_read_from_ps() -> None:
    """Systems without /proc find the parent and the group of a process."""
    assert process_tree.read_ps()[os.getpid()] == (os.getppid(), os.getpgrp(), False)
