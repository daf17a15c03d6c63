"""Responses that are too large for one message are sent in parts, and block no other request."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.server.websocket import parts
from coordinator_sdk import Client
from coordinator_sdk.errors import Internal
from coordinator_sdk.protocol.cluster import ALONE
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import Delete, Put, Range, RangeResult, Watch
from tests.support.member import running

pytestmark = pytest.mark.medium

SIZE, COUNT = 900_000, 12


async def test_a_large_revision_and_response_arrive_in_parts(tmp_path: Path) -> None:
    """A range and a deletion of 10 MB arrive whole and in order over one connection, whose small
    requests are answered meanwhile."""
    async with running(tmp_path) as member, asyncio.timeout(60):
        url = f"http://127.0.0.1:{member.port}"
        async with Client(url) as client, client.kv.watch(prefix="big/", prev_kv=True) as watch:
            for number in range(COUNT):
                await client.kv.put(f"big/{number:02}", bytes([number]) * SIZE)
                await anext(watch)
            everything = asyncio.ensure_future(client.kv.range(prefix="big/"))
            await asyncio.sleep(0)
            await client.kv.get("small")
            assert not everything.done()
            assert [kv.value[0] for kv in (await everything).kvs] == list(range(COUNT))
            gone = await client.kv.delete(prefix="big/")
            last = await client.kv.put("big/more", "1")
            events = [await anext(watch) for _ in range(COUNT + 1)]
            assert [event.revision for event in events] == [gone.revision] * COUNT + [last.revision]
            previous = [event.prev_kv.value for event in events if event.prev_kv is not None]
            assert previous == [bytes([number]) * SIZE for number in range(COUNT)]
            assert watch.resumes == 0


async def test_old_clients_get_an_error_for_large_answers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client that can't join parts gets an error for an oversized response; the rest of its
    connection is unaffected."""
    monkeypatch.setattr(parts, "MESSAGE_BYTES_MAX", 2_000_000)
    async with running(tmp_path) as member, member.web_socket(greet=False) as socket:
        await socket.greet(features=[ALONE])
        for number in range(3):
            await socket.call(Put(b"big/%d" % number, bytes(SIZE)))
        refused = await socket.call(Range(b"big/", b"big0"))
        assert isinstance(refused, Failure)
        assert refused.code == Internal.code
        assert "2000000" in refused.message
        assert (await socket.call(Range(b"big/1"), RangeResult)).count == 1
        [watch] = await socket.send(Watch(b"big/", b"big0", prev_kv=True))
        [other] = await socket.send(Watch(b"small"))
        await socket.answers([watch, other])
        [deletion] = await socket.send(Delete(b"big/", b"big0"))
        answer: dict[int, type] = {}
        while {watch, deletion} - answer.keys():
            item = await socket.item()
            if isinstance(item, Result | Failure):
                answer[item.id] = type(item)
        assert answer == {watch: Failure, deletion: Result}
        assert (await socket.call(Range(b"small"), RangeResult)).count == 0
