"""Metrics as etcd's own alerts and dashboards name them."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest

from coordinator.compat.etcd_v3.server_metrics import register
from coordinator.metrics import Metrics
from coordinator.net.peers.traffic import LinkState, Traffic
from tests.compat.etcd_v3.client import connected
from tests.support.cluster import together
from tests.support.member import Running
from tests.support.waiting import until

MIXIN = """
etcd_disk_backend_commit_duration_seconds_bucket etcd_disk_wal_fsync_duration_seconds_bucket
etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
etcd_network_peer_received_bytes_total etcd_network_peer_round_trip_time_seconds_bucket
etcd_network_peer_sent_bytes_total etcd_network_peer_sent_failures_total etcd_server_has_leader
etcd_server_leader_changes_seen_total etcd_server_proposals_applied_total
etcd_server_proposals_committed_total etcd_server_proposals_failed_total
etcd_server_proposals_pending etcd_server_quota_backend_bytes grpc_server_handled_total
grpc_server_handling_seconds_bucket grpc_server_started_total process_resident_memory_bytes
""".split()
"""What the rules and panels of contrib/mixin ask for in etcd 3.6."""


async def read(member: Running) -> dict[str, float]:
    """Give the sum of each metric over its labels."""
    found: dict[str, float] = {}
    text = (await member.request("GET", "/metrics")).body.decode()
    for name, value in re.findall(r"^(\w+)(?:{.*})? (\S+)$", text, re.MULTILINE):
        found[name] = found.get(name, 0.0) + float(value)
    return found


@pytest.mark.medium
async def test_etcds_alerts_and_dashboards_have_data(tmp_path: Path) -> None:
    """Each metric that they use exists, and changes with what it counts."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        put = {"key": "YQ==", "value": "MQ=="}
        assert (await member.request("POST", "/v3/kv/put", put)).status == 200
        await member.request("GET", "/health")
        before = await read(member)
        links = {name for name in MIXIN if "_peer_" in name}  # These have no sockets.
        assert [name for name in MIXIN if name not in before.keys() | links] == []
        assert before["etcd_server_health_success"] >= 1
        cluster.cut_off(name)
        await until(lambda: member.node.cluster.leader_watch.is_leaderless)
        assert (await member.request("PUT", "/v1/kv/a", b"1")).status == 503
        assert (await member.request("GET", "/health")).status == 503
        after = await read(member)
        assert after["etcd_server_health_failures"] == before["etcd_server_health_failures"] + 1
        failed = "etcd_server_proposals_failed_total"
        assert after[failed] > before[failed]
        cluster.switchboard.heal_all()
        changes = "etcd_server_leader_changes_seen_total"
        leader_watch = member.node.cluster.leader_watch
        await until(lambda: leader_watch.leaders_seen > before[changes])
        assert (await read(member))[changes] > before[changes]


@pytest.mark.asyncio(loop_scope="module")
async def test_round_trips_are_sampled(member: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each scrape adds one sample of the round trip to each member."""
    links = [LinkState(9, True, Traffic(), 0.0003), LinkState(10, False, Traffic(), None)]
    metrics = Metrics()
    monkeypatch.setattr(member.node.cluster, "links", lambda: links)
    register(metrics, member.serving)
    text = [metrics.render() for _ in range(2)][-1]
    name = "etcd_network_peer_round_trip_time_seconds"
    assert f'{name}_bucket{{To="9",le="0.0002"}} 0\n' in text
    assert f'{name}_bucket{{To="9",le="0.0004"}} 2\n' in text
    assert f'{name}_count{{To="a"}}' not in text


@pytest.mark.medium
@pytest.mark.asyncio(loop_scope="module")
async def test_traffic_of_grpc_is_counted(member: Running) -> None:
    """Bytes of gRPC clients are counted in both directions, and transactions of the database."""
    before = await read(member)
    async with connected(member.port) as grpc:
        await grpc.call("/etcdserverpb.KV/Put", key=b"k", value=b"v" * 10_000)
        await grpc.call("/etcdserverpb.KV/Range", key=b"k")
        after = await read(member)
    for direction in ("received", "sent"):
        name = f"etcd_network_client_grpc_{direction}_bytes_total"
        assert after[name] >= before[name] + 10_000
    commits = "etcd_disk_backend_commit_duration_seconds_count"
    await until(lambda: any(member.node.cluster.commit_times.counts))
    assert (await read(member))[commits] > 0


@pytest.mark.medium
@pytest.mark.asyncio(loop_scope="module")
async def test_committed_proposals_are_the_commit_index(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Entries that are in the log but not committed do not count as committed proposals."""
    status = member.node.status()
    status.index, status.commit_index, status.applied_index = 9, 7, 5
    monkeypatch.setattr(member.node, "status", lambda: status)
    assert (await read(member))["etcd_server_proposals_committed_total"] == 7
