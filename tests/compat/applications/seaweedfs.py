"""SeaweedFS: a filer that keeps its directories and the places of its files in etcd."""

from __future__ import annotations

import asyncio
import contextlib
import random
from pathlib import Path

import httpx

from tests.compat.applications.application import Application
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster
from tests.support.waiting import poll

SERVERS = ("master", "volume", "filer")


def remove_sockets(first: int) -> None:
    """Remove what a killed server leaves in /tmp."""
    for port in range(first, first + 20):
        for socket in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
            socket.unlink()


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Store, list, move and delete files, and read them after the member was killed."""
    checks = Checks()
    # Its sockets in /tmp are named after its ports, and another one may run beside it.
    first = random.randrange(20_000, 30_000, 20)
    ports = {server: first + number for number, server in enumerate(SERVERS)}
    servers = ",".join(members.endpoints)
    (folder / "filer.toml").write_text(f'[etcd]\nenabled = true\nservers = "{servers}"\n')
    (folder / "files").mkdir()
    with (folder / "weed.log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            *(installed / SEAWEEDFS.program, "server", "-filer", f"-dir={folder / 'files'}"),
            *("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-volume.max=5"),
            *(f"-{server}.port={port}" for server, port in ports.items()),
            *(f"-{server}.port.grpc={port + 10}" for server, port in ports.items()),
            stdout=log,
            stderr=log,
            cwd=folder,
        )
    async with httpx.AsyncClient(
        base_url=f"http://127.0.0.1:{ports['filer']}", trust_env=False, timeout=10
    ) as http:

        async def has(path: str, content: str) -> bool:
            with contextlib.suppress(httpx.HTTPError):
                answer = await http.get(path)
                return answer.status_code == 200 and answer.text == content
            return False

        async def stored(path: str, content: str) -> bool:
            with contextlib.suppress(httpx.HTTPError):
                return (await http.put(path, content=content)).status_code == 201
            return False

        async def listed(path: str) -> list[str]:
            answer = await http.get(path, headers={"Accept": "application/json"})
            return sorted(entry["FullPath"] for entry in answer.json()["Entries"] or [])

        try:
            async with checks.check("files are stored and read"):
                await poll(lambda: stored("/docs/a.txt", "first"))
                await poll(lambda: stored("/docs/b.txt", "second"))
                answer = await http.get("/docs/a.txt")
                assert answer.text == "first", (answer.status_code, answer.text)
            async with checks.check("folders are listed"):
                assert await listed("/docs/") == ["/docs/a.txt", "/docs/b.txt"]
            async with checks.check("files are moved and deleted"):
                await http.post("/docs/c.txt", params={"mv.from": "/docs/a.txt"})
                assert (await http.delete("/docs/b.txt")).status_code == 204
                assert await listed("/docs/") == ["/docs/c.txt"]
            async with checks.check("all is there after the member was killed and restarted"):
                await members.kill(0)
                await members.restart(0)
                await poll(lambda: has("/docs/c.txt", "first"))
                await poll(lambda: stored("/docs/d.txt", "third"))
        finally:
            process.kill()
            await process.wait()
            remove_sockets(first)
    return checks


SEAWEEDFS = Application("SeaweedFS", "Filer metadata", "seaweedfs/bin/weed", ("version",), run)
