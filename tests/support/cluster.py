"""Three members in one process that serve clients, on links that can be cut."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from coordinator.all_domains import DOMAINS
from coordinator.api.admission.settings import Limits
from coordinator.api.domain_api import DomainApi
from coordinator.app import build_app
from coordinator.compat.etcd_apis import add_etcd_apis
from coordinator.config import Config
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.node import Node
from coordinator.node.snapshots.restore import restore_directory, restored_origin
from coordinator.server.server import Server, listen
from tests.net.peers.memory import MemoryNetwork, MemorySwitchboard
from tests.support import production
from tests.support.member import Running
from tests.support.small_segments import SmallSegments
from tests.support.users import PASSWORD, Guarded
from tests.support.waiting import until

NAMES = ("a", "b", "c")
CLUSTER = ",".join(f"{name}=http://{name}:2380" for name in NAMES)


class Machine(SmallSegments):
    """The real machine, except for its network to the other members."""

    def __init__(self, switchboard: MemorySwitchboard) -> None:
        super().__init__()
        self._switchboard = switchboard

    def open_network(self, config: Config) -> MemoryNetwork:
        """Return the network between members."""
        return self._switchboard.open(config.name, config.initial_advertise_peer_urls)


class Together:
    """An in-process cluster.

    Attributes:
        members: By name.
        switchboard: The network between them.
    """

    def __init__(self, switchboard: MemorySwitchboard, members: dict[str, Running]) -> None:
        self.switchboard = switchboard
        self.members = members

    def leader(self) -> str:
        """Return the leader's name, or an empty string if there is no leader."""
        leading = [n for n, one in self.members.items() if one.node.replica.is_leader]
        return leading[0] if len(leading) == 1 else ""

    def follower(self) -> str:
        """Return the name of a follower."""
        return next(name for name in NAMES if name != self.leader())

    def cut_off(self, name: str) -> None:
        """Partition a member from the others."""
        for other in NAMES:
            if other != name:
                self.switchboard.cut(name, other)
                self.switchboard.cut(other, name)

    def url(self, name: str) -> str:
        """Return the client URL of a member."""
        return self.members[name].url


async def guard(members: Iterable[Running]) -> list[Guarded]:
    """Enable authentication, and return each member with root's login."""
    members = list(members)
    initialized = await members[0].request("POST", "/v1/auth/init", {"password": PASSWORD})
    assert initialized.status == 200, initialized.body
    root = await Guarded(members[0], "").token("root")
    auth_servers = [Guarded(member, root) for member in members]
    for auth_server in auth_servers:
        assert (await auth_server.request("GET", "/v1/auth/status")).json["enabled"]
    return auth_servers


async def _run(
    folder: Path,
    name: str,
    switchboard: MemorySwitchboard,
    domains: Sequence[DomainApi],
    limits: Limits | None,
    settings: dict[str, Any],
) -> Running:
    if production.is_chosen:  # The members' own links are in memory, so they have no TLS.
        client_port = {k: v for k, v in production.settings().items() if "peer" not in k}
        settings = client_port | settings
    config = Config(
        name=name,
        data_dir=str(folder / name),
        listen_client_urls=(production.url(0),),
        initial_advertise_peer_urls=(f"http://{name}:2380",),
        listen_peer_urls=("http://127.0.0.1:2380",),
        initial_cluster=CLUSTER,
        **{"heartbeat_interval": 20, "election_timeout": 200, **settings},
    )
    sockets = listen(config)
    port = sockets[0][0].getsockname()[1]
    config = replace(config, advertise_client_urls=(production.url(port),))
    node = Node(config, DOMAINS, RaftEngine(), Machine(switchboard))
    await node.start()
    app = build_app(node, domains, limits)
    add_etcd_apis(app)
    server = Server(app, app.state.serving, sockets)
    await server.startup()
    task = asyncio.ensure_future(server.until_stopped())
    return Running(port, node, server, task, app)


async def _stop(member: Running) -> None:
    member.server.stop()
    await member.task
    await member.node.stop()


@asynccontextmanager
async def together(
    folder: Path,
    domains: Sequence[DomainApi] = (),
    *,
    limits: Limits | None = None,
    **settings: Any,
) -> AsyncIterator[Together]:
    """Run three members, with these domains and settings, until the end of the block."""
    switchboard = MemorySwitchboard(random.Random(0))
    switchboard.silence_seconds = 0.5
    async with AsyncExitStack() as stack:
        created = await asyncio.gather(
            *(_run(folder, name, switchboard, domains, limits, settings) for name in NAMES)
        )
        for one in created:
            stack.push_async_callback(_stop, one)
        cluster = Together(switchboard, dict(zip(NAMES, created, strict=True)))
        nodes = [one.node for one in created]
        await until(
            lambda: all(
                one.replica.status.lead and not one.cluster.leader_watch.leaderless_ms
                for one in nodes
            )
        )
        stack.callback(switchboard.heal_all)
        for one in created:
            await one.prepare()
        yield cluster


async def restore_three(backup: Path, folder: Path) -> Path:
    """Restore the data directories of three members into a new folder, and return that."""
    await asyncio.to_thread(folder.mkdir)
    for name in NAMES:
        origin = restored_origin(name, CLUSTER, "", (f"http://{name}:2380",), random.getrandbits)
        await restore_directory(str(backup), str(folder / name), DOMAINS, origin)
    return folder
