"""RabbitMQ: nodes find each other through etcd (`rabbitmq_peer_discovery_etcd`)."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from pathlib import Path

from tests.compat.applications.application import Application, command
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster
from tests.support.waiting import poll

NODES = ("a", "b", "c")
PROGRAMS = "rabbitmq/lib/rabbitmq/sbin"


def settings(folder: Path, installed: Path, members: StaticCluster, node: str) -> dict[str, str]:
    """Write the configuration of a node; give its environment."""
    home = folder / node
    home.mkdir()
    number = NODES.index(node)
    lines = [
        f"listeners.tcp.default = 127.0.0.1:{5672 + number}",
        "cluster_formation.peer_discovery_backend = etcd",
        "cluster_formation.etcd.cluster_name = shop",
        *(
            f"cluster_formation.etcd.endpoints.{n} = {endpoint}"
            for n, endpoint in enumerate(members.endpoints, 1)
        ),
    ]
    (home / "rabbitmq.conf").write_text("\n".join(lines) + "\n")
    (home / "plugins").write_text("[rabbitmq_peer_discovery_etcd].\n")
    return {
        "PATH": f"{installed / PROGRAMS}:{installed / 'rabbitmq' / 'bin'}:/usr/bin:/bin",
        "RABBITMQ_NODENAME": f"{node}@localhost",
        "RABBITMQ_DIST_PORT": str(25672 + number),
        "RABBITMQ_CONFIG_FILE": str(home / "rabbitmq.conf"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "plugins"),
        "RABBITMQ_MNESIA_BASE": str(home / "data"),
        "RABBITMQ_LOG_BASE": str(home / "log"),
        "RABBITMQ_PID_FILE": str(home / "pid"),
    }


@contextlib.asynccontextmanager
async def node_running(folder: Path, environment: dict[str, str]) -> AsyncIterator[None]:
    """Run a node in the foreground."""
    with (folder / f"{environment['RABBITMQ_NODENAME']}.log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            "rabbitmq-server", stdout=log, stderr=log, cwd=folder, env=environment | _home(folder)
        )
    try:
        yield
    finally:
        process.terminate()
        await process.wait()


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Start three nodes one after the other, the last one after etcd's member was killed."""
    checks = Checks()
    environments = {node: settings(folder, installed, members, node) for node in NODES}

    async def together(node: str) -> list[str]:
        words = ("cluster_status", "--formatter", "json", "--quiet")
        status, printed = await command(
            "rabbitmqctl", *words, folder=folder, **environments[node] | _home(folder)
        )
        if status != 0 or "{" not in printed:
            return []
        found = json.loads(printed[printed.index("{") :])
        return sorted(name.partition("@")[0] for name in found["running_nodes"])

    async def is_up(node: str) -> bool:
        log = folder / f"{node}@localhost.log"
        return "completed with" in log.read_text(errors="replace")

    async def joined(node: str, *wanted: str) -> bool:
        await poll(lambda: is_up(node))
        return await together(node) == list(wanted)

    async def registered() -> bool:
        return any("a@localhost" in key for key in await members.values("/rabbitmq/"))

    async with contextlib.AsyncExitStack() as running:
        async with checks.check("the first node registers itself"):
            await running.enter_async_context(node_running(folder, environments["a"]))
            await poll(registered)
            await poll(lambda: joined("a", "a"))
        async with checks.check("a second node finds it and joins"):
            await running.enter_async_context(node_running(folder, environments["b"]))
            await poll(lambda: joined("b", "a", "b"))
        async with checks.check("a third one joins after the member was killed and restarted"):
            await members.kill(0)
            await members.restart(0)
            await running.enter_async_context(node_running(folder, environments["c"]))
            await poll(lambda: joined("c", "a", "b", "c"))
    return checks


def _home(folder: Path) -> dict[str, str]:
    """Give where the cookie lies that all of them share."""
    return {"HOME": str(folder), "LANG": "C.UTF-8"}


RABBITMQ = Application("RabbitMQ", "Peer discovery", f"{PROGRAMS}/rabbitmqctl", ("version",), run)
