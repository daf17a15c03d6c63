"""No part of a child command outlives what coordctl holds for it."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from coordinator.cli import process_tree
from coordinator.cli.child import Child
from coordinator.cli.domains.holding import may_be_awaited
from coordinator_sdk import Unavailable
from tests.support.ctl import Ctl, Running, environment
from tests.support.waiting import block_until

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
        "lock killed-before-expiry --ttl=2s --kill-after=10m",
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


def test_a_killed_process_group_leaves_nothing_running(ctl: Ctl) -> None:
    """``kill -9 %1`` and ``timeout -s KILL`` signal the whole group, which lacks the command."""
    with subprocess.Popen(
        ctl.command("lock", "killed-group", *script(WORK)),
        env=environment(ctl.endpoint),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as coordctl:
        assert coordctl.stdout is not None
        with ends_the_worker(coordctl.stdout.readline()):
            os.killpg(coordctl.pid, signal.SIGKILL)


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


def test_an_expiry_cuts_any_delay_short(ctl: Ctl) -> None:
    running = working(ctl, "lock expired --ttl=2s --kill-after=10m", STUBBORN)
    with ends_the_worker(running.stdout):
        running.send(signal.SIGSTOP)
        ctl.ok("lock", "expired", "--", "true")
        running.send(signal.SIGCONT)
    assert running.ends() == 1


@pytest.mark.parametrize("is_hand_over", [False, True])
def test_a_planned_stop_keeps_the_lock_during_the_cleanup(ctl: Ctl, is_hand_over: bool) -> None:
    """The command is told to stop, and coordctl fails even if the command then succeeds."""
    name = f"planned-{is_hand_over}"
    text = "trap 'echo cleans; cat; exit 0' TERM; echo works; while :; do sleep 0.02; done"
    limit = "10m" if is_hand_over else "1s"
    flags = f"--time-limit={limit}", "--kill-after=10m"
    running = ctl.start("lock", name, *flags, "--", "sh", "-c", text)
    running.shows("works")
    successor = ctl.start("lock", name, "--", "true")
    if is_hand_over:
        block_until("the request", lambda: not ctl.run("hand-over", "lock", name).returncode)
    running.shows("cleans")
    assert ctl.run("lock", name, "--timeout=0", "--", "true").returncode
    assert successor.process.poll() is None
    running.process.stdin.close()
    assert (running.ends(), successor.ends()) == (1, 0)


@pytest.mark.parametrize(
    ("words", "asked"),
    [
        ("lock late", "lock late"),
        ("lock one --also=two", "lock two"),
        ("elect late", "election late"),
    ],
)
def test_a_hand_over_kills_a_command_before_its_latest_deadline(
    ctl: Ctl, words: str, asked: str
) -> None:
    running = working(ctl, f"{words} --kill-after=30s", STUBBORN)
    successor = ctl.start(words.split()[0], asked.split()[1], "--", "true")
    request = "hand-over", *asked.split()
    with ends_the_worker(running.stdout):
        block_until("the request", lambda: not ctl.run(*request, "--within=10m").returncode)
        ctl.ok(*request, "--within=3s")
    assert (running.ends(), successor.ends()) == (1, 0)
    assert "a hand-over was requested" in running.stderr


@pytest.mark.parametrize(("verb", "kind"), [("lock", "lock"), ("elect", "election")])
def test_a_command_may_finish_within_the_time_of_a_hand_over(
    ctl: Ctl, verb: str, kind: str
) -> None:
    running = ctl.start(verb, "in-time", "--", "sh", "-c", "echo works; cat")
    running.shows("works")
    successor = ctl.start(verb, "in-time", "--", "true")
    request = "hand-over", kind, "in-time", "--within=10m"
    block_until("the request", lambda: not ctl.run(*request).returncode)
    ctl.ok(*request)  # It is refused once the successor has taken over.
    running.process.stdin.close()
    assert (running.ends(), successor.ends()) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize(("verb", "kind"), [("lock", "lock"), ("elect", "election")])
def test_a_hand_over_whose_successor_has_left_stops_no_command(
    ctl: Ctl, verb: str, kind: str
) -> None:
    running = ctl.start(verb, "--kill-after=1s", "stays", "--", "sh", "-c", "echo works; cat")
    running.shows("works")
    successor = ctl.start(verb, "stays", "--", "true")
    request = "hand-over", kind, "stays", "--within=6s", "--reason=maintenance"
    block_until("the request", lambda: not ctl.run(*request).returncode)
    successor.interrupt()
    show = kind, "show", "stays", "-w", "json"
    assert "maintenance" in ctl.ok(*show)
    block_until("the deadline", lambda: "maintenance" not in ctl.run(*show).stdout)
    running.process.stdin.close()
    assert running.ends() == 0


@pytest.mark.parametrize(
    ("was_awaited", "seconds_left", "stops"), [(True, 5, True), (False, 5, False), (False, 1, True)]
)
async def test_a_failed_read_stops_a_command_only_if_a_successor_may_be_next(
    was_awaited, seconds_left, stops
):
    async def count_waiters():
        raise Unavailable("there is no leader")

    assert await may_be_awaited(count_waiters, was_awaited, seconds_left) is stops


def test_a_step_in_its_own_group_gets_the_signal_that_ended_its_script(ctl: Ctl) -> None:
    """``timeout`` runs its command in this way."""
    running = working(ctl, "lock grouped", f"import os; os.setpgid(0, 0); {WORK}")
    with ends_the_worker(running.stdout):
        running.send(signal.SIGTERM)
    assert running.ends() == 128 + signal.SIGTERM


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_second_signal_kills_a_step_that_outlives_its_script(ctl: Ctl, number: int) -> None:
    """The script exits with a code of its own, and its background job survives both signals."""
    shell = ["sh", "-c", 'trap "exit 3" INT TERM; "$@" & wait', "sh"]
    code = f"import signal; signal.signal(signal.SIGINT, lambda *_: None); {STUBBORN}"
    running = ctl.start("lock", "twice", "--", *shell, sys.executable, "-c", code)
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


def test_a_message_is_kept_while_a_step_cleans_up(ctl: Ctl) -> None:
    """A service manager has ended the consumer's script, whose step still works on the message."""
    ctl.ok("topic", "publish", "steps", "one")
    running = working(ctl, "consumer run steps steps", WORK)
    with ends_the_worker(running.stdout):
        step = psutil.Process(int(running.stdout.split()[1]))
        os.kill(step.ppid(), signal.SIGTERM)
        running.shows("remaining processes")
        running.send(signal.SIGINT)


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
def test_the_process_table_is_read_from_ps(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Systems without /proc find a session's processes, even if ``ps`` lacks ``sigignore``."""
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True) as daemon:
        table = process_tree.read_ps(os.getsid(0))
    assert daemon.pid not in table
    assert table[os.getpid()][:3] == (os.getppid(), os.getpgrp(), False)
    assert table[os.getpid()].ignores(signal.SIGPIPE) or not Path("/proc").exists()

    ps = tmp_path / "ps"
    ps.write_text(f'#!/bin/sh\ncase "$*" in *sigignore*) exit 1; esac\n{shutil.which("ps")} "$@"\n')
    ps.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert process_tree.read_ps(os.getsid(0))[os.getpid()] == process_tree.Entry(
        os.getppid(), os.getpgrp(), is_zombie=False
    )
