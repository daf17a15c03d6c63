"""Wherever a member or the agent dials, a lookup may take longer than the connection's timeout."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator.api.login.credentials import oidc
from coordinator.compat.consul_agent import cluster as agent_cluster
from coordinator.compat.consul_agent.address import HostAddress
from coordinator.compat.consul_agent.catalog import Catalog
from coordinator.compat.consul_agent.definitions import CheckDefinition
from coordinator.compat.consul_agent.probes import probe
from coordinator.compat.consul_agent.settings import Settings
from coordinator.compat.consul_agent.waiting import Waiters
from coordinator.config import Config
from coordinator.domains.services import api as services
from coordinator.engines.etcd.client import TIMEOUT_FACTOR_MAX, EtcdClient
from coordinator.engines.postgres.connection import PostgresConnection
from coordinator.engines.postgres.server import PostgresServer
from coordinator.engines.shared.core.ports import LogUnreachable
from coordinator.net.lookups import dial_timeout, resolve
from coordinator.node.bootstrap import discovery
from coordinator_sdk import Client, testing
from coordinator_sdk.probes import Tcp
from coordinator_sdk.protocol.services import CRITICAL, PASSING
from tests.compat.etcd import DEBIAN, EtcdServer, etcd_program, running_etcd
from tests.engines.postgres.servers import open_folder, programs
from tests.support.issuer import issuing
from tests.support.member import Running, running
from tests.support.slow_names import LOOKUP_SECONDS, TIMEOUT_SECONDS, slow_name
from tests.support.waiting import PATIENCE_SECONDS
from tools.postgres import LocalPostgres

pytestmark = pytest.mark.medium


@pytest.fixture
def name(monkeypatch: pytest.MonkeyPatch) -> str:
    """A name of this machine, whose lookups take longer than `TIMEOUT_SECONDS`."""
    return slow_name(monkeypatch)


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    """A member that may probe this machine."""
    async with running(tmp_path, domains=[services.API], probe_networks=("127.0.0.1/32",)) as one:
        yield one


async def retried(call: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat a call while the log is unreachable, as a replica does."""
    async with asyncio.timeout(PATIENCE_SECONDS):
        while True:
            with suppress(LogUnreachable):
                return await call()


async def test_the_timeout_resumes_after_a_lookup(name: str) -> None:
    """A host that is found but does not answer still times out."""
    targets = []
    with suppress(TimeoutError):
        async with dial_timeout(TIMEOUT_SECONDS) as limit:
            targets = await resolve(name, 80)
            await asyncio.wait_for(asyncio.Event().wait(), PATIENCE_SECONDS)
    assert targets == [("127.0.0.1", 80)]
    assert limit.expired()


async def test_a_task_may_outlive_the_timeout_that_it_inherits() -> None:
    """Its lookups leave that timeout alone."""
    async with dial_timeout(TIMEOUT_SECONDS):
        lookup = asyncio.create_task(resolve("127.0.0.1", 80))
    assert await lookup == [("127.0.0.1", 80)]


async def test_postgres(monkeypatch: pytest.MonkeyPatch) -> None:
    """The lookup does not count against ``connect_timeout``."""
    with open_folder() as folder:
        postgres = LocalPostgres(folder, programs()[-1])
        postgres.make()
        url = postgres.url.replace("127.0.0.1", slow_name(monkeypatch, 2.5))
        connection = PostgresConnection(PostgresServer(f"{url}?connect_timeout=2"), "log", "test")
        postgres.start("shared_buffers=16MB")
        try:
            assert (await retried(lambda: connection.fetch("SELECT 7")))[0][0] == 7
        finally:
            connection.close()
            postgres.stop(signal.SIGQUIT)


async def test_etcd(name: str, tmp_path: Path, repository: Path) -> None:
    """The lookup takes longer than the longest timeout of an attempt."""
    server = EtcdServer(etcd_program(repository, DEBIAN), tmp_path, "--unsafe-no-fsync")
    async with running_etcd(server):
        settings = Config(etcd_endpoints=(f"http://{name}:{server.port}",), etcd_prefix="log/")
        client = EtcdClient(settings, TIMEOUT_SECONDS / TIMEOUT_FACTOR_MAX)
        try:
            assert (await retried(lambda: client.call("KV/Range", {"key": b"a"}))).header.revision
        finally:
            await client.close()


def test_identity_provider(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The issuer's keys arrive."""
    monkeypatch.setattr(oidc, "FETCH_SECONDS", TIMEOUT_SECONDS)
    with issuing("https://issuer.example") as issuer:
        assert list(oidc.fetch_key_set(issuer.url.replace("127.0.0.1", name))) == ["first"]


async def test_discovery(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A new member learns its cluster from the server that keeps the token."""
    monkeypatch.setattr(discovery, "REQUEST_SECONDS", TIMEOUT_SECONDS)
    with testing.running() as server:
        async with httpx.AsyncClient(trust_env=False) as http:
            created = await http.post(f"{server.url}/v1/discovery", json={"size": 1})
        endpoint = f"http://{name}:{server.port}"
        token = discovery.DiscoveryToken((endpoint,), created.json()["token"])
        async with asyncio.timeout(PATIENCE_SECONDS):
            assert await discovery.meet(token, "only", ["http://127.0.0.1:2380"])


async def test_probe(name: str, member: Running) -> None:
    """The leader finds an instance healthy."""
    place: dict[str, Any] = {"address": name, "port": member.port, "status": CRITICAL}
    async with (
        asyncio.timeout(PATIENCE_SECONDS),
        Client(member.url) as client,
        client.services.register("named", **place, probe=Tcp(every=2 * TIMEOUT_SECONDS)),
        client.services.watch("named") as watch,
    ):
        passing = await anext(instances async for instances in watch if instances)
    assert passing[0].status == PASSING


@pytest.mark.parametrize("kind", ["http", "tcp", "grpc"])
async def test_agent_check(name: str, member: Running, kind: str) -> None:
    """Each kind of check passes."""
    address = f"{name}:{member.port}"
    fields: dict[str, Any] = dict.fromkeys(CheckDefinition.__struct_fields__, "")
    fields |= {"kind": kind, "timeout": TIMEOUT_SECONDS, "method": "GET", "headers": {}}
    fields["target"] = f"http://{address}/livez" if kind == "http" else address
    status, output = await probe(CheckDefinition(**fields))
    assert status == PASSING, output


@pytest.mark.slow
async def test_agent(member: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """The agent gets its catalog although a lookup takes longer than any of its calls may."""
    name = slow_name(monkeypatch, agent_cluster.CALL_SECONDS + LOOKUP_SECONDS)
    endpoints = (f"http://{name}:{member.port}",)
    address = HostAddress("")
    settings = Settings(
        "", "127.0.0.1", 0, endpoints, "node", address, "dc1", "default", 10, "none"
    )
    catalog = Catalog(Waiters(), "host")
    cluster = agent_cluster.Cluster(settings, catalog)
    following = asyncio.create_task(cluster.run())
    try:
        await asyncio.wait_for(catalog.reached(1), PATIENCE_SECONDS)
        assert cluster.client.connected
    finally:
        following.cancel()
        await asyncio.wait([following])
        await cluster.close()
