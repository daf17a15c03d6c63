"""Watches from past revisions on a running node, fed from the state database while writes
continue."""

import asyncio
from pathlib import Path

import pytest

from coordinator.node.node import Node
from coordinator.state.keyspace.watch import DELIVERIES_MAX
from coordinator_sdk.protocol.kv import Event, Put, Watch
from tests.node.running import running

pytestmark = pytest.mark.medium

REVISIONS = 3000


async def follow(node: Node, first: int, last: int) -> list[int]:
    """Watch from a revision to another one, and give the revisions seen."""
    seen: list[int] = []
    done = asyncio.Event()

    def take(revision: int, events: list[Event]) -> None:
        seen.extend(event.kv.mod_revision for event in events)
        # As a tick does that comes between the end of a fetch and the start of the next one.
        asyncio.get_running_loop().call_soon(node.catch_up)
        if seen and seen[-1] >= last:
            done.set()

    watcher = node.hub.watch_local(Watch(b"k", b"l", first, prev_kv=first % 2 == 0), take)
    node.catch_up()
    async with asyncio.timeout(30):
        await done.wait()
    node.hub.cancel(watcher.sink, watcher.stream)
    return seen


@pytest.mark.parametrize("watches", [16, pytest.param(40, marks=pytest.mark.slow)])
async def test_watches_from_the_database_catch_up_without_gaps(tmp_path: Path, watches: int):
    """Watches that start at revisions which only the database has get every revision once, in
    order, during writes and while other such watches open and close."""
    async with running(tmp_path) as node:
        for number in range(REVISIONS):
            node.propose(Put(b"k%d" % (number % 10), b"%d" % number), done=lambda outcome: None)
            if number % 100 == 0:
                await asyncio.sleep(0)
        await node.execute(Put(b"k", b"end"))
    async with running(tmp_path) as node:
        assert node.keyspace.log.first >= node.revision, "the past has left the memory"
        origin, last = node.keyspace.origin, node.revision

        async def write() -> None:
            while True:
                await node.execute(Put(b"other", b"1"))

        async def read(number: int) -> None:
            first = origin + 1 + number * 37 % 2000
            seen = await follow(node, first, last)
            assert seen == [revision for revision in range(first, last + 1) if revision in keys]

        rows, _ = await node._persistence.old_revisions(2, last, 1 << 20)
        keys = {row[0] for row in rows if row[3].startswith(b"k")}
        writing = [asyncio.ensure_future(write()) for _ in range(4)]
        for start in range(0, watches, 8):
            await asyncio.gather(*(read(number) for number in range(start, start + 8)))
        for task in writing:
            task.cancel()


class Listener:
    """A client's connection that counts what it gets."""

    is_full = False

    def __init__(self) -> None:
        self.heard = 0

    def deliver(self, ids: list[int], revision: int, batch: object) -> None:
        """Take an item."""
        self.heard += 1


async def test_many_watchers_are_notified_without_waiting_for_a_tick(tmp_path: Path):
    """However many watch a key, none waits for the next tick to be notified of a change."""
    async with running(tmp_path) as node:
        crowd = [Listener() for _ in range(3 * DELIVERIES_MAX)]
        for listener in crowd:
            node.hub.watch(listener, 1, Watch(b"k"))
        ticker = node._loop._ticker
        assert ticker is not None
        ticker.cancel()
        await node.execute(Put(b"k", b"1"))
        assert 0 < sum(listener.heard for listener in crowd) < len(crowd)
        async with asyncio.timeout(30):
            while not all(listener.heard for listener in crowd):  # noqa: ASYNC110 - turns count
                await asyncio.sleep(0)
        assert {listener.heard for listener in crowd} == {1}
