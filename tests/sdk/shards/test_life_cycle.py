"""The example under load, on three members with TLS and an application's role.

These runs use real processes and a real clock, so they cannot be replayed.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

import httpx
import pytest

from coordinator_sdk import TLS, Client, NoInstance, Password, part_of
from coordinator_sdk.testing import free_port
from examples.sharded import caller
from tests.shape.source import ROOT
from tests.support import processes, production
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import poll, until

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

PARTS = 32
KEYS = [f"key-{number}" for number in range(1000)]
CALLERS = 8
PASSWORD = "the password of the shop"


class Running(NamedTuple):
    process: subprocess.Popen[bytes]
    proxies: list[Proxy]


class Fleet:
    """Instances of the example, callers that never pause, and what they were told."""

    def __init__(self, cluster: production.ProductionCluster, client: Client, folder: Path) -> None:
        self.cluster, self.client, self.folder = cluster, client, folder
        self.stack = contextlib.AsyncExitStack()
        self.instances: list[Running] = []
        self.acknowledged: dict[str, list[int]] = defaultdict(list)
        self.failures: list[tuple[str, Exception]] = []
        self.served_parts: set[int] = set()
        self.is_calling = True

    async def start(self) -> None:
        proxies = [await self.stack.enter_async_context(Proxy(url)) for url in self.cluster.urls]
        variables = os.environ | {
            "COORDINATOR_ENDPOINTS": ",".join(f"https://127.0.0.1:{each.port}" for each in proxies),
            "COORDINATOR_CACERT": production.certificate("ca"),
            "COORDINATOR_USER": "shop",
            "COORDINATOR_PASSWORD": PASSWORD,
            "COORDINATOR_NAMESPACE": "shop",
            "SERVED": str(self.folder / "served"),
        }
        command = [sys.executable, "-m", "uvicorn", "tests.sdk.shards.instance:app"]
        command += ["--port", str(free_port()), "--log-level", "warning"]
        process = subprocess.Popen(command, cwd=ROOT, env=variables)  # noqa: ASYNC220
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        self.instances.append(Running(process, proxies))

    async def stop(self) -> None:
        process = self.instances.pop(0).process
        process.terminate()
        await asyncio.to_thread(process.wait)

    def kill(self) -> None:
        process = self.instances.pop(0).process
        process.kill()
        process.wait()
        with (self.folder / "served").open("a") as file:
            file.writelines(f"{time.monotonic()} {n} {process.pid} end\n" for n in range(PARTS))

    async def settle(self, owners: int | None = None) -> None:
        """Wait until the parts are divided evenly, and each has answered a call since then."""

        async def is_even() -> bool:
            locks = await self.client.locks.list("counters/")
            shares = Counter(lock.holder.pid for lock in locks).values()
            is_complete = sum(shares) == PARTS and len(shares) == (owners or len(self.instances))
            return is_complete and max(shares) - min(shares) <= 1

        await poll(is_even, interval=0.25, deadline=120)
        self.served_parts.clear()
        await until(lambda: len(self.served_parts) == PARTS, interval=0.1, deadline=120)

    async def call(self, keys: list[str]) -> None:
        async with httpx.AsyncClient(
            transport=self.client.services.transport(), timeout=30
        ) as http:
            for key in itertools.takewhile(lambda _: self.is_calling, itertools.cycle(keys)):
                try:
                    total = await caller.add(http, key)
                except httpx.HTTPError as error:
                    self.failures.append((key, error))
                else:
                    self.acknowledged[key].append(total)
                    self.served_parts.add(part_of(key, PARTS))

    async def check_counters(self) -> None:
        records = (await self.client.kv.range(prefix="shop/counters/")).kvs
        stored = {each.key.decode().rpartition("/")[2]: int(each.value) for each in records}
        unknown = Counter(key for key, error in self.failures if not isinstance(error, NoInstance))
        for key in KEYS:
            totals = self.acknowledged[key]
            assert len(set(totals)) == len(totals), key
            assert max(totals, default=0) <= stored.get(key, 0) <= len(totals) + unknown[key], key

    def check_exclusion(self) -> None:
        events = [line.split() for line in (self.folder / "served").read_text().splitlines()]
        owners: dict[str, str] = {}
        for _, part, pid, event in sorted(events, key=lambda each: float(each[0])):
            if event == "begin":
                assert part not in owners, f"{pid} and {owners[part]} served part {part} together"
                owners[part] = pid
            elif owners.get(part) == pid:
                del owners[part]


@contextlib.asynccontextmanager
async def fleet_of(size: int, folder: Path) -> AsyncIterator[Fleet]:
    """Run a fleet under load, and check afterwards what must hold whatever has happened."""
    options = {"tls": TLS(ca=production.certificate("ca")), "connect_timeout": 60}
    cluster = production.ProductionCluster(folder / "cluster", 3)
    with contextlib.ExitStack() as members:
        members.callback(cluster.kill)
        await asyncio.to_thread(cluster.start, 3 * processes.START_SECONDS)
        root = Password("root", production.ROOT_PASSWORD)
        async with Client(*cluster.urls, auth=root, **options) as setup:
            await setup.namespaces.add("shop")
            await setup.auth.add_user("shop", PASSWORD)
            await setup.auth.grant_role("shop", "shop-app")
        auth = Password("shop", PASSWORD)
        async with Client(*cluster.urls, auth=auth, namespace="shop", **options) as client:
            fleet = Fleet(cluster, client, folder)
            async with fleet.stack, asyncio.TaskGroup() as callers:
                for _ in range(size):
                    await fleet.start()
                await poll(lambda: client.services.discover("counters"), deadline=120)
                for first in range(CALLERS):  # Two callers share each key.
                    callers.create_task(fleet.call(KEYS[first // 2 :: CALLERS // 2]))
                await fleet.settle()
                yield fleet
                fleet.is_calling = False
            await fleet.check_counters()
            fleet.check_exclusion()
            additions = sum(map(len, fleet.acknowledged.values()))
            print(f"{additions} additions, {len(fleet.failures)} failed requests")  # noqa: T201


@pytest.mark.slow
async def test_replacing_an_instance_fails_no_request(tmp_path: Path) -> None:
    async with fleet_of(2, tmp_path) as fleet:
        await fleet.start()
        await fleet.stop()
        await fleet.settle()
    assert fleet.failures == []


@pytest.mark.nightly
async def test_deployments_scaling_and_a_killed_member_fail_no_request(tmp_path: Path) -> None:
    async with fleet_of(3, tmp_path) as fleet:
        for step in [fleet.start, fleet.stop] * 3 + [fleet.start] * 2 + [fleet.stop] * 2:
            await step()
            await fleet.settle()
        (await processes.leader_of(fleet.cluster)).kill()
        await fleet.settle()
        await until(lambda: all(fleet.acknowledged[key] for key in KEYS), interval=0.1)
    assert fleet.failures == []


@pytest.mark.nightly
async def test_every_part_is_served_again_after_a_crash_a_partition_and_an_outage(
    tmp_path: Path,
) -> None:
    async with fleet_of(3, tmp_path) as fleet:
        fleet.kill()
        await fleet.settle()
        await fleet.start()
        await fleet.settle()

        for proxy in fleet.instances[0].proxies:
            proxy.partition()
        await fleet.settle(owners=2)
        for proxy in fleet.instances[0].proxies:
            proxy.thaw()
        await fleet.settle()

        await processes.outage(fleet.cluster, 90)
        await fleet.settle()
        await until(lambda: all(fleet.acknowledged[key] for key in KEYS), interval=0.1)
