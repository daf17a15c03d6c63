"""Starts coordctl and servers quickly, by forking a process that has already imported them.

The test process has threads, so a separate process does this; see `tests.support.fork_server`.
"""

from __future__ import annotations

import atexit
import contextlib
import json
import os
import select
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, BinaryIO

from coordinator_sdk.testing import CoordinatorProcess
from tests.support import slow_disk

SERVER = [sys.executable, "-m", "coordinator"]
RELEASED = [sys.executable, "-P", "-m", "coordinator"]
"""The command for an earlier release's server, whose packages are on ``PYTHONPATH``."""


@cache
def _forker(program: str, packages: str = "") -> socket.socket:
    ours, its = socket.socketpair()
    with its:
        process: Forked | subprocess.Popen[bytes]
        if packages:  # The releases share one import of the libraries.
            environment = os.environ | {"PYTHONPATH": packages}
            process = Forked("libraries", [program], environment, [its.fileno(), 1, 2])
        else:
            command = [sys.executable, "-m", "tests.support.fork_server", program]
            process = subprocess.Popen(command, stdin=its.fileno(), cwd=Path(__file__).parents[2])

    def end() -> None:
        ours.close()
        process.wait()

    atexit.register(end)
    return ours


def forget_forkers() -> None:
    """Fork from new processes from now on, which inherit this thread's network namespace."""
    _forker.cache_clear()


class Forked:
    """A forked process, with the parts of the `subprocess.Popen` interface that tests use.

    Attributes:
        pid: The process id.
    """

    def __init__(
        self,
        program: str,
        args: Sequence[str],
        environment: Mapping[str, str],
        files: Sequence[int],
        folder: str = "",
        packages: str = "",
    ) -> None:
        (theirs_asked, asks), (news, theirs_news) = os.pipe(), os.pipe()
        socket.send_fds(_forker(program, packages), [b"."], [*files, theirs_asked, theirs_news])
        os.close(theirs_asked)
        os.close(theirs_news)
        with open(asks, "w") as request:
            json.dump([list(args), dict(environment), folder or os.getcwd()], request)
        self._news = news
        self.pid = self._number()
        self._status: int | None = None

    def _number(self) -> int:
        line = b""
        while not line.endswith(b"\n"):
            part = os.read(self._news, 1)
            assert part, "what forks has ended"
            line += part
        return int(line)

    def poll(self) -> int | None:
        """Return the exit code, the negated signal number, or `None` if it is still running."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.wait(0)
        return None

    def wait(self, timeout: float | None = None) -> int:
        """Wait until the process exits, and return the result of `poll`."""
        if self._status is None:
            ready = select.poll()
            ready.register(self._news, select.POLLIN)
            if not ready.poll(None if timeout is None else timeout * 1000):
                raise subprocess.TimeoutExpired(str(self.pid), timeout or 0)
            self._status = self._number()
            os.close(self._news)
        return self._status

    def wait_unless_closed(self, asker: socket.socket) -> None:
        """Wait until the process exits, and kill it if the requesting process is killed."""
        ready = select.poll()
        ready.register(self._news, select.POLLIN)
        ready.register(asker, 0)
        if asker.fileno() in dict(ready.poll()):
            self.kill()

    def send_signal(self, number: int) -> None:
        """Send the process a signal, unless it has exited."""
        if self._status is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        self.send_signal(signal.SIGKILL)


class ForkedProcess(Forked):
    """A forked coordctl process.

    Attributes:
        stdin: Its standard input.
        stdout: Its standard output.
        stderr: Its standard error.
    """

    def __init__(self, args: Sequence[str], environment: Mapping[str, str]) -> None:
        pipes = [os.pipe() for _ in range(3)]
        (theirs_in, ours_in), (ours_out, theirs_out), (ours_err, theirs_err) = pipes
        theirs = [theirs_in, theirs_out, theirs_err]
        super().__init__("coordctl", args, environment, theirs)
        for file in theirs:
            os.close(file)
        self.stdin: BinaryIO = open(ours_in, "wb")
        self.stdout: BinaryIO = open(ours_out, "rb")
        self.stderr: BinaryIO = open(ours_err, "rb")


SCRIPT = """#!{python} -IS
import json, os, signal, socket, sys
with socket.socket(socket.AF_UNIX) as runs:
    runs.connect({address!r})
    socket.send_fds(runs, [b"."], [0, 1, 2])
    runs.sendall(json.dumps([sys.argv[1:], dict(os.environ), os.getcwd()]).encode())
    runs.shutdown(socket.SHUT_WR)
    run = int(runs.recv(10))
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: os.kill(run, number))
    status = int(runs.recv(10))
if status >= 0:
    sys.exit(status)
signal.signal(-status, signal.SIG_DFL)
os.kill(os.getpid(), -status)
"""
"""A wrapper that forwards its streams, arguments and signals to a child, and exits like it."""


class _Run(socketserver.BaseRequestHandler):
    """Handles the request of one `SCRIPT` process."""

    def handle(self) -> None:
        """Fork a child, and report its process ID and then its exit code."""
        _, files, _, _ = socket.recv_fds(self.request, 1, 3)
        with self.request.makefile() as asked:
            args, environment, folder = json.load(asked)
        run = Forked("coordctl", args, environment, files, folder)
        for file in files:
            os.close(file)
        self.request.sendall(str(run.pid).encode())
        run.wait_unless_closed(self.request)
        with contextlib.suppress(BrokenPipeError):
            self.request.sendall(str(run.wait()).encode())


@contextlib.contextmanager
def coordctl_file(folder: Path) -> Iterator[Path]:
    """Provide a fast coordctl executable, for tests that start it repeatedly by its path."""
    address = str(folder / "runs")
    program = folder / "coordctl"
    program.write_text(SCRIPT.format(python=sys.executable, address=address))
    program.chmod(0o755)
    with socketserver.ThreadingUnixStreamServer(address, _Run) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield program
        finally:
            server.shutdown()
            thread.join()


_launch: Any = getattr(CoordinatorProcess, "_launch", None)  # Early releases have none.


def launch(member: CoordinatorProcess, command: Sequence[str], log: BinaryIO) -> Any:
    """Start a server for `CoordinatorProcess`; fork it if it is unmodified or a released one."""
    program = RELEASED if command[:4] == RELEASED else SERVER
    path = member.environment.get("PYTHONPATH", "")
    packages = path if program is RELEASED else ""
    added = {name for name in member.environment if name.startswith(("LD_", "PYTHON"))}
    if program is SERVER and path == slow_disk.SITE:
        added.remove("PYTHONPATH")  # `_prepare` does what Python would do at startup.
    if added != ({"PYTHONPATH"} if packages else set()) or command[: len(program)] != program:
        return _launch(member, command, log)
    args, environment = command[len(program) :], os.environ | member.environment
    with open(os.devnull, "rb") as nothing:
        files = [nothing.fileno(), log.fileno(), log.fileno()]
        return Forked("coordinator", args, environment, files, packages=packages)


def is_enabled() -> bool:
    """Return whether this test run forks its servers."""
    return getattr(CoordinatorProcess, "_launch", None) is launch


def run_python(
    args: Sequence[str], environment: Mapping[str, str], packages: str, timeout: float
) -> subprocess.CompletedProcess[str]:
    """Run ``-c CODE ...`` or ``-m MODULE ...`` in a process that has imported a server already."""
    with (
        open(os.devnull, "rb") as nothing,
        tempfile.TemporaryFile("w+") as out,
        tempfile.TemporaryFile("w+") as err,
    ):
        files = [file.fileno() for file in (nothing, out, err)]
        process = Forked("coordinator", args, environment, files, packages=packages)
        try:
            code = process.wait(timeout)
        finally:
            process.kill()
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(args, code, out.read(), err.read())
