"""gRPC's health service, as probes call it."""

from __future__ import annotations

import asyncio

import pytest

from tests.compat.etcd_v3.client import Grpc, Refused
from tests.support.member import Running

pytestmark = pytest.mark.asyncio(loop_scope="module")

HEALTH = "/grpc.health.v1.Health/"


async def test_a_healthy_member_reports_serving(grpc: Grpc) -> None:
    """The server as a whole is SERVING; services have no status of their own, as in etcd."""
    assert (await grpc.call(f"{HEALTH}Check")).SerializeToString() == b"\x08\x01"
    listed = await grpc.call(f"{HEALTH}List")
    assert [(one.key, one.value.status) for one in listed.statuses] == [("", 1)]
    with pytest.raises(Refused, match="5: unknown service"):
        await grpc.call(f"{HEALTH}Check", service="etcdserverpb.KV")


async def test_a_health_watch_stays_open(grpc: Grpc) -> None:
    """A health watch reports the status at once and stays open, also for an unknown service."""
    for service, status in (("", 1), ("etcdserverpb.KV", 3)):
        stream = grpc.stream(f"{HEALTH}Watch")
        stream.send(service=service, last=True)
        assert (await stream.receive()).status == status
        more = asyncio.ensure_future(stream.receive())
        await grpc.call(f"{HEALTH}Check")
        assert not more.done()
        more.cancel()


@pytest.mark.medium
async def test_a_failed_member_reports_not_serving(
    grpc: Grpc, member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A member that has failed permanently is NOT_SERVING, so that it gets restarted."""
    monkeypatch.setattr(member.node, "failure", OSError("the disk is gone"))
    assert (await grpc.call(f"{HEALTH}Check")).status == 2
