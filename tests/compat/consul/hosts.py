"""The agent or a real Consul, with definition files, DNS, and data that survives a restart."""

from __future__ import annotations

import json
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx

from coordinator_sdk.testing import free_port
from tests.compat.consul.servers import NODE, installed, started, wait_for
from tests.support.waiting import PATIENCE_SECONDS


class Host(ExitStack):
    """Runs an agent of the cluster at `endpoint`, or Consul if there is no endpoint."""

    def __init__(self, folder: Path, endpoint: str = "") -> None:
        super().__init__()
        self._folder = folder / ("agent" if endpoint else "consul")
        self._files = self._folder / "definitions"
        self._files.mkdir(parents=True)
        port, self.dns_port = free_port(), free_port()
        self.url = f"http://127.0.0.1:{port}/v1/"
        client = httpx.Client(base_url=self.url, trust_env=False, timeout=PATIENCE_SECONDS)
        self.http = self.enter_context(client)
        self._command = self._agent(port, endpoint) if endpoint else self._consul(port)
        self._command += [f"--data-dir={self._folder / 'data'}", f"--config-dir={self._files}"]
        self._command += [f"--node={NODE}", "--advertise=127.0.0.1"]

    def _agent(self, port: int, endpoint: str) -> list[str]:
        listeners = f"--listen=127.0.0.1:{port}", f"--dns-listen=127.0.0.1:{self.dns_port}"
        return [sys.executable, "-m", "coordinator", "agent", f"--endpoints={endpoint}", *listeners]

    def _consul(self, port: int) -> list[str]:
        ports = {"http": port, "dns": self.dns_port, "server": free_port(), "serf_lan": free_port()}
        settings = {
            "server": True,
            "bootstrap": True,
            "bind_addr": "127.0.0.1",
            "client_addr": "127.0.0.1",
            "disable_update_check": True,
            "performance": {"raft_multiplier": 1},
            "ports": {**ports, "serf_wan": -1, "grpc": -1},
        }
        file = self._folder / "consul.json"
        file.write_text(json.dumps(settings))
        return [str(installed("consul", "bin/consul")), "agent", f"--config-file={file}"]

    def define(self, **document: Any) -> None:
        """Write the definition file."""
        (self._files / "services.json").write_text(json.dumps(document))

    def start(self) -> None:
        """Start the server, and wait until it has a catalog."""
        self.process = self.enter_context(started(self._command, self._folder / "log"))
        wait_for(self.process, f"{self.url}catalog/nodes")

    def stop(self) -> None:
        """Stop the server with SIGTERM."""
        self.process.terminate()
        self.process.wait(PATIENCE_SECONDS)

    def get(self, path: str) -> Any:
        """Return the JSON of a successful read."""
        return self.http.get(path).raise_for_status().json()

    def put(self, path: str, **body: Any) -> None:
        """Make a successful change."""
        self.http.put(path, json=body or None).raise_for_status()
