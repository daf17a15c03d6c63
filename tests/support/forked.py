"""Starts coordctl and servers quickly, by forking a process that has already imported them.

The test process has threads, so a separate fork server does this: ``python -m tests.support.forked
PROGRAM``. Its standard input is a socket, on which it receives five file descriptors for each
child. Three are the standard streams, one has the arguments, and one is for reporting the process
ID and the exit code.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import json
import os
import select
import signal
import socket
import socketserver
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, BinaryIO, NoReturn

from coordinator_sdk.testing import CoordinatorProcess
from tests.support import slow_disk
from tests.support.slow_site import sitecustomize

SERVER = [sys.executable, "-m", "coordinator"]
RELEASED = [sys.executable, "-P", "-m", "coordinator"]
"""The command for an earlier release's server, whose packages are on ``PYTHONPATH``."""


@cache
def _forker(program: str, packages: str = "") -> socket.socket:
    ours, its = socket.socketpair()
    with its:
        process = subprocess.Popen(
            [sys.executable, *(["-P"] if packages else []), "-m", "tests.support.forked", program],
            stdin=its.fileno(),
            cwd=Path(__file__).parents[2],
            env=os.environ | ({"PYTHONPATH": packages} if packages else {}),
        )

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


# ---------------------------------------------------------------- in the process that forks


def _serve(forker: socket.socket) -> None:
    """Fork a child for each request. Only the children return."""
    news: dict[int, int] = {}
    exit_reader, exit_writer = socket.socketpair()
    exit_writer.setblocking(False)
    signal.set_wakeup_fd(exit_writer.fileno(), warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    gc.freeze()
    while True:
        ready, _, _ = select.select([forker, exit_reader], [], [])
        if exit_reader in ready:
            exit_reader.recv(4096)
            _report_exits(news)
        if forker not in ready:
            continue
        _, files, _, _ = socket.recv_fds(forker, 1, 5)
        if not files:
            sys.exit()
        *files, its_news = files
        child = os.fork()
        if child == 0:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for other in (forker, exit_reader, exit_writer):
                other.close()
            for file in (its_news, *news.values()):
                os.close(file)
            _prepare(files)
            return
        for file in files:
            os.close(file)
        news[child] = its_news
        os.write(its_news, f"{child}\n".encode())


def _report_exits(news: dict[int, int]) -> None:
    """Report the exit code of each finished child to its requester."""
    while news:
        child, status = os.waitpid(-1, os.WNOHANG)
        if child == 0:
            return
        file = news.pop(child)
        with contextlib.suppress(BrokenPipeError):
            os.write(file, f"{os.waitstatus_to_exitcode(status)}\n".encode())
        os.close(file)


def _prepare(files: list[int]) -> None:
    """Set up the child as if a shell had started it."""
    with open(files.pop()) as request:
        args, environment, folder = json.load(request)
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    if environment.get("PYTHONPATH") == slow_disk.SITE:
        sitecustomize.install()
    time.tzset()
    sys.argv[1:] = args


def _end(code: int) -> NoReturn:
    """Exit as Python does, but without finalizing the objects inherited from the fork server."""
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    gc.collect()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def _load_server() -> Callable[[], int]:
    """Import the server and run it briefly, so that children inherit warm caches."""
    import uvloop  # noqa: F401

    import coordinator.app  # noqa: F401
    from coordinator import metrics
    from coordinator.cli import serve
    from coordinator_sdk import testing

    if hasattr(testing, "embedded"):  # Earlier releases have none.
        with testing.embedded():
            pass

    def main() -> int:
        serve._BEGAN, metrics._STARTED = time.monotonic(), time.time()
        return serve.main()

    return main


if __name__ == "__main__":
    if sys.argv[1] == "coordinator":
        main = _load_server()
        _serve(socket.socket(fileno=os.dup(0)))
    else:
        from coordinator.cli import coordctl

        main = coordctl.main
        _serve(socket.socket(fileno=os.dup(0)))
        __file__ = coordctl.__file__  # The SDK names a client after the main file.
    _end(main())
