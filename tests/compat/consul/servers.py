"""Starts the agent, a real Consul and their clients, each on free loopback ports."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator_sdk.testing import free_port
from tests.support.waiting import block_until

ROOT = Path(__file__).resolve().parents[3]
NODE = "node-1"
LOG_TAIL = 6000
INHERITED = ("PATH", "HOME", "LANG", "TMPDIR", "PYTHONPATH")
"""Other variables could point a program at a proxy, or at the developer's own Consul or cluster."""


def installed(name: str, path: str) -> Path:
    """Return a file of a program that tools/compat_applications.sh fetches, or skip the test."""
    folder = Path(os.environ.get("COMPAT_CLIENTS", ROOT / ".data" / "compat-clients"))
    if not (folder / name / path).exists():
        pytest.skip(f"{name} is not installed: make compat-applications NAMES={name}")
    return folder / name / path


def unpacked(name: str, path: str) -> tuple[Path, dict[str, str]]:
    """Return a program from Debian, and the variables with which it finds its libraries."""
    return installed(name, path), {"LD_LIBRARY_PATH": str(installed(name, "libraries"))}


def environment(extra: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the environment of a started program, with Consul's update check turned off."""
    inherited = {name: os.environ[name] for name in INHERITED if name in os.environ}
    return {**inherited, "CHECKPOINT_DISABLE": "1", **(extra or {})}


def run(*command: str | Path, env: Mapping[str, str] | None = None, status: int = 0) -> str:
    """Run a program to its end, check its exit status, and return what it printed."""
    done = subprocess.run(
        command, env=environment(env), capture_output=True, text=True, timeout=100, check=False
    )
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout if status == 0 else done.stdout + done.stderr


@contextmanager
def started(
    command: Sequence[str | Path], log: Path, env: Mapping[str, str] | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program in the background, and attach the end of its log to any failure."""
    with log.open("ab") as output:
        process = subprocess.Popen(
            command, env=environment(env), stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    try:
        yield process
    except BaseException as error:
        error.add_note(f"{log.name}:\n{log.read_text(errors='replace')[-LOG_TAIL:]}")
        raise
    finally:
        process.kill()
        process.wait()


def fetch(url: str) -> Any:
    """Return the JSON at a URL, or None while the server does not answer with 200."""
    try:
        answer = httpx.get(url, trust_env=False, verify=False)  # Skips loading the CA bundle.
    except httpx.TransportError:
        return None
    return answer.json() if answer.status_code == 200 else None


def wait_for(process: subprocess.Popen[bytes], url: str) -> None:
    """Wait until a process answers a URL with a true value."""

    def is_ready() -> bool:
        assert process.poll() is None, f"exit status {process.returncode}"
        return bool(fetch(url))

    block_until(url, is_ready)


@contextmanager
def running_agent(
    folder: Path, endpoint: str, port: int = 0
) -> Iterator[tuple[str, subprocess.Popen[bytes]]]:
    """Run `coordinator agent`, and yield its address and process."""
    address = f"127.0.0.1:{port or free_port()}"
    command = [sys.executable, "-m", "coordinator", "agent", "--data-dir", str(folder / "agent")]
    command += ["--endpoints", endpoint, "--listen", address]
    command += ["--node", NODE, "--advertise", "127.0.0.1"]
    with started(command, folder / "agent.log") as process:
        wait_for(process, f"http://{address}/v1/status/leader")
        yield address, process


@contextmanager
def running_consul(folder: Path) -> Iterator[str]:
    """Run a real Consul that contacts nothing outside, and yield its address."""
    program = installed("consul", "bin/consul")
    ports = {name: free_port() for name in ("http", "server", "serf_lan")}
    settings = {
        "node_name": NODE,
        "bind_addr": "127.0.0.1",
        "client_addr": "127.0.0.1",
        "disable_update_check": True,
        "connect": {"enabled": False},
        "ports": {**ports, "serf_wan": -1, "dns": -1, "grpc": -1},
    }
    file = folder / "consul.json"
    file.write_text(json.dumps(settings))
    address = f"127.0.0.1:{ports['http']}"
    with started(
        [program, "agent", "-dev", "-config-file", file], folder / "consul.log"
    ) as process:
        # The node's metadata reaches the catalog with the first full synchronization.
        wait_for(process, f"http://{address}/v1/catalog/nodes?node-meta=consul-network-segment:")
        yield address
