"""The Watch service: one stream, many watches."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from coordinator.compat.etcd_v3.services.watches import FRAGMENT_BYTES, fragments
from coordinator.state.keyspace.ranges import drain
from tests.compat.etcd_v3.client import Grpc, Refused, Stream, connected
from tests.support.member import Running, few, running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

WATCH = "/etcdserverpb.Watch/Watch"
KV = "/etcdserverpb.KV/"


async def opened(grpc: Grpc, key: bytes, **more: Any) -> Stream:
    """Open a stream with one watch, and hear that it stands."""
    stream = grpc.stream(WATCH)
    stream.send(create_request={"key": key, **more})
    answer = await stream.receive()
    assert answer.created
    return stream


async def put(grpc: Grpc, key: bytes, value: bytes = b"", **more: Any) -> int:
    """Put a key; give the revision."""
    answer = await grpc.call(f"{KV}Put", key=key, value=value, **more)
    return int(answer.header.revision)


async def test_a_watch_delivers_every_change(grpc: Grpc, member: Running) -> None:
    """Puts and deletions arrive in order, one response per revision."""
    before = member.node.revision
    stream = grpc.stream(WATCH)
    stream.send(create_request={"key": b"w/", "range_end": b"w0", "prev_kv": True})
    created = await stream.receive()
    assert (created.created, created.watch_id, created.header.revision) == (True, 0, before)
    assert created.header.cluster_id == member.node.cluster_id
    await put(grpc, b"w/a", b"1")
    await put(grpc, b"w/a", b"2")
    await grpc.call(f"{KV}DeleteRange", key=b"w/a")
    first, second, third = [await stream.receive() for _ in range(3)]
    assert [one.header.revision - before for one in (first, second, third)] == [1, 2, 3]
    assert (first.events[0].type, first.events[0].kv.value) == (0, b"1")
    assert not first.events[0].HasField("prev_kv")
    assert second.events[0].prev_kv.value == b"1"
    gone = third.events[0]
    assert (gone.type, gone.kv.key, gone.kv.mod_revision) == (1, b"w/a", before + 3)
    assert (gone.kv.version, gone.kv.create_revision, gone.prev_kv.value) == (0, 0, b"2")


async def test_many_watches_share_a_stream(grpc: Grpc) -> None:
    """Ids are assigned from 0, skipping those that clients chose; each watch gets its own
    events."""
    stream = grpc.stream(WATCH)
    for fields in ({"key": b"m0"}, {"key": b"m7", "watch_id": 1}, {"key": b"m2"}, {"key": b"m0"}):
        stream.send(create_request=fields)
    assert [(await stream.receive()).watch_id for _ in range(4)] == [0, 1, 2, 3]
    await put(grpc, b"m7")
    assert (await stream.receive()).watch_id == 1
    await put(grpc, b"m0")
    assert sorted([(await stream.receive()).watch_id, (await stream.receive()).watch_id]) == [0, 3]
    stream.send(cancel_request={"watch_id": 99})
    stream.send(cancel_request={"watch_id": 3})
    answer = await stream.receive()
    assert (answer.canceled, answer.watch_id, answer.cancel_reason) == (True, 3, "")
    await put(grpc, b"m0")
    assert (await stream.receive()).watch_id == 0
    await put(grpc, b"m2")
    assert (await stream.receive()).watch_id == 2


@pytest.mark.parametrize("number", [-1, -2, -(1 << 63), (1 << 63) - 1])
async def test_any_number_is_a_valid_watch_id(grpc: Grpc, member: Running, number: int) -> None:
    """A client may choose any watch id, even a negative one: its events carry it, and the member
    keeps running."""
    stream = await opened(grpc, b"named", watch_id=number)
    revision = await put(grpc, b"named", b"1")
    answer = await stream.receive()
    assert (answer.watch_id, answer.events[0].kv.mod_revision) == (number, revision)
    stream.send(cancel_request={"watch_id": number})
    assert (await stream.receive()).canceled
    assert member.node.is_ready()


async def test_a_start_below_zero_is_compacted(grpc: Grpc) -> None:
    """A negative start revision counts as compacted, and the watch is refused at once."""
    stream = grpc.stream(WATCH)
    for start in (-1, -(1 << 63)):
        stream.send(create_request={"key": b"below", "start_revision": start})
        answer = await stream.receive()
        assert (answer.watch_id, answer.created, answer.canceled) == (-1, True, True)
        assert answer.cancel_reason == "etcdserver: mvcc: required revision has been compacted"


async def test_no_prev_kv_at_the_compact_revision(grpc: Grpc) -> None:
    """A watch that starts at the compact revision gets no prev_kv for its first change, as that is
    compacted; later changes have one."""
    await put(grpc, b"replaced", b"1")
    start = await put(grpc, b"replaced", b"2")
    await put(grpc, b"replaced", b"3")
    await grpc.call(f"{KV}Compact", revision=start)
    stream = await opened(grpc, b"replaced", start_revision=start, prev_kv=True)
    events: list[Any] = []
    while len(events) < 2:
        events += (await stream.receive()).events
    assert [event.kv.value for event in events] == [b"2", b"3"]
    assert [event.HasField("prev_kv") for event in events] == [False, True]


async def test_prev_kv_is_the_record_before_the_transaction(grpc: Grpc) -> None:
    """A key that is created and deleted within one transaction has no prev_kv."""
    stream = await opened(grpc, b"brief", prev_kv=True)
    parts = ({"request_put": {"key": b"brief"}}, {"request_delete_range": {"key": b"brief"}})
    await grpc.call(f"{KV}Txn", success=[{"request_txn": {"success": [one]}} for one in parts])
    answer = await stream.receive()
    assert [one.type for one in answer.events] == [0, 1]
    assert not any(one.HasField("prev_kv") for one in answer.events)


async def test_invalid_watches_are_created_and_cancelled(grpc: Grpc) -> None:
    """An id in use and an empty range are answered with -1 and etcd's reasons."""
    stream = await opened(grpc, b"twice", watch_id=5)
    stream.send(create_request={"key": b"other", "watch_id": 5})
    answer = await stream.receive()
    assert (answer.watch_id, answer.created, answer.canceled) == (-1, True, True)
    assert answer.cancel_reason == "mvcc: duplicate watch ID provided on the WatchStream"
    stream.send(create_request={"key": b"b", "range_end": b"a"})
    answer = await stream.receive()
    assert (answer.watch_id, answer.created, answer.canceled) == (-1, True, True)
    assert answer.cancel_reason == "mvcc: watcher range is empty"


async def test_a_watch_begins_in_the_past(grpc: Grpc) -> None:
    """History is delivered first, many revisions per response, and then new events."""
    first = await put(grpc, b"past", b"0")
    for number in range(1, 5):
        await put(grpc, b"past", b"%d" % number)
    stream = grpc.stream(WATCH)
    stream.send(create_request={"key": b"past", "start_revision": first})
    assert (await stream.receive()).created
    answer: list[bytes] = []
    while len(answer) < 5:
        answer += [event.kv.value for event in (await stream.receive()).events]
    await put(grpc, b"past", b"5")
    answer += [event.kv.value for event in (await stream.receive()).events]
    assert answer == [b"0", b"1", b"2", b"3", b"4", b"5"]


async def test_a_watch_waits_for_a_future_start_revision(grpc: Grpc, member: Running) -> None:
    """A watch with a future start revision waits for it."""
    start = member.node.revision + 3
    stream = await opened(grpc, b"future", start_revision=start)
    for number in range(4):
        await put(grpc, b"future", b"%d" % number)
    assert (await stream.receive()).events[0].kv.mod_revision == start


async def test_compacted_history_ends_a_watch(grpc: Grpc) -> None:
    """A watch that starts below the compact revision gets that revision, and no cancel reason."""
    first = await put(grpc, b"compacted")
    now = await put(grpc, b"compacted")
    await grpc.call(f"{KV}Compact", revision=now)
    stream = await opened(grpc, b"compacted", start_revision=first)
    answer = await stream.receive()
    assert (answer.canceled, answer.compact_revision, answer.watch_id) == (True, now, 0)
    assert (answer.cancel_reason, answer.header.revision) == ("", 0)
    stream.send(create_request={"key": b"compacted", "start_revision": now})
    assert (await stream.receive()).watch_id == 1
    assert (await stream.receive()).events[0].kv.mod_revision == now


async def test_filters_leave_events_out(grpc: Grpc) -> None:
    """NOPUT and NODELETE each leave one kind of event out."""
    stream = grpc.stream(WATCH)
    stream.send(create_request={"key": b"filtered", "filters": [0]})
    stream.send(create_request={"key": b"filtered", "filters": [1]})
    assert [(await stream.receive()).created for _ in range(2)] == [True, True]
    await put(grpc, b"filtered")
    answer = await stream.receive()
    assert (answer.watch_id, answer.events[0].type) == (1, 0)
    await grpc.call(f"{KV}DeleteRange", key=b"filtered")
    answer = await stream.receive()
    assert (answer.watch_id, answer.events[0].type) == (0, 1)


async def test_progress_is_reported_on_request(grpc: Grpc, member: Running) -> None:
    """A request for progress is answered by -1 and the revision, and no events."""
    stream = await opened(grpc, b"progress")
    revision = await put(grpc, b"elsewhere")
    stream.send(progress_request={})
    answer = await stream.receive()
    assert (answer.watch_id, answer.header.revision, len(answer.events)) == (-1, revision, 0)


async def test_no_progress_while_one_watch_lags(grpc: Grpc, member: Running) -> None:
    """A stream reports progress only when all of its watches have caught up, because clients apply
    it to each of them."""
    stream = await opened(grpc, b"quick")
    ahead = member.node.revision + 2
    stream.send(create_request={"key": b"slow", "start_revision": ahead})
    assert (await stream.receive()).created
    stream.send(progress_request={})
    stream.send(cancel_request={"watch_id": 99})
    await put(grpc, b"quick")
    assert (await stream.receive()).events
    await put(grpc, b"slow")
    assert (await stream.receive()).events
    stream.send(progress_request={})
    answer = await stream.receive()
    assert (answer.watch_id, answer.header.revision) == (-1, ahead)


@pytest.mark.medium
async def test_only_the_watch_beyond_the_limit_is_rejected(tmp_path: Path) -> None:
    """A watch beyond the limit is rejected with the reason; the others of its stream continue, and
    a new one is accepted once one has ended."""
    limits = few(streams_per_connection=3)
    async with running(tmp_path, limits=limits) as strict, connected(strict.port) as grpc:
        stream = grpc.stream(WATCH)
        for _ in range(4):
            stream.send(create_request={"key": b"many"})
        answers = [await stream.receive() for _ in range(4)]
        assert [answer.canceled for answer in answers] == [False, False, False, True]
        assert (answers[3].created, answers[3].watch_id) == (True, -1)
        assert answers[3].cancel_reason.endswith("etcdserver: too many requests")
        await put(grpc, b"many")
        assert sorted([(await stream.receive()).watch_id for _ in range(3)]) == [0, 1, 2]
        stream.send(cancel_request={"watch_id": 1})
        assert (await stream.receive()).canceled
        stream.send(create_request={"key": b"many"})
        assert not (await stream.receive()).canceled


async def test_progress_is_notified(grpc: Grpc, member: Running) -> None:
    """An idle watch that requested progress notifications receives them."""
    stream = await opened(grpc, b"notified", progress_notify=True)
    revision = await put(grpc, b"elsewhere")
    drain(member.node.hub.progress_steps())
    answer = await stream.receive()
    assert (answer.watch_id, answer.header.revision, len(answer.events)) == (0, revision, 0)


async def test_a_transaction_is_one_answer(grpc: Grpc) -> None:
    """All events of one revision arrive in one response."""
    stream = await opened(grpc, b"one/", range_end=b"one0")
    await grpc.call(
        f"{KV}Txn", success=[{"request_put": {"key": b"one/%d" % n}} for n in range(100)]
    )
    assert len((await stream.receive()).events) == 100


@pytest.mark.medium
async def test_large_responses_are_fragmented_on_request(grpc: Grpc) -> None:
    """With fragment set, a response over 2 MiB is sent in parts, and the last is recognizable."""
    for number in range(4):
        await put(grpc, b"part/%d" % number, b"x" * 900_000)
    fields = {"key": b"part/", "range_end": b"part0"}
    cut = await opened(grpc, **fields, prev_kv=True, fragment=True)
    whole = await opened(grpc, **fields, prev_kv=True)
    await grpc.call(f"{KV}DeleteRange", **fields)
    result = [await cut.receive(), await cut.receive()]
    assert [(len(answer.events), answer.fragment) for answer in result] == [(2, True), (2, False)]
    assert {answer.header.revision for answer in result} == {result[0].events[0].kv.mod_revision}
    answer = await whole.receive()
    assert (len(answer.events), answer.fragment) == (4, False)


async def test_fragments_are_as_large_as_allowed() -> None:
    """Parts hold what fits; an event that is too large has a part of its own."""
    small, huge = b"s" * (FRAGMENT_BYTES // 3), b"h" * (FRAGMENT_BYTES + 1)
    assert [len(part) for part in fragments([small, small, huge, small])] == [
        2 * len(small),
        len(huge),
        len(small),
    ]
    assert fragments([b"", b""]) == [b""]


async def test_an_empty_key_means_the_first_one(grpc: Grpc) -> None:
    """A watch with an empty key and an end watches from the first key on."""
    stream = await opened(grpc, b"", range_end=b"\0")
    await put(grpc, b"anything")
    assert (await stream.receive()).events[0].kv.key == b"anything"


async def test_a_reset_ends_the_watches(grpc: Grpc, member: Running) -> None:
    """Once the client resets the stream, its watches are gone; half-closing does not end them."""
    before = len(member.node.hub)
    stream = await opened(grpc, b"reset")
    grpc.send(0, 1, stream.id)
    await put(grpc, b"reset")
    assert (await stream.receive()).events[0].kv.key == b"reset"
    assert len(member.node.hub) == before + 1
    stream.reset()
    await until(lambda: len(member.node.hub) == before)


async def test_a_missing_leader_ends_streams_that_need_one(grpc: Grpc, member: Running) -> None:
    """A stream with hasleader ends after a long time without a leader; others stay open."""
    needing, other = grpc.stream(WATCH, ("hasleader", "true")), grpc.stream(WATCH)
    for stream in (needing, other):
        stream.send(create_request={"key": b"led"})
        assert (await stream.receive()).created
    for callback in member.node.cluster.leader_watch.on_lost:
        callback()
    with pytest.raises(Refused, match="14: etcdserver: no leader"):
        await needing.receive()
    await put(grpc, b"led")
    assert (await other.receive()).events[0].kv.key == b"led"
