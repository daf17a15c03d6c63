"""Long reads stay correct whatever happens while they wait for their turns."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from coordinator.api import reading
from coordinator.api.reading import LARGE_KEYS, read_range
from coordinator.node.clients.turns import READERS_MAX
from coordinator.operations import audit
from coordinator.operations.audit import blame
from coordinator.state.keyspace import ranges
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import USER
from coordinator_sdk.errors import Compacted, NotApplied
from coordinator_sdk.protocol.audit import Blame
from coordinator_sdk.protocol.auth import AuthEnable, UserAdd, UserGrantRole
from coordinator_sdk.protocol.kv import (
    Compact,
    Delete,
    Put,
    Range,
    RangeResult,
    Txn,
    Watch,
    WatchEvents,
)
from coordinator_sdk.protocol.services import (
    ServiceChange,
    ServiceRegister,
    ServiceSnapshot,
    ServiceWatch,
)
from tests.domains.small_node import Small, SmallNode, TestedConnection, turns

KEYS = LARGE_KEYS + 1


@pytest.fixture
def node() -> SmallNode:
    """Return a member with a range that is read in turns."""
    node = SmallNode()
    node.execute(Txn(success=[Put(b"k%05d" % number, b"old") for number in range(KEYS)]))
    return node


@asynccontextmanager
async def busy(node: SmallNode) -> AsyncIterator[None]:
    """Have all places for long reads taken until the end of the block."""
    async with AsyncExitStack() as others:
        for _ in range(READERS_MAX):
            await others.enter_async_context(node.turns)
        yield


async def begun(node: SmallNode, op: Range) -> asyncio.Task[RangeResult]:
    """Begin to read, and wait for a place."""
    task = asyncio.create_task(read_range(node, op))  # type: ignore[arg-type]
    await turns()
    assert not task.done()
    return task


@pytest.mark.medium
async def test_a_queued_read_keeps_its_revision(node: SmallNode) -> None:
    """A read of the newest revision by number returns that revision despite concurrent writes."""
    async with busy(node):
        task = await begun(node, Range(b"k", b"l", revision=node.revision))
        node.execute(Put(b"k00000", b"new"))
        node.execute(Delete(b"k00001"))
    result = await task
    assert (result.count, len(result.kvs)) == (KEYS, KEYS)
    assert {kv.value for kv in result.kvs} == {b"old"}


@pytest.mark.medium
async def test_a_historical_read_ends_despite_concurrent_puts(
    node: SmallNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A read ends even if keys are added as quickly as it reads them."""
    monkeypatch.setattr(ranges, "CHUNK_KEYS", 200)
    task = asyncio.create_task(read_range(node, Range(b"k", b"l", revision=2)))  # type: ignore[arg-type]
    for frame in range(20):
        keys = [b"ka%02d/%04d" % (frame, number) for number in range(1000)]
        node.execute(Txn(success=[Put(key) for key in keys]))
        await asyncio.sleep(0)
    assert task.done()
    assert (await task).count == KEYS


async def test_a_queued_read_reports_compaction(node: SmallNode) -> None:
    """A historical read whose revision is compacted before it starts reports the compaction."""
    revision = node.revision
    for number in range(KEYS // 2):
        node.execute(Delete(b"k%05d" % number))
    async with busy(node):
        task = await begun(node, Range(b"k", b"l", revision=revision))
        node.execute(Compact(node.revision))
        while node.keyspace.is_sweepable:
            node.execute(Put(b"a", b""))
    with pytest.raises(Compacted):
        await task


@pytest.mark.medium
async def test_a_queued_read_is_authorized_again() -> None:
    """A user who lost a permission gets nothing that was written afterwards."""
    small = Small()
    node = small.node
    node.execute(Txn(success=[Put(b"k%05d" % number, b"old") for number in range(KEYS)]))
    connection = TestedConnection(node, small.app().state.dispatcher.table)
    async with busy(node):
        id = connection.send_request(Range(b"k", b"l"))
        await turns()
        for body in (
            UserAdd("root", no_password=True),
            UserGrantRole("root", "root"),
            AuthEnable(),
        ):
            node.execute(body)
        node.execute(Put(b"k00000", b"new"), actor="root", auth_revision=1 << 40)
    while id not in connection.answers and id not in connection.failures:
        await turns()
    assert isinstance(connection.failures[id], NotApplied)


async def test_changes_during_a_long_initial_state_are_delivered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Changes made while a stream's initial state is read block nothing and are delivered after it,
    even if they are compacted by then."""
    for name in ("CHUNK_RECORDS", "RECORDS_AT_ONCE", "RECORDS_PER_TURN"):
        monkeypatch.setattr(reading, name, 1)
    small = Small()
    node, connection = small.node, small.connect()
    node.open_session(1)
    names = [f"{number:02}" for number in range(60)]
    for name in names[:9]:
        node.execute(ServiceRegister("default", "web", 1, name))
    id = connection.send_request(ServiceWatch("default", "web"))
    for name in names[9:]:
        node.execute(ServiceRegister("default", "web", 1, name))
        node.compact()
        await asyncio.sleep(0)
    assert id not in connection.failures
    state, *changes = connection.items(id, ServiceSnapshot | ServiceChange)
    received = [instance.instance for instance in state.instances]
    assert received == names[: len(received)]
    received += [instance.instance for change in changes for instance in change.changed]
    assert received == names


async def test_a_watch_names_the_revision_after_which_it_starts() -> None:
    """This holds also for a watch opened while a large revision is being published in slices."""
    small = Small()
    node, connection = small.node, small.connect()
    txn = node.keyspace.begin()
    for number in range(KEYS):
        txn.put(USER, b"k%05d" % number, b"")
    steps = node.hub.publish_steps(txn.revision, txn.commit().events)
    next(steps)
    id = connection.send_request(Watch(b"k", b"l"))
    drain(steps)
    node.catch_up()
    node.execute(Put(b"k", b""))
    (item,) = connection.items(id, WatchEvents)
    assert connection.answers[id][0] + 1 == item.revision == node.revision


@pytest.mark.medium
@pytest.mark.parametrize("changes_per_turn", [1, 2])
async def test_blame_names_each_change_once(
    node: SmallNode, monkeypatch: pytest.MonkeyPatch, changes_per_turn: int
) -> None:
    """Changes and compaction between blame's turns neither duplicate nor hide a change of a key."""
    monkeypatch.setattr(audit, "CHANGES_PER_TURN", changes_per_turn)
    begin = node.revision
    for _ in range(8):
        node.execute(Put(b"key", b""))
    end = node.revision
    task = asyncio.create_task(blame(node, Blame(b"key"), {}))  # type: ignore[arg-type]
    await asyncio.sleep(0)
    node.execute(Put(b"key", b""))
    node.execute(Compact(begin + 4))
    result = await task
    assert [line.revision for line in result.lines] == list(range(end, begin + 3, -1))
