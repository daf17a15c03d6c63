"""Traefik finds services that the SDK registers, through its Consul catalog provider."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.compat.consul.servers import ROOT, installed, started
from tests.support.waiting import PATIENCE_SECONDS, poll, until

CALLERS = 4
ROUNDS = 2
PAUSE_SECONDS = 0.01
"""Between one caller's requests, to bound the load."""

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(300)]


def traefik(port: int, agent: str) -> list[str | Path]:
    """Return the command of a Traefik that retries nothing, so that no failure is hidden."""
    return [
        installed("traefik", "bin/traefik"),
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        f"--entryPoints.web.address=127.0.0.1:{port}",
        f"--providers.consulCatalog.endpoint.address={agent}",
        "--providers.consulCatalog.exposedByDefault=false",
        "--providers.consulCatalog.watch=true",
        "--providers.providersThrottleDuration=100ms",
    ]


async def test_rolling_restarts_fail_no_request(
    member: CoordinatorProcess, agent: str, tmp_path: Path
) -> None:
    """Two instances are each restarted twice under load, and every request gets a 200."""
    front, ports = free_port(), [free_port(), free_port()]
    served: Counter[str] = Counter()
    failures: list[str] = []

    def start(port: int) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "tests.compat.consul.orders", str(port)]
        env = {"COORDINATOR_ENDPOINTS": member.url, "PYTHONPATH": str(ROOT)}
        return stack.enter_context(started(command, tmp_path / f"orders-{port}.log", env))

    async def is_routed() -> bool:
        try:
            return (await http.get("/")).is_success
        except httpx.ConnectError:
            return False

    async def call() -> None:
        while not finished.is_set():
            answer = await http.get("/")
            if answer.is_success:
                served[answer.text] += 1
            else:
                failures.append(f"{answer.status_code} {answer.text}")
            await asyncio.sleep(PAUSE_SECONDS)

    async def takes_traffic(process: subprocess.Popen[bytes]) -> None:
        await until(lambda: served[str(process.pid)], interval=0.05, deadline=PATIENCE_SECONDS)

    finished = asyncio.Event()
    async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{front}", trust_env=False) as http:
        with ExitStack() as stack:
            stack.enter_context(started(traefik(front, agent), tmp_path / "traefik.log"))
            instances = {port: start(port) for port in ports}
            await poll(is_routed, deadline=PATIENCE_SECONDS)
            async with asyncio.TaskGroup() as callers:
                for _ in range(CALLERS):
                    callers.create_task(call())
                for process in instances.values():
                    await takes_traffic(process)
                for port in ports * ROUNDS:
                    instances[port].terminate()
                    await asyncio.to_thread(instances[port].wait, PATIENCE_SECONDS)
                    instances[port] = start(port)
                    await takes_traffic(instances[port])
                finished.set()
            assert failures == []
    assert len(served) == len(ports) * (1 + ROUNDS)
