"""A command behaves under coordctl as it does alone, and keeps its lock until it has ended."""

import asyncio
import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from signal import SIGHUP, SIGINT, SIGKILL, SIGTERM, SIGUSR1
from uuid import uuid4

import psutil
import pytest

from coordinator.cli.child import Child
from coordinator.cli.process_tree import ProcessTree
from tests.support.ctl import Ctl, environment
from tests.support.platforms import needs_linux, socket_folder
from tests.support.terminal import Terminal
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

PROGRAM = shlex.join([sys.executable, "-IS", str(Path(__file__).with_name("child_program.py"))])
SYSTEM_PYTHON = "/usr/bin/python3"
"""Another user may be unable to read the checkout and its interpreter."""
SERVICE_MANAGER = """
import os, signal, sys
for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
    signal.signal(number, signal.SIG_DFL)
os.execvp("sh", ["sh", "-c", sys.argv[1]])
"""


@dataclass
class Job:
    """A running script, which is under coordctl if it has a lock."""

    ctl: Ctl
    folder: Path
    lock: str | None
    terminal: Terminal | None
    process: subprocess.Popen[bytes] | None

    def read(self, name: str) -> str:
        """Wait until a file has content, and return that."""
        file = self.folder / name
        return block_until(name, lambda: file.exists() and file.read_text()) or ""

    @property
    def main(self) -> int:
        """The process that the user has started: coordctl, or else the script."""
        return int(self.read("parent-pid" if self.lock else "script-pid"))

    def status(self) -> int:
        """Wait for the end, and return the exit status as a shell reports it."""
        if self.process is not None:
            code = self.process.wait(PATIENCE_SECONDS)
            return code if code >= 0 else 128 - code
        assert self.terminal is not None
        block_until("the job's end", lambda: has_ended(self.main))  # sudo would consume the input.
        self.terminal.type("echo $? >status\n")
        return int(self.read("status"))


Action = Callable[[Job], None]


def has_ended(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def to_process(number: int) -> Action:
    return lambda job: os.kill(job.main, number)


def to_group(*numbers: int) -> Action:
    def send(job: Job) -> None:
        for number in numbers:
            os.killpg(os.getpgid(job.main), number)

    return send


def key(character: str) -> Action:
    def press(job: Job) -> None:
        assert job.terminal is not None
        job.terminal.type(character)

    return press


def stop_script_and_step(job: Job) -> None:
    script = int(job.read("script-pid"))
    os.kill(script, SIGTERM)
    os.kill(int(job.read("step-pid")), SIGTERM)
    block_until("the script's exit", lambda: has_ended(script))


def stop_all_coordctl_last(job: Job) -> None:
    stop_script_and_step(job)
    if job.lock:
        block_until("the wait", lambda: "remaining processes" in job.read("errors"))
        os.kill(job.main, SIGTERM)


def stop_all_while_coordctl_is_delayed(job: Job) -> None:
    if job.lock:
        os.kill(job.main, signal.SIGSTOP)
        os.kill(job.main, SIGTERM)
    stop_script_and_step(job)
    if job.lock:
        os.kill(job.main, signal.SIGCONT)


def lose_lock(job: Job) -> None:
    """Take the lock away; alone, the equivalent is SIGTERM."""
    if job.lock:
        job.ctl.ok("lock", "release", job.lock, "--reason=test")
    else:
        to_group(SIGTERM)(job)


def kill_job(job: Job) -> None:
    """Kill only coordctl, whose watchdog must do the rest; alone, kill the whole script."""
    (to_process if job.lock else to_group)(SIGKILL)(job)


@dataclass(frozen=True)
class Row:
    """A scenario, and its outcome both with and without coordctl.

    Attributes:
        script: A shell script, in which ``step`` and ``daemon`` stand for `child_program`.
        action: What happens once these run. A daemon must survive it.
        status: The exit status.
        gets: The signal that reaches the step, if any.
        line: The command line, in which ``{}`` stands for the script with or without coordctl.
        on_terminal: Whether the line is typed at a terminal.
        outlives_script: Whether the step still runs after the script has ended.
        switches_user: Whether it runs programs as another user. Alone, those can outlive the job.
    """

    script: str
    action: Action
    status: int
    gets: str = ""
    line: str = "exec {}"
    on_terminal: bool = False
    outlives_script: bool = False
    switches_user: bool = False


ROWS = {
    "sigterm-and-a-late-daemon": Row(
        "daemon detaches-late & step; exit", to_group(SIGTERM), 143, "SIGTERM", outlives_script=True
    ),
    "sigint": Row("trap : INT; step; exit 3", to_group(SIGINT), 3, "SIGINT"),
    "sigusr1-and-descriptors": Row(
        "echo >&5 && exec step", to_process(SIGUSR1), 0, "SIGUSR1", "exec {} <&- 5>/dev/null"
    ),
    "service-manager-coordctl-last": Row(
        "step; exit", stop_all_coordctl_last, 143, "SIGTERM", outlives_script=True
    ),
    "service-manager-coordctl-delayed": Row(
        "trap 'exit 3' TERM; step & wait",
        stop_all_while_coordctl_is_delayed,
        3,
        "SIGTERM",
        outlives_script=True,
    ),
    "nohup-in-the-background": Row("step; exit 3", to_group(SIGHUP), 3, line="exec nohup {}"),
    "nohup-and-reload": Row(
        "exec step handles-all", to_process(SIGHUP), 0, "SIGHUP", line="exec nohup {}"
    ),
    "nohup-daemon": Row("nohup daemon & step; exit", to_group(SIGHUP), 129, "SIGHUP"),
    "terminal-ctrl-c": Row(
        "trap : INT; step launches; exit 3", key("\x03"), 3, "SIGINT", "{}", on_terminal=True
    ),
    "terminal-sigterm": Row(
        "step; exit",
        lambda job: (to_process if job.lock else to_group)(SIGTERM)(job),
        143,
        "SIGTERM",
        "{}",
        on_terminal=True,
        outlives_script=True,
    ),
    "terminal-loss": Row("step launches; exit", lose_lock, 143, "SIGTERM", "{}", on_terminal=True),
    "terminal-sigkill": Row("step launches; exit", kill_job, 137, line="{}", on_terminal=True),
    "terminal-pipeline": Row(
        "trap : QUIT; read piped && step && echo $piped",
        key("\x1c"),
        0,
        "SIGQUIT",
        "echo data | {} | (trap '' QUIT; grep -q data)",
        on_terminal=True,
    ),
    "terminal-pipeline-ctrl-c": Row(
        "trap : INT; step; exit 3", key("\x03"), 3, "SIGINT", "echo | {}", on_terminal=True
    ),
    "terminal-pipeline-sigint": Row(
        "exec step", to_process(SIGINT), 0, "SIGINT", "echo | {}", on_terminal=True
    ),
    "terminal-prompt-in-an-inner-pipeline": Row(
        "trap : QUIT; echo | stty </dev/tty sane && step",
        key("\x1c"),
        0,
        "SIGQUIT",
        "{}",
        on_terminal=True,
    ),
}
MARKS = {"nohup-daemon": [needs_linux("the signals that another process ignores")]}

SU = "su nobody -s /bin/sh -c"
RUNUSER = "runuser nobody -s /bin/sh -c"
SUDO = "sudo -n -u nobody sh -c"
STEP = '"step launches; exit"; exit'
as_nobody = partial(Row, switches_user=True)
# sudo starts a session only on a terminal.
typed_as_nobody = partial(as_nobody, line="{}", on_terminal=True)
ROWS |= {
    "su-loss": as_nobody(f"{SU} {STEP}", lose_lock, 143, "SIGTERM"),
    "su-sigterm": as_nobody(
        f"exec {SU} {STEP}", to_group(SIGTERM), 143, "SIGTERM", outlives_script=True
    ),
    "su-sigkill": as_nobody(f"{SU} {STEP}", kill_job, 137),
    "su-has-left-a-daemon": as_nobody(
        f'{SU} "nohup daemon &"; step; exit', lose_lock, 143, "SIGTERM"
    ),
    "runuser-sigkill": as_nobody(f"{RUNUSER} {STEP}", kill_job, 137),
    "sudo-loss": as_nobody(f"{SUDO} {STEP}", lose_lock, 143, "SIGTERM"),
    "sudo-terminal-sigkill": typed_as_nobody(f"{SUDO} {STEP}", kill_job, 137),
    "sudo-terminal-su-sigkill": typed_as_nobody(f"sudo -n {SU} {STEP}", kill_job, 137),
}

TWO_STEPS = '"step counts; touch next"'
# Before 1.9.13, sudo drops a signal from its own process group. This stand-in drops every one.
OLD_SUDO = """ln -s /bin/sh sudo; ./sudo -c 'trap : TERM; sh -c "$0"; exit'"""
terminated = partial(
    typed_as_nobody, action=to_process(SIGTERM), status=143, gets="SIGTERM", outlives_script=True
)
ROWS |= {
    "sudo-terminal-loss": typed_as_nobody(f"{SUDO} {TWO_STEPS}; exit", lose_lock, 143, "SIGTERM"),
    "sudo-terminal-sigterm": terminated(f"exec {SUDO} {TWO_STEPS}"),
    "sudo-terminal-pipeline-sigterm": terminated(f"exec {SUDO} {TWO_STEPS}", line="echo | {}"),
    "sudo-terminal-su-sigterm": terminated(f"sudo -n {SU} {TWO_STEPS}; exit"),
    "old-sudo-terminal-loss": typed_as_nobody(
        f"{OLD_SUDO} {TWO_STEPS}; exit", lose_lock, 143, "SIGTERM"
    ),
    "sudo-own-group-loss": as_nobody(
        f"sudo -n perl -e 'setpgrp; system @ARGV' sh -c {TWO_STEPS}", lose_lock, 143, "SIGTERM"
    ),
    "setpriv-terminal-sigterm": terminated(f"exec setpriv --reuid=nobody sh -c {TWO_STEPS}"),
}


@pytest.fixture
def shared_folder() -> Iterator[Path]:
    """A folder in which the user ``nobody`` can run `child_program`."""
    programs = ("su", "runuser", "sudo", "setpriv", "perl", SYSTEM_PYTHON)
    if os.geteuid() != 0 or not all(map(shutil.which, programs)):
        pytest.skip(f"needs root and {', '.join(programs)}")
    with socket_folder() as name:
        Path(name).chmod(0o777)
        Path(shutil.copy(Path(__file__).with_name("child_program.py"), name)).chmod(0o644)
        yield Path(name)


@contextlib.contextmanager
def started(row: Row, ctl: Ctl, folder: Path, lock: str | None) -> Iterator[Job]:
    """Start a row's script, wait for its processes, and end them all after the block."""
    program = f"{SYSTEM_PYTHON} -IS child_program.py" if row.switches_user else PROGRAM
    script = re.sub(r"\b(step|daemon)\b(?!-)", lambda role: f"{program} {role[0]}", row.script)
    (folder / "script").write_text(f"echo $PPID >parent-pid; echo $$ >script-pid\n{script}\n")
    kill_after = "100ms" if row.action is kill_job else "10m"
    prefix = ctl.command("lock", lock, f"--kill-after={kill_after}", "--") if lock else []
    line = row.line.format(shlex.join([*prefix, "sh", "script"]) + " 2>errors")
    variables = environment(ctl.endpoint)
    job = Job(ctl, folder, lock, None, None)
    with contextlib.ExitStack() as stack:
        if row.on_terminal:
            job.terminal = stack.enter_context(contextlib.closing(Terminal(folder, variables)))
            job.terminal.type(f"{line}\n")
        else:
            job.process = subprocess.Popen(
                [sys.executable, "-IS", "-c", SERVICE_MANAGER, line],
                cwd=folder,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                start_new_session=True,
            )
            stack.enter_context(job.process)
            stack.callback(job.process.kill)
        stack.callback((folder / "finish").touch)
        stack.callback((folder / "finish-daemon").touch)
        job.read("step-pid")
        yield job


@pytest.mark.parametrize(
    ("row", "is_alone"),
    [
        pytest.param(row, way == "alone", id=f"{name}-{way}", marks=MARKS.get(name, []))
        for name, row in ROWS.items()
        for way in (["coordctl"] if row.switches_user else ["alone", "coordctl"])
    ],
)
def test_a_command_behaves_as_alone(
    ctl: Ctl, tmp_path: Path, row: Row, is_alone: bool, request: pytest.FixtureRequest
) -> None:
    """The same signals arrive, the same processes survive, and the exit status is the same."""
    if row.switches_user:
        tmp_path = request.getfixturevalue("shared_folder")
    lock = None if is_alone else uuid4().hex
    has_daemon = "daemon" in row.script or "launches" in row.script
    with started(row, ctl, tmp_path, lock) as job:
        if has_daemon:
            job.read("daemon-pid")
        step = int(job.read("step-pid"))
        row.action(job)
        if row.gets:
            block_until(row.gets, (tmp_path / f"step.{row.gets}").exists)
        if lock and row.outlives_script:
            block_until("the wait", lambda: "remaining processes" in job.read("errors"))
            assert ctl.ok("lock", "show", lock) != f"{lock} is free\n"

        if row.action is not kill_job:
            (tmp_path / "finish").touch()
        block_until("the step's exit", lambda: has_ended(step))
        assert job.status() == (1 if lock and row.action is lose_lock else row.status)
        if row.action is not kill_job:
            events = {file.suffix[1:] for file in tmp_path.glob("step.*")}
            assert events == {"finished", row.gets} - {""}
            assert not (tmp_path / "next").exists()
            if lock:
                assert ctl.ok("lock", "show", lock) == f"{lock} is free\n"

        if has_daemon:
            (tmp_path / "finish-daemon").touch()
            block_until("the daemon's own end", (tmp_path / "daemon.finished").exists)


@pytest.mark.parametrize("action", [lose_lock, to_process(SIGTERM)], ids=["loss", "sigterm"])
def test_a_process_that_may_not_be_signalled_is_named(
    ctl: Ctl, shared_folder: Path, action: Action
) -> None:
    """Without the capability to kill, root is like a user whose command calls sudo."""
    line = "exec setpriv --bounding-set=-kill --inh-caps=-kill {}"
    row = as_nobody(f'{SUDO} "step; exit"', action, 143, line=line)
    with started(row, ctl, shared_folder, uuid4().hex) as job:
        step = job.read("step-pid")
        action(job)
        block_until("the warning", lambda: step in re.findall(r"\w+", job.read("errors")))
        (shared_folder / "finish").touch()
        job.status()


async def test_a_stop_waits_for_a_process_that_may_not_be_signalled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its caller releases the lock next. Signals reach only the script, as under sudo."""
    script = f"cd {tmp_path}; (touch begun; until [ -e finish ]; do sleep 0.05; done) & wait"
    child = await Child.start(["sh", "-c", script], {}, stdin=subprocess.DEVNULL)
    root, kill = child._process.pid, os.kill

    def kill_only_script(pid: int, number: int) -> None:
        if pid != root:
            raise PermissionError
        kill(pid, number)

    try:
        block_until("the step", (tmp_path / "begun").exists)
        monkeypatch.setattr(os, "kill", kill_only_script)
        monkeypatch.setattr(os, "killpg", kill_only_script)
        stopping = asyncio.create_task(child.stop(0))
        await child._process.wait()
        await asyncio.sleep(0)
        assert not stopping.done()
    finally:
        (tmp_path / "finish").touch()
    await stopping


@pytest.mark.parametrize(("number", "is_direct"), [(SIGTERM, False), (SIGKILL, True)])
def test_a_signal_that_su_relays_is_not_also_sent_directly(
    ctl: Ctl, shared_folder: Path, monkeypatch: pytest.MonkeyPatch, number: int, is_direct: bool
) -> None:
    """A second SIGTERM would interrupt the cleanup, but only if it loses a race with the first."""
    with started(
        as_nobody(f'{SU} "step; exit"; exit', kill_job, 0), ctl, shared_folder, None
    ) as job:
        script, step = int(job.read("script-pid")), int(job.read("step-pid"))
        child_of_su = psutil.Process(step).ppid()
        signalled = []
        with monkeypatch.context() as patch:
            for name in ("kill", "killpg"):
                patch.setattr(os, name, lambda pid, number: signalled.append((pid, number)))
            ProcessTree(script, os.getsid(script)).send(number)
        ProcessTree(script, os.getsid(script)).send(SIGKILL)
        assert (step, number) in signalled
        assert ((child_of_su, number) in signalled) == is_direct


def test_sigint_stops_a_command_that_a_script_started_in_the_background(
    ctl: Ctl, tmp_path: Path
) -> None:
    """Alone, the command would ignore it, but scripts rely on coordctl to forward it."""
    row = Row("exec step", to_process(SIGINT), 0, line="trap '' INT; exec {}")
    with started(row, ctl, tmp_path, uuid4().hex) as job:
        row.action(job)
        block_until("SIGINT", (tmp_path / "step.SIGINT").exists)


def test_a_step_that_survived_a_reload_is_stopped_gracefully(ctl: Ctl, tmp_path: Path) -> None:
    row = Row("step; true", to_process(SIGHUP), 129)
    with started(row, ctl, tmp_path, uuid4().hex) as job:
        row.action(job)
        block_until("SIGHUP", (tmp_path / "step.SIGHUP").exists)
        to_process(SIGTERM)(job)
        block_until("SIGTERM", (tmp_path / "step.SIGTERM").exists)


def test_the_exit_code_survives_an_ignored_sigchld(ctl: Ctl) -> None:
    ignore = "import os, signal, sys; signal.signal(signal.SIGCHLD, signal.SIG_IGN)"
    launcher = [sys.executable, "-IS", "-c", f"{ignore}; os.execv(sys.argv[1], sys.argv[1:])"]
    command = ctl.command("lock", uuid4().hex, "--", "sh", "-c", "exit 3")
    done = subprocess.run([*launcher, *command], env=environment(ctl.endpoint), check=False)
    assert done.returncode == 3


@pytest.mark.parametrize("trap", ["touch reloaded", "-"], ids=["reloads", "ends"])
def test_sighup_spares_the_workers_of_a_server_that_reloads(
    ctl: Ctl, tmp_path: Path, trap: str
) -> None:
    script = f"cd {shlex.quote(str(tmp_path))}; trap '{trap}' HUP; {PROGRAM} step & wait; wait"
    running = ctl.start("service", "register", "reloading", "h:1", "--", "sh", "-c", script)
    block_until("the worker", (tmp_path / "step-pid").exists)
    running.send(SIGHUP)
    reloads = trap != "-"
    block_until("the signal", (tmp_path / ("reloaded" if reloads else "step.SIGHUP")).exists)
    if not reloads:  # The server has outlived its script, and still gets a graceful stop.
        running.send(SIGTERM)
        block_until("SIGTERM", (tmp_path / "step.SIGTERM").exists)
    (tmp_path / "finish").touch()
    assert running.ends() == (0 if reloads else 129)
    assert (tmp_path / "step.SIGHUP").exists() != reloads


def test_ctrl_c_gives_the_caller_exit_code_130(ctl: Ctl, tmp_path: Path) -> None:
    """Unlike a shell's ``$?``, `subprocess` tells that code from an end by SIGINT."""
    (tmp_path / "caller.py").write_text(
        "import pathlib, signal, subprocess, sys\n"
        "signal.signal(signal.SIGINT, lambda *_: None)\n"
        "pathlib.Path('code').write_text(str(subprocess.call(sys.argv[1:])))\n"
    )
    line = f"{shlex.quote(sys.executable)} -IS caller.py {{}}"
    row = Row("echo $$ >step-pid; exec sleep 120", key("\x03"), 130, line=line, on_terminal=True)
    with started(row, ctl, tmp_path, uuid4().hex) as job:
        row.action(job)
        assert int(job.read("code")) == row.status
