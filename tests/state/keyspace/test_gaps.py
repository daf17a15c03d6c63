"""History stays usable across revisions that were skipped after a failover."""

import pytest

from coordinator.state.keyspace.history import RevisionLog
from coordinator.state.keyspace.pinned import PinnedSpace
from coordinator.state.keyspace.records import USER
from coordinator_sdk.protocol.kv import Watch, WatchCancelled
from tests.state.keyspace.watching import World

FAR = 1 << 50


def skip_to(world: World, revision: int) -> None:
    """Raise the revision as a member does."""
    keyspace = world.stored.keyspace
    keyspace.raise_revision(revision)
    world.hub.reset(keyspace.log, keyspace.compact_revision)


@pytest.mark.parametrize("tail_bytes_max", [0, 1 << 20])
def test_watches_cross_gaps(tail_bytes_max: int) -> None:
    """Live watches, and those from before a gap or its end, get all events, from memory or disk."""
    world = World(tail_bytes_max)
    world.hub.watch(world.sink, 1, Watch(b"k"))
    world.write(b"k", b"a")
    world.forget()
    skip_to(world, FAR)
    skip_to(world, 2 * FAR)
    assert world.write(b"k", b"b") == 2 * FAR + 1
    skip_to(world, 3 * FAR)
    world.write(b"k", b"c")
    world.forget()
    world.hub.watch(world.sink, 2, Watch(b"k", start_revision=2))
    world.hub.watch(world.sink, 3, Watch(b"k", start_revision=FAR))
    world.catch_up()
    world.write(b"k", b"d")
    values = {1: b"", 2: b"", 3: b""}
    for streams, _, item in world.sink.take():
        assert isinstance(item, list)
        for stream in streams:
            values[stream] += b"".join(item)
    assert values == {1: b"abcd", 2: b"abcd", 3: b"bcd"}


@pytest.mark.parametrize("is_gap_known", [True, False])
def test_a_watch_that_resumes_lost_history_ends(is_gap_known: bool) -> None:
    """Only a watch that has seen a skipped revision ends, even if it was opened before the jump."""
    world = World()
    kept = world.write(b"k", b"kept")
    if is_gap_known:
        skip_to(world, FAR)
    world.hub.watch(world.sink, 1, Watch(b"k", start_revision=kept + 1))
    world.hub.watch(world.sink, 2, Watch(b"k", start_revision=kept + 2))
    if not is_gap_known:
        skip_to(world, FAR)
    world.write(b"k", b"new")
    world.catch_up()
    (ended, _, error), (streams, _, values) = world.sink.take()
    assert isinstance(error, WatchCancelled)
    assert (ended, error.code, error.compact_revision) == ([2], "compacted", FAR)
    assert (streams, values) == ([1], [b"new"])


def test_a_long_read_keeps_its_revision_across_a_gap() -> None:
    """A read that began before a gap does not see the changes after it."""
    world = World(0)
    world.write(b"k", b"before")
    view = PinnedSpace(world.stored.keyspace, USER)
    skip_to(world, FAR)
    assert view.catch_up()
    world.write(b"k", b"after")
    world.forget()
    assert view.catch_up()
    record = view.get(b"k")
    assert record is not None
    assert record.value == b"before"


def test_skipped_revisions_do_not_count_for_retention() -> None:
    """Keeping a number of revisions keeps that many real ones."""
    log = RevisionLog(10)
    log.skip_to(FAR)
    log.append(FAR + 1, [], 0)
    assert [log.count_back(count) for count in (0, 1, 2, 5)] == [FAR + 1, FAR, 9, 6]
