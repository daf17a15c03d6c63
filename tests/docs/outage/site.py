"""A member, and the programs of the manual that run against it."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.docs.blocks import blocks
from tests.shape.source import ROOT
from tests.support.waiting import PATIENCE_SECONDS, block_until


class Program:
    """A running program, whose output goes to a file so that it never blocks."""

    def __init__(self, command: tuple[str, ...], log: Path, environment: dict[str, str]) -> None:
        self.log = log
        self._skipped = 0
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                command,
                cwd=log.parent,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    def skip_output(self) -> None:
        """Make `prints` disregard the output so far."""
        self._skipped = len(self.log.read_text())

    def prints(self, text: str) -> None:
        """Wait for a text in the output; fail if the program exits."""

        def is_printed() -> bool:
            assert self.process.poll() is None, f"{self.process.args!r} has exited"
            return text in self.log.read_text()[self._skipped :]

        block_until(f"{text!r} from {self.process.args!r}", is_printed)

    def kill(self) -> None:
        """End the program and its process group."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class Site:
    """Programs that belong together. Each site has its own member, because pages reuse names."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        folder.mkdir()
        self.folder = folder
        self.stack = stack
        self.server = stack.enter_context(CoordinatorProcess(folder / "member"))
        self.client = stack.enter_context(Client(self.server.url))
        self.programs: list[Program] = []
        self.environment = os.environ | {
            "COORDINATOR_ENDPOINTS": self.server.url,
            "PYTHONPATH": os.pathsep.join((str(ROOT / "sdk"), str(ROOT))),
            "PYTHONUNBUFFERED": "1",
        }

    def copy(self, page: str, name: str, port: int = 8001) -> str:
        """Save a page's file with no change except for its ports, and return its name."""
        text = blocks(ROOT / f"docs/{page}.md")[name].replace("8001", str(port))
        (self.folder / name).write_text(text.replace(":2379", f":{self.server.port}"))
        return name

    def start(self, *command: str, **variables: str) -> Program:
        """Start a program that must run until the end of the test."""
        log = self.folder / f"{len(self.programs)}.log"
        program = Program(command, log, self.environment | variables)
        self.stack.callback(program.kill)
        self.programs.append(program)
        return program

    def python(self, *arguments: str, **variables: str) -> Program:
        """Start a Python program."""
        return self.start(sys.executable, *arguments, **variables)

    def printed(self, page: str, name: str) -> Program:
        """Start a page's Python program."""
        return self.python(self.copy(page, name))

    def asgi(self, module: str, page: str = "") -> str:
        """Serve a module's application, from a page if one is given; return its URL."""
        port = free_port()
        if page:
            self.copy(page, f"{module}.py", port)
        self.python("-m", "uvicorn", f"{module}:app", PORT=str(port), UVICORN_PORT=str(port))
        return f"http://127.0.0.1:{port}"

    def registered(self, service: str, port: int, *arguments: str) -> None:
        """Start a Python server under ``coordctl run``."""
        run = ("run", service, "--address=127.0.0.1", f"--port={port}")
        self.python("-m", "coordinator.cli.coordctl", *run, "--", sys.executable, *arguments)

    def wsgi(self, service: str, application: str) -> str:
        """Serve an application with gunicorn under ``coordctl run``; return its URL."""
        port = free_port()
        flags = ("-b", f"127.0.0.1:{port}", "--no-control-socket", "--preload")
        self.registered(service, port, "-m", "gunicorn", *flags, application)
        return f"http://127.0.0.1:{port}"

    def takes(self, prefix: str) -> None:
        """Wait for a key under a prefix, and delete it so that the next call needs a new write."""
        block_until(f"a write to {prefix}", lambda: self.client.kv.delete(prefix=prefix).deleted)

    def sees_writes(self, prefix: str) -> None:
        """Wait for a write under a prefix that happens after this call."""
        self.client.kv.delete(prefix=prefix)
        self.takes(prefix)

    def lists(self, service: str, count: int = 1) -> None:
        """Wait until a service has a number of healthy instances."""
        block_until(service, lambda: len(self.client.services.discover(service)) == count)

    def output(self) -> str:
        """Return the end of each program's output."""
        return "\n".join(
            f"{program.process.args!r}\n{program.log.read_text()[-2000:]}"
            for program in self.programs
        )


def accepts(url: str) -> None:
    """Post to a URL until that succeeds."""

    def succeeds() -> bool:
        with suppress(httpx.TransportError):
            return httpx.post(url, timeout=PATIENCE_SECONDS, trust_env=False).is_success
        return False

    block_until(url, succeeds)
