"""Services keep finding each other while all members of the cluster are down."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.testing import ClusterProcess, free_port

pytestmark = [
    pytest.mark.production,
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.timeout(400),
]

START_SECONDS = 120.0


class Neighbour:
    """A service in a process of its own."""

    def __init__(self, name: str, other: str, folder: Path, urls: list[str]) -> None:
        self.port = free_port()
        self.disk = folder / name
        self._command = [sys.executable, "-m", "tests.chaos.neighbour"]
        self._command += [name, str(self.port), other, str(self.disk)]
        self._environment = {**os.environ, "COORDINATOR_ENDPOINTS": ",".join(urls)}
        self._process = subprocess.Popen(self._command, env=self._environment)

    def ask(self) -> tuple[int, str]:
        """What the other service says to this one."""
        answer = httpx.get(f"http://127.0.0.1:{self.port}/other", timeout=30, trust_env=False)
        return answer.status_code, answer.text

    def until_answered(self, text: str = "") -> None:
        """Wait until the other service answers this one."""
        while True:
            try:
                status, body = self.ask()
                if status == 200 and body.startswith(text):
                    return
            except httpx.ConnectError:
                assert self._process.poll() is None, "it has ended"
            time.sleep(0.05)

    def knows(self, *names: str) -> bool:
        """Whether its copy on disk has these instances."""
        copies = [path.read_bytes() for path in self.disk.glob("*.copy")]
        return any(all(name.encode() in copy for name in names) for copy in copies)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def restart(self) -> None:
        self.kill()
        self._process = subprocess.Popen(self._command, env=self._environment)


@contextmanager
def neighbour(name: str, other: str, folder: Path, urls: list[str]) -> Iterator[Neighbour]:
    started = Neighbour(name, other, folder, urls)
    try:
        yield started
    finally:
        started.kill()


def test_services_find_each_other_without_the_cluster(tmp_path: Path) -> None:
    """With all members killed, services keep calling each other by name, even one that restarts
    meanwhile. When the members are back, no service has noticed."""
    cluster = ClusterProcess(tmp_path / "cluster")
    with ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start(START_SECONDS)
        orders, first, second = (
            stack.enter_context(neighbour(name, other, tmp_path, cluster.urls))
            for name, other in (("orders-1", "pay"), ("pay-1", "orders"), ("pay-2", "orders"))
        )
        for one in (orders, first, second):
            one.until_answered()
        while not orders.knows("pay-1", "pay-2") or not first.knows("orders-1"):
            time.sleep(0.05)
        cluster.kill()
        for one in (orders, first, second) * 10:
            assert one.ask()[0] == 200
        first.restart()
        first.until_answered()
        orders.restart()
        orders.until_answered("pay-1")
        orders.until_answered("pay-2")
        second.kill()
        for _ in range(20):  # It is known, and gone: requests go to the other one.
            assert orders.ask() == (200, "pay-1")
        cluster.start(START_SECONDS)
        for one in (orders, first) * 20:
            assert one.ask()[0] == 200
