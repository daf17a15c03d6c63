"""The watch hub, case by case; its property test walks at random."""

from typing import Any

import pytest

from coordinator.state.keyspace import catchup
from coordinator.state.keyspace import watch as watch_module
from coordinator.state.keyspace.history import RevisionLog
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import DERIVED, SYSTEM, USER
from coordinator.state.keyspace.watch import WatchHub
from coordinator.state.keyspace.watcher import WatcherState
from coordinator_sdk.errors import Internal, InvalidRequest
from coordinator_sdk.protocol.kv import (
    Event,
    KeyValue,
    Put,
    Txn,
    Watch,
    WatchCancelled,
    WatchEvents,
    WatchProgress,
    prefix_end,
)
from tests.state.keyspace.support import Stored, lags
from tests.state.keyspace.watching import Connection, World

EVERYTHING = (b"", b"\0")


@pytest.fixture
def world() -> World:
    return World()


def test_a_watch_without_a_start_sees_only_later_changes(world) -> None:
    """A watch without a start sees what happens after it was opened."""
    world.write(b"k", b"before")
    assert world.hub.watch(world.sink, 1, Watch(b"k")).state is WatcherState.SYNCED
    world.write(b"other")
    world.write(b"k", b"after")
    assert world.sink.take() == [([1], 4, [b"after"])]


def test_a_watch_of_the_past_catches_up(world) -> None:
    """A watch from a past revision gets everything from that revision on, then continues live."""
    for value in (b"2", b"3", b"4"):
        world.write(b"k", value)
    watcher = world.hub.watch(world.sink, 1, Watch(b"k", start_revision=3))
    assert world.hub.is_lagging
    world.write(b"k", b"5")
    assert world.sink.take() == []
    assert world.hub.catch_up(100) == []
    assert world.sink.take() == [([1], 5, [b"3", b"4", b"5"])]
    assert watcher.state is WatcherState.SYNCED
    assert not world.hub.is_lagging
    world.write(b"k", b"6")
    assert world.sink.take() == [([1], 6, [b"6"])]


@pytest.mark.parametrize("ahead", [1, 2, 4])
def test_a_watch_of_the_future_waits(world, ahead) -> None:
    """A watch from a future revision delivers nothing before it, not even a notice that it
    waits."""
    watcher = world.hub.watch(world.sink, 1, Watch(b"k", start_revision=1 + ahead))
    assert (watcher.state is WatcherState.WAITING) == (ahead > 1)
    for _ in range(5):
        world.write(b"k")
    assert [revision for _, revision, _ in world.sink.take()] == list(range(1 + ahead, 7))


def test_a_future_watch_joins_at_the_revision_of_a_snapshot(world) -> None:
    """A snapshot that ends right before a future start lets the watch join."""
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=4))
    for _ in range(2):
        world.stored.put(b"k", b"unseen")
    world.hub.reset(world.stored.keyspace.log, 0)
    world.catch_up()
    assert world.watchers(WatcherState.SYNCED) == 1
    world.write(b"k", b"seen")
    assert world.sink.take() == [([1], 4, [b"seen"])]


def test_a_compacted_start_revision_ends_the_watch(world) -> None:
    """A start below the compact revision ends the watch with that revision; a start at it is
    fine."""
    for value in (b"2", b"3", b"4"):
        world.write(b"k", value)
    world.stored.keyspace.compact(3)
    world.stored.sweep()
    world.hub.compacted(3)
    watcher = world.hub.watch(world.sink, 1, Watch(b"k", start_revision=2))
    assert watcher.state is WatcherState.GONE
    text = "etcdserver: mvcc: required revision has been compacted"
    assert world.sink.take() == [([1], 4, WatchCancelled("compacted", text, 3))]
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=3))
    world.catch_up()
    assert world.sink.take() == [([1], 4, [b"3", b"4"])]


def test_a_lagging_watch_ends_if_its_history_is_compacted(world) -> None:
    """A lagging watch whose history is gone is ended; one whose history remains still gets it."""
    world = World(tail_bytes_max=0)
    world.sink.room = 0
    world.hub.watch(world.sink, 1, Watch(b"k"))
    world.write(b"k", b"2")
    world.hub.watch(world.sink, 2, Watch(b"k"))
    for value in (b"3", b"4"):
        world.write(b"k", value)
    world.hub.watch(world.sink, 3, Watch(b"k"))
    world.forget()
    world.stored.keyspace.compact(3)
    world.stored.sweep()
    world.hub.compacted(3)
    world.sink.room = 100
    world.catch_up()
    got = world.sink.take()
    assert isinstance(got[0][2], WatchCancelled)
    assert got[0][0] == [1]
    assert got[1:] == [([2], 4, [b"3", b"4"])]
    assert len(world.hub) == 2


def test_the_tail_serves_compacted_revisions(world) -> None:
    """A lagging watch continues if the tail still has the revisions it needs."""
    world.sink.room = 0
    world.hub.watch(world.sink, 1, Watch(b"k"))
    for value in (b"2", b"3"):
        world.write(b"k", value)
    world.stored.keyspace.compact(3)
    world.hub.compacted(3)
    world.sink.room = 100
    world.catch_up()
    assert world.sink.take() == [([1], 3, [b"2", b"3"])]


def test_a_watch_ends_if_compacted_history_leaves_the_tail() -> None:
    """A watch that the tail could still have served is ended if the tail moves on first."""
    world = World(tail_bytes_max=0)
    world.sink.room = 0
    world.hub.watch(world.sink, 1, Watch(b"k"))
    for value in (b"2", b"3"):
        world.write(b"k", value)
    world.stored.keyspace.compact(3)
    world.hub.compacted(3)
    assert world.hub.catch_up(10) == []
    world.forget()
    world.sink.room = 100
    world.catch_up()
    ((ids, _, item),) = world.sink.take()
    assert ids == [1]
    assert isinstance(item, WatchCancelled)


def test_events_of_a_revision_are_delivered_together(world) -> None:
    """All events of a revision that a watch sees are one item, in order."""
    world.hub.watch(world.sink, 1, Watch(*EVERYTHING))
    world.hub.watch(world.sink, 2, Watch(b"a", b"c"))
    txn = world.stored.keyspace.begin()
    txn.execute(Txn([], [Put(b"b", b"1"), Put(b"x", b"2"), Put(b"a", b"3")]))
    world.commit(txn)
    assert world.sink.take() == [([1], 2, [b"1", b"2", b"3"]), ([2], 2, [b"1", b"3"])]


def test_watchers_of_a_sink_share_a_delivery(world) -> None:
    """Watchers of one sink with the same options get one delivery with all their ids; others get
    their own."""
    other = Connection()
    for stream in (1, 2, 3):
        world.hub.watch(world.sink, stream, Watch(b"k"))
        world.hub.watch(other, stream, Watch(b"k"))
    world.hub.watch(world.sink, 4, Watch(b"k", prev_kv=True))
    world.write(b"k", b"1")
    assert world.sink.take() == [([1, 2, 3], 2, [b"1"]), ([4], 2, [b"1"])]
    first = other.got[0][0]
    assert other.take() == [([1, 2, 3], 2, [b"1"])]
    world.hub.cancel(other, 2)
    world.hub.watch(other, 9, Watch(b"k"))
    world.write(b"k", b"2")
    assert other.take() == [([1, 3, 9], 3, [b"2"])]
    assert first == [1, 2, 3]


def test_an_item_is_encoded_once(world) -> None:
    """All sinks that send the same item get one batch; each codec encodes it once."""
    other = Connection()
    world.hub.watch(world.sink, 1, Watch(b"k"))
    world.hub.watch(other, 1, Watch(*EVERYTHING))
    world.write(b"k")
    batch = world.sink.got[0][2]
    assert batch is other.got[0][2]
    calls = []

    def encode(item) -> bytes:
        calls.append(item)
        return b"%d" % len(calls)

    assert [batch.encoded(codec, encode) for codec in ("a", "a", "b")] == [b"1", b"1", b"2"]
    assert calls == [batch.item, batch.item]


def test_filters_and_prev_kv_are_honoured(world) -> None:
    """Filters omit puts or deletions; the previous record is included only on request."""
    world.write(b"k", b"1")
    options: list[dict[str, Any]] = [
        {"no_put": True},
        {"no_delete": True},
        {"prev_kv": True},
        {},
    ]
    for stream, option in enumerate(options):
        world.hub.watch(world.sink, stream, Watch(b"k", **option))
    before = world.stored.get(b"k")
    world.write(b"k", b"2")
    seen = {ids[0]: batch.item.events for ids, _, batch in world.sink.got}
    after = world.stored.get(b"k")
    plain, full = [Event(0, after)], [Event(0, after, before)]
    assert seen == {1: plain, 2: full, 3: plain}
    world.sink.got = []
    world.write(b"k", None)
    assert {ids[0] for ids, _, _ in world.sink.got} == {0, 2, 3}


def test_a_watcher_may_be_denied_keys(world) -> None:
    """``accept`` hides keys, live and from the past."""
    world.write(b"secret", b"1")
    hidden = lambda key: key != b"secret"  # noqa: E731
    world.hub.watch(world.sink, 1, Watch(*EVERYTHING, start_revision=2), accept=hidden)
    world.catch_up()
    world.hub.watch(world.sink, 2, Watch(*EVERYTHING))
    world.write(b"secret", b"2")
    world.write(b"open", b"3")
    assert world.sink.take() == [([2], 3, [b"2"]), ([1], 4, [b"3"]), ([2], 4, [b"3"])]


def test_a_watch_sees_only_its_space(world) -> None:
    """A watch sees one space only."""
    world.hub.watch(world.sink, 1, Watch(b"k", space=SYSTEM))
    world.write(b"k")
    world.write(b"k", b"s", SYSTEM)
    assert world.sink.take() == [([1], 3, [b"s"])]


def test_a_watch_of_the_empty_key_means_a_zero_byte(world) -> None:
    """An empty key is the key of one zero byte."""
    world.hub.watch(world.sink, 1, Watch(b""))
    world.hub.watch(world.sink, 2, Watch(b"", b"\0"))
    world.write(b"\0", b"zero")
    assert sorted(world.sink.take()) == [([1], 2, [b"zero"]), ([2], 2, [b"zero"])]


def test_credit_bounds_what_is_sent(world) -> None:
    """A watch waits when its credit is used up, and resumes without a gap on new credit."""
    world.hub.watch(world.sink, 1, Watch(b"k", credit=2))
    world.hub.watch(world.sink, 2, Watch(b"k", credit=3))
    world.hub.watch(world.sink, 3, Watch(b"k"))
    for value in (b"2", b"3", b"4", b"5"):
        world.write(b"k", value)
    assert [ids for ids, _, _ in world.sink.take()] == [[1, 2, 3], [1, 2, 3], [2, 3], [3]]
    assert world.watchers(WatcherState.BLOCKED) == 2
    world.catch_up()
    assert world.sink.take() == []
    world.hub.credit(world.sink, 1, 1)
    world.catch_up()
    assert world.sink.take() == [([1], 4, [b"4"])]
    world.hub.credit(world.sink, 1, 5)
    world.catch_up()
    assert world.watchers(WatcherState.BLOCKED) == 1
    world.hub.credit(world.sink, 1, 1)
    for value in (b"6", b"7", b"8", b"9", b"10", b"11"):
        world.write(b"k", value)
    # Five were granted and one more; the first of them went for catching up.
    assert sum(1 in ids for ids, _, _ in world.sink.take()) == 6
    assert world.watchers(WatcherState.BLOCKED) == 2
    world.write(b"k")
    assert sum(1 in ids for ids, _, _ in world.sink.take()) == 0


def test_a_revision_is_not_split_by_credit(world) -> None:
    """A revision is sent whole, and any overdraft of credit is repaid first."""
    world.hub.watch(world.sink, 1, Watch(*EVERYTHING, credit=1))
    txn = world.stored.keyspace.begin()
    for key in (b"a", b"b", b"c"):
        txn.put(USER, key, b"v")
    world.commit(txn)
    assert world.sink.take() == [([1], 2, [b"v"] * 3)]
    world.write(b"d")
    for amount, arrived in ((1, 0), (1, 0), (1, 1)):
        world.hub.credit(world.sink, 1, amount)
        world.catch_up()
        assert len(world.sink.take()) == arrived


def test_a_watch_needs_both_credit_and_room_in_its_sink(world) -> None:
    """A watch whose credit and sink are used up by one item waits for both."""
    for value in (b"2", b"3", b"4"):
        world.write(b"k", value)
    world.sink.room = 1
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=2, credit=2))
    world.catch_up()
    assert world.sink.take() == [([1], 3, [b"2", b"3"])]
    world.sink.room = 9
    world.catch_up()
    assert world.sink.take() == []
    world.hub.credit(world.sink, 1, 1)
    world.catch_up()
    assert world.sink.take() == [([1], 4, [b"4"])]


def test_credit_for_an_unknown_or_unlimited_stream_is_ignored(world) -> None:
    """Credit for an unknown stream, or for one without a limit, changes nothing."""
    world.hub.credit(world.sink, 1, 5)
    world.hub.watch(world.sink, 1, Watch(b"k"))
    world.hub.credit(world.sink, 1, 5)
    world.write(b"k")
    assert len(world.sink.take()) == 1


def test_a_full_sink_stalls_its_watchers_only(world) -> None:
    """A full sink gets nothing until it has room; then everything, in order."""
    other = Connection()
    for sink in (world.sink, other):
        world.hub.watch(sink, 1, Watch(b"k"))
        world.hub.watch(sink, 2, Watch(*EVERYTHING))
    world.sink.room = 1
    for value in (b"2", b"3", b"4"):
        world.write(b"k", value)
    assert world.sink.take() == [([1], 2, [b"2"])]
    assert len(other.take()) == 6
    assert not world.hub.is_lagging
    assert {watcher.stream: (lag.state, lag.behind) for watcher, lag in lags(world.hub)} == {
        1: (WatcherState.STALLED, 2),
        2: (WatcherState.STALLED, 3),
    }
    world.sink.room = 1
    world.catch_up()
    first = world.sink.take()
    assert len(first) == 1
    world.sink.room = 100
    world.catch_up()
    assert sorted(first + world.sink.take()) == [
        ([1], 4, [b"3", b"4"]),
        ([2], 4, [b"2", b"3", b"4"]),
    ]
    assert world.watchers(WatcherState.SYNCED) == 4


def test_history_that_left_memory_is_fetched(monkeypatch) -> None:
    """Revisions that have left the tail are fetched in portions, one fetch at a time, and then
    delivered."""
    monkeypatch.setattr(watch_module, "FETCH_REVISIONS_MAX", 3)
    world = World(tail_bytes_max=0)
    for number in range(2, 8):
        world.write(b"k", b"%d" % number)
    world.forget()
    world.write(b"k", b"8")
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=3))
    (fetch,) = world.hub.catch_up(100)
    assert (fetch.first, fetch.last, fetch.prev_kv) == (3, 5, False)
    assert world.hub.catch_up(100) == []
    assert not world.hub.is_lagging
    world.hub.abandon(fetch)
    (again,) = world.hub.catch_up(100)
    assert again == fetch
    world.hub.feed(fetch, [])
    world.hub.abandon(fetch)
    world.answer(again)
    assert world.sink.take() == [([1], 5, [b"3", b"4", b"5"])]
    world.catch_up()
    assert world.sink.take() == [([1], 7, [b"6", b"7"]), ([1], 8, [b"8"])]


def test_a_prev_kv_watch_waits_for_a_fetch_with_prev_kv() -> None:
    """A watch that wants previous records waits for a fetch that includes them."""
    world = World(tail_bytes_max=0)
    for value in (b"2", b"3"):
        world.write(b"k", value)
    world.forget()
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=3))
    (fetch,) = world.hub.catch_up(100)
    world.hub.watch(world.sink, 2, Watch(b"k", start_revision=3, prev_kv=True))
    assert world.hub.catch_up(100) == []
    world.answer(fetch)
    assert [ids for ids, _, _ in world.sink.got] == [[1]]
    world.catch_up()
    ids, _, batch = world.sink.got[1]
    assert ids == [2]
    assert isinstance(batch.item, WatchEvents)
    before = batch.item.events[0].prev_kv
    assert before is not None
    assert before.value == b"2"


def test_a_gap_in_fetched_history_is_damage() -> None:
    """A revision that the database does not have is never skipped; the watch stays where it is."""
    world = World(tail_bytes_max=0)
    for value in (b"2", b"3", b"4"):
        world.write(b"k", value)
    world.forget()
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=2))
    (fetch,) = world.hub.catch_up(100)
    events = world.stored.keyspace.events_of_rows(sorted(world.stored.rows.values()), False)
    with pytest.raises(Internal, match="revision 3 of the history is missing"):
        world.hub.feed(fetch, [events.revisions[0], events.revisions[2]])
    assert world.sink.take() == []
    world.catch_up()
    assert world.sink.take() == [([1], 4, [b"2", b"3", b"4"])]


def test_a_watch_from_the_first_revision(world) -> None:
    """Nothing happened at revision 1, so a watch from there is complete without it."""
    world = World(tail_bytes_max=0)
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=1))
    world.write(b"k", b"2")
    world.forget()
    world.catch_up()
    assert world.sink.take() == [([1], 2, [b"2"])]


def test_watches_resume_from_their_positions_after_a_snapshot() -> None:
    """After a snapshot each watch catches up from its own position; nothing is skipped or
    duplicated."""
    world = World(tail_bytes_max=0)
    world.hub.watch(world.sink, 1, Watch(b"k"))
    world.write(b"k", b"2")
    for value in (b"3", b"4"):
        world.stored.put(b"k", value)
    world.stored.keyspace = world.stored.reload()
    world.hub.reset(world.stored.keyspace.log, 0)
    world.hub.watch(world.sink, 2, Watch(b"k"))
    world.write(b"k", b"5")
    world.catch_up()
    assert world.sink.take() == [
        ([1], 2, [b"2"]),
        ([2], 5, [b"5"]),
        ([1], 4, [b"3", b"4"]),
        ([1], 5, [b"5"]),
    ]


def test_a_snapshot_makes_fetches_stale(world) -> None:
    """A fetch begun before the snapshot is ignored, and requested again."""
    world = World(tail_bytes_max=0)
    world.write(b"k", b"2")
    world.forget()
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=2))
    (fetch,) = world.hub.catch_up(10)
    world.hub.reset(world.stored.keyspace.log, 0)
    world.answer(fetch)
    assert world.sink.take() == []
    world.catch_up()
    assert world.sink.take() == [([1], 2, [b"2"])]


def test_progress_reports_the_watchs_position(world) -> None:
    """A progress notice covers exactly what was sent: the current revision, or a lagging watch's
    own position."""
    world.hub.watch(world.sink, 1, Watch(b"k"))
    for _ in range(3):
        world.write(b"other")
    world.hub.watch(world.sink, 2, Watch(b"k", start_revision=3))
    world.hub.watch(world.sink, 3, Watch(b"k", start_revision=99))
    for stream in (1, 2, 3, 4):
        world.hub.request_progress(world.sink, stream)
    assert world.sink.take() == [
        ([1], 4, WatchProgress(4)),
        ([2], 2, WatchProgress(2)),
        ([3], 4, WatchProgress(4)),
    ]


def test_periodic_progress_goes_to_idle_watches(world) -> None:
    """Periodic notices are sent together to the watches that asked for them, are synced, and got no
    events."""
    for stream in (1, 2):
        world.hub.watch(world.sink, stream, Watch(b"k", progress=True))
    world.hub.watch(world.sink, 3, Watch(b"busy", progress=True))
    world.hub.watch(world.sink, 4, Watch(b"k"))
    world.hub.watch(world.sink, 5, Watch(b"k", progress=True, start_revision=9))
    world.write(b"busy")
    world.sink.take()
    drain(world.hub.progress_steps())
    assert world.sink.take() == [([1, 2], 2, WatchProgress(2))]
    drain(world.hub.progress_steps())
    assert world.sink.take() == [([1, 2, 3], 2, WatchProgress(2))]


def test_cancelled_watches_get_nothing_more(world) -> None:
    """A cancelled watch, and the watches of a removed sink, get nothing more."""
    world.sink.room = 0
    for stream, start in ((1, 0), (2, 1), (3, 99), (4, 99)):
        world.hub.watch(world.sink, stream, Watch(b"k", start_revision=start))
    with pytest.raises(InvalidRequest, match="stream ID 1 is already in use"):
        world.hub.watch(world.sink, 1, Watch(b"k"))
    world.write(b"k")
    assert [world.hub.cancel(world.sink, stream) for stream in (1, 3, 1)] == [True, True, False]
    world.sink.room = 10
    world.hub.remove(world.sink)
    world.hub.remove(world.sink)
    assert len(world.hub) == 0
    world.catch_up()
    world.write(b"k")
    assert world.sink.take() == []
    assert not world.hub.is_lagging


def test_a_local_watch_calls_its_callbacks(world) -> None:
    """A local watch calls a function with whole revisions, and another if history was lost."""
    world = World(tail_bytes_max=0)
    for value in (b"2", b"3"):
        world.write(b"k", value)
    got: list[tuple[int, list[bytes]]] = []
    lost: list[int] = []

    def note(revision, events) -> None:
        got.append((revision, [event.kv.value for event in events]))

    first = world.hub.watch_local(Watch(b"k", start_revision=2), note, lost.append)
    world.catch_up()
    world.write(b"k", b"4")
    assert got == [(3, [b"2", b"3"]), (4, [b"4"])]
    assert world.hub.cancel(first.sink, first.stream)
    world.forget()
    world.stored.keyspace.compact(4)
    world.hub.compacted(4)
    world.hub.watch_local(Watch(b"k", start_revision=2), note, lost.append)
    world.hub.watch_local(Watch(b"k", start_revision=2), note)
    world.hub.watch_local(Watch(b"k", progress=True), note)
    drain(world.hub.progress_steps())
    world.write(b"other")
    assert lost == [4]
    assert len(got) == 2


def test_deliveries_may_open_and_end_watches(world) -> None:
    """Neither a watch opened by a delivery nor one ended by it sees the revision being
    delivered."""
    late = Connection()

    def react(revision, events) -> None:
        if revision == 2:
            world.hub.cancel(world.sink, 2)
            world.hub.watch(late, 1, Watch(b"k"))
            world.hub.watch(world.sink, 3, Watch(b"k", prefix_end(b"k")))

    world.hub.watch(world.sink, 1, Watch(b"k"))
    world.hub.watch_local(Watch(b"k"), react)
    world.hub.watch(world.sink, 2, Watch(b"k", prefix_end(b"k")))
    world.write(b"k", b"2")
    assert world.sink.take() == [([1], 2, [b"2"])]
    world.write(b"k", b"3")
    world.catch_up()
    assert sorted(world.sink.take()) == [([1], 3, [b"3"]), ([3], 3, [b"3"])]
    assert late.take() == [([1], 3, [b"3"])]


def test_catching_up_may_end_watches(world) -> None:
    """A delivery during catch-up can end another watch that is being caught up with it."""
    world.write(b"k", b"2")

    def end_the_other(revision, events) -> None:
        world.hub.cancel(world.sink, 1)

    world.hub.watch_local(Watch(b"k", start_revision=2), end_the_other)
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=2))
    world.catch_up()
    assert world.sink.take() == []
    assert len(world.hub) == 1


def test_a_large_revision_is_published_in_slices(world, monkeypatch) -> None:
    """While a revision is being published, a new watch counts it as past, and no other watch sees
    half of it."""
    monkeypatch.setattr(watch_module, "CHUNK_KEYS", 2)
    world.hub.watch(world.sink, 1, Watch(*EVERYTHING))
    txn = world.stored.keyspace.begin()
    for number in range(5):
        txn.put(USER, b"%d" % number, b"%d" % number)
    commit = world.stored.commit(txn)
    steps = world.hub.publish_steps(commit.revision, commit.events)
    next(steps)
    world.hub.watch(world.sink, 2, Watch(*EVERYTHING))
    world.hub.watch(world.sink, 3, Watch(*EVERYTHING, start_revision=2))
    assert world.hub.catch_up(100) == []
    next(steps)
    assert world.sink.take() == []
    assert list(steps) == []
    world.catch_up()
    whole = [b"0", b"1", b"2", b"3", b"4"]
    assert world.sink.take() == [([1], 2, whole), ([3], 2, whole)]
    assert world.watchers(WatcherState.SYNCED) == 3


def test_many_watchers_are_notified_over_several_turns(world, monkeypatch) -> None:
    """Of many watchers of a key, some are notified in each turn; each sees every change once, in
    order, and the server's own watches see it at once."""
    monkeypatch.setattr(watch_module, "DELIVERIES_MAX", 3)
    monkeypatch.setattr(watch_module, "FEW_AUDIENCES_MAX", 1)
    monkeypatch.setattr(catchup, "PASS_WATCHERS_MAX", 3)
    crowd = [Connection() for _ in range(10)]
    for connection in crowd:
        world.hub.watch(connection, 1, Watch(b"k"))
    own: list[int] = []
    world.hub.watch_local(Watch(b"k"), lambda revision, events: own.append(revision))

    def delivered() -> int:
        return sum(len(connection.got) for connection in crowd)

    world.write(b"k", b"1")
    assert (delivered(), own) == (3, [2])
    world.write(b"k", b"2")
    assert (delivered(), own) == (3, [2, 3])
    turns = 0
    while world.hub.is_lagging:
        before = delivered()
        world.hub.begin_turn()
        world.hub.catch_up(1)
        assert delivered() - before <= 3
        turns += 1
    assert turns >= 4
    world.hub.begin_turn()
    world.write(b"other")
    for connection in crowd:
        items = [batch.item for _, _, batch in connection.got]
        events = [event for item in items if isinstance(item, WatchEvents) for event in item.events]
        assert [event.kv.value for event in events] == [b"1", b"2"]


def test_a_key_with_few_watchers_is_not_delayed_by_a_crowd(world, monkeypatch) -> None:
    """The few watchers of a key, such as a lock's, are notified in the same turn."""
    monkeypatch.setattr(watch_module, "DELIVERIES_MAX", 3)
    for _ in range(10):
        world.hub.watch(Connection(), 1, Watch(b"k"))
    world.hub.watch(world.sink, 1, Watch(b"lock"))
    world.write(b"k")
    world.write(b"lock")
    assert world.sink.take() == [([1], 3, [b"v"])]


def test_progress_notices_are_sent_in_portions(world, monkeypatch) -> None:
    """Other work runs between two portions, and watches may open or close meanwhile."""
    monkeypatch.setattr(watch_module, "CHUNK_KEYS", 2)
    crowd = [Connection() for _ in range(6)]
    for connection in crowd:
        world.hub.watch(connection, 1, Watch(b"k", progress=True))
    world.write(b"other")
    steps = world.hub.progress_steps()
    next(steps)
    assert [len(connection.got) for connection in crowd] == [1, 1, 0, 0, 0, 0]
    world.hub.remove(crowd[2])
    world.write(b"other")
    world.hub.watch(world.sink, 1, Watch(b"k", progress=True))
    drain(steps)
    assert [connection.take() for connection in crowd[1:4]] == [
        [([1], 2, WatchProgress(2))],
        [],
        [([1], 3, WatchProgress(3))],
    ]


def test_revisions_are_published_in_order() -> None:
    """A revision that does not follow the last one is a caller's error."""
    stored = Stored()
    hub = WatchHub(RevisionLog(1))
    stored.put(b"k")
    stored.put(b"k")
    with pytest.raises(AssertionError):
        hub.publish(3, stored.keyspace.log.events(3) or [])


def test_a_derived_watch_sees_keys_derived_from_records(world) -> None:
    """A watch of `DERIVED` sees user keys and the keys derived from records, in order, also from
    the past, in memory and on disk; other watches see no derived keys."""
    world.hub.derive = lambda events: [
        Event(event.type, KeyValue(b"made", 0, event.kv.mod_revision, 1, 0, event.kv.value))
        for space, event in events
        if space == SYSTEM
    ]
    world.write(b"a", b"1")
    world.write(b"record", b"2", SYSTEM)
    world.hub.watch(world.sink, 1, Watch(*EVERYTHING, start_revision=2, space=DERIVED))
    world.hub.watch(world.sink, 2, Watch(*EVERYTHING, start_revision=2))
    world.catch_up()
    seen = {1: [b"1", b"2"], 2: [b"1"]}
    assert {ids[0]: values for ids, _, values in world.sink.take()} == seen
    world.write(b"record", b"3", SYSTEM)
    world.write(b"a", b"4")
    assert [(ids, values) for ids, _, values in world.sink.take()] == [
        ([1], [b"3"]),
        ([2], [b"4"]),
        ([1], [b"4"]),
    ]
    world.hub.remove(world.sink)
    world.write(b"a", b"5")
    assert not world.sink.take()
