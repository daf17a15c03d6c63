"""Sending snapshots: of a recent enough state, a few at a time, keeping the log that follows
them."""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from coordinator.net.peers.errors import PeerRefused, PeerUnreachable
from coordinator.node import persistence as persistence_module
from coordinator.node.environment import SystemEnvironment
from coordinator.node.snapshots import transfer
from coordinator.node.snapshots.transfer import SnapshotSender
from coordinator.storage.stream import read_header
from coordinator.wire.raft import (
    ConfState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    decode_message,
)
from tests.node.installing import LEADER, MemoryEnvironment, Target, put
from tests.replica.cores import log_of
from tests.support.stepped import state_of

Stream = Callable[[int, bytes, AsyncIterator[bytes]], Any]


class Network:
    """Takes snapshots; each goes on when the test says so.

    Attributes:
        streams: Per member: what became of what is sent to it.
        open: The members a stream is open to.
    """

    def __init__(self) -> None:
        self.heads: list[Message] = []
        self.chunks: dict[int, list[bytes]] = {}
        self.open: list[int] = []
        self.started = asyncio.Event()
        self.go_on: dict[int, asyncio.Event] = {}
        self.error: Exception | None = None

    def hold(self, member: int) -> asyncio.Event:
        """Let streams to a member wait until the event is set."""
        return self.go_on.setdefault(member, asyncio.Event())

    async def send_snapshot(self, member: int, head: bytes, chunks: AsyncIterator[bytes]) -> None:
        """See `PeerNetwork.send_snapshot`."""
        self.heads.append(decode_message(head))
        self.open.append(member)
        self.started.set()
        try:
            got = self.chunks[member] = []
            async for chunk in chunks:
                got.append(chunk)
                if len(got) == 1 and member in self.go_on:
                    await self.go_on[member].wait()
            if self.error is not None:
                raise self.error
        finally:
            self.open.remove(member)


@pytest.fixture(params=["disk", "memory"])
async def source(request: pytest.FixtureRequest, tmp_path: Path):
    """A leader with some state, nothing of which is in the database yet."""
    machine = SystemEnvironment() if request.param == "disk" else MemoryEnvironment()
    source = Target(tmp_path / "source", machine)
    await source.start()
    await source.lead()
    await put(source, 50)
    yield source
    await source.stop()


def request(source: Target, member: int) -> Message:
    """Give what the core asks for when a member needs a snapshot."""
    machine = source.machine
    metadata = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
    return Message(
        MessageType.MSG_SNAP,
        member,
        source.booted.identity.member_id,
        source.replica.status.term,
        snapshot=Snapshot(b"", metadata),
    )


def sender_of(source: Target, network: Network, **changes: Any) -> SnapshotSender:
    match: dict[int, int] = changes.pop("match", {})
    return SnapshotSender(
        network,  # type: ignore[arg-type]
        source.persistence,
        match_of=match.get,
        last_index=lambda: source.replica.status.last_index,
        **changes,
    )


async def until_idle(sender: SnapshotSender) -> None:
    # Unlike `gather`, `wait` lets the callbacks of a task that has just finished run first.
    if sender._tasks:
        await asyncio.wait(sender._tasks.values())


async def test_a_snapshot_covers_the_requested_index(source: Target):
    """The stream holds everything up to the requested index, although nothing had been written
    before."""
    network, done = Network(), asyncio.get_running_loop().create_future()
    sender = sender_of(source, network)
    index = source.machine.index
    sender.send(request(source, 5), done.set_result)
    assert await done
    assert network.heads == [request(source, 5)]
    header = read_header(network.chunks[5][0])
    assert header.value("applied_index") == index
    await until_idle(sender)
    assert sender.sending_to == []
    assert source.persistence._pins == {}


@pytest.mark.medium
@pytest.mark.parametrize("error", [PeerUnreachable("gone"), PeerRefused("no")])
async def test_failure_is_reported(source: Target, error: Exception):
    """A stream that breaks or is refused is reported as not delivered, and nothing stays open."""
    network, done = Network(), asyncio.get_running_loop().create_future()
    network.error = error
    sender = sender_of(source, network)
    sender.send(request(source, 5), done.set_result)
    assert not await done
    await until_idle(sender)
    assert (sender.sending_to, source.persistence._pins) == ([], {})


@pytest.mark.medium
async def test_a_second_snapshot_replaces_the_first(source: Target):
    """A second snapshot to a member replaces the first, which is never reported on."""
    network, done = Network(), asyncio.get_running_loop().create_future()
    network.hold(5)
    sender = sender_of(source, network)
    outcomes: list[bool] = []
    sender.send(request(source, 5), outcomes.append)
    await network.started.wait()
    await put(source, 3)
    sender.send(request(source, 5), done.set_result)
    network.hold(5).set()
    assert await done
    assert outcomes == []
    assert network.open == []
    assert [head.snapshot for head in network.heads] == [
        head.snapshot for head in (network.heads[0], request(source, 5))
    ]
    await until_idle(sender)


@pytest.mark.medium
async def test_snapshots_in_flight_are_limited(source: Target):
    """No more than the limit are streamed at once; the others follow."""
    network = Network()
    sender = sender_of(source, network)
    done = [asyncio.get_running_loop().create_future() for _ in range(4)]
    for member, future in enumerate(done):
        network.hold(member)
        sender.send(request(source, member), future.set_result)
    seen: list[list[int]] = []
    for member, future in enumerate(done):
        network.hold(member).set()
        assert await future
        seen.append(list(network.open))
    assert all(len(members) <= 2 for members in seen)
    assert sorted(network.chunks) == [0, 1, 2, 3]
    await until_idle(sender)


@pytest.mark.medium
async def test_log_is_kept_for_a_snapshot_in_flight(
    source: Target, monkeypatch: pytest.MonkeyPatch
):
    """The log is not cut past a snapshot while it is in flight, and for a while after."""
    monkeypatch.setattr(persistence_module, "CUT_CHECK_ENTRIES", 1)
    monkeypatch.setattr(transfer, "POLL_SECONDS", 0.0)
    network, done = Network(), asyncio.get_running_loop().create_future()
    network.hold(5)
    match = {5: 0}
    sender = sender_of(source, network, match=match)
    asked = request(source, 5)
    assert asked.snapshot is not None
    index = asked.snapshot.metadata.index
    sender.send(asked, done.set_result)
    await network.started.wait()
    for _ in range(4):
        await put(source, 1000)
        await source.persistence.flush()
        source.persistence.tick()
    assert log_of(source.replica).base_index <= index
    network.hold(5).set()
    assert await done
    await put(source, 1000)
    await source.persistence.flush()
    source.persistence.tick()
    assert log_of(source.replica).base_index <= index
    # The member is about to be where the log ends: nothing more is kept for it.
    match[5] = source.replica.status.last_index
    await until_idle(sender)
    await put(source, 10)
    await source.persistence.flush()
    source.persistence.tick()
    assert log_of(source.replica).base_index >= index + 1000


@pytest.mark.medium
async def test_kept_log_is_released(source: Target, monkeypatch: pytest.MonkeyPatch):
    """No log is kept for a member that makes no progress for long, nor once this member is
    deposed."""
    monkeypatch.setattr(transfer, "POLL_SECONDS", 0.0)
    monkeypatch.setattr(transfer, "STALL_SECONDS", 0.0)
    await put(source, 2000)
    match = {5: 1}
    sender = sender_of(source, Network(), match=match)
    for patience in (0.0, 3600.0):
        monkeypatch.setattr(transfer, "STALL_SECONDS", patience)
        done = asyncio.get_running_loop().create_future()
        sender.send(request(source, 5), done.set_result)
        assert await done
        if patience:
            assert source.persistence._pins == {5: source.machine.index}
            match.clear()
        await until_idle(sender)
        assert source.persistence._pins == {}


@pytest.mark.medium
async def test_stopping_releases_the_database(source: Target):
    """Stopping ends the snapshots in flight, so that the database can be closed."""
    network = Network()
    network.hold(5)
    sender = sender_of(source, network)
    outcomes: list[bool] = []
    sender.send(request(source, 5), outcomes.append)
    await network.started.wait()
    await sender.stop()
    assert (outcomes, network.open, sender.sending_to) == ([], [], [])
    assert source.persistence._pins == {}
    await source.persistence.release()


class Pipe:
    """A network to one member, in this process."""

    def __init__(self, target: Target) -> None:
        self.target = target

    async def send_snapshot(self, member: int, head: bytes, chunks: AsyncIterator[bytes]) -> None:
        """See `PeerNetwork.send_snapshot`."""
        sink = self.target.receiver.open(decode_message(head).from_, head)
        try:
            async for chunk in chunks:
                await sink.write(chunk)
            await sink.finish()
        except BaseException:
            await sink.abort()
            raise


@pytest.mark.medium
async def test_receiver_ends_up_with_the_senders_state(source: Target, tmp_path: Path):
    """The receiving member has the state that was sent, whichever disks the two have."""
    target = Target(tmp_path / "target", MemoryEnvironment())
    await target.start()
    source.machine.conf_state = ConfState(
        voters=(LEADER,), learners=(target.booted.identity.member_id,)
    )
    await put(source, 1)
    await put(source, 400)
    sender = sender_of(source, Pipe(target))  # type: ignore[arg-type]
    asked = request(source, target.booted.identity.member_id)
    done = asyncio.get_running_loop().create_future()
    sender.send(asked, done.set_result)
    await target.scheduled.wait()
    await target.turn()
    assert await done
    await until_idle(sender)
    assert state_of(target.machine) == state_of(source.machine)
    await target.stop()
