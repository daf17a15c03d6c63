"""Which past events a wait finds, what they cost, and how a wait ends."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from typing import Any

import httpx
import pytest

from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v2.history import FETCHED_MIN, SEARCHED_KEYS_MAX, SKIPPED_MAX
from coordinator.node.persistence import Persistence
from coordinator.state.keyspace.history import RevisionLog
from coordinator_sdk.protocol.kv import Put, Txn
from tests.compat.etcd_v2.client import Keys, next_change
from tests.support.member import Running, running

SET = b'{"node":"key","created":0,"value":"v","action":"set"}'
REFRESHED = b'{"node":"key","created":0,"value":"v"}'
each_place = pytest.mark.parametrize("is_on_disk", [False, True], ids=["memory", "disk"])


async def write(member: Running, requests: list[Any]) -> int:
    """Write a revision for each request; return the first of them."""
    first, call = member.node.revision + 1, member.serving.dispatcher.call
    for at in range(0, len(requests), 250):
        await asyncio.gather(*(call(each, Caller()) for each in requests[at : at + 250]))
    return first


def others(count: int) -> list[Put]:
    return [Put(b"other/%d" % (number % 50), b"x") for number in range(count)]


@asynccontextmanager
async def after(folder: Path, requests: list[Any], is_on_disk: bool) -> AsyncIterator[Any]:
    """Yield a client of a member with this history, and the history's first revision."""
    async with running(folder, enable_v2=True) as member, Keys(member.url) as keys:
        first = await write(member, requests)
        if not is_on_disk:
            yield keys, first
            return
    async with running(folder, enable_v2=True) as member, Keys(member.url) as keys:
        assert member.node.keyspace.log.first > first + len(requests) // 2
        yield keys, first


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Collect the revisions that are read, from memory or from the database."""
    revisions: list[int] = []
    from_memory, from_disk = RevisionLog.events, Persistence.old_revisions

    def events(self: RevisionLog, revision: int) -> Any:
        revisions.append(revision)
        return from_memory(self, revision)

    async def old_revisions(self: Persistence, *arguments: int) -> Any:
        rows, last = await from_disk(self, *arguments)
        revisions.extend(row[0] for row in rows)
        return rows, last

    monkeypatch.setattr(RevisionLog, "events", events)
    monkeypatch.setattr(Persistence, "old_revisions", old_revisions)
    return revisions


async def test_a_wait_finds_a_deletion_at_exactly_its_index(tmp_path: Path) -> None:
    """The deleted key's last version is the first revision that the wait asks for."""
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        await keys.write("/app/color", value="blue")
        index = (await keys.ask("DELETE", "/app/color"))["node"]["modifiedIndex"]
        await keys.write("/app/size", value="large")
        event = await keys.ask("GET", "/app", wait=True, recursive=True, waitIndex=index)
        assert (event["action"], event["node"]["modifiedIndex"]) == ("delete", index)


async def test_a_wait_returns_a_past_change_and_then_the_next(tmp_path: Path) -> None:
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        index = (await keys.write("/app/color", value="blue"))["modifiedIndex"]
        async with keys.events("/app", recursive=True, waitIndex=index) as events:
            assert await next_change(events) == ("set", "/app/color")
            await keys.ask("DELETE", "/app/color")
            assert await next_change(events) == ("delete", "/app/color")


@pytest.mark.medium
@each_place
async def test_an_event_costs_few_revisions(
    tmp_path: Path, read: list[int], is_on_disk: bool
) -> None:
    """This holds far behind on a large directory, and after other keys' history on a quiet one."""
    burst = [Put(b"/_v2/busy/%d/" % number, SET) for number in range(SEARCHED_KEYS_MAX + 1)]
    quiet = Put(b"/_v2/quiet/key/", SET)
    async with after(tmp_path, [quiet, *burst, quiet], is_on_disk) as (keys, first):
        last = first + len(burst) + 1
        for path, expected in (("/busy", first + 1), ("/quiet", last), ("/quiet/key", last)):
            read.clear()
            recursive = path != "/quiet/key"
            event = await keys.ask("GET", path, wait=True, recursive=recursive, waitIndex=first + 1)
            assert event["node"]["modifiedIndex"] == expected
            assert len(read) <= FETCHED_MIN
        read.clear()
        for index in range(first + 1, first + 201):
            await keys.ask("GET", "/busy", wait=True, recursive=True, waitIndex=index)
        assert 200 <= len(read) <= 1000
        read.clear()
        async with keys.events("/quiet", recursive=True, waitIndex=first) as events:
            assert [(await anext(events))["node"]["modifiedIndex"] for _ in "12"] == [first, last]
        assert len(read) <= 2 * FETCHED_MIN


@pytest.mark.medium
@each_place
async def test_a_wait_that_cannot_be_cheap_gets_error_401(
    tmp_path: Path, read: list[int], is_on_disk: bool
) -> None:
    """As in etcd, a wait that begins at most 1,000 events earlier is still served."""
    names = [Put(b"/_v2/large/%d/" % number, SET) for number in range(SEARCHED_KEYS_MAX + 1)]
    history: list[Any] = [Txn([], [*names[at : at + 100]]) for at in range(0, len(names), 100)]
    begin = len(history)
    history += [Put(b"/_v2/lock/", REFRESHED)] * (4 * SKIPPED_MAX)
    history += [Put(b"/_v2/lock/", SET), names[0]]
    async with after(tmp_path, history, is_on_disk) as (keys, first):
        for path in ("/large", "/lock"):
            wait = {"wait": True, "recursive": True}
            read.clear()
            refused = await keys.ask("GET", path, waitIndex=first + begin, **wait)
            assert refused["errorCode"] == 401
            assert len(read) < 3 * SKIPPED_MAX
            near = first + len(history) - SKIPPED_MAX
            assert (await keys.ask("GET", path, waitIndex=near, **wait))["action"] == "set"


@pytest.mark.medium
async def test_past_events_equal_those_that_a_stream_saw(tmp_path: Path) -> None:
    """Long polls and streams find them in memory, and on disk after a restart."""
    random, seen = Random(1), []

    async def check(keys: Keys) -> None:
        index = 1
        async with keys.events("/d", recursive=True, waitIndex=index) as events:
            for event in seen:
                assert await anext(events) == event
                polled = await keys.ask("GET", "/d", wait=True, recursive=True, waitIndex=index)
                assert polled == event
                index = event["node"]["modifiedIndex"] + 1

    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        async with keys.events("/d", recursive=True) as live:
            for number in range(150):
                path = f"/d/{random.randrange(3)}/{random.randrange(40)}"
                await keys.write(path, value=number)
                if random.random() < 0.3:
                    await keys.write(path, value="again", prevValue=number)
                if random.random() < 0.2:
                    await keys.ask("DELETE", random.choice((path, path[:4])), recursive=True)
                await write(member, others(random.choice((0, 0, 1, 3, 4, 5, 40))))
            await keys.write("/d/end")
            while not seen or seen[-1]["node"]["key"] != "/d/end":
                seen.append(await anext(live))
        await check(keys)
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        await check(keys)


@pytest.mark.medium
@pytest.mark.parametrize("is_stream", [False, True])
async def test_a_planned_stop_cuts_the_connection(tmp_path: Path, is_stream: bool) -> None:
    """python-etcd then tries another member, whereas it raises on an empty body."""
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        async with keys.events("/key", stream=is_stream) as events:
            member.server.stop()
            with pytest.raises(httpx.TransportError):
                await anext(events)


@pytest.mark.medium
@pytest.mark.parametrize("agent", ["Go-http-client/1.1", "Go-http-client/2.0"])
async def test_a_planned_stop_sends_the_go_client_an_empty_body(tmp_path: Path, agent: str) -> None:
    """``etcdctl`` then waits again, whereas it exits if the connection to its only URL is cut."""
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        keys.headers["User-Agent"] = agent
        async with keys.events("/key", stream=False) as events:
            member.server.stop()
            assert [event async for event in events] == []
