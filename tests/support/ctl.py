"""Runs coordctl as a process, as a shell would."""

import contextlib
import os
import pty
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.support.forked import ForkedProcess
from tests.support.waiting import PATIENCE_SECONDS, block_until

PATIENT = {"COORDCTL_DIAL_TIMEOUT": "20s", "COORDCTL_COMMAND_TIMEOUT": "20s"}
"""A busy machine must not look like a dead server."""


def environment(endpoint: str) -> dict[str, str]:
    """The environment of coordctl: without the settings of the user who runs the tests."""
    foreign = ("COORDCTL_", "COORDINATOR_", "ETCDCTL_")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(foreign)}
    return {**kept, **PATIENT, "COORDCTL_ENDPOINTS": endpoint}


class Running:
    """A coordctl that runs in the background; its output is collected."""

    def __init__(self, args: Sequence[str], environment: Mapping[str, str]) -> None:
        self.process = ForkedProcess(args, environment)
        self.out = bytearray()
        self.err = bytearray()
        self._threads = [
            threading.Thread(target=self._collect, args=pair, daemon=True)
            for pair in ((self.process.stdout, self.out), (self.process.stderr, self.err))
        ]
        for thread in self._threads:
            thread.start()

    @staticmethod
    def _collect(pipe: Any, into: bytearray) -> None:
        while chunk := os.read(pipe.fileno(), 65536):
            into.extend(chunk)
        pipe.close()

    @property
    def stdout(self) -> str:
        return self.out.decode()

    @property
    def stderr(self) -> str:
        return self.err.decode()

    def shows(self, text: str) -> None:
        """Wait until the process has printed a text."""
        block_until(
            f"{text!r} in {self.stdout!r} {self.stderr!r}",
            lambda: text in self.stdout or text in self.stderr,
        )

    def send(self, number: int) -> None:
        """Send the process a signal."""
        self.process.send_signal(number)

    def ends(self) -> int:
        """Wait until the process exits; return its status."""
        code = self.process.wait()
        for thread in self._threads:
            thread.join(PATIENCE_SECONDS)
        return code

    def interrupt(self, number: int = signal.SIGINT) -> int:
        """Send the process a signal, and wait until it exits."""
        self.send(number)
        return self.ends()


@dataclass
class Ctl:
    """coordctl for one endpoint."""

    endpoint: str
    started: list[Running] = field(default_factory=list)

    def command(self, *args: str) -> list[str]:
        """Return the command line, for tests that need more control than `run` and `start`."""
        return [sys.executable, "-m", "coordinator.cli.coordctl", *args]

    def run(
        self, *args: str, stdin: str | bytes = b"", more: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run coordctl until it exits, with more variables in its environment."""
        running = Running(args, {**environment(self.endpoint), **(more or {})})
        with contextlib.suppress(BrokenPipeError), running.process.stdin as pipe:
            pipe.write(stdin.encode() if isinstance(stdin, str) else stdin)
        code = running.ends()
        out, err = (bytes(text).decode("utf-8", "replace") for text in (running.out, running.err))
        return subprocess.CompletedProcess(args, code, out, err)

    def ok(self, *args: str, stdin: str | bytes = b"") -> str:
        """Run coordctl, which must succeed without a warning; return its output."""
        done = self.run(*args, stdin=stdin)
        assert (done.returncode, done.stderr) == (0, ""), (args, done)
        return done.stdout

    def on_terminal(self, *args: str) -> str:
        """Run coordctl with a terminal as its output, and return what it has printed."""
        ours, its = pty.openpty()
        with subprocess.Popen(
            self.command(*args), stdout=its, stderr=its, env=environment(self.endpoint)
        ):
            os.close(its)
            printed = b""
            with contextlib.suppress(OSError):  # Raised once the other side is closed.
                while chunk := os.read(ours, 65536):
                    printed += chunk
        os.close(ours)
        return printed.decode()

    def start(self, *args: str) -> Running:
        """Run coordctl in the background; `end` stops the process."""
        running = Running(args, environment(self.endpoint))
        self.started.append(running)
        return running

    def end(self) -> None:
        """Stop all background processes."""
        for running in self.started:
            running.send(signal.SIGKILL)
            running.ends()
            with contextlib.suppress(BrokenPipeError):
                running.process.stdin.close()
        self.started.clear()
