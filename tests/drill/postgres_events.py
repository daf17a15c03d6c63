"""Replicas through the ordinary events of a hosted database, with no help but restarts."""

from __future__ import annotations

import asyncio
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from coordinator_sdk import Client, CoordinatorError
from coordinator_sdk.testing import CoordinatorProcess
from tests.drill.shared_engine import REPLICAS, replicas
from tests.engines.postgres.servers import Pair, open_folder, take_no_changes, url_at_port
from tests.support.processes import start
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import until

OUTAGE_SECONDS = 40.0
"""Longer than every timeout between replicas."""
RESUME_SECONDS_MAX = 10.0
CRASH_BACKOFF_SECONDS = 10.0


class Deployment:
    """Replicas that restart as in Kubernetes: at once, then with a backoff, on the same volume.

    Attributes:
        tokens: The fencing tokens that were granted, in order.
        resumed_s: By event, the time from its end until every replica had granted a lock.
    """

    def __init__(self, processes: list[CoordinatorProcess]) -> None:
        self.processes = processes
        self.tokens: list[int] = []
        self.resumed_s: dict[str, float] = {}
        self.restarts = 0
        self._kubelets = {each: asyncio.create_task(self._restart(each)) for each in processes}

    async def _restart(self, process: CoordinatorProcess) -> None:
        backoff = 0.0
        while True:
            await until(lambda: not process.is_running, interval=0.1)
            await asyncio.sleep(backoff)
            backoff = max(2 * backoff, CRASH_BACKOFF_SECONDS)
            self.restarts += 1
            process.spawn()

    def stop_restarting(self) -> None:
        for task in self._kubelets.values():
            task.cancel()

    async def delete_pod(self, process: CoordinatorProcess) -> None:
        self._kubelets[process].cancel()
        await asyncio.to_thread(process.stop)
        process.wipe()

    async def create_pod(self, process: CoordinatorProcess) -> None:
        await start(process)
        self._kubelets[process] = asyncio.create_task(self._restart(process))

    async def resume(self, event: str) -> None:
        """Wait until every replica has granted a lock."""
        began = time.monotonic()
        async with asyncio.timeout(120):
            for process in self.processes:
                count = len(self.tokens)
                while len(self.tokens) == count:
                    with suppress(CoordinatorError):
                        await self._take_lock(process)
                    await asyncio.sleep(0.05)
        self.resumed_s[event] = round(time.monotonic() - began, 1)

    async def _take_lock(self, process: CoordinatorProcess) -> None:
        async with (
            Client(process.url, timeout=1, connect_timeout=1) as client,
            client.locks.lock("prices", ttl=2) as lock,
        ):
            self.tokens.append(lock.token)


async def _events(deployment: Deployment, pair: Pair, proxy: Proxy, seconds: float) -> None:
    processes = deployment.processes
    await deployment.resume("start")
    async with take_no_changes(pair.primary):
        await deployment.delete_pod(processes[0])
        await asyncio.gather(deployment.create_pod(processes[0]), asyncio.sleep(seconds))
    await deployment.resume("read-only period")
    with proxy.silent():
        await asyncio.sleep(seconds)
    await deployment.resume("silent proxy")
    pair.standby.stop(signal.SIGQUIT)
    await deployment.resume("standby stopped")
    await asyncio.sleep(seconds / 2)  # The lag of the standby.
    await pair.promote_stopped_standby()
    await deployment.resume("asynchronous failover")
    await asyncio.gather(*map(deployment.delete_pod, processes))
    await asyncio.gather(*map(deployment.create_pod, processes))
    await deployment.resume("all replicas replaced")


async def postgres_events(scratch: Path, seconds: float = OUTAGE_SECONDS) -> dict[str, Any]:
    """Run three replicas through each event; an outage lasts ``seconds``."""
    with open_folder() as folder:
        pair = Pair(folder, is_synchronous=False)
        try:
            await pair.start()
            async with Proxy(lambda: pair.primary.port) as proxy:
                options = (
                    "--engine",
                    "postgres",
                    "--postgres-url",
                    url_at_port(pair.primary, proxy.port),
                    "--postgres-allow-async-standbys",
                    "--skip-recovery-wait",
                )
                async with replicas(scratch, options) as processes:
                    deployment = Deployment(processes)
                    try:
                        await _events(deployment, pair, proxy, seconds)
                    finally:
                        deployment.stop_restarting()
                    async with Client(processes[0].url) as client:
                        members = len(await client.cluster.members())
                    reports = sum("has lost commits" in each.output() for each in processes)
        finally:
            pair.stop()
    checks = {
        "tokens only rise": deployment.tokens == sorted(set(deployment.tokens)),
        "only the failover restarts a replica, once": deployment.restarts == REPLICAS,
        "every replica reports the lost commits": reports == REPLICAS,
        "exactly the running replicas are members": members == REPLICAS,
    }
    violations = [check for check, holds in checks.items() if not holds]
    is_quick = max(deployment.resumed_s.values()) <= RESUME_SECONDS_MAX
    report = {"resumed_s": deployment.resumed_s, "violations": violations}
    return report | {"passed": is_quick and not violations}
