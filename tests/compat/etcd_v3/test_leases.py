"""The Lease service over gRPC."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from coordinator.compat.etcd_v3.calls import ITEMS_PER_TURN
from coordinator.compat.etcd_v3.services import leases
from coordinator.net.grpc.classes import encoded
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.compat.etcd_v3.client import Grpc, Refused
from tests.support.member import Running

pytestmark = pytest.mark.asyncio(loop_scope="module")

LEASE = "/etcdserverpb.Lease/Lease"
KV = "/etcdserverpb.KV/"


async def refused(grpc: Grpc, name: str, **fields: Any) -> tuple[int, str]:
    """Give code and text of a call that is refused."""
    with pytest.raises(Refused) as error:
        await grpc.call(LEASE + name, **fields)
    return error.value.code, error.value.message


async def test_a_lease_is_granted_queried_and_revoked(grpc: Grpc, member: Running) -> None:
    """A grant changes no revision; a revocation deletes the keys in one."""
    before = member.node.revision
    granted = await grpc.call(f"{LEASE}Grant", TTL=60)
    assert (granted.TTL, granted.header.revision, granted.error) == (60, before, "")
    for key in (b"l/a", b"l/b"):
        await grpc.call(f"{KV}Put", key=key, lease=granted.ID)
    answer = await grpc.call(f"{LEASE}TimeToLive", ID=granted.ID, keys=True)
    assert (answer.ID, answer.grantedTTL, list(answer.keys)) == (granted.ID, 60, [b"l/a", b"l/b"])
    assert 0 < answer.TTL <= 60
    assert (await grpc.call(f"{KV}Range", key=b"l/a")).kvs[0].lease == granted.ID
    assert granted.ID in [one.ID for one in (await grpc.call(f"{LEASE}Leases")).leases]
    revoked = await grpc.call(f"{LEASE}Revoke", ID=granted.ID)
    assert revoked.header.revision == before + 3
    assert (await grpc.call(f"{KV}Range", key=b"l/", range_end=b"l0")).count == 0
    assert (await grpc.call(f"{LEASE}TimeToLive", ID=granted.ID)).TTL == -1


@pytest.mark.parametrize("ttl", [-1, 0, 1, 2])
async def test_a_short_ttl_is_raised_to_the_minimum(grpc: Grpc, ttl: int) -> None:
    """A lease lives for at least one and a half election timeouts."""
    granted = await grpc.call(f"{LEASE}Grant", TTL=ttl)
    assert granted.TTL == 2
    await grpc.call(f"{LEASE}Revoke", ID=granted.ID)


async def test_invalid_lease_requests_get_etcds_errors(grpc: Grpc) -> None:
    """An id in use, an unknown id and an excessive TTL are rejected as by etcd."""
    await grpc.call(f"{LEASE}Grant", TTL=60, ID=777)
    assert await refused(grpc, "Grant", TTL=60, ID=777) == (9, "etcdserver: lease already exists")
    assert await refused(grpc, "Revoke", ID=778) == (5, "etcdserver: requested lease not found")
    assert await refused(grpc, "Revoke", ID=-1) == (5, "etcdserver: requested lease not found")
    too_large = (11, "etcdserver: too large lease TTL")
    assert await refused(grpc, "Grant", TTL=9_000_000_001) == too_large
    assert await refused(grpc, "Grant", TTL=(1 << 63) - 1) == too_large


async def test_renewals_are_answered_one_by_one(grpc: Grpc) -> None:
    """Each renewal on a stream is answered with the TTL, or without one if there is no lease."""
    await grpc.call(f"{LEASE}Grant", TTL=60, ID=900)
    stream = grpc.stream(f"{LEASE}KeepAlive")
    stream.send(ID=900)
    answer = await stream.receive()
    assert (answer.ID, answer.TTL) == (900, 60)
    assert answer.header.cluster_id
    stream.send(ID=901)
    answer = await stream.receive()
    assert (answer.ID, answer.TTL) == (901, 0)
    stream.send(ID=900, last=True)
    assert (await stream.receive()).TTL == 60
    with pytest.raises(StopAsyncIteration):
        await stream.receive()


async def test_lease_calls_do_not_see_sessions(grpc: Grpc, member: Running) -> None:
    """A session's lease can't be listed, queried, renewed or revoked."""
    await member.node.execute(SessionOpen(60_000, 4242, "app", "host", 1))
    assert 4242 not in [one.ID for one in (await grpc.call(f"{LEASE}Leases")).leases]
    assert (await grpc.call(f"{LEASE}TimeToLive", ID=4242)).TTL == -1
    assert await refused(grpc, "Revoke", ID=4242) == (5, "etcdserver: requested lease not found")
    stream = grpc.stream(f"{LEASE}KeepAlive")
    stream.send(ID=4242)
    assert (await stream.receive()).TTL == 0


@pytest.mark.medium
async def test_leases_are_listed_by_expiry(grpc: Grpc) -> None:
    """The lease that expires first is listed first."""
    await grpc.call(f"{LEASE}Grant", TTL=5000, ID=11)
    await grpc.call(f"{LEASE}Grant", TTL=3000, ID=12)
    listed = [one.ID for one in (await grpc.call(f"{LEASE}Leases")).leases]
    assert listed.index(12) < listed.index(11)


@pytest.mark.medium
async def test_many_leases_are_listed_in_turns(
    grpc: Grpc, member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One message lists all leases by expiry, and encoding it blocks no other client."""
    ids = range(100_000, 100_000 + 2 * ITEMS_PER_TURN + 1)
    await asyncio.gather(*(member.node.execute(LeaseGrant(9_000_000, id)) for id in ids))
    await grpc.call(f"{LEASE}Grant", TTL=4000, ID=99)
    sizes: list[int] = []

    def encode(message: Any) -> bytes:
        sizes.append(len(message.leases))
        return encoded(message)

    monkeypatch.setattr(leases, "encoded", encode)
    listed = [one.ID for one in (await grpc.call(f"{LEASE}Leases")).leases]
    assert sorted(listed[-len(ids) :]) == list(ids)
    assert listed.index(99) < len(listed) - len(ids)
    assert max(sizes) <= ITEMS_PER_TURN
