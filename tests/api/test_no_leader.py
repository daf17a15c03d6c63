"""A member that is cut off from its peers redirects its clients to them."""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from websockets.exceptions import ConnectionClosed

from coordinator.state.machine.requests import Outcome
from coordinator_sdk import Client
from coordinator_sdk.errors import NoLeader, OutcomeUnknown
from coordinator_sdk.protocol.cluster import ClientRegister, Hello
from coordinator_sdk.protocol.frames import Closing, Failure
from coordinator_sdk.protocol.kv import Range, RangeResult
from tests.support.cluster import NAMES, together
from tests.support.member import running
from tests.support.waiting import until

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("leads", [True, False])
async def test_clients_are_sent_to_other_members(tmp_path: Path, leads: bool):
    """A member without a leader closes its WebSockets and names the other members; an SDK client
    gets the outcome of its pending request from one of them."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.leader() if leads else cluster.follower()
        member = cluster.members[name]
        async with Client(cluster.url(name)) as client, member.web_socket() as socket:
            await client.kv.put("a", "1")
            cluster.cut_off(name)
            await client.kv.put("a", "2")
            assert client.endpoint != cluster.url(name)
            code, notice = await socket.closed()
            assert code == 1012
            assert notice is not None
            assert notice.code == NoLeader.code
            others = {cluster.url(other) for other in NAMES if other != name}
            assert set(notice.endpoints) == others
            await until(lambda: not member.serving.websockets)


async def test_a_client_registration_is_retried_after_leader_loss(tmp_path: Path):
    """A client is greeted although its registration was in flight to a leader that was lost."""
    async with running(tmp_path) as member:
        propose, lost = member.node.propose, list[Any]()

        def lose_one(body: Any, *, done: Any, **who: Any) -> None:
            if lost:
                propose(body, done=done, **who)
                return
            lost.append(body)
            done(Outcome(0, None, (OutcomeUnknown.code, "connection lost", {})))

        member.node.propose = lose_one  # type: ignore[method-assign]
        async with member.web_socket(greet=False) as socket:
            assert not isinstance(await socket.call(Hello()), Failure)
        assert isinstance(lost[0], ClientRegister)


async def test_a_leaderless_member_serves_only_serializable_reads(tmp_path: Path):
    """A leaderless member rejects greetings, changes and linearizable reads at once and answers
    serializable reads; with a leader it serves everything again."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        assert (await member.request("PUT", "/v1/kv/a", b"1")).status == 200
        cluster.cut_off(name)
        gone = asyncio.Event()
        member.node.cluster.leader_watch.on_lost.append(gone.set)
        await gone.wait()
        async with member.web_socket(greet=False) as socket:
            refused = await socket.call(Hello())
            assert isinstance(refused, Failure)
            assert refused.code == NoLeader.code
        answer = await member.request("PUT", "/v1/kv/a", b"2")
        assert (answer.status, answer.error["code"]) == (503, NoLeader.code)
        answer = await member.request("GET", "/v1/kv/a")
        assert (answer.status, answer.error["code"]) == (503, NoLeader.code)
        answer = await member.request("GET", "/v1/kv/a?serializable=true&raw=true")
        assert (answer.status, answer.body) == (200, b"1")
        cluster.switchboard.heal_all()
        await until(lambda: member.node.replica.status.lead != 0)
        assert (await member.request("PUT", "/v1/kv/a", b"3")).status == 200
        async with member.web_socket():
            assert member.serving.websockets


async def test_max_staleness_is_enforced(tmp_path: Path):
    """A member that is cut off answers a serializable read with a staleness bound only while it
    knows that its state is within the bound."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        await member.request("PUT", "/v1/kv/a", b"1")
        async with member.web_socket() as socket:
            read = Range(b"a", serializable=True, max_staleness_ms=3_600_000)
            assert await socket.call(read, RangeResult)
            cluster.cut_off(name)
            assert await socket.call(read, RangeResult)
            cut = time.monotonic()
            await until(lambda: time.monotonic() > cut + 0.002)
            await socket.send(Range(b"a", serializable=True, max_staleness_ms=1))
            answer = []
            with suppress(ConnectionClosed):
                while True:
                    answer.append(await socket.item())
            # It is refused, or left to another member; but not answered.
            assert {type(one) for one in answer} <= {Failure, Closing}


async def test_an_http_stream_pauses_without_a_leader(tmp_path: Path):
    """An HTTP stream stays open without a leader and reports it, then resumes without a gap.
    Responses report how stale they may be."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        reader, writer = await asyncio.open_connection("127.0.0.1", member.port)
        try:
            writer.write(
                b"GET /v1/watch?prefix=a HTTP/1.1\r\nhost: localhost\r\n"
                b"accept: application/x-ndjson\r\n\r\n"
            )
            await reader.readuntil(b"\r\n\r\n")

            async def until_received(*wanted: str) -> dict[str, Any]:
                while True:
                    line = await reader.readline()
                    if line.startswith(b"{"):
                        item: dict[str, Any] = json.loads(line)
                        if item["type"] in wanted:
                            return item

            cluster.cut_off(name)
            assert (await until_received("standstill"))["leaderless_ms"] > 0
            answer = await member.request("GET", "/v1/kv/a?serializable=true")
            assert int(answer.headers["coordinator-leaderless-ms"]) > 0
            # It may have heard of the other follower a little later than of the leader.
            watch = member.node.cluster.leader_watch
            await until(lambda: len(watch.error.details["silent"]) == 2)
            refused = await member.request("GET", "/v1/kv/a")
            assert "this member hears from 1 of 3 voters" in refused.error["message"]
            other = next(one for one in NAMES if one != name)
            assert (await cluster.members[other].request("PUT", "/v1/kv/a", b"1")).status == 200
            cluster.switchboard.heal_all()
            found = [await until_received("standstill", "events") for _ in range(2)]
            assert {"type": "standstill", "leaderless_ms": 0} in found
            assert any(one["type"] == "events" for one in found)
            answer = await member.request("GET", "/v1/kv/a")
            assert "coordinator-leaderless-ms" not in answer.headers
        finally:
            writer.close()
