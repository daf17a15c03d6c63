"""Opens and closes the first members of a cluster without running them."""

from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

from coordinator.all_domains import DOMAINS
from coordinator.config import Config
from coordinator.engines.raft import boot
from coordinator.engines.raft.boot import Booted
from coordinator.node.bootstrap.bootstrap import Inquire
from coordinator.node.environment import SystemEnvironment
from coordinator.wire.peer_description import FORMAT, PeerDescription, encode_description
from tests.node.running import config as lone_config

URLS = {"a": "http://127.0.0.1:11", "b": "http://127.0.0.1:12", "c": "http://127.0.0.1:13"}
CLUSTER = ",".join(f"{name}={url}" for name, url in URLS.items())


def config(path: Path, name: str = "a", **changes: Any) -> Config:
    """Give settings of one of the first members."""
    made = lone_config(
        path,
        name=name,
        initial_cluster=CLUSTER,
        initial_advertise_peer_urls=(URLS.get(name, URLS["a"]),),
        initial_cluster_token="t",
    )
    return replace(made, **changes)


async def nobody_has_data(url: str) -> bytes:
    """Answer as a member that is waiting for this one to create the cluster."""
    return encode_description(PeerDescription(FORMAT, 0, 0, []))


class Scripted(SystemEnvironment):
    """The real machine, with a network on which nobody calls and a function gives the answers."""

    def __init__(self, inquire: Inquire) -> None:
        super().__init__()
        self._network = AsyncMock(inquire=inquire, redial_s=0.0)

    def open_network(self, config: Config) -> Any:
        """Return that network."""
        return self._network


async def booted(config: Config, inquire: Inquire = nobody_has_data) -> Booted:
    """Open a member without running it."""
    return await boot.boot(config, DOMAINS, Scripted(inquire), lambda *_: None)


async def closed(member: Booted) -> Booted:
    """Close a member again."""
    await member.store.close()
    member.close()
    return member
