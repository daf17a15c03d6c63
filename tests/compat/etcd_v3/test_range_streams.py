"""RangeStream: a large range in chunks."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from coordinator.compat.etcd_v3.services import range_streams
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from tests.compat.etcd_v3.client import Grpc, Refused, connected
from tests.support.member import Running

pytestmark = pytest.mark.asyncio(loop_scope="module")

STREAM, RANGE, PUT = (f"/etcdserverpb.KV/{name}" for name in ("RangeStream", "Range", "Put"))
SNAPSHOT, WATCH = "/etcdserverpb.Maintenance/Snapshot", "/etcdserverpb.Watch/Watch"
SPAN = {"key": b"s/", "range_end": b"s0"}


async def streamed(grpc: Grpc, **fields: Any) -> list[Any]:
    """Give the portions of a range."""
    stream = grpc.stream(STREAM)
    stream.send(**fields, last=True)
    found = []
    while True:
        try:
            found.append((await stream.receive()).range_response)
        except StopAsyncIteration:
            return found


async def test_range_stream_chunks_add_up_to_the_range(
    grpc: Grpc, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The chunks together equal the response of Range; header, count and more are in the last."""
    monkeypatch.setattr(range_streams, "PORTION_BYTES", 250)
    for number in range(9):
        await grpc.call(PUT, key=b"s/%d" % number, value=b"v" * 100)
    for more in ({}, {"limit": 4}, {"keys_only": True}, {"count_only": True}, {"range_end": b""}):
        fields = SPAN | more
        whole = await grpc.call(RANGE, **fields)
        parts = await streamed(grpc, **fields)
        assert [part.HasField("header") for part in parts] == [False] * (len(parts) - 1) + [True]
        merged = type(whole)()
        for part in parts:
            merged.MergeFrom(part)
        assert merged == whole
    assert len(await streamed(grpc, **SPAN)) == 5


async def test_a_stream_shows_one_revision(grpc: Grpc) -> None:
    """A past revision can be streamed; compacted, sorted or filtered ranges are rejected."""
    first = (await grpc.call(PUT, key=b"past", value=b"1")).header.revision
    await grpc.call(PUT, key=b"past", value=b"2")
    (found,) = await streamed(grpc, key=b"past", revision=first)
    assert found.kvs[0].value == b"1"
    for fields, text in (
        ({"revision": 1 << 52}, "11: etcdserver: mvcc: required revision is a future revision"),
        ({"sort_order": 2}, "12: RangeStream does not support custom sort orders"),
        ({"min_mod_revision": 2}, "12: RangeStream does not support revision filters"),
        ({"key": b""}, "3: etcdserver: key is not provided"),
    ):
        with pytest.raises(Refused, match=text):
            await streamed(grpc, **({"key": b"past"} | fields))


@pytest.mark.medium
@pytest.mark.parametrize(("path", "fields"), [(STREAM, SPAN), (SNAPSHOT, {}), (RANGE, SPAN)])
async def test_a_slow_range_reader_still_gets_watch_events(
    member: Running, grpc: Grpc, path: str, fields: dict[str, Any]
) -> None:
    """A client gets everything else on its connection while it reads a long stream slowly, and
    after it cancels a long response."""
    for number in range(20):
        await grpc.call(PUT, key=b"s/%d" % number, value=b"v" * 50_000)
    async with connected(member.port, greets=False) as slow, asyncio.timeout(10):
        slow.start({frames.INITIAL_WINDOW_SIZE: 1000})
        slow.writer.write(frames.window_update(0, 1 << 24))
        slow.replenishes = False
        watch = slow.stream(WATCH)
        watch.send(create_request={"key": b"news"})
        assert (await watch.receive()).created
        stream = slow.stream(path)
        stream.send(**fields, last=True)
        while (frame := await slow.frame(stream.id)) and frame.kind != frames.DATA:
            pass
        await grpc.call(PUT, key=b"news")
        if path == RANGE:
            stream.reset()
        assert (await watch.receive()).events[0].kv.key == b"news"
        if path == STREAM:
            slow.writer.write(frames.window_update(stream.id, 1 << 24))


@pytest.mark.medium
async def test_a_slow_watch_holds_up_no_other(member: Running, grpc: Grpc) -> None:
    """A slowly read watch blocks neither other watches nor responses on its connection: a program
    may make a call before it reads the next event."""
    async with connected(member.port, greets=False) as slow, asyncio.timeout(10):
        slow.start({frames.INITIAL_WINDOW_SIZE: 1000})
        slow.writer.write(frames.window_update(0, 1 << 24))
        slow.replenishes = False
        many, few = slow.stream(WATCH), slow.stream(WATCH)
        for watch, key in ((many, b"many"), (few, b"few")):
            watch.send(create_request={"key": key})
            assert (await watch.receive()).created
        for _ in range(400):
            await grpc.call(PUT, key=b"many", value=b"v" * 1000)
        slow.writer.write(frames.window_update(many.id, 5000))
        await many.receive()
        await grpc.call(PUT, key=b"few")
        asked = slow.open(RANGE)
        slow.write(asked, METHODS[RANGE].request(key=b"few", keys_only=True), last=True)
        assert (await slow.answer(asked, RANGE)).count == 1
        assert (await few.receive()).events[0].kv.key == b"few"
