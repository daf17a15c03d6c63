"""How a member without a leader responds to etcd clients."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path
from typing import Any

import pytest
from websockets.asyncio.client import connect

from tests.compat.etcd_v3.client import Refused, connected
from tests.replica.cores import forget_leader
from tests.support.cluster import together
from tests.support.waiting import until

pytestmark = pytest.mark.medium

NEEDS = ("hasleader", "true")
PUT = "/etcdserverpb.KV/Put"
RANGE = "/etcdserverpb.KV/Range"
STREAMS: dict[str, dict[str, Any]] = {
    "/etcdserverpb.Watch/Watch": {"create_request": {"key": b"a"}},
    "/etcdserverpb.Lease/LeaseKeepAlive": {"ID": 1},
}


async def test_hasleader_calls_fail_at_once_without_a_leader(tmp_path: Path) -> None:
    """Without a leader, calls with hasleader are rejected at once, over gRPC and the gateway;
    others are served from local state or wait a bounded time. With a leader, all are served
    again."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        leader_watch = member.node.cluster.leader_watch
        await until(lambda: not leader_watch.is_leaderless)
        cluster.cut_off(name)
        await until(lambda: leader_watch.is_leaderless)
        async with connected(member.port) as grpc:
            with pytest.raises(Refused, match="14: etcdserver: no leader"):
                await grpc.call(RANGE, NEEDS, key=b"a", serializable=True)
            for path, fields in STREAMS.items():
                stream = grpc.stream(path, NEEDS)
                stream.send(**fields)
                with pytest.raises(Refused, match="14: etcdserver: no leader"):
                    await stream.receive()
            assert not (await grpc.call(RANGE, key=b"a", serializable=True)).kvs
            read = {"key": "YQ==", "serializable": True}
            headers = [("grpc-metadata-hasleader", "true")]
            answer = await member.request("POST", "/v3/kv/range", read, headers)
            assert (answer.status, answer.json["error"]) == (503, "etcdserver: no leader")
            url = f"ws://127.0.0.1:{member.port}/v3/watch"
            async with connect(url, proxy=None, additional_headers=headers) as socket:
                assert json.loads(await socket.recv())["error"] == "etcdserver: no leader"
            assert (await member.request("POST", "/v3/kv/range", read)).status == 200
            member.serving.leader_wait.timeout_s = 0.0
            with pytest.raises(Refused, match="14: etcdserver: request timed out"):
                await grpc.call(PUT, key=b"a")
            cluster.switchboard.heal_all()
            await until(
                lambda: bool(member.node.replica.status.lead) and not leader_watch.is_leaderless
            )
            stream = grpc.stream("/etcdserverpb.Watch/Watch", NEEDS)
            stream.send(create_request={"key": b"a"})
            assert (await stream.receive()).created


async def test_hasleader_calls_are_accepted_during_a_failover(tmp_path: Path) -> None:
    """The clients of a killed leader reconnect while the followers are electing its successor."""
    async with together(tmp_path, election_timeout=2000) as cluster, asyncio.timeout(30):
        leader = cluster.members[cluster.leader()]
        name = cluster.follower()
        member = cluster.members[name]
        cluster.cut_off(name)  # The election cannot end until the network heals.
        forget_leader(member.node.replica)
        await until(lambda: not member.node.replica.status.lead)
        async with connected(member.port) as grpc, connected(leader.port) as writer:
            stream = grpc.stream("/etcdserverpb.Watch/Watch", NEEDS)
            stream.send(create_request={"key": b"a"})
            assert (await stream.receive()).created
            read = {"key": "YQ==", "serializable": True}
            headers = [("grpc-metadata-hasleader", "true")]
            assert (await member.request("POST", "/v3/kv/range", read, headers)).status == 200
            assert not member.node.replica.status.lead

            cluster.switchboard.heal_all()
            await writer.call(PUT, key=b"a", value=b"1")
            assert (await stream.receive()).events[0].kv.value == b"1"


async def test_changes_wait_for_a_leader(tmp_path: Path) -> None:
    """Without a leader a change waits for one, over gRPC and the gateway; invalid input and calls
    that the member can answer locally do not."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        leader_watch = member.node.cluster.leader_watch
        cluster.cut_off(name)
        await until(lambda: leader_watch.is_leaderless)
        async with (
            connected(member.port) as grpc,
            connected(member.port) as hasty,
            contextlib.AsyncExitStack() as clients,
        ):
            put = asyncio.ensure_future(grpc.call(PUT, key=b"a", value=b"1"))
            body = {"key": "Yg==", "value": "MQ=="}
            other_put = asyncio.ensure_future(member.request("POST", "/v3/kv/put", body))
            url = f"ws://127.0.0.1:{member.port}/v3/kv/put"
            socket = await clients.enter_async_context(connect(url, proxy=None))
            await socket.send('{"key": "Yw==", "value": "MQ=="}')
            with pytest.raises(Refused, match="3: etcdserver: key is not provided"):
                await hasty.call(PUT)
            with pytest.raises(Refused, match="4: context deadline exceeded"):
                await hasty.call(PUT, ("grpc-timeout", "1m"), key=b"c")
            assert not (await hasty.call(RANGE, key=b"a", serializable=True)).kvs
            assert not put.done()
            assert not other_put.done()
            cluster.switchboard.heal_all()
            assert (await put).header.revision
            assert (await other_put).status == 200
            assert "revision" in json.loads(await socket.recv())["header"]
            found = await hasty.call(RANGE, key=b"a", range_end=b"d")
            assert [kv.key for kv in found.kvs] == [b"a", b"b", b"c"]
