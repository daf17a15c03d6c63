"""An operation returns the same data and the same errors over etcd's API and our own."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
import pytest_asyncio

from coordinator.api.login.caller import Caller
from coordinator.wire.command import AlarmSet
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol import auth, cluster, kv, maintenance
from tests.compat.etcd_v3.client import Grpc, Refused, connected
from tests.support.member import Running

pytestmark = pytest.mark.asyncio(loop_scope="module")

API = "/etcdserverpb."
LEASE = 0x77
ALARMS = {0: "", 1: "NOSPACE", 2: "CORRUPT"}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def dispatcher(member: Running) -> Any:
    """What serves our own API; keys, a lease, a user, a role and an alarm are there to be read."""
    async with connected(member.port) as grpc:
        await grpc.call(f"{API}Lease/LeaseGrant", ID=LEASE, TTL=600)
        await grpc.call(f"{API}KV/Put", key=b"a", value=b"1", lease=LEASE)
        await grpc.call(f"{API}Auth/UserAdd", name="ann", password="secret-enough")
        await grpc.call(f"{API}Auth/RoleAdd", name="reader")
        permission = {"permType": 0, "key": b"a", "range_end": b"b"}
        await grpc.call(f"{API}Auth/RoleGrantPermission", name="reader", perm=permission)
        await grpc.call(f"{API}Auth/UserGrantRole", user="ann", role="reader")
    await member.node.execute(AlarmSet(5, "NOSPACE", True))
    return member.app.state.dispatcher


@pytest.mark.parametrize(
    ("path", "fields", "facts_of_answer", "body", "facts_of_result"),
    [
        (
            "KV/Range",
            {"key": b"a"},
            lambda answer: [
                (one.key, one.value, one.mod_revision, one.lease) for one in answer.kvs
            ],
            lambda: kv.Range(b"a"),
            lambda result: [
                (one.key, one.value, one.mod_revision, one.lease) for one in result.kvs
            ],
        ),
        (
            "Lease/LeaseTimeToLive",
            {"ID": LEASE, "keys": True},
            lambda answer: (answer.ID, answer.grantedTTL, list(answer.keys)),
            lambda: kv.LeaseTimeToLive(LEASE, True),
            lambda result: (result.lease, result.ttl_ms // 1000, result.keys),
        ),
        (
            "Lease/LeaseLeases",
            {},
            lambda answer: [lease.ID for lease in answer.leases],
            lambda: kv.LeaseList(),
            lambda result: [lease.lease for lease in result.leases],
        ),
        (
            "Cluster/MemberList",
            {},
            lambda answer: [(one.ID, one.name, list(one.clientURLs)) for one in answer.members],
            lambda: cluster.ClusterMembers(),
            lambda result: [(one.member, one.name, one.client_urls) for one in result.members],
        ),
        (
            "Maintenance/Alarm",
            {},
            lambda answer: [(alarm.memberID, ALARMS[alarm.alarm]) for alarm in answer.alarms],
            lambda: maintenance.AlarmList(),
            lambda result: [(alarm.member, alarm.alarm) for alarm in result.alarms],
        ),
        (
            "Maintenance/HashKV",
            {"revision": 2},
            lambda answer: (answer.hash, max(answer.compact_revision, 0)),
            lambda: maintenance.HashKeys(2),
            lambda result: (result.hash, result.compact_revision),
        ),
        (
            "Auth/AuthStatus",
            {},
            lambda answer: (answer.enabled, answer.authRevision),
            lambda: auth.AuthStatus(),
            lambda result: (result.enabled, result.auth_revision),
        ),
        (
            "Auth/UserGet",
            {"name": "ann"},
            lambda answer: list(answer.roles),
            lambda: auth.UserGet("ann"),
            lambda result: result.roles,
        ),
        (
            "Auth/RoleGet",
            {"role": "reader"},
            lambda answer: [(one.permType, one.key, one.range_end) for one in answer.perm],
            lambda: auth.RoleGet("reader"),
            lambda result: [(one.access, one.key, one.range_end) for one in result.keys],
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_grpc_and_our_api_read_the_same_data(
    grpc: Grpc,
    dispatcher: Any,
    path: str,
    fields: dict[str, Any],
    facts_of_answer: Callable[[Any], Any],
    body: Callable[[], Any],
    facts_of_result: Callable[[Any], Any],
) -> None:
    """What is read over gRPC is what our own API reads, and it is not empty."""
    answer = await grpc.call(API + path, **fields)
    _, result = await dispatcher.call(body(), Caller())
    assert facts_of_answer(answer) == facts_of_result(result) != []


@pytest.mark.parametrize(
    ("path", "fields", "body"),
    [
        ("KV/Put", {"key": b"k", "lease": 99}, lambda: kv.Put(b"k", b"", 99)),
        ("KV/Compact", {"revision": 1 << 52}, lambda: kv.Compact(1 << 52)),
        ("Lease/LeaseGrant", {"ID": LEASE, "TTL": 5}, lambda: kv.LeaseGrant(5000, LEASE)),
        ("Lease/LeaseRevoke", {"ID": 99}, lambda: kv.LeaseRevoke(99)),
        ("Cluster/MemberRemove", {"ID": 99}, lambda: cluster.MemberRemove(99)),
        ("Auth/AuthEnable", {}, lambda: auth.AuthEnable()),
        ("Auth/UserDelete", {"name": "bob"}, lambda: auth.UserDelete("bob")),
        ("Auth/RoleAdd", {"name": "reader"}, lambda: auth.RoleAdd("reader")),
    ],
)
async def test_grpc_and_our_api_reject_with_the_same_text(
    grpc: Grpc, dispatcher: Any, path: str, fields: dict[str, Any], body: Callable[[], Any]
) -> None:
    """A change that can't be made is refused over gRPC with the text of our own API."""
    with pytest.raises(Refused) as status:
        await grpc.call(API + path, **fields)
    with pytest.raises(CoordinatorError) as error:
        await dispatcher.call(body(), Caller())
    assert status.value.message == error.value.message
