"""`coordinator-etcd` as a process, alone and in threes."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from coordinator_sdk.testing import free_port
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.member_flags import member_flags

SERVE = (sys.executable, "-m", "coordinator.cli.etcd")


async def started(*arguments: str, folder: Path) -> tuple[asyncio.subprocess.Process, str]:
    """Start one, and read what it prints until it is ready."""
    process = await asyncio.create_subprocess_exec(
        *SERVE,
        *arguments,
        stderr=asyncio.subprocess.PIPE,
        cwd=folder,
        env={k: v for k, v in os.environ.items() if not k.startswith("ETCD_")},
    )
    assert process.stderr is not None
    printed = ""
    while "ready to serve client requests" not in printed:
        line = (await process.stderr.readline()).decode()
        assert line, printed
        printed += line
    return process, printed


async def stopped(process: asyncio.subprocess.Process) -> int:
    """Stop one; return its exit status."""
    process.send_signal(signal.SIGTERM)
    _, _ = await process.communicate()
    assert process.returncode is not None
    return process.returncode


@contextlib.asynccontextmanager
async def alone(folder: Path, *arguments: str) -> AsyncIterator[int]:
    """Run a cluster of one; return its client port."""
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    process, _ = await started(
        *("--listen-client-urls", url, "--advertise-client-urls", url, "--data-dir", "alone"),
        *("--listen-peer-urls", f"http://127.0.0.1:{free_port()}", *arguments),
        folder=folder,
    )
    try:
        yield port
    finally:
        await stopped(process)


async def settled(port: int, members: int = 3) -> None:
    """Wait until a member serves with a leader: on a busy machine the first leaders don't last."""
    async with connected(port) as grpc:
        while True:
            try:
                await grpc.call("/etcdserverpb.KV/Range", key=b"settled")
                found = await grpc.call("/etcdserverpb.Cluster/MemberList", linearizable=True)
                if all(one.name for one in found.members) and len(found.members) == members:
                    return
            except Refused as error:
                if error.code != 14:
                    raise
                await asyncio.sleep(0.05)


async def leader_of(ports: Sequence[int]) -> int:
    """Wait until the members agree on who leads; return the port of the leader."""
    while True:
        ids: dict[int, int] = {}
        leaders: set[int] = set()
        for port in ports:
            async with connected(port) as grpc:
                status = await grpc.call("/etcdserverpb.Maintenance/Status")
            ids[status.header.member_id] = port
            leaders.add(status.leader)
        if len(leaders) == 1 and leaders <= ids.keys():
            return ids[leaders.pop()]


@contextlib.asynccontextmanager
async def cluster(
    folder: Path, *, prefix: str = "m", first_port: int = 0
) -> AsyncIterator[list[int]]:
    """Start three as a static cluster; return their client ports.

    Args:
        folder: Their working directory.
        prefix: Their names are this and a number from 0.
        first_port: The first member's client port; a free one by default.
    """
    ports = [first_port or free_port(), free_port(), free_port()]
    peers = {f"{prefix}{n}": f"http://127.0.0.1:{free_port()}" for n in range(3)}
    created = await asyncio.gather(
        *(
            started(
                *member_flags(name, f"http://127.0.0.1:{port}", peers),
                "--initial-cluster-state=new",
                folder=folder,
            )
            for name, port in zip(peers, ports, strict=True)
        )
    )
    # A member would block if nobody read its log.
    readers = [asyncio.create_task(process.communicate()) for process, _ in created]
    try:
        for port in ports:
            await settled(port)
        yield ports
    finally:
        for reader in readers:
            reader.cancel()
        await asyncio.wait(readers)
        await asyncio.gather(*(stopped(process) for process, _ in created))
