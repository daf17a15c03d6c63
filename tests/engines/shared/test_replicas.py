"""Replicas on a shared log: the state they share, the messages they exchange, and the requests they
refuse."""

import asyncio
import shutil
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from coordinator.engines.shared import log_watch
from coordinator.engines.shared.core import sequencer
from coordinator.node.cluster_view import LogUnusable
from coordinator_sdk.errors import Conflict, InvalidRequest, NoLeader
from coordinator_sdk.protocol.cluster import MemberAdd, MemberPromote, MemberRemove, MemberUpdate
from tests.engines.shared.replicas import CuttableLog, cluster_of, get, put, replica
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.node.running import value
from tests.support.waiting import until


@pytest.mark.medium
async def test_all_replicas_accept_writes_and_agree(tmp_path: Path):
    """A write at one replica is readable at every other, and all have the same state."""
    system = MemorySystem()
    async with AsyncExitStack() as stack:
        nodes = [
            await stack.enter_async_context(replica(tmp_path / name, MemoryLog(system), name=name))
            for name in ("a", "b", "c")
        ]
        for writer in nodes:
            await put(writer, b"key", writer.name.encode())
            assert [await get(reader, b"key") for reader in nodes] == [writer.name.encode()] * 3
        await until(lambda: len(nodes[0].machine.conf_state.voters) == 3, interval=0.001)
        await until(
            lambda: all(node.cluster.comparison.index > 3 for node in nodes), interval=0.001
        )
        assert not any(node.cluster.comparison.differing for node in nodes)
        # Each knows the others, and how they stand.
        assert sorted(nodes[0].cluster.reachable_members()) == sorted(
            node.member_id for node in nodes[1:]
        )
        await until(lambda: nodes[0].status().behind == 0, interval=0.001)
        status = nodes[0].status()
        assert (status.engine, status.role, status.behind) == ("memory", "replica", 0)
        assert sorted(member.name for member in nodes[1].members()) == ["a", "b", "c"]
        assert len({node.status().leader for node in nodes}) == 1
        others = [node.member_id for node in nodes[1:]]
        group = cluster_of(nodes[0])
        for node in nodes:
            node.cluster.statuses.status = node.status
        group.statuses.ask(others)
        await until(lambda: sorted(group.statuses.received) == sorted(others), interval=0.001)
        assert {each.status.name for each in group.statuses.received.values()} == {"b", "c"}


class Heard:
    """A domain that takes what it is sent.

    Attributes:
        data: What came, and from whom.
    """

    def __init__(self) -> None:
        self.data: list[tuple[int, bytes]] = []

    def receive(self, member: int, data: bytes) -> None:
        """Take something."""
        self.data.append((member, data))

    def linked(self, member: int) -> None:
        """Know that already."""

    def lost(self, member: int) -> None:
        """Know that already."""


async def test_signals_reach_the_other_replica(tmp_path: Path):
    """Signals bypass the state and travel through the log: small or large, in order, and not back
    to the sender."""
    system, signals = MemorySystem(), [b"small", bytes(300_000), b"last"]
    async with (
        replica(tmp_path / "a", MemoryLog(system), name="a") as a,
        replica(tmp_path / "b", MemoryLog(system), name="b") as b,
    ):
        heard = {node: Heard() for node in (a, b)}
        for node, receiver in heard.items():
            node.cluster.relay.receivers["signals"] = receiver
        await until(lambda: a.cluster.reachable_members() == [b.member_id], interval=0.001)
        for signal in signals:
            assert a.cluster.relay.send(a.cluster.reachable_members(), "signals", signal) == 0
        await until(lambda: len(heard[b].data) == len(signals), interval=0.001)
        assert heard[b].data == [(a.member_id, signal) for signal in signals]
        assert heard[a].data == []


@pytest.mark.slow
async def test_another_replica_goes_on_duty_when_one_stops(tmp_path: Path):
    """A replica that stops leaves the member list at once, and another goes on duty."""
    system = MemorySystem()
    async with replica(tmp_path / "a", MemoryLog(system), name="a") as staying:
        async with replica(tmp_path / "b", MemoryLog(system), name="b") as leaving:
            await until(
                lambda: staying.replica.is_leader != leaving.replica.is_leader, interval=0.001
            )
            await until(lambda: len(staying.machine.conf_state.voters) == 2, interval=0.001)
        await until(lambda: staying.replica.is_leader, interval=0.001)
        await until(lambda: [member.name for member in staying.members()] == ["a"], interval=0.001)


@pytest.mark.medium
@pytest.mark.parametrize(
    "change",
    [
        MemberAdd(["http://127.0.0.1:2380"], member=5),
        MemberRemove(5),
        MemberPromote(5),
        MemberUpdate(5, ["http://127.0.0.1:2380"]),
    ],
    ids=lambda change: type(change).__name__,
)
async def test_membership_changes_are_refused(tmp_path: Path, change: object):
    """Membership changes are refused, with advice on what to do instead."""
    async with replica(tmp_path / "a", MemoryLog(MemorySystem())) as node:
        with pytest.raises(InvalidRequest, match="start or stop"):
            await node.execute(change)


@pytest.mark.medium
async def test_moving_the_leader_is_refused(tmp_path: Path):
    """Moving the leader is refused, and the message says why."""
    async with replica(tmp_path / "a", MemoryLog(MemorySystem())) as node:
        answers: list[object] = []
        node.cluster.transfer(0, answers.append)
        assert isinstance(answers[0], Conflict)
        assert "every replica" in answers[0].message


@pytest.mark.medium
async def test_an_unreachable_log_refuses_writes_and_allows_stale_reads(
    tmp_path: Path, monkeypatch
):
    """While the log is unreachable, writes are refused with an error that names it, and stale reads
    still work."""
    system = MemorySystem()
    log = CuttableLog(system)
    async with replica(tmp_path / "a", log) as node:
        await put(node, b"key", b"1")
        log.is_cut = True
        monkeypatch.setattr(log_watch, "SILENT_MS", 50)
        await until(lambda: node.cluster.leader_watch.is_leaderless, interval=0.001)
        with pytest.raises(NoLeader, match="has not responded"):
            await put(node, b"key", b"2")
        answers: list[object] = []
        node.read(answers.append, serializable=True)
        assert answers == [None]
        assert value(node, b"key") == b"1"
        log.is_cut = False
        monkeypatch.undo()
        await until(lambda: not node.cluster.leader_watch.is_leaderless, interval=0.001)
        await put(node, b"key", b"3")


@pytest.mark.medium
async def test_a_replica_that_alone_cannot_write_releases_its_clients(tmp_path: Path, monkeypatch):
    """It notices without a request of a client, and serves again once it can write."""
    monkeypatch.setattr(sequencer, "BEAT_MS", 100)
    system = MemorySystem()
    log = CuttableLog(system)
    async with (
        replica(tmp_path / "a", MemoryLog(system), name="a") as healthy,
        replica(tmp_path / "b", log, name="b") as node,
    ):
        await put(node, b"key", b"1")
        log.is_read_only = True
        await until(lambda: node.serving.is_leaderless, interval=0.01)
        await put(healthy, b"key", b"2")
        monkeypatch.setattr(sequencer, "BEAT_MS", 10**9)
        log.is_read_only = False
        await until(lambda: node.serving.is_serving, interval=0.01)
        await put(node, b"key", b"3")


@pytest.mark.medium
async def test_a_rolled_back_log_stops_the_replica(tmp_path: Path):
    """A replica never continues after entries that the log has lost; it reports what to do."""
    system = MemorySystem()
    async with replica(tmp_path / "a", CuttableLog(system)) as node:
        for number in range(5):
            await put(node, b"key", b"%d" % number)
        end = system.end
        for position in range(end - 2, end + 1):
            del system.batches[position]
        system.end = end - 3
        system.wake()
        await asyncio.wait_for(node.stopped.wait(), 20)
        assert isinstance(node.failure, LogUnusable)
        assert "empty --data-dir" in str(node.failure)


@pytest.mark.slow
async def test_a_copied_data_directory_becomes_a_separate_replica(tmp_path: Path):
    """A replica started on a copy of another's directory stops and restarts with a new id; the
    original continues, and all replicas know both."""
    system = MemorySystem()
    async with replica(tmp_path / "a", MemoryLog(system), name="a") as a:
        await put(a, b"key", b"1")
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    async with replica(tmp_path / "a", MemoryLog(system), name="a") as a:
        with pytest.raises(LogUnusable, match="restart this replica"):  # noqa: PT012
            async with replica(tmp_path / "b", MemoryLog(system), name="b") as copy:
                await asyncio.wait_for(copy.stopped.wait(), 20)  # Unless it did so at its start.
                assert copy.failure is not None
                raise copy.failure
        async with replica(tmp_path / "b", MemoryLog(system), name="b") as b:
            assert b.member_id != a.member_id
            assert await get(b, b"key") == b"1"
            await until(
                lambda: sorted(member.name for member in b.members()) == ["a", "b"], interval=0.001
            )
            assert a.failure is None
