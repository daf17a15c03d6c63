"""Server-sent events: browsers that reconnect with the last event id they saw."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from tests.support.member import Running, running

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with every domain."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        yield made


class Browser:
    """An ``EventSource``: keeps the last id over all its connections."""

    def __init__(self, member: Running, target: str) -> None:
        self.member, self.target = member, target
        self.last = ""

    async def read(self, count: int) -> list[dict[str, Any]]:
        """Connect, read some events, and lose the connection; gives their data."""
        found: list[dict[str, Any]] = []
        headers = f"Last-Event-ID: {self.last}\r\n" if self.last else ""
        async with self.member.raw() as raw:
            raw.send(f"GET {self.target} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n".encode())
            assert (await raw.answer()).status == 200
            while len(found) < count:
                line = (await raw.reader.readline()).decode().rstrip("\n")
                if line.startswith("id: "):
                    self.last = line[4:]
                elif line.startswith("data: "):
                    found.append(json.loads(line[6:]))
        return found


async def publish(member: Running, topic: str, *payloads: int) -> None:
    """Publish messages."""
    for payload in payloads:
        body = {"payload": str(payload)}
        assert (await member.request("POST", f"/v1/topics/{topic}/messages", body)).status == 201


@pytest.mark.parametrize(
    ("start", "first"),
    [
        ("start=latest", 4),
        ("start=earliest", 1),
        ("start=sequence&position=2", 2),
        ("start=sequence&position=6", 6),
        ("start=revision&position={revision}", 3),
    ],
)
async def test_a_subscription_resumes_after_the_last_message(
    member: Running, start: str, first: int
) -> None:
    """Wherever a subscription began, and whenever its connection breaks, a browser gets every
    message once and in order."""
    topic = f"news-{first}"
    await publish(member, topic, 1, 2)
    target = f"/v1/topics/{topic}/subscribe?{start.format(revision=member.node.revision)}"
    await publish(member, topic, 3)
    browser = Browser(member, target)
    assert [one["type"] for one in await browser.read(1)] == ["ready"]
    seen: list[int] = []
    last = 12
    for number in range(4, last + 1):
        await publish(member, topic, number)
        # Every third connection breaks before any message has come.
        count = 2 if number >= first and number % 3 else 1
        for item in await browser.read(count):
            seen += [int(one["payload"]) for one in item.get("messages", ())]
    while seen[-1] < last:
        for item in await browser.read(2):
            seen += [int(one["payload"]) for one in item.get("messages", ())]
    assert seen == list(range(first, last + 1))


async def test_a_watch_resumes_after_the_last_revision(member: Running) -> None:
    """A key watch resumes after the last revision that was seen."""
    browser = Browser(member, "/v1/watch?key=state")
    seen = []
    for number in range(4):
        if number:
            await member.request("PUT", "/v1/kv/state", str(number).encode())
            for item in await browser.read(1):
                seen += [one["kv"]["value"] for one in item["events"]]
        else:
            browser.last = str(member.node.revision)
    assert seen == ["1", "2", "3"]


async def test_service_and_election_streams_resume_or_resync(member: Running) -> None:
    """Service and election streams resume with the changes they missed, or restart with the current
    state if that history is compacted."""
    session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
    services = Browser(member, "/v1/services/watch?service=web")
    election = Browser(member, "/v1/elections/boss/observe")
    assert [one["type"] for one in await services.read(1)] == ["snapshot"]
    assert [one["kind"] for one in await election.read(1)] == ["vacant"]
    body = {"session": session, "instance": "1", "address": "a", "port": 1}
    await member.request("POST", "/v1/services/web/instances", body)
    await member.request("POST", "/v1/elections/boss/campaign", {"session": session, "owner": "me"})
    (change,) = await services.read(1)
    assert (change["type"], len(change["changed"])) == ("change", 1)
    assert [one["kind"] for one in await election.read(1)] == ["elected"]
    for _ in range(2):
        await member.request("PUT", "/v1/kv/more", b"")
    await member.request("POST", "/v1/kv/compact", {"revision": member.node.revision})
    (snapshot,) = await services.read(1)
    assert (snapshot["type"], len(snapshot["instances"])) == ("snapshot", 1)
    assert [one["leader"]["owner"] for one in await election.read(1)] == ["me"]


async def test_a_stream_that_cannot_resume_has_no_event_ids(member: Running) -> None:
    """A stream that always restarts sends its events without ids."""
    browser = Browser(member, "/v1/cluster/watch")
    await browser.read(1)
    assert browser.last == ""
    browser.last = "7"
    assert await browser.read(1)
