"""An agent in a process of its own, and an HTTP client for it."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import httpx

from coordinator_sdk.testing import free_port
from tests.support.waiting import PATIENCE_SECONDS, block_until


class AgentProcess:
    """Runs `coordinator agent` on a free port; paths of requests are relative to `/v1/`."""

    def __init__(self, directory: Path, endpoint: str, *flags: str, node: str = "host1") -> None:
        self.directory, self.port = directory, free_port()
        self.url = f"http://127.0.0.1:{self.port}/v1/"
        self.command = [sys.executable, "-m", "coordinator", "agent", "--endpoints", endpoint]
        self.command += ["--data-dir", str(directory / "data"), "--node", node]
        self.command += ["--listen", f"127.0.0.1:{self.port}", *flags]
        self.http = httpx.Client(base_url=self.url, timeout=PATIENCE_SECONDS, trust_env=False)
        self.environment: dict[str, str] = {}
        self._process: subprocess.Popen | None = None

    def __enter__(self) -> "AgentProcess":
        self.start()
        return self

    def __exit__(self, kind, error, trace) -> None:
        self.kill()
        self.http.close()
        if error is not None:
            error.add_note(self.output())

    def start(self) -> None:
        self.directory.mkdir(exist_ok=True)
        with (self.directory / "log").open("ab") as log:
            environment = os.environ | self.environment
            self._process = subprocess.Popen(self.command, env=environment, stdout=log, stderr=log)
        block_until("the agent's first answer", self._answers)

    def _answers(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, self.output()
        try:
            return self.http.get("agent/self").is_success
        except httpx.TransportError:
            return False

    @property
    def status(self) -> int | None:
        """The exit status; None while the agent runs."""
        assert self._process is not None
        return self._process.poll()

    def stop(self) -> int:
        assert self._process is not None
        self._process.terminate()
        return self._process.wait(PATIENCE_SECONDS)

    def leave(self) -> int:
        """Send the signals with which the unit stops the agent while the host shuts down."""
        assert self._process is not None
        self._process.send_signal(signal.SIGUSR1)
        return self.stop()

    def hang_up(self) -> None:
        assert self._process is not None
        self._process.send_signal(signal.SIGHUP)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def output(self) -> str:
        return (self.directory / "log").read_text()

    def get(self, path: str):
        response = self.http.get(path)
        assert response.status_code == 200, response.text
        return response.json()

    def put(self, path: str, body=None) -> None:
        response = self.http.put(path, json=body)
        assert response.status_code == 200, response.text

    def register(self, name: str, **fields) -> None:
        self.put("agent/service/register", {"Name": name, **fields})

    def index(self, path: str) -> int:
        return int(self.http.get(path).headers["X-Consul-Index"])

    def passing(self, service: str) -> list[str]:
        return [entry["Service"]["ID"] for entry in self.get(f"health/service/{service}?passing")]

    def check(self, id: str) -> dict:
        return self.get("agent/checks")[id]

    def until_live(self) -> None:
        block_until("a leader", lambda: self.http.get("status/leader").text.startswith('"127.'))


def send(agent: AgentProcess, path: str) -> socket.socket:
    """Send a query without waiting, and return once the agent has read it."""
    connection = socket.create_connection(("127.0.0.1", agent.port))
    head = f"GET /v1/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    connection.sendall(head.encode())
    agent.get("status/peers")
    return connection


def answer(connection: socket.socket) -> bytes:
    with connection, connection.makefile("rb") as stream:
        return stream.read()
