"""How the agent, and beside it an SDK client, treat slow and replaced members, in virtual time."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from unittest.mock import AsyncMock

import pytest

from coordinator.cli import serve
from coordinator.cli.server.agent import settings_of
from coordinator.compat.consul_agent.catalog import Catalog
from coordinator.compat.consul_agent.cluster import CALL_SECONDS, Cluster
from coordinator.compat.consul_agent.definitions import ServiceDefinition, parse_service
from coordinator.compat.consul_agent.errors import REFUSED_PAUSE_SECONDS_MAX
from coordinator.compat.consul_agent.publisher import Publisher
from coordinator.compat.consul_agent.registry import Registry
from coordinator.compat.consul_agent.waiting import Waiters
from coordinator_sdk import Client, ClusterMismatch, NoSpace, PermissionDenied, _internal
from coordinator_sdk._connection.reconnect import REPLACED_SECONDS
from coordinator_sdk._connection.standby import FIRST_SECONDS
from coordinator_sdk.protocol.services import ServiceRegister, ServiceSetStatus, ServiceWatch
from tests.sdk import model
from tests.sdk.connection import network
from tests.sdk.connection.slow_members import Member, play

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.


@contextlib.asynccontextmanager
async def agent(
    members: list[Member], *flags: str, registry: Registry | None = None
) -> AsyncIterator[Cluster]:
    """Run an agent without its disk and its HTTP server, with the instance `host:web`."""
    endpoints = ",".join(member.url for member in members)
    command = ["agent", f"--endpoints={endpoints}", "--node=host", "--advertise=10.0.0.1", *flags]
    settings = settings_of(serve.build_parser().parse_args(command))
    catalog = Catalog(Waiters(), "host")
    registry = registry or Registry(AsyncMock())
    cluster = Cluster(settings, catalog)
    publisher = Publisher(settings, registry, cluster, catalog)
    loops = [asyncio.create_task(part.run()) for part in (cluster, publisher)]
    try:
        await registry.put(parse_service({"Name": "web"}), None)
        yield cluster
    finally:
        for loop in loops:
            loop.cancel()
        await asyncio.wait(loops)
        await cluster.close()
    assert all(loop.cancelled() for loop in loops)


@contextlib.asynccontextmanager
async def registered(members: list[Member], given: int) -> AsyncIterator[Client]:
    """Register through an agent and a client, which learn the endpoints that are not given."""
    async with (
        agent(members[:given]) as cluster,
        Client(*(member.url for member in members[:given])) as client,
    ):
        await client.services.register("web", instance="sdk", address="127.0.0.1", port=1)
        await asyncio.sleep(REPLACED_SECONDS)
        assert instances(members[0].cluster) == ["host:web", "sdk"]
        for one in (client, cluster.client):
            _internal.connection_of(one)._rotation.learn(member.url for member in members)
        yield client


def instances(cluster: model.Cluster) -> list[str]:
    return sorted(instance for _, instance in cluster.instances)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("given", "restored"),
    [(3, [2]), (3, [0, 2]), (1, [0])],
    ids=["one survivor", "two of three restored", "a new address behind a load balancer"],
)
def test_registrations_wait_for_their_cluster_and_then_move(given: int, restored: list[int]):
    async def scene(members: list[Member]) -> None:
        recovered = model.Cluster(78)
        async with registered(members, given) as client:
            for member in members:
                member.kill()
            for number in restored:
                members[number].replace_cluster(recovered)
            await asyncio.sleep(REPLACED_SECONDS - 1)
            assert not recovered.clients
            await asyncio.sleep(15)
            assert instances(recovered) == ["host:web", "sdk"]
            with pytest.raises(ClusterMismatch):
                await client.kv.put("a", "1")

    play(scene)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("given", "outage"),
    [(1, 3 * REPLACED_SECONDS), (3, REPLACED_SECONDS - 10)],
    ids=["at a learned endpoint", "during a short outage"],
)
def test_another_cluster_attracts_no_registration(given: int, outage: float):
    async def scene(members: list[Member]) -> None:
        stranger = model.Cluster(78)
        async with registered(members, given) as client:
            for member in members:
                member.kill()
            members[1].replace_cluster(stranger)
            before = members[1].handshakes
            await asyncio.sleep(outage)
            members[0].is_down = False
            await asyncio.sleep(REPLACED_SECONDS)
            assert members[1].handshakes > before
            assert not stranger.clients
            assert instances(members[0].cluster) == ["host:web", "sdk"]
            await client.kv.put("a", "1")

    play(scene)


def test_an_agent_does_not_abandon_slow_attempts():
    async def scene(members: list[Member]) -> None:
        for member in members:
            member.handshake_seconds = 3 * CALL_SECONDS
        async with agent(members) as cluster:
            await asyncio.sleep(4 * CALL_SECONDS)
            assert cluster.is_live
            assert instances(members[0].cluster) == ["host:web"]
            assert [member.handshakes for member in members] == [1, 1, 1]

    play(scene)


@pytest.mark.medium
@pytest.mark.spreads
@pytest.mark.parametrize(("flags", "used"), [([], 3), (["--spread=none"], 1)])
def test_agents_spread_over_their_endpoints(flags: list[str], used: int):
    async def scene(members: list[Member]) -> None:
        async with contextlib.AsyncExitStack() as stack:
            agents = [
                await stack.enter_async_context(agent(members, f"--node=host{number}", *flags))
                for number in range(12)
            ]
            await asyncio.sleep(FIRST_SECONDS[1] + 5)
            assert all(one.is_live for one in agents)
            assert len({one.client.endpoint for one in agents}) == used

    play(scene)


@pytest.mark.parametrize("fault", ["kill", "freeze", "cut_off"])
def test_an_agent_behind_a_balancer_keeps_its_session(fault: str):
    async def scene(world: network.Network) -> None:
        async with agent([], f"--endpoints={network.BALANCER}") as cluster:
            await asyncio.sleep(5)
            [session] = world.cluster.sessions
            world.routes = list(world.members)
            getattr(world.members[0], fault)()
            await asyncio.sleep(120)
            assert cluster.is_live
            assert list(world.cluster.sessions) == [session]

    network.play(scene)


def test_a_refused_deregistration_is_retried():
    async def scene(members: list[Member]) -> None:
        state = members[0].cluster
        registry = Registry(AsyncMock())
        async with agent(members, registry=registry):
            await asyncio.sleep(5)
            state.refuse = lambda body: NoSpace("read-only") if body.is_change else None
            await registry.apply({"web": None})
            await asyncio.sleep(60)
            assert instances(state) == ["host:web"]
            state.refuse = lambda body: None
            await asyncio.sleep(REFUSED_PAUSE_SECONDS_MAX)
            assert instances(state) == []

    play(scene)


@pytest.mark.parametrize("status", ["critical", "warning"])
def test_a_failing_instance_is_removed_while_the_agent_may_not_report_it(status: str):
    async def scene(members: list[Member]) -> None:
        def refuse(body: object) -> PermissionDenied | None:
            is_report = isinstance(body, ServiceRegister | ServiceSetStatus)
            return PermissionDenied("denied") if is_report else None

        def database(status: str) -> ServiceDefinition:
            return parse_service({"Name": "db", "Check": {"TTL": "1h", "Status": status}})

        state, registry = members[0].cluster, Registry(AsyncMock())
        async with agent(members, registry=registry):
            await registry.put(database("passing"), None)
            await asyncio.sleep(5)
            state.refuse = refuse
            await registry.remove("db")
            await registry.put(database(status), None)
            await asyncio.sleep(60)
            assert ("host:db" in instances(state)) == (status == "warning")
            assert "host:web" in instances(state)
            state.refuse = lambda body: None
            await asyncio.sleep(REFUSED_PAUSE_SECONDS_MAX + 1)
            assert state.instances["db", "host:db"].status == status

    play(scene)


@pytest.mark.parametrize("refused", [ServiceWatch, ServiceRegister])
def test_a_refused_agent_backs_off_and_recovers(refused: type):
    async def scene(members: list[Member]) -> None:
        state, attempts = members[0].cluster, []

        def refuse(body: object) -> PermissionDenied | None:
            if not isinstance(body, refused):
                return None
            attempts.append(body)
            return PermissionDenied("the role lacks a permission")

        state.refuse = refuse
        async with agent(members[:1]) as cluster:
            await asyncio.sleep(60)
            attempts.clear()
            handshakes = members[0].handshakes
            await asyncio.sleep(60)
            assert 1 <= len(attempts) <= 6
            assert members[0].handshakes - handshakes <= 6
            state.refuse = lambda body: None
            await asyncio.sleep(REFUSED_PAUSE_SECONDS_MAX + 1)
            assert cluster.is_live
            assert instances(state) == ["host:web"]

    play(scene)


def test_a_new_address_of_the_host_is_published(caplog: pytest.LogCaptureFixture):
    async def scene(members: list[Member]) -> None:
        registry = Registry(AsyncMock())
        async with agent(members, registry=registry) as cluster:
            await registry.put(parse_service({"Name": "local", "Address": "127.0.0.1"}), None)
            await asyncio.sleep(5)
            cluster._settings.advertise.value = "10.0.0.2"
            registry.on_change.__self__.publish_all()  # type: ignore[attr-defined]
            await asyncio.sleep(5)
            addresses = {
                each.service: each.address for each in members[0].cluster.instances.values()
            }
            assert addresses == {"web": "10.0.0.2", "local": "127.0.0.1"}

    play(scene)
    assert caplog.text.count("other hosts cannot reach the service 'local'") == 1


def test_a_stop_is_not_lost_in_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    """Before Python 3.13, a task group that fails drops a cancellation of its own task."""
    is_failing = asyncio.Event()

    async def follow(_: Cluster) -> None:
        raise PermissionDenied("denied")

    async def confirm(_: Cluster) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            is_failing.set()
            await asyncio.sleep(1)

    async def scene(members: list[Member]) -> None:
        async with asyncio.timeout(60), agent(members):
            await is_failing.wait()

    monkeypatch.setattr(Cluster, "_follow", follow)
    monkeypatch.setattr(Cluster, "_confirm", confirm)
    play(scene)
