"""NVIDIA Dynamo: workers register in etcd, and who calls them follows that."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.compat.applications.application import Application
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster

DRIVER = Path(__file__).parents[1] / "clients" / "drive_dynamo.py"


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Let workers come, be killed, and come after etcd's member was killed."""
    checks = Checks()
    endpoints = ",".join(f"http://{endpoint}" for endpoint in members.endpoints)
    processes: dict[str, asyncio.subprocess.Process] = {}

    async def start(task: str, name: str) -> asyncio.subprocess.Process:
        with (folder / f"{name}.log").open("wb") as log:
            processes[name] = await asyncio.create_subprocess_exec(
                *(installed / DYNAMO.program, DRIVER, task, name),
                stdout=asyncio.subprocess.PIPE if task == "follow" else log,
                stderr=log,
                cwd=folder,
                env={"ETCD_ENDPOINTS": endpoints, "PATH": "/usr/bin:/bin", "HOME": str(folder)},
            )
        return processes[name]

    answers = (await start("follow", "caller")).stdout
    assert answers is not None

    async def found(*names: str) -> None:
        line = None
        while line != " ".join(names):
            assert (read := await answers.readline()), "the caller has ended: see its log"
            line = read.decode().strip()

    try:
        async with checks.check("a worker is found and answers"):
            await start("serve", "one")
            await found("one")
        async with checks.check("so is a second one"):
            await start("serve", "two")
            await found("one", "two")
        async with checks.check("one that was killed is forgotten"):
            processes["one"].kill()
            await found("two")
        async with checks.check("a third one is found after the member was killed and restarted"):
            await members.kill(0)
            await members.restart(0)
            await start("serve", "three")
            await found("three", "two")
    finally:
        for process in processes.values():
            if process.returncode is None:
                process.kill()
            await process.communicate()
    return checks


DYNAMO = Application(
    "NVIDIA Dynamo",
    "Worker discovery and worker loss",
    "dynamo/bin/python",
    ("-m", "pip", "show", "ai-dynamo-runtime"),
    run,
)
