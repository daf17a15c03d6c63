"""Measures the peak memory and disk use of a cluster that is filled and then sends a snapshot."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path

from coordinator.node.persistence import CUT_CHECK_ENTRIES
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator_sdk import Client, ops
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess

KEY_BYTES = 16
WAIT_SECONDS = 300
OPTIONS = ("--snapshot-count=100", "--election-timeout=3000")


async def measure(folder: Path, value_bytes: int, data_mib: int) -> dict[str, int]:
    """Return the peaks of one cluster, in bytes."""
    cluster = ClusterProcess(folder, options=OPTIONS).start(WAIT_SECONDS)
    disk_samples: list[int] = []
    sampling = asyncio.create_task(_sample_disks(cluster, disk_samples))
    try:
        async with Client(cluster.leader().url, timeout=WAIT_SECONDS) as client:
            await _fill(client, value_bytes, data_mib << 20)
            follower = cluster.followers()[0]
            await _catch_up(follower)
            filled = max(map(_peak_memory, cluster.members))
            await asyncio.to_thread(follower.stop)
            snapshots = _snapshots_sent(cluster)
            for _ in range(2 * CUT_CHECK_ENTRIES // 100):
                await asyncio.gather(*(client.kv.put("missed", "") for _ in range(100)))
            await client.cluster.snapshot(folder / "backup.db")
            await asyncio.to_thread(follower.start, WAIT_SECONDS)
            await _catch_up(follower)
            assert _snapshots_sent(cluster) > snapshots, "the follower needed no snapshot"
            return {
                "value": value_bytes,
                "data": data_mib << 20,
                "filled": filled,
                "memory": max(filled, *map(_peak_memory, cluster.members)),
                "disk": max(disk_samples),
                "backup": (folder / "backup.db").stat().st_size,
            }
    finally:
        sampling.cancel()
        cluster.kill()


async def _fill(client: Client, value_bytes: int, data_bytes: int) -> None:
    record_bytes = KEY_BYTES + value_bytes + OVERHEAD_BYTES
    keys = range(data_bytes // record_bytes)
    batch = min(128, (512 << 10) // record_bytes)
    starts = iter(keys[::batch])
    value = os.urandom(value_bytes)

    async def write() -> None:
        for start in starts:
            puts = [ops.put(f"{key:0{KEY_BYTES}}", value) for key in keys[start : start + batch]]
            await client.kv.txn(success=puts)

    await asyncio.gather(*(write() for _ in range(4)))


async def _catch_up(member: CoordinatorProcess) -> None:
    """Wait for a linearizable read from this member."""
    await asyncio.to_thread(member.wait_until_ready, WAIT_SECONDS)
    async with Client(member.url, timeout=WAIT_SECONDS) as client:
        await client.kv.get("missed")


def _snapshots_sent(cluster: ClusterProcess) -> int:
    return sum(member.log.read_text().count("sending a snapshot at") for member in cluster.members)


def _peak_memory(member: CoordinatorProcess) -> int:
    status = Path(f"/proc/{member.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) << 10


async def _sample_disks(cluster: ClusterProcess, samples: list[int]) -> None:
    while True:
        for member in cluster.members:
            with contextlib.suppress(FileNotFoundError):
                samples.append(sum(file.stat().st_size for file in member.data_dir.rglob("*")))
        await asyncio.sleep(0.05)
