"""The work of answering over HTTP and as JSON, counted in steps and calls."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
import pytest_asyncio
from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

from coordinator.all_domains import apis
from coordinator.api.http import streaming
from coordinator.api.http.json_writer import HTTP_JSON, SOCKET_JSON, JsonWriter
from coordinator.api.http.route_index import section_of
from coordinator.api.http.targets import TargetRoute
from coordinator_sdk.protocol.kv import Event, KeyValue, RangeResult, WatchEvents
from coordinator_sdk.protocol.services import Instance, ServiceDiscoverResult
from coordinator_sdk.protocol.topics import TopicMessages
from tests.support.member import Running, running
from tests.support.steps import steps_of
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

REVISION = 1_800_000_000_000_000
RECORD = KeyValue(b"key", REVISION, REVISION, 1, 7, b'{"nanoseconds":1800000000000000000}')


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with every domain."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        yield made


@pytest.mark.parametrize("writer", [HTTP_JSON, SOCKET_JSON], ids=["http", "socket"])
@pytest.mark.parametrize(
    ("kind", "item", "optional_fields"),
    [
        (RangeResult, RECORD, 0),
        (WatchEvents, Event(0, RECORD), 1),
        (ServiceDiscoverResult, Instance("default", "web", "a", 7, tags=["a"]), 2),
    ],
)
async def test_python_only_looks_for_the_optional_fields_of_an_item(
    writer: JsonWriter, kind: Any, item: Any, optional_fields: int
) -> None:
    """All other work for an item is done in C, also with long numbers in its revision or value."""

    def steps(count: int) -> int:
        answer = kind(REVISION, [item] * count)
        return steps_of(lambda: writer.encode(answer))

    steps(1)
    assert steps(101) - steps(1) <= 100 * optional_fields


@pytest.mark.medium
async def test_a_request_is_matched_only_against_its_section(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No route of the API spans sections, so the index finds what a full search would."""
    assert not [one.path for one in member.app.routes if one.path.startswith(("/{", "/v1/{"))]
    tried, matches = list[str](), TargetRoute.matches

    def noting(route: TargetRoute, scope: Any) -> Any:
        tried.append(route.path)
        return matches(route, scope)

    monkeypatch.setattr(TargetRoute, "matches", noting)
    assert (await member.request("GET", "/v1/locks/a")).status == 200
    assert set(map(section_of, tried)) == {("v1", "locks")}


@pytest.mark.medium
async def test_a_small_answer_takes_one_write_and_keeps_its_headers(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A connection that is to be closed gets the same answer through uvicorn."""
    sent, send = list[str](), RequestResponseCycle.send

    async def noting(cycle: RequestResponseCycle, message: Any) -> None:
        sent.append(message["type"])
        await send(cycle, message)

    monkeypatch.setattr(RequestResponseCycle, "send", noting)
    direct = await member.request("GET", "/v1/locks/a")
    assert sent == []
    closing = await member.request("GET", "/v1/locks/a", headers=[("connection", "close")])
    assert len(sent) == 2
    assert closing.body == direct.body
    assert list(closing.headers) == [*direct.headers, "connection"]


@pytest.mark.medium
async def test_readers_of_a_stream_share_the_conversion_but_not_their_positions(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A reader that skips a message takes it from no other, and nothing is kept afterwards."""
    encoded, encode = list[Any](), HTTP_JSON.encode

    def noting(value: Any, *, named: bool = False) -> bytes:
        if isinstance(value, TopicMessages):
            encoded.append([message.payload for message in value.messages])
        return encode(value, named=named)

    async def next_item(reader: asyncio.StreamReader) -> Any:
        while not (line := await reader.readline()).startswith(b"data: "):
            assert line
        return json.loads(line.removeprefix(b"data: "))

    monkeypatch.setattr(HTTP_JSON, "encode", noting)
    async with AsyncExitStack() as stack:
        readers = []
        for query in ("?start=sequence&position=2", "", "", ""):
            raw = await stack.enter_async_context(member.raw())
            raw.send(f"GET /v1/topics/t/subscribe{query} HTTP/1.1\r\nhost: [::1]\r\n\r\n".encode())
            assert (await next_item(raw.reader))["type"] == "ready"
            readers.append(raw.reader)
        messages = [{"topic": "t", "payload": payload} for payload in "12"]
        assert (await member.request("POST", "/v1/messages", {"messages": messages})).status == 201
        items = [await next_item(reader) for reader in readers]
    payloads = [[message["payload"] for message in item["messages"]] for item in items]
    assert payloads == [["2"], *[["1", "2"]] * 3]
    assert encoded.count([b"1", b"2"]) == 1
    await until(lambda: streaming._converted.size == 0)
