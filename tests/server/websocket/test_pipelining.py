"""Changes that arrive in one frame behave as if each were sent alone."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from msgspec import Struct

from coordinator.domains.topics.api import API as TOPICS
from coordinator.node.loop import ANSWERED_TOGETHER
from coordinator.server.websocket.output import Output
from coordinator_sdk.protocol.codec import JSON, MSGPACK, Codec
from coordinator_sdk.protocol.frames import Failure, Result, Stream
from coordinator_sdk.protocol.kv import Guard, Put, PutResult, Watch, WatchEvents
from coordinator_sdk.protocol.topics import (
    TopicItem,
    TopicPublish,
    TopicPublishResult,
    TopicSubscribe,
)
from tests.support.member import Running, running
from tests.support.raw_clients import Socket
from tests.support.users import KEYS, guarded

_HALF = {"key": {"access": "readwrite", "key": "app/a", "range_end": "app/b"}}
pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def publishing(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member that has topics."""
    async with running(tmp_path_factory.mktemp("topics"), domains=[TOPICS]) as made:
        yield made


async def _ask(socket: Socket, *bodies: Struct) -> list[Any]:
    """Send a frame; give what each request got: a revision, or the code of the error."""
    ids = await socket.send(*bodies)
    answers = await socket.answers(ids)
    found: list[Any] = []
    for id in ids:
        answer = answers[id]
        if isinstance(answer, Failure):
            found.append(answer.code)
        else:
            result = socket.codec.decode_value(answer.result, PutResult)
            assert result == PutResult(answer.revision)
            found.append(answer.revision)
    return found


@pytest.mark.parametrize("codec", [MSGPACK, JSON])
async def test_each_put_has_its_revision(member: Running, codec: Codec) -> None:
    """Every put of a frame has a revision of its own, in the order of the frame, and a watcher gets
    each event once."""
    puts = [Put(b"batch/%d" % (number % 7), b"%d" % number) for number in range(40)]
    before = member.serving.dispatcher.served["kv.put"]
    async with member.web_socket(codec) as socket, member.web_socket() as other:
        await other.send(Watch(b"batch/", b"run0"))
        assert isinstance(await other.item(), Result)
        revisions = await _ask(socket, *puts)
        assert revisions == list(range(revisions[0], revisions[0] + 40))
        seen: list[tuple[int, bytes, bytes]] = []
        while len(seen) < 40:
            item = await other.item()
            assert isinstance(item, Stream)
            events = MSGPACK.decode_value(item.item, WatchEvents).events
            seen += [(event.kv.mod_revision, event.kv.key, event.kv.value) for event in events]
    written = zip(revisions, puts, strict=True)
    assert seen == [(revision, put.key, put.value) for revision, put in written]
    assert member.serving.dispatcher.served["kv.put"] == before + 40


async def test_answers_do_not_wait_for_the_whole_frame(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The answers to the first puts of a long frame leave before the last ones are applied."""
    applied: list[int] = []
    write = Output._write_queue

    def noted(self: Output) -> None:
        applied.append(member.node.revision)
        write(self)

    monkeypatch.setattr(Output, "_write_queue", noted)
    async with member.web_socket() as socket:
        applied.clear()
        number = 4 * ANSWERED_TOGETHER
        revisions = await _ask(socket, *[Put(b"long", b"%d" % each) for each in range(number)])
    assert applied == revisions[ANSWERED_TOGETHER - 1 :: ANSWERED_TOGETHER]


async def test_a_rejected_put_does_not_fail_its_frame(member: Running) -> None:
    """A put that is refused gets its error, and the others of its frame are applied."""
    guard = Guard("locks", "default", "nobody", 1, 1, "me")
    async with member.web_socket() as socket:
        answers = await _ask(
            socket,
            Put(b"mixed", b"1"),
            Put(b""),
            Put(b"mixed", b"2", lease=404),
            Put(b"mixed", b"3", guard=guard),
            Put(b"mixed", b"4"),
        )
    first, last = answers[0], answers[-1]
    assert answers == [first, "invalid_request", "lease_not_found", "guard_failed", last]
    assert last == first + 1


@pytest.mark.medium
async def test_a_resent_frame_is_not_applied_twice(member: Running) -> None:
    """Puts that are resent with the same ids get their original responses."""
    async with member.web_socket() as socket:
        puts = [Put(b"again/%d" % number) for number in range(5)]
        first = socket.next_id
        revisions = await _ask(socket, *puts)
        socket.next_id = first
        assert await _ask(socket, *puts, Put(b"again/5")) == [*revisions, revisions[-1] + 1]


@pytest.mark.medium
async def test_each_put_of_a_frame_is_authorized(tmp_path: Path) -> None:
    """Each put of a frame is denied or applied according to its user's permissions."""
    async with guarded(tmp_path) as made:
        await made.add_user("ana", _HALF)
        await made.add_user("all", KEYS)
        puts = [Put(b"app/a1"), Put(b"app/b1"), Put(b"app/a2")]
        async with made.socket("ana") as socket:
            first, refused, last = await _ask(socket, *puts)
            assert (refused, last) == ("permission_denied", first + 1)
        async with made.socket("all") as socket:
            assert await _ask(socket, *puts) == [last + 1, last + 2, last + 3]


@pytest.mark.medium
@pytest.mark.parametrize("codec", [MSGPACK, JSON])
async def test_each_message_has_its_sequence(publishing: Running, codec: Codec) -> None:
    """The messages of a mixed frame get sequences in frame order, and a subscriber gets each
    once."""
    topic = f"frames.{codec.name}"
    message = partial(TopicPublish, "default", topic)
    async with publishing.web_socket(codec) as socket, publishing.web_socket() as other:
        await other.send(TopicSubscribe("default", topic))
        assert isinstance(await other.item(), Result)
        await other.stream_item(TopicItem)
        bodies: list[Any] = [
            *[message(b"%d" % number, {"number": str(number)}) for number in range(20)],
            Put(b"between", b"1"),
            *[message(b"%d" % number) for number in range(20, 30)],
            message(b"30", id="thirty"),
            TopicPublish("default", "two  words", b""),
            message(b"31"),
        ]
        ids = await socket.send(*bodies)
        answers = await socket.answers(ids)
        results, failures = [], []
        for id, body in zip(ids, bodies, strict=True):
            answer = answers[id]
            if isinstance(answer, Failure):
                failures.append((body.topic, answer.code))
            elif type(body) is TopicPublish:
                result = codec.decode_value(answer.result, TopicPublishResult)
                assert result.revision == answer.revision
                results.append(result.sequence)
        assert results == list(range(1, 33))
        assert failures == [("two  words", "invalid_request")]
        seen: list[tuple[int, bytes]] = []
        while len(seen) < 32:
            item = await other.stream_item(TopicItem)
            seen += [(message.sequence, message.payload) for message in item.messages]
    assert seen == [(number + 1, b"%d" % number) for number in range(32)]
