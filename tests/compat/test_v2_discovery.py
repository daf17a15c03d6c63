"""Members find each other through a discovery service that etcd or Coordinator provides."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.config import Config, ConfigError
from coordinator.node.bootstrap.discovery import discover
from coordinator.node.bootstrap.initial_cluster import InitialCluster
from tests.compat.etcd import EtcdServer, etcd_program, running_etcd
from tests.compat.etcd_v2.client import Keys
from tests.support.member import running

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(120)]


@pytest.fixture(params=["etcd", "coordinator"])
async def service(
    request: pytest.FixtureRequest, tmp_path: Path, repository: Path
) -> AsyncIterator[str]:
    """Run a server with the v2 API, and return its URL."""
    if request.param == "etcd":
        server = EtcdServer(etcd_program(repository), tmp_path, "--enable-v2")
        async with running_etcd(server):
            yield server.url
    else:
        async with running(tmp_path, enable_v2=True) as member:
            yield member.url


async def test_members_meet_or_learn_why_not(service: str) -> None:
    """The first members get the same cluster, also after a restart, and the others get advice."""

    async def join(name: str, port: int) -> InitialCluster | None:
        urls, token = (f"http://127.0.0.1:{port}",), f"{service}/v2/keys/token"
        return await discover(Config(name=name, discovery=token, initial_advertise_peer_urls=urls))

    with pytest.raises(ConfigError, match="unknown.*coordctl discovery new"):
        await join("a", 1)
    async with Keys(service) as keys, keys.events("/token", recursive=True) as events:
        await keys.write("/token/_config/size", value="many")
        with pytest.raises(ConfigError, match="size 'many' is invalid"):
            await join("a", 1)
        await keys.write("/token/_config/size", value=2)
        first = asyncio.create_task(join("a", 1))
        await anext(events)
        await keys.write("/token/raced", value="a=http://127.0.0.1:9")
    with pytest.raises(ConfigError, match="choose another --name"):
        await join("a", 2)
    with pytest.raises(ConfigError, match="already registered as 'a'"):
        await join("b", 1)
    cluster = await join("b", 2)
    assert str(cluster) == "a=http://127.0.0.1:1,b=http://127.0.0.1:2"
    assert await first == cluster == await join("a", 1)
    with pytest.raises(ConfigError, match="full: a, b.*member add"):
        await join("c", 3)


class DiscoveringEtcd(EtcdServer):
    """An etcd without a static list of members."""

    def command(self) -> list[str]:
        """Override the list with an empty one."""
        return [*super().command(), "--initial-cluster="]


async def test_etcd_members_use_our_service(tmp_path: Path, repository: Path) -> None:
    """Three etcd members form a cluster."""
    async with running(tmp_path / "data", enable_v2=True) as member, Keys(member.url) as keys:
        await keys.write("/_etcd/registry/token/_config/size", value=3)
        flag = f"--discovery={member.url}/v2/keys/_etcd/registry/token"
        servers = [DiscoveringEtcd(etcd_program(repository), tmp_path, flag, name=n) for n in "abc"]
        try:
            await asyncio.gather(*(server.start() for server in servers))
            listed = await keys.post(f"{servers[0].url}/v3/cluster/member/list", json={})
            assert len(listed.json()["members"]) == 3
        finally:
            await asyncio.gather(*(server.kill() for server in servers))
