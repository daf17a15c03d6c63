"""The contract of `SharedLog`, sentence by sentence, on every system that can keep such a log."""

from __future__ import annotations

import asyncio
import hashlib
import random

import pytest

from coordinator.engines.shared.core.ports import (
    PIECE_BYTES_MAX,
    WINDOW,
    Appended,
    LoggedBatch,
    LogRewound,
    LogTrimmed,
    LogUnreachable,
    SharedLog,
    SnapshotManifest,
)
from coordinator.wire.limits import BATCH_BYTES_MAX
from tests.engines.shared_core.batches import ALL, fill, gathered, read
from tests.engines.shared_core.conftest import Join
from tests.engines.shared_core.systems import MakeLog

pytestmark = pytest.mark.asyncio(loop_scope="module")

REMOVED = 50
"""Batches at the beginning of a long log that are trimmed."""


# ---------------------------------------------------------------- opening and closing


@pytest.mark.medium
async def test_all_replicas_get_the_same_cluster_id(system: MakeLog) -> None:
    """All replicas get the same id, even if they open the log concurrently; no other cluster gets
    it."""
    logs = [system(name) for name in ("named", "named", "named", "another")]
    *ids, another = await asyncio.gather(*(log.open() for log in logs))
    assert ids == [await logs[0].open()] * 3
    assert another != ids[0]
    assert 0 < ids[0] < 1 << 62
    for log in logs:
        await log.close()


async def test_clusters_see_nothing_of_each_other(system: MakeLog, join: Join) -> None:
    """A batch appended to one cluster's log does not appear in another's."""
    log, other = await join(), system("other")
    await other.open()
    await log.append("a", 0, b"ours")
    assert await other.end() == 0
    assert await read(other, 0, ALL) == []
    await other.close()


async def test_closing_fails_followers_and_later_calls(join: Join) -> None:
    """Closing a log raises an error in its followers and in every later call."""
    log = await join()
    following = aiter(log.follow(0))
    waiting = asyncio.ensure_future(anext(following))
    await (await join()).append("a", 0, b"1")
    assert [batch.name for batch in await waiting] == ["a"]
    waiting = asyncio.ensure_future(anext(following))
    await log.end()  # By now the other call is under way.
    await log.close()
    with pytest.raises(LogUnreachable):
        await waiting
    with pytest.raises(LogUnreachable):
        await log.end()


# ---------------------------------------------------------------- appending


async def test_positions_have_no_gap(join: Join) -> None:
    """Concurrently appended batches get the positions 1, 2, 3, one each."""
    logs = [await join() for _ in range(3)]
    appended = await asyncio.gather(
        *(log.append(f"{w}.{n}", 0, b"%d" % n) for n in range(20) for w, log in enumerate(logs))
    )
    assert sorted(each.position for each in appended) == list(range(1, 61))
    assert all(each.is_new for each in appended)
    assert await logs[0].end() == 60
    batches = await read(logs[1])
    assert [batch.position for batch in batches] == list(range(1, 61))
    assert {batch.name for batch in batches} == {f"{w}.{n}" for n in range(20) for w in range(3)}


async def test_a_batch_is_read_back_unchanged(join: Join) -> None:
    """Name, data and the writer's position are read back unchanged, whatever they contain."""
    log = await join()
    written = [("a/b c%é", b""), ("", bytes(range(256))), ("x" * 100, b"\0" * 1000)]
    for seen, (name, data) in enumerate(written):
        assert await log.append(name, seen, data) == Appended(seen + 1, is_new=True)
    expected = [LoggedBatch(n + 1, name, n, data) for n, (name, data) in enumerate(written)]
    assert await read(log) == expected


async def test_a_retried_batch_is_appended_once(join: Join) -> None:
    """Of many attempts at the same batch, concurrent or later, by any writer, one appends it."""
    log, other = await join(), await join()
    tries = await asyncio.gather(*(one.append("a", 0, b"1") for one in (log, other) * 5))
    assert sum(each.is_new for each in tries) == 1
    await log.append("b", 1, b"2")
    assert await other.append("a", 0, b"1") == Appended(2, is_new=False)
    assert [batch.name for batch in await read(log)] == ["a", "b"]


@pytest.mark.medium
async def test_batches_of_the_maximum_size_are_accepted(join: Join) -> None:
    """Batches of the maximum size are accepted, and a read returns a few at a time, at least
    one."""
    log = await join()
    data = random.Random(1).randbytes(BATCH_BYTES_MAX)
    for number in range(7):
        await log.append(f"{number}", number, data)
    first = await gathered(await join(), 0, 1)
    assert 1 <= len(first) < 7
    batches = await read(log)
    assert [batch.position for batch in batches] == list(range(1, 8))
    assert all(batch.data == data for batch in batches)
    assert [batch.position for batch in await gathered(log, 3, 7)] == [4, 5, 6, 7]


async def test_a_writer_ahead_of_the_log_is_refused(join: Join) -> None:
    """A writer that has read past the end of the log learns that it was rolled back, and writes
    nothing."""
    log = await join()
    await log.append("a", 0, b"1")
    with pytest.raises(LogRewound):
        await log.append("b", 2, b"2")
    assert await log.end() == 1


# ---------------------------------------------------------------- reading


@pytest.mark.medium
async def test_the_end_position_is_never_stale(join: Join) -> None:
    """The end that one replica reads covers every append acknowledged to another."""
    log, other = await join(), await join()
    assert await other.end() == 0
    for number in range(20):
        appended = await log.append(f"{number}", number, b"")
        assert await other.end() == appended.position


async def test_a_read_returns_exactly_the_requested_range(join: Join) -> None:
    """A read returns the batches after the first position, up to the second, and nothing else."""
    log = await join()
    await fill(log, 10)
    assert [batch.position for batch in await read(log, 3, 6)] == [4, 5, 6]
    assert [batch.position for batch in await read(log, 8, ALL)] == [9, 10]
    assert await read(log, 4, 4) == await read(log, 10, ALL) == []


@pytest.mark.medium
async def test_all_followers_see_the_same_log(join: Join) -> None:
    """Whenever they start, and while writers retry, all followers get the log as a read returns
    it."""
    logs = [await join() for _ in range(3)]
    chance = random.Random(7)
    followers = [asyncio.ensure_future(gathered(log, 0, 90)) for log in logs]

    async def write(writer: int, log: SharedLog) -> None:
        for number in range(30):
            seen = await log.end()
            tries = [log.append(f"{writer}.{number}", seen, b"%d" % number)]
            if chance.random() < 0.5:
                tries.append(chance.choice(logs).append(f"{writer}.{number}", seen, b"%d" % number))
            assert sum(each.is_new for each in await asyncio.gather(*tries)) == 1

    await asyncio.gather(*(write(writer, log) for writer, log in enumerate(logs)))
    batches = await read(logs[0])
    assert [batch.position for batch in batches] == list(range(1, 91))
    for follower in followers:
        assert await follower == batches
    assert await gathered(logs[1], 40, 90) == batches[40:]


# ---------------------------------------------------------------- long logs


@pytest.mark.medium
async def test_window_and_trimming_hold_on_a_long_log(join: Join) -> None:
    """A batch is accepted while fewer than ``WINDOW`` were appended since its writer read the log.
    Trimmed batches are neither read, followed, nor appended again by a late retry; the rest stay,
    and positions continue."""
    log, other = await join(), await join()
    end = WINDOW + REMOVED
    await fill(log, end)
    assert await log.append("late", REMOVED, b"") == Appended(end, is_new=False)
    assert await log.append("in time", REMOVED + 1, b"") == Appended(end + 1, is_new=True)
    await log.trim(REMOVED)
    await other.trim(REMOVED // 2)  # Less than is gone already.
    for after in (0, REMOVED - 1):
        with pytest.raises(LogTrimmed):
            await read(log, after, ALL)
        with pytest.raises(LogTrimmed):
            await anext(aiter(other.follow(after)))
    rest = await read(other, REMOVED)
    assert [batch.position for batch in rest] == list(range(REMOVED + 1, end + 2))
    assert rest[-1].name == "in time"
    assert await log.append("old.0", 0, b"0") == Appended(end + 1, is_new=False)
    assert await log.append("new", end, b"") == Appended(end + 2, is_new=True)


async def test_trimming_everything_keeps_deduplication_and_positions(join: Join) -> None:
    """However much is trimmed, a retried batch is appended once, and positions continue."""
    log = await join()
    await fill(log, 5)
    await log.trim(ALL)
    assert not (await log.append("old.4", 0, b"4")).is_new
    assert await log.end() == 5
    assert await log.append("new", 5, b"") == Appended(6, is_new=True)
    assert [batch.name for batch in await gathered(log, 5, 6)] == ["new"]


# ---------------------------------------------------------------- snapshots


async def save(
    log: SharedLog, name: str, pieces: list[bytes], position: int = 0
) -> SnapshotManifest:
    """Write the pieces of a snapshot."""
    for number, piece in enumerate(pieces):
        await log.save_piece(name, number, piece)
    data = b"".join(pieces)
    digest = hashlib.sha256(data).digest()
    return SnapshotManifest(name, position, len(pieces), len(data), digest, b"\0facts")


async def test_a_published_snapshot_replaces_the_former(join: Join) -> None:
    """A snapshot takes effect when it is published; the former one is then gone."""
    log, other = await join(), await join()
    assert await log.snapshot() is None
    assert await log.load_piece("a", 0) is None
    pieces = [random.Random(2).randbytes(PIECE_BYTES_MAX), b"", b"rest"]
    first = await save(log, "a", pieces, 3)
    assert await other.snapshot() is None
    assert await log.publish_snapshot(first, None)
    assert await other.snapshot() == first
    assert [await other.load_piece("a", number) for number in range(4)] == [*pieces, None]
    second = await save(other, "b", [b"newer"], 4)
    assert await log.load_piece("a", 2) == b"rest"
    assert await other.publish_snapshot(second, first)
    assert await log.snapshot() == second
    assert [await log.load_piece("a", number) for number in range(3)] == [None] * 3
    assert await log.load_piece("b", 0) == b"newer"


async def test_one_of_two_concurrent_snapshots_wins(join: Join) -> None:
    """Of two snapshots that concurrently replace the same one, one wins; an attempt can be
    retried."""
    log, other = await join(), await join()
    mine, theirs = await save(log, "a", [b"1"]), await save(other, "b", [b"2"])
    published = await asyncio.gather(
        log.publish_snapshot(mine, None), other.publish_snapshot(theirs, None)
    )
    assert sorted(published) == [False, True]
    winner = mine if published[0] else theirs
    assert await other.snapshot() == winner
    assert await log.publish_snapshot(winner, None)
    assert await log.load_piece(winner.name, 0) is not None


async def test_pieces_of_an_unpublished_snapshot_are_discarded(join: Join) -> None:
    """Pieces of a snapshot that came too late are discarded, and those of the current one stay."""
    log = await join()
    await save(log, "abandoned", [b"1", b"2"])
    current = await save(log, "current", [b"3"])
    assert await log.publish_snapshot(current, None)
    await log.discard_snapshots()
    assert await log.load_piece("abandoned", 0) is await log.load_piece("abandoned", 1) is None
    assert await log.load_piece("current", 0) == b"3"


async def test_an_incomplete_snapshot_is_never_published(join: Join) -> None:
    """A snapshot is not published if some of its pieces were discarded first."""
    log = await join()
    current = await save(log, "current", [b"1"])
    late = await save(log, "late", [b"2", b"3"])
    assert await log.publish_snapshot(current, None)
    await log.discard_snapshots()
    await log.save_piece("late", 1, b"3")
    assert not await log.publish_snapshot(late, current)
    assert await log.snapshot() == current
