"""Replaces the state of a running member by a received snapshot.

The order, so that a crash at any step leaves a member that can start:

1. `offer` gives the snapshot to the consensus core. If the core takes it, nothing from before is
   applied any more, and the next append that the core asks for carries the snapshot.
2. The node makes that append durable. `LogBatch.install` notes the snapshot in the log: from here
   on the old state is void, and a start would do what `commit` does.
3. `commit` puts the new state database in the place of the old one, and in a single step lets go of
   the old machine: replica, persistence, watches and whoever asked to be told.
4. The node calls `Order.persisted` for the append: only now may the core go on, and the leader
   hear of it.

A state that a member has asked for, because its own is wrong, goes another way: the log keeps all
it has and notes nothing, and the new database takes the place of the old one as soon as the log is
committed as far.

From 1 to 3 the member answers from the old state; reads of the past wait while the database is
replaced. Watches keep their positions and catch up from the history in the new state, or are told
that it is gone.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.replica import install
from coordinator.storage.errors import StorageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.boot import Booted
    from coordinator.node.snapshots.replacement import Replacement
    from coordinator.node.snapshots.transfer import ReceivedSnapshot
    from coordinator.replica.effects import Append
    from coordinator.wire.raft import Message


COMMIT_SECONDS: Final = 10.0
"""How long to wait for the log to be committed as far as a state that was asked for."""
POLL_SECONDS: Final = 0.05


class Installation:
    """Installs snapshots into a running member, one at a time.

    Args:
        booted: The member.
        replacement: Replaces its state.
        schedule: Asks the node's loop for a turn.
        on_failure: Told of an error that leaves the member without a state database.
    """

    def __init__(
        self,
        booted: Booted,
        replacement: Replacement,
        *,
        schedule: Callable[[], None],
        on_failure: Callable[[BaseException], None] = lambda error: None,
    ) -> None:
        self._booted = booted
        self._schedule = schedule
        self._on_failure = on_failure
        self._offered: ReceivedSnapshot | None = None
        self._done: asyncio.Future[bool] | None = None
        self._replacement = replacement

    async def offer(self, message: Message, snapshot: ReceivedSnapshot) -> bool:
        """Offer a received snapshot to the core.

        Args:
            message: The MSG_SNAP, with the metadata of what was received.
            snapshot: What was received; removed if the core does not want it.

        Returns:
            Whether it was installed, once that is done.
        """
        if self._offered is not None:
            await snapshot.installer.abort()
            raise StorageError("another snapshot is being installed")
        replica = self._booted.replica
        if message.context == install.REBUILD:
            return await self._rebuild(snapshot)
        raw = self._booted.order.raw
        raw.step(message)
        if not raw.has_taken(snapshot.index):
            self._schedule()
            await snapshot.installer.abort()
            return False
        install.stop_applying(replica)
        self._offered = snapshot
        self._done = asyncio.get_running_loop().create_future()
        self._schedule()
        return await self._done

    async def _rebuild(self, snapshot: ReceivedSnapshot) -> bool:
        """Put a state that was asked for in the place of the wrong one, whose log stays."""
        replica = self._booted.replica
        deadline = asyncio.get_running_loop().time() + COMMIT_SECONDS
        while replica.is_frozen and replica.standing.committed < snapshot.index:
            if asyncio.get_running_loop().time() >= deadline:
                break
            await asyncio.sleep(POLL_SECONDS)
        is_usable = replica.machine.index <= snapshot.index <= replica.standing.committed
        if not (replica.is_frozen and is_usable):
            await snapshot.installer.abort()
            return False
        try:
            await self._replacement.replace(snapshot, install.rebuild)
        except BaseException as error:
            self._on_failure(error)  # There is no state database: the next start goes on.
            raise
        return True

    async def commit(self, append: Append) -> None:
        """Install the snapshot of an append that the log has made durable.

        Not to be cancelled: until it is done, the member has no state database.

        Raises:
            StorageError: The disk failed; the member must stop, and its next start goes on.
        """
        snapshot, done = self._offered, self._done
        assert snapshot is not None, "what is installed was offered"
        assert done is not None
        assert append.snapshot is not None
        assert append.snapshot.metadata.index == snapshot.index
        try:
            await self._replacement.replace(snapshot, install.take_over)
        except BaseException as error:
            if not done.done():
                done.set_exception(StorageError(f"the installation failed: {error}"))
                done.exception()  # Whoever still waits is told; nobody need be.
            raise
        self._offered = self._done = None
        if not done.done():
            done.set_result(True)
