"""Bounds and rare events that need no cluster."""

import asyncio
import contextlib
import shutil
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from coordinator.cli import serve
from coordinator.cli.server.agent import settings_of
from coordinator.compat.consul_agent.catalog import DELETED_MAX, Catalog, topic_of
from coordinator.compat.consul_agent.definitions import parse_service
from coordinator.compat.consul_agent.errors import CannotStart, Refusal
from coordinator.compat.consul_agent.http.agent_routes import AgentRoutes
from coordinator.compat.consul_agent.keys import BYTES_MAX, Keys, Scope
from coordinator.compat.consul_agent.registry import Registry
from coordinator.compat.consul_agent.store import Store
from coordinator.compat.consul_agent.waiting import WAITERS_MAX, Waiters
from coordinator.config import ConfigError
from coordinator_sdk.protocol.services import Instance
from tests.support.waiting import until


def instance(service: str) -> Instance:
    return Instance("default", service, "1", 1)


async def test_waiting_queries_are_bounded_and_end_with_their_callers():
    waiters, left = Waiters(), asyncio.Event()

    async def caller_left() -> None:
        await left.wait()

    waits = asyncio.gather(*(waiters.wait("t", 600, caller_left) for _ in range(WAITERS_MAX)))
    await until(lambda: waiters._count == WAITERS_MAX)
    with pytest.raises(Refusal, match="blocking queries"):
        await waiters.wait("other", 600, caller_left)
    left.set()
    await waits
    assert waiters._count == 0


async def test_instances_of_an_emptied_cluster_stay_for_a_while():
    catalog = Catalog(Waiters(), "host")
    catalog.replace(7, 100, [instance("back"), instance("gone")])
    catalog.replace(7, 1, [])
    catalog.replace(7, 2, [instance("back")])
    assert len(catalog.instances()) == 2
    index = catalog.index_of(topic_of("gone"))
    catalog.drop_carried()
    assert catalog.instances() == [instance("back")]
    assert catalog.index_of(topic_of("gone")) > index > 100


@pytest.mark.medium
async def test_the_index_of_a_forgotten_service_does_not_fall():
    catalog = Catalog(Waiters(), "host")
    catalog.replace(7, 1, [instance(f"s{number}") for number in range(DELETED_MAX + 1)])
    catalog.replace(7, 5, [])
    assert catalog.index_of(topic_of("s0")) == 5


async def test_an_answer_is_encoded_once_for_each_change():
    catalog, bodies = Catalog(Waiters(), "host"), iter((b"first", b"second"))
    for revision, expected in ((1, b"first"), (2, b"second")):
        catalog.replace(7, revision, [instance("s")] * (revision - 1))
        for _ in range(3):
            assert catalog.answer(topic_of("s"), "query", lambda: next(bodies)) == expected


async def test_statuses_are_not_trusted_again_after_a_long_stop(tmp_path):
    with contextlib.closing(Store(str(tmp_path))) as store:
        first = Registry(store)
        await first.put(parse_service({"Name": "s", "Check": {"TTL": "1h"}}), None)
        first.services["s"].checks["service:s"].beat("passing", "")
        await first.save_statuses()
        first.stop()
        for trusts, expected in ((True, "passing"), (False, "critical"), (True, "critical")):
            registry = Registry(store)
            registry.load(trusts_statuses=trusts)
            await registry.save_statuses()
            registry.stop()
            assert registry.services["s"].status()[0] == expected


async def test_a_registration_that_cannot_be_stored_is_refused(tmp_path):
    with contextlib.closing(Store(str(tmp_path))) as store:
        (tmp_path / "services").rmdir()
        registry = Registry(store)
        with pytest.raises(Refusal, match="cannot write"):
            await registry.put(parse_service({"Name": "s"}), None)
        assert registry.services == {}


async def test_a_failing_write_does_not_delay_deregistrations(tmp_path, monkeypatch):
    with contextlib.closing(Store(str(tmp_path))) as store:
        registry = Registry(store)
        for name, limit in (("first", "1h"), ("overdue", "1ms")):
            check = {"TTL": "1h", "DeregisterCriticalServiceAfter": limit}
            await registry.put(parse_service({"Name": name, "Check": check}), None)
        registry.services["first"].checks["service:first"].beat("passing", "")
        registry.services["overdue"].checks["service:overdue"].beat("critical", "")
        registry.services["overdue"].checks["service:overdue"].critical_since -= 60
        monkeypatch.setattr(
            "coordinator.compat.consul_agent.store.write_file", Mock(side_effect=OSError("full"))
        )
        with pytest.raises(OSError, match="full"):
            await registry.save_statuses()
        await registry.remove_overdue()
        registry.stop()
        assert list(registry.services) == ["first"]


async def test_registering_again_postpones_the_deregistration(tmp_path):
    body = {"Name": "s", "Check": {"TTL": "1h", "DeregisterCriticalServiceAfter": "1h"}}
    query = Mock(document=AsyncMock(return_value=body), flag=Mock(return_value=False))
    with contextlib.closing(Store(str(tmp_path))) as store:
        registry = Registry(store)
        routes = AgentRoutes(Mock(), registry, AsyncMock(), Mock(), Mock())
        await routes._register(query)
        registry.services["s"].checks["service:s"].beat("critical", "")
        registry.services["s"].checks["service:s"].critical_since -= 7200
        await routes._register(query)
        await registry.remove_overdue()
        registry.stop()
        assert registry.services["s"].status()[0] == "critical"


async def test_a_prefix_that_is_too_large_does_not_displace_other_copies():
    cluster = Mock(is_live=True)
    keys, small, large = Keys(cluster, Waiters()), Scope("a", True, False), Scope("b", True, False)
    for scope, size in ((small, 1), (large, BYTES_MAX)):
        result = Mock(more=False, revision=1, kvs=[Mock(key=b"k", value=bytes(size))])
        cluster.client.kv.range = AsyncMock(return_value=result)
        with keys.using(scope) as copy:
            await keys.read(copy, consistent=False)
            if scope is large:
                with pytest.raises(Refusal, match="blocking queries"):
                    keys.follow(copy)
    with keys.using(small) as kept, keys.using(large) as dropped:
        assert (len(kept.records), len(dropped.records)) == (1, 0)


def test_an_invalid_server_name_is_refused():
    check = {"HTTP": "https://127.0.0.1:1", "Interval": "1s", "TLSServerName": "a..b"}
    with pytest.raises(Refusal, match="TLSServerName"):
        parse_service({"Name": "s", "Check": check})


def test_a_damaged_registration_stops_the_start(tmp_path):
    with contextlib.closing(Store(str(tmp_path))) as store:
        (tmp_path / "services" / "a.json").write_text("{")
        with pytest.raises(CannotStart, match=r"a\.json"):
            store.read_services()


@pytest.mark.parametrize(
    "flag",
    [
        "--advertise=0.0.0.0",
        "--listen=0.0.0.0:1",
        "--listen=127.0.0.1",
        "--node=a:b",
        "--session-ttl=0",
        "--dns-listen=0.0.0.0:1",
        "--config-dir=",
    ],
)
def test_invalid_flags_are_refused(flag):
    arguments = serve.build_parser().parse_args(["agent", "--advertise=127.0.0.1", flag])
    with pytest.raises(ConfigError, match=flag.partition("=")[0]):
        settings_of(arguments)


async def test_a_service_is_deregistered_after_a_minute_at_the_earliest():
    registry, check = Registry(AsyncMock()), {"TTL": "1h", "DeregisterCriticalServiceAfter": "5s"}
    await registry.register(parse_service({"Name": "s", "Check": check}))
    running = registry.services["s"].checks["service:s"]
    running.critical_since -= 600
    assert not running.is_overdue, "the first heartbeat is not due yet"
    running.beat("critical", "")
    for remaining in (["s"], []):
        running.critical_since -= 30
        await registry.remove_overdue()
        assert list(registry.services) == remaining


async def test_statuses_are_saved_while_registrations_wait(tmp_path):
    with contextlib.closing(Store(str(tmp_path))) as store:
        registry, service = Registry(store), parse_service({"Name": "s", "Check": {"TTL": "1h"}})
        await registry.register(service)
        registry.services["s"].checks["service:s"].beat("passing", "")
        async with registry.changing:
            await registry.save_statuses()
        assert store.read_services()[0].statuses == {"service:s": "passing"}
        await registry.remove("s")
        await registry.register(service)
        registry.stop()
        assert store.read_services()[0].statuses == {}, "a successor inherited the status"
        (tmp_path / "statuses.json").write_text("{")
        assert len(store.read_services()) == 1


async def test_a_data_directory_of_0_6_0_opens_whole(tmp_path):
    shutil.copytree(Path(__file__).with_name("data_0_6_0"), tmp_path, dirs_exist_ok=True)
    with contextlib.closing(Store(str(tmp_path))) as store:
        registry, copy = Registry(store), store.read_catalog()
        registry.load(trusts_statuses=True)
        registry.stop()
    web = registry.services["web"]
    assert web.definition == parse_service({"Name": "web", "Port": 80, "Check": {"TTL": "1h"}})
    assert (web.maintenance, web.file_checks) == ("upgrade", None)
    assert web.checks["service:web"].status == "passing"
    assert copy is not None
    assert (copy.index, copy.instances) == (9, [instance("other")])


@pytest.mark.parametrize(
    ("check", "target"),
    [
        ({"GRPC": "127.0.0.1:1/user-service"}, "127.0.0.1:1/user-service"),
        ({"HTTP": "http://[127.0.0.1]:1/[a]"}, "http://127.0.0.1:1/[a]"),
        ({"TCP": "[localhost]:1", "Method": "HEAD"}, "localhost:1"),
        ({"TCP": "[::1]:1", "ServiceID": "s", "OutputMaxSize": 1 << 20}, "[::1]:1"),
    ],
)
def test_checks_that_consul_accepts(check, target):
    service = parse_service({"Name": "s", "Check": {**check, "Interval": "1s"}})
    assert service.checks[0].target == target
