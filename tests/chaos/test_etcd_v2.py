"""Concurrent v2 clients on three members, whose leader is killed."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import httpx
import pytest

from tests.compat.etcd_v2.client import Keys
from tests.linearizability.checker import FOREVER, GET, PUT, SWAP, Operation, violations
from tests.support.processes import leader_of, running
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(240)]


async def swap_repeatedly(url: str, client: int, history: list[Operation]) -> None:
    """Read a key and swap it by value or by index, until the member is gone."""
    async with Keys(url) as keys:
        for count in range(80):
            called, value = time.monotonic(), f"{client}-{count}"
            try:
                node = (await keys.ask("GET", "/k", quorum=True)).get("node")
            except httpx.TransportError:
                return
            if node is None:
                continue
            seen = node["value"].encode()
            history.append(Operation(GET, "k", called, time.monotonic(), seen))
            fields = {"value": value, "ttl": "" if client % 3 else "500"}
            fields |= (
                {"prevValue": node["value"]} if count % 2 else {"prevIndex": node["modifiedIndex"]}
            )
            called = time.monotonic()
            try:
                status = (await keys.put("/k", data=fields)).status_code
            except httpx.TransportError:
                status = 500
            assert status in (200, 412, 500)
            ended = FOREVER if status == 500 else time.monotonic()
            history.append(Operation(SWAP, "k", called, ended, value.encode(), seen, status != 412))


async def test_compare_and_swap_is_linearizable(tmp_path: Path) -> None:
    """Swaps continue after the leader's death; without a quorum, plain reads still work."""
    async with running(tmp_path, options=["--enable-v2"]) as cluster:
        leader = await leader_of(cluster)
        async with Keys(leader.url) as keys:
            await keys.write("/k", value="first")
        history = [Operation(PUT, "k", 0, time.monotonic(), b"first")]
        async with asyncio.TaskGroup() as clients:
            for number, url in enumerate(cluster.urls * 2):
                clients.create_task(swap_repeatedly(url, number, history))
            await until(lambda: len(history) > 300)
            leader.kill()
            killed = time.monotonic()
        assert violations(history) == []
        late = [each for each in history if each.kind == SWAP and each.called > killed]
        assert {each.succeeded for each in late if each.is_known} == {True, False}
        second, last = (member for member in cluster.members if member is not leader)
        async with Keys(last.url) as keys, keys.events("/k") as events:
            second.kill()
            assert await anext(events, None) is None
            assert await keys.names("/") == ["/k"]


async def test_in_order_names_follow_the_order_of_creation(tmp_path: Path) -> None:
    """Producers on all members succeed, and no name is reused although each key is deleted."""
    created: dict[int, str] = {}

    async def produce(url: str) -> None:
        async with Keys(url) as keys:
            for _ in range(25):
                node = (await keys.ask("POST", "/queue"))["node"]
                created[node["createdIndex"]] = node["key"]
                assert (await keys.delete(node["key"])).status_code == 200

    async with running(tmp_path, options=["--enable-v2"]) as cluster:
        await asyncio.gather(*map(produce, cluster.urls * 3))
    assert [created[index] for index in sorted(created)] == sorted(set(created.values()))
