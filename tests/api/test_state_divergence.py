"""A member whose state has diverged serves no request on any protocol, and reports why."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.operations.health import checks
from coordinator_sdk import Client
from coordinator_sdk.protocol.kv import Watch
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium

ENTRY = 7
WATCH = "/etcdserverpb.Watch/Watch"


async def spoiled(member: Running) -> None:
    """Let a member find out that its state is wrong; there is nobody to rebuild it from."""
    member.node.machine.differs_from = ENTRY
    await until(lambda: member.node.refusal is not None)


async def test_a_diverged_member_reports_corruption(tmp_path: Path) -> None:
    """Readiness, health, status and alarms name the entry; liveness still passes."""
    async with running(tmp_path) as member, asyncio.timeout(30):
        assert b"[+]corruption ok\n" in (await member.request("GET", "/readyz?verbose")).body
        await spoiled(member)
        ready = await member.request("GET", "/readyz")
        assert ready.status == 503
        assert b"[-]corruption differs from the majority since entry 7" in ready.body
        health = await member.request("GET", "/health")
        assert (health.status, "entry 7" in health.json["reason"]) == (503, True)
        assert (await member.request("GET", "/livez")).status == 200
        status = await member.request("GET", "/v1/cluster/status")
        assert (status.json["differs_from"], status.json["alarms"]) == (ENTRY, ["CORRUPT"])
        alarms = (await member.request("GET", "/v1/maintenance/alarms")).json["alarms"]
        assert [(one["alarm"], one["index"]) for one in alarms] == [("CORRUPT", ENTRY)]
        assert (
            "coordinator_states_differing 1\n"
            in (await member.request("GET", "/metrics")).body.decode()
        )


async def test_a_diverged_member_serves_no_requests(tmp_path: Path) -> None:
    """Open streams end, and no read, write, watch or backup gets anything of its state."""
    async with running(tmp_path) as member, asyncio.timeout(30):
        assert (await member.request("PUT", "/v1/kv/a", b"1")).status == 200
        async with member.web_socket() as socket:
            await socket.send(Watch(b"a"))
            await spoiled(member)
            code, notice = await socket.closed()
            assert (code, notice is not None and "entry 7" in notice.message) == (1012, True)
        for method, target in (
            ("PUT", "/v1/kv/a"),
            ("GET", "/v1/kv/a"),
            ("GET", "/v1/kv/a?serializable=true"),
            ("GET", "/v1/watch?key=a"),
            ("GET", "/v1/sessions"),
        ):
            answer = await member.request(method, target, b"2" if method == "PUT" else b"")
            assert (answer.status, answer.error["code"]) == (503, "unavailable"), target
        assert (await member.request("GET", "/v1/maintenance/snapshot")).status >= 400


async def test_a_diverged_member_rejects_etcd_clients(tmp_path: Path) -> None:
    """A watch of an etcd client ends as retryable, and neither reads nor watches are served."""
    async with running(tmp_path) as member, connected(member.port) as grpc, asyncio.timeout(30):
        stream = grpc.stream(WATCH)
        stream.send(create_request={"key": b"a"})
        assert (await stream.receive()).created
        await spoiled(member)
        with pytest.raises(Refused, match="^14: "):
            await stream.receive()
        stream = grpc.stream(WATCH)
        stream.send(create_request={"key": b"a"})
        with pytest.raises(Refused, match="^14: "):
            await stream.receive()
        with pytest.raises(Refused, match="^14: "):
            await grpc.call("/etcdserverpb.KV/Range", key=b"a", serializable=True)


@pytest.mark.slow
async def test_clients_of_a_diverged_member_fail_over(tmp_path: Path) -> None:
    """A client of a diverged member continues at another one without a failed call, and the member
    is rebuilt and ready again."""
    async with together(tmp_path) as cluster, asyncio.timeout(50):
        await until(lambda: bool(cluster.leader()))
        name = cluster.follower()
        member = cluster.members[name]
        async with Client(cluster.url(name)) as client:
            await client.kv.put("a", "1")
            await until(lambda: member.node.cluster.comparison.index > 0)
            refused: list[object] = []
            member.node.on_refusal.append(refused.append)
            member.node.machine.hash_chain.value = bytes(16)
            while not refused or member.node.refusal is not None:
                await client.kv.put("a", "2")
            assert client.endpoint != cluster.url(name)
        await until(lambda: checks(member.node)["corruption"] == "ok")
