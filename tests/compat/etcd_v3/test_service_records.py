"""Services appear as DNS records in the keyspace of etcd clients."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from tests.compat.etcd_v3.client import Grpc, Refused, connected
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

RANGE, PUT, DELETE, TXN = (
    f"/etcdserverpb.KV/{name}" for name in ("Range", "Put", "DeleteRange", "Txn")
)
STREAM, WATCH = "/etcdserverpb.KV/RangeStream", "/etcdserverpb.Watch/Watch"
PLACE = b"/skydns/example/svc/"
ALL = {"key": PLACE, "range_end": PLACE[:-1] + b"0"}
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with two zones."""
    zones = ("svc.example", "dev.example=staging")
    async with running(tmp_path_factory.mktemp("member"), domains=apis(), dns_zones=zones) as made:
        yield made


@pytest_asyncio.fixture(loop_scope="module")
async def session(member: Running) -> AsyncIterator[str]:
    """A session, whose instances end with the test."""
    opened = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
    yield opened
    await member.request("DELETE", f"/v1/sessions/{opened}")


async def register(member: Running, session: str, service: str, instance: str, **facts: Any) -> int:
    """Register an instance; gives the revision."""
    body = {"session": session, "instance": instance, "address": "10.0.0.5", "port": 80} | facts
    namespace = body.pop("namespace", "default")
    target = f"/v1/services/{service}/instances?namespace={namespace}"
    answer = await member.request("POST", target, body)
    assert answer.status == 200, answer.body
    revision: int = answer.json["revision"]
    return revision


def names(answer: Any) -> list[bytes]:
    """Give the keys of an answer, without what all records begin with."""
    return [kv.key.removeprefix(PLACE) for kv in answer.kvs]


def records(*instances: str) -> list[bytes]:
    """Give the names of all records of some instances."""
    return [f"{name}{end}".encode() for name in instances for end in ("", "/host", "/text")]


EVERY_RECORD = [*records("orders/a"), b"_tcp/_orders/a/host"]


async def test_ranges_return_dns_records(member: Running, grpc: Grpc, session: str) -> None:
    """Records are read by key, by prefix and among other keys, with all range options."""
    await register(member, session, "orders", "b", address="10.0.0.6")
    first = await register(member, session, "orders", "a")
    await register(member, session, "orders", "c", status="critical")
    await register(member, session, "orderbook", "d", weight=2)
    await grpc.call(PUT, key=b"/skydns/example/other", value=b"{}")
    await grpc.call(PUT, key=b"/skydns/z", value=b"{}")
    orders = {"key": PLACE + b"orders/", "range_end": PLACE + b"orders0"}
    both = records("orders/a", "orders/b")

    found = await grpc.call(RANGE, **orders)
    assert (names(found), found.count, found.more) == (both, 6, False)
    assert json.loads(found.kvs[1].value)["host"] == "10.0.0.5"
    assert found.kvs[0].mod_revision == first
    assert found.header.revision == member.node.revision
    for name in both:
        assert names(await grpc.call(RANGE, key=PLACE + name)) == [name]
    for nothing in (b"orders", b"orders/", b"orders/c", b"orders/c/host", b"none/a/host", b""):
        assert not (await grpc.call(RANGE, key=PLACE + nothing)).kvs

    wide = {"key": b"/skydns", "range_end": b"/skydnt"}
    aliases = [b"_tcp/_%s/host" % name for name in (b"orderbook/d", b"orders/a", b"orders/b")]
    shown = [PLACE + name for name in (*aliases, *records("orderbook/d"), *both)]
    whole = [b"/skydns/example/other", *shown, b"/skydns/z"]
    found = await grpc.call(RANGE, **wide)
    assert ([kv.key for kv in found.kvs], found.count) == (whole, 14)
    found = await grpc.call(RANGE, **wide, limit=3, keys_only=True)
    assert ([kv.key for kv in found.kvs], found.count, found.more) == (whole[:3], 14, True)
    assert {kv.value for kv in found.kvs} == {b""}
    found = await grpc.call(RANGE, **wide, limit=2, sort_order="DESCEND")
    assert [kv.key for kv in found.kvs] == whole[:-3:-1]
    found = await grpc.call(RANGE, **wide, sort_order="ASCEND", sort_target="MOD", limit=5)
    assert names(found) == [aliases[2], *both[3:], aliases[1]]
    assert (await grpc.call(RANGE, **wide, count_only=True)).count == 14
    stream = grpc.stream(STREAM)
    stream.send(**orders, last=True)
    assert names((await stream.receive()).range_response) == both

    await register(member, session, "orders", "a", status="draining")
    assert names(await grpc.call(RANGE, **orders)) == both[3:]
    assert names(await grpc.call(RANGE, **orders, revision=first)) == both


async def test_each_zone_maps_to_a_namespace(member: Running, grpc: Grpc, session: str) -> None:
    """Each zone has the services of its namespace."""
    await register(member, session, "orders", "a", namespace="staging")
    assert not (await grpc.call(RANGE, **ALL)).kvs
    found = await grpc.call(RANGE, key=b"/skydns/example/dev/", range_end=b"/skydns/example/dev0")
    assert found.kvs[1].key == b"/skydns/example/dev/orders/a"


@pytest.mark.medium
async def test_dns_record_keys_are_read_only(member: Running, grpc: Grpc, session: str) -> None:
    """A put or delete of a record's key is rejected with the reason; nearby keys are writable."""
    await register(member, session, "orders", "a")
    host = PLACE + b"orders/a/host"
    written = {"request_put": {"key": host}}
    read = {"request_range": ALL}
    writes: list[tuple[str, dict[str, Any]]] = [
        (PUT, {"key": host, "value": b"{}"}),
        (PUT, {"key": PLACE + b"new"}),
        (DELETE, {"key": host}),
        (DELETE, ALL),
        (TXN, {"success": [written]}),
        (TXN, {"failure": [{"request_txn": {"success": [written]}}]}),
    ]
    for path, fields in writes:
        with pytest.raises(Refused, match="3: .*registered services and can't be written"):
            await grpc.call(path, **fields)
    for part in ({"success": [read]}, {"compare": [{"key": host, "version": 1}]}):
        with pytest.raises(Refused, match="3: .*cannot be read in a transaction"):
            await grpc.call(TXN, **part)
    await grpc.call(PUT, key=b"/skydns/example/svc", value=b"{}")
    await grpc.call(TXN, success=[{"request_put": {"key": b"/skydns/example/svc0"}}])
    gone = await grpc.call(DELETE, key=b"/skydns", range_end=b"/skydnt")
    assert gone.deleted >= 2
    own = f"/v1/kv/{(PLACE + b'own').decode().replace('/', '%2F')}"
    assert (await member.request("PUT", own, b"{}")).status == 200
    assert names(await grpc.call(RANGE, **ALL)) == sorted((b"own", *EVERY_RECORD))
    assert (await member.request("DELETE", own)).status == 200
    assert names(await grpc.call(RANGE, key=host)) == [b"orders/a/host"]


@pytest.mark.medium
async def test_watch_events_of_dns_records_match_ranges(
    member: Running, grpc: Grpc, session: str
) -> None:
    """Applying a watch's events yields the range at the same revision, also for a watch that starts
    in the past or restarts midway."""
    chance = random.Random(7)
    start = member.node.revision + 1
    live, old = (grpc.stream(WATCH) for _ in "ab")
    live.send(create_request=EVERYTHING | {"start_revision": start})
    assert (await live.receive()).created
    known = {kv.key: kv.value for kv in (await grpc.call(RANGE, **EVERYTHING)).kvs}
    begun = dict(known)
    last = 0
    for number in range(40):
        if chance.random() < 0.3:
            key = b"/skydns/%d" % chance.randrange(3)
            last = (await grpc.call(PUT, key=key, value=b"%d" % number)).header.revision
        else:
            status = chance.choice(["passing", "warning", "critical"])
            facts = {"status": status, "version": str(number), "port": number}
            last = await register(member, session, "orders", chance.choice("abc"), **facts)
    end = (await grpc.call(PUT, key=b"end", value=b"")).header.revision
    assert end > last
    old.send(create_request=EVERYTHING | {"start_revision": start, "prev_kv": True})
    assert (await old.receive()).created
    for stream, state in ((live, known), (old, begun)):
        while b"end" not in state:
            answer = await stream.receive()
            for event in answer.events:
                if stream is old and event.type:
                    assert event.prev_kv.value == state[event.kv.key]
                if event.type:
                    del state[event.kv.key]
                else:
                    state[event.kv.key] = event.kv.value
    found = {kv.key: kv.value for kv in (await grpc.call(RANGE, **EVERYTHING)).kvs}
    assert known == begun == found
    assert any(key.startswith(PLACE) for key in found)


@pytest.mark.medium
async def test_dns_record_history_is_replayed_after_a_restart(tmp_path: Path) -> None:
    """History that is only on disk is replayed alike: an instance has no records while it is
    critical, and the deletions carry its previous records."""
    settings: dict[str, Any] = {"domains": apis(), "dns_zones": ("svc.example",)}
    async with running(tmp_path, **settings) as member:
        session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
        start = member.node.revision + 1
        for status in ("passing", "critical", "warning"):
            await register(member, session, "orders", "a", status=status)
    async with running(tmp_path, **settings) as member, connected(member.port) as grpc:
        assert member.node.keyspace.log.first > start
        watch = grpc.stream(WATCH)
        watch.send(create_request=ALL | {"start_revision": start, "prev_kv": True})
        assert (await watch.receive()).created
        events: list[Any] = []
        while len(events) < 12:
            events += (await watch.receive()).events
    keys = [event.kv.key.removeprefix(PLACE) for event in events]
    assert keys == EVERY_RECORD + sorted(EVERY_RECORD) + EVERY_RECORD
    assert [event.type for event in events] == [0] * 4 + [1] * 4 + [0] * 4
    assert {event.kv.key: event.prev_kv.value for event in events[4:8]} == {
        one.kv.key: one.kv.value for one in events[:4]
    }


@pytest.mark.medium
async def test_dns_records_need_only_key_read_permission(tmp_path: Path) -> None:
    """A user sees the records if a role may read their keys, and needs no other permission."""
    settings: dict[str, Any] = {"dns_zones": ("svc.example",), "password_cost": 10}
    async with running(tmp_path, domains=apis(), **settings) as member:
        session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
        await register(member, session, "orders", "a")
        auth = "/etcdserverpb.Auth/"
        async with connected(member.port) as grpc:
            for name in ("root", "dns", "other"):
                await grpc.call(f"{auth}UserAdd", name=name, password="secret")
            await grpc.call(f"{auth}UserGrantRole", user="root", role="root")
            await grpc.call(f"{auth}RoleAdd", name="dns")
            permission = {"permType": "READ", **ALL}
            await grpc.call(f"{auth}RoleGrantPermission", name="dns", perm=permission)
            await grpc.call(f"{auth}UserGrantRole", user="dns", role="dns")
            await grpc.call(f"{auth}AuthEnable")

            async def token(name: str) -> tuple[str, str]:
                answer = await grpc.call(f"{auth}Authenticate", name=name, password="secret")
                return ("token", answer.token)

            assert len((await grpc.call(RANGE, await token("dns"), **ALL)).kvs) == len(EVERY_RECORD)
            with pytest.raises(Refused, match="permission denied"):
                await grpc.call(RANGE, await token("other"), **ALL)
            watch = grpc.stream(WATCH, await token("other"))
            watch.send(create_request=ALL)
            assert "permission denied" in (await watch.receive()).cancel_reason


@pytest.mark.medium
async def test_dns_records_are_served_without_a_leader(tmp_path: Path) -> None:
    """A member that is cut off answers for the services that it knows."""
    zones = ("svc.example",)
    async with together(tmp_path, domains=apis(), dns_zones=zones) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
        revision = await register(member, session, "orders", "a")
        await until(lambda: member.node.revision >= revision)
        cluster.cut_off(name)
        await until(lambda: member.node.cluster.leader_watch.is_leaderless)
        async with connected(member.port) as grpc:
            assert names(await grpc.call(RANGE, **ALL)) == sorted(EVERY_RECORD)
