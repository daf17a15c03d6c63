"""Sends snapshots of this member's state, and receives those of others.

Sender: for every MSG_SNAP of the core, one consistent read of the state database is streamed over a
separate connection. That state may be newer than the one that the core asked for.

A receiver that stalls loses what the sender holds for it: the read, which prevents checkpoints, the
slot and the pinned entries. Its stream stays open, so no retry takes them again until the receiver
moves on or disconnects. One that does move on was only slow, and gets twice as long the next time.

Receiver: the rows go to a second database next to the real one. Once it is complete and durable,
the state machine is loaded from it in the background, and both are offered to the node.
`installation.py` continues from there.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.net.peers.errors import TransportError
from coordinator.node.snapshots.loading import load_machine
from coordinator.node.snapshots.source import ReceiverTooSlow, SnapshotSource
from coordinator.state.machine.machine import Machine
from coordinator.storage.errors import ArchiveDamaged, StorageError, VersionDamaged
from coordinator.storage.snapshot import SnapshotInstaller
from coordinator.wire.raft import (
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    decode_message,
    encode_message,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from coordinator.net.peers.interfaces import PeerNetwork
    from coordinator.node.environment import DiskDirectory
    from coordinator.node.persistence import Persistence
    from coordinator.state.domain import Domain

_log = logging.getLogger("coordinator.node.snapshots")

SENDING_MAX: Final = 2
"""Snapshots that are streamed at a time; others wait for their turn."""
FLUSH_SECONDS: Final = 60.0
"""Timeout for flushing the state database; it takes longer only if the disk is full."""
PROGRESS_SECONDS: Final = 15.0
"""How long a receiver may take to store a chunk before it counts as stalled."""
LOAD_BYTES: Final = 4 << 20
"""A receiver reports no progress while it loads the state, so it gets that time per this size."""
PAUSE_SECONDS_MIN: Final = 0.5
PAUSE_SECONDS_MAX: Final = 5.0
"""Bounds of the pause after a failed transfer to a member; it doubles with every failure."""
POLL_SECONDS: Final = 0.1
STALL_SECONDS: Final = 30.0
"""How long entries stay pinned for a member that got its snapshot but makes no progress."""
CAUGHT_UP_ENTRIES: Final = 1000
"""A member this close to the end of the log needs no pinned entries."""


class SnapshotSender:
    """Sends snapshots to members that need entries which the log no longer has.

    Args:
        network: Streams the snapshots.
        persistence: Reads the state and pins log entries.
        match_of: Returns a member's match index; None if this member does not lead or there is no
            such member.
        last_index: Returns the last index of this member's log.
        on_damage: Called when a transfer has failed because this member's history is damaged.
    """

    def __init__(
        self,
        network: PeerNetwork,
        persistence: Persistence,
        *,
        match_of: Callable[[int], int | None],
        last_index: Callable[[], int],
        on_damage: Callable[[], None] = lambda: None,
    ) -> None:
        self._network = network
        self._persistence = persistence
        self._match_of = match_of
        self._last_index = last_index
        self._on_damage = on_damage
        self._slots = asyncio.Semaphore(SENDING_MAX)
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._failures: dict[int, int] = {}
        self._longer_timeouts: dict[int, float] = {}

    @property
    def sending_to(self) -> list[int]:
        """The members that are being sent a snapshot, or are catching up after one."""
        return sorted(self._tasks)

    def send(self, message: Message, done: Callable[[bool], None]) -> None:
        """Start sending a snapshot, cancelling any transfer to the same member.

        Args:
            message: The MSG_SNAP, whose snapshot has only metadata.
            done: Called once with whether it was delivered; never called if it is cancelled.
        """
        assert message.snapshot is not None, message
        member = message.to
        self._cancel(member)
        self._persistence.pin(member, message.snapshot.metadata.index)
        task = asyncio.create_task(self._run(message, done), name=f"snapshot to {member:016x}")
        self._tasks[member] = task
        task.add_done_callback(lambda task: self._on_task_done(member, task))

    async def stop(self) -> None:
        """Cancel all transfers, which releases the state database."""
        tasks = list(self._tasks.values())
        for member in tuple(self._tasks):
            self._cancel(member)
        await asyncio.gather(*tasks, return_exceptions=True)

    def _cancel(self, member: int) -> None:
        task = self._tasks.pop(member, None)
        if task is not None:
            task.cancel()
            self._persistence.unpin(member)

    def _on_task_done(self, member: int, task: asyncio.Task[None]) -> None:
        if self._tasks.get(member) is task:
            del self._tasks[member]
            self._persistence.unpin(member)
        if not task.cancelled() and (error := task.exception()) is not None:
            _log.error("sending a snapshot failed with an internal error", exc_info=error)

    async def _run(self, message: Message, done: Callable[[bool], None]) -> None:
        try:
            delivered = await self._stream(message)
        except Exception:
            done(False)
            raise
        if not delivered:
            # Back off here, because the core retries at once whatever the cause.
            await asyncio.sleep(self._pause_after_failure(message.to))
        done(delivered)
        if delivered:
            self._failures.pop(message.to, None)
            await self._pin_until_caught_up(message.to)

    def _pause_after_failure(self, member: int) -> float:
        failures = self._failures.get(member, 0)
        self._failures[member] = failures + 1
        return min(PAUSE_SECONDS_MAX, PAUSE_SECONDS_MIN * (1 << min(failures, 16)))

    async def _stream(self, message: Message) -> bool:
        """Stream the state; return whether the member has accepted it."""
        member = message.to
        timeout_seconds = self._longer_timeouts.get(member, PROGRESS_SECONDS)
        try:
            was_in_time = await self._transfer(message, timeout_seconds)
        except (TransportError, StorageError, TimeoutError, ReceiverTooSlow) as error:
            _log.warning("the snapshot to member %016x was not delivered: %s", member, error)
            if isinstance(error, ReceiverTooSlow):
                self._longer_timeouts[member] = 2 * timeout_seconds
            elif isinstance(error, VersionDamaged):
                self._on_damage()
            return False
        if was_in_time:
            self._longer_timeouts.pop(member, None)
        else:
            self._longer_timeouts[member] = 2 * timeout_seconds
        _log.info("member %016x has received the snapshot", member)
        return True

    async def _transfer(self, message: Message, timeout_seconds: float) -> bool:
        """Deliver the state; return whether the entries after it have stayed pinned."""
        assert message.snapshot is not None
        member, index = message.to, message.snapshot.metadata.index
        async with contextlib.AsyncExitStack() as cleanup:
            async with self._slots:
                async with asyncio.timeout(FLUSH_SECONDS):
                    durable_index = await self._persistence.flush()
                assert durable_index >= index, (durable_index, index)
                _log.info("sending a snapshot at index %d to member %016x", durable_index, member)
                source = SnapshotSource(self._persistence.read_snapshot(), timeout_seconds)
                cleanup.push_async_callback(source.close)
                sending = asyncio.create_task(
                    self._network.send_snapshot(member, encode_message(message), source)
                )
                cleanup.push_async_callback(_cancel_and_wait, sending)
                await asyncio.wait((sending, source.ended), return_when=asyncio.FIRST_COMPLETED)
                await source.close()
            if not source.has_stalled:
                load_seconds = timeout_seconds * (1 + source.taken_bytes / LOAD_BYTES)
                await asyncio.wait((sending,), timeout=load_seconds)
            is_in_time = sending.done()
            if not is_in_time:
                _log.warning("member %016x is not storing its snapshot; check its disk", member)
                self._persistence.unpin(member)
            await sending
        return is_in_time

    async def _pin_until_caught_up(self, member: int) -> None:
        """Keep the log entries that a member needs after its snapshot until it has caught up."""
        last_seen = -1
        deadline = 0.0
        now = asyncio.get_running_loop().time
        while (match := self._match_of(member)) is not None:
            if match + CAUGHT_UP_ENTRIES >= self._last_index():
                return
            if match > last_seen:
                last_seen, deadline = match, now() + STALL_SECONDS
                # The pin only rises: the member may not have reported its snapshot yet.
                self._persistence.advance_pin(member, match)
            elif now() >= deadline:
                return
            await asyncio.sleep(POLL_SECONDS)


async def _cancel_and_wait(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


@dataclass(slots=True)
class ReceivedSnapshot:
    """A complete, durable snapshot next to the state database.

    Attributes:
        machine: The state machine, loaded from it.
        installer: Its ``abort`` removes the snapshot.
    """

    machine: Machine
    installer: SnapshotInstaller

    @property
    def index(self) -> int:
        """The applied index of the snapshot."""
        return self.machine.index


class SnapshotReceiver:
    """Receives snapshots one at a time; a new one replaces one that is still incomplete.

    Args:
        directory: Where the state database is.
        domains: The domains of the machine to build.
        applied_index: Returns this member's applied index.
        offer: Installs or discards a received snapshot; returns whether it was installed.
    """

    def __init__(
        self,
        directory: DiskDirectory,
        domains: Sequence[Domain],
        *,
        applied_index: Callable[[], int],
        offer: Callable[[Message, ReceivedSnapshot], Coroutine[None, None, bool]],
    ) -> None:
        self._directory = directory
        self._domains = domains
        self._applied_index = applied_index
        self._offer = offer
        self._current: _PendingSnapshot | None = None
        self._announced_index = 0

    @property
    def is_busy(self) -> bool:
        """Whether a snapshot is being received or installed."""
        return self._current is not None

    @property
    def is_awaited(self) -> bool:
        """Whether that snapshot is still needed; the log may overtake one whose sender has died."""
        return self._current is not None and self._announced_index > self._applied_index()

    def open(self, member: int, head: bytes) -> _PendingSnapshot:
        """Start receiving a snapshot; return the `SnapshotSink` that the network writes to.

        Args:
            member: The sender.
            head: The encoded MSG_SNAP.

        Raises:
            ArchiveDamaged: The head is not a valid MSG_SNAP from that member.
            StorageError: Another one is complete and being installed.
        """
        try:
            message = decode_message(head)
        except msgspec.DecodeError as error:
            raise ArchiveDamaged(f"the snapshot has an unreadable header: {error}") from None
        if (
            message.type != MessageType.MSG_SNAP
            or message.from_ != member
            or message.snapshot is None
        ):
            raise ArchiveDamaged("the snapshot's header has the wrong message type or sender")
        previous = self._current
        if previous is not None and previous.is_complete:
            raise StorageError("another snapshot is being installed")
        self._announced_index = message.snapshot.metadata.index
        self._current = _PendingSnapshot(self, message, previous)
        return self._current

    async def stop(self) -> None:
        """Abort a snapshot that is still incomplete."""
        if self._current is not None and not self._current.is_complete:
            await self._current.abort()


async def load_received(installer: SnapshotInstaller, domains: Sequence[Domain]) -> Machine:
    """Load the state machine from a received snapshot, yielding to the loop between slices."""
    async with await installer.open() as store:
        return await load_machine(domains, store, lambda: asyncio.sleep(0))


class _PendingSnapshot:
    """A snapshot that is being received; a `SnapshotSink`.

    Attributes:
        is_complete: Whether all chunks have arrived, so that no newer snapshot may replace it.
    """

    def __init__(
        self, receiver: SnapshotReceiver, message: Message, previous: _PendingSnapshot | None
    ) -> None:
        self.is_complete = False
        self._receiver = receiver
        self._message = message
        self._previous = previous
        self._installer: SnapshotInstaller | None = None
        self._is_closed = False
        self._lock = asyncio.Lock()

    async def write(self, chunk: bytes) -> None:
        """Write the next chunk.

        Raises:
            StorageError: It is damaged, not needed, or can't be written; the caller must `abort`.
        """
        if self._previous is not None:
            # The previous snapshot writes to the same file, so it must be gone first.
            previous, self._previous = self._previous, None
            await previous.abort()
        async with self._lock:
            self._require_current()
            if self._installer is None:
                self._installer = self._receiver._directory.new_installer()
            await self._installer.write(chunk)
            self._require_newer()

    def _require_current(self) -> None:
        if self._is_closed or self._receiver._current is not self:
            raise StorageError("the snapshot was superseded by another snapshot")

    def _require_newer(self) -> None:
        """Refuse a snapshot that is not newer than the applied state; the log has the rest."""
        assert self._installer is not None
        header = self._installer.header
        if header is not None:
            index = header.value("applied_index")
            if not isinstance(index, int) or index <= self._receiver._applied_index():
                raise StorageError(f"the snapshot is not needed: index {index} is already applied")

    async def finish(self) -> None:
        """Complete the snapshot; return once it is installed or found unnecessary.

        Raises:
            StorageError: It is incomplete or damaged, or the disk failed.
        """
        async with self._lock:
            self._require_current()
            if self._installer is None:
                raise ArchiveDamaged("the snapshot is incomplete")
            self.is_complete = True
            try:
                await self._installer.finish()
                machine = await load_received(self._installer, self._receiver._domains)
            except BaseException:
                self.is_complete = False
                raise
            metadata = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
            message = msgspec.structs.replace(self._message, snapshot=Snapshot(b"", metadata))
            self._is_closed = True
            # The network may stop waiting, but the installation must not be cancelled.
            offering = asyncio.ensure_future(
                self._receiver._offer(message, ReceivedSnapshot(machine, self._installer))
            )
            offering.add_done_callback(lambda _: self._detach())
            await asyncio.shield(offering)

    async def abort(self) -> None:
        """Remove what was written."""
        async with self._lock:
            if self._is_closed:
                return
            self._is_closed = True
            try:
                if self._previous is not None:
                    previous, self._previous = self._previous, None
                    await previous.abort()
                if self._installer is not None:
                    await self._installer.abort()
            finally:
                self._detach()

    def _detach(self) -> None:
        if self._receiver._current is self:
            self._receiver._current = None
