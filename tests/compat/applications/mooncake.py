"""Mooncake: of two masters of its store, the one that etcd elected leads."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.compat.applications.application import Application
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster
from tests.support.waiting import poll

VIEW = "mooncake-store/mooncake_cluster/master_view"
"""The key that tells who leads."""
PORTS = (50051, 50052)


def master(installed: Path) -> Path:
    """Find the program in its package."""
    (program,) = installed.glob("mooncake/lib/python*/site-packages/mooncake/mooncake_master")
    return program


async def started(
    members: StaticCluster, installed: Path, folder: Path, port: int
) -> asyncio.subprocess.Process:
    """Start a master."""
    with (folder / f"master-{port}.log").open("ab") as log:
        return await asyncio.create_subprocess_exec(
            *(master(installed), "--enable_ha=true", "--rpc_address=127.0.0.1"),
            *(f"--rpc_port={port}", f"--metrics_port={port + 1000}", "--metrics_host=127.0.0.1"),
            f"--etcd_endpoints={';'.join(members.endpoints)}",
            stdout=log,
            stderr=log,
            cwd=folder,
            env={"LD_LIBRARY_PATH": str(installed / "mooncake" / "libraries")},
        )


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Kill the master that leads, and let etcd's member be killed before it is done once more."""
    checks = Checks()

    async def leads(port: int) -> bool:
        return (await members.values(VIEW)).get(VIEW) == f"127.0.0.1:{port}"

    masters = {port: await started(members, installed, folder, port) for port in PORTS[:1]}
    first, second = PORTS
    try:
        async with checks.check("the first master leads"):
            await poll(lambda: leads(first))
        masters[second] = await started(members, installed, folder, second)
        async with checks.check("the other one takes over when it is killed"):
            masters[first].kill()
            await poll(lambda: leads(second))
        masters[first] = await started(members, installed, folder, first)
        async with checks.check("and back, after the member was killed and restarted"):
            await members.kill(0)
            await members.restart(0)
            masters[second].kill()
            await poll(lambda: leads(first))
    finally:
        for process in masters.values():
            if process.returncode is None:
                process.kill()
            await process.wait()
    return checks


MOONCAKE = Application(
    "Mooncake",
    "Master election",
    "mooncake/bin/python",
    ("-m", "pip", "show", "mooncake-transfer-engine-non-cuda"),
    run,
)
