"""Installs a received snapshot into a running Raft member.

The steps are ordered so that the member can restart after a crash at any of them:

1. `offer` passes the snapshot to the Raft core. If the core accepts it, no earlier entry is applied
   any more, and the core's next append carries the snapshot.
2. The node makes that append durable. `LogBatch.install` records the snapshot in the log. From here
   on the old state is obsolete, and a restart would do what `commit` does.
3. `commit` replaces the state database, then switches replica, persistence, watches and all
   registered callbacks to the new machine in a single step.
4. The node calls `Sequencer.persisted` for the append. Only now may the core continue and
   acknowledge the snapshot to the leader.

A snapshot that the member requested to rebuild a wrong state bypasses the core. The log keeps all
its entries and records nothing, and the database is replaced as soon as the log is committed and
durable up to the snapshot's index.

From step 1 to 3 the member serves the old state; reads of old revisions wait while the database is
replaced. Watches keep their positions and catch up from the new state's history, or get an error if
that is compacted.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.replica.replica import REBUILD, Replica
from coordinator.storage.errors import StorageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.engines.raft.boot import Booted
    from coordinator.node.snapshots.replacement import Replacement
    from coordinator.node.snapshots.transfer import ReceivedSnapshot
    from coordinator.raft import Append
    from coordinator.wire.raft import Message


COMMIT_SECONDS: Final = 10.0
"""How long a rebuild waits for the log to be committed up to the snapshot's index."""
POLL_SECONDS: Final = 0.05


class Installation:
    """Installs snapshots into a running member, one at a time.

    Args:
        booted: The member.
        replacement: Replaces its state.
        schedule: Requests a turn of the node's loop.
        on_failure: Called with an error that leaves the member without a state database.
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
        self._offered: tuple[ReceivedSnapshot, asyncio.Future[bool]] | None = None
        self._replacement = replacement

    async def offer(self, message: Message, snapshot: ReceivedSnapshot) -> bool:
        """Offer a received snapshot to the core.

        Args:
            message: The MSG_SNAP, with the metadata of what was received.
            snapshot: The received snapshot; removed if the core rejects it.

        Returns:
            Whether it was installed, once that is done.
        """
        if self._offered is not None:
            await snapshot.installer.abort()
            raise StorageError("another snapshot is being installed")
        replica = self._booted.replica
        if message.context == REBUILD:
            return await self._rebuild(snapshot)
        if not self._booted.sequencer.core.receive_snapshot(message):
            self._schedule()
            await snapshot.installer.abort()
            return False
        replica.stop_applying()
        done: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._offered = snapshot, done
        self._schedule()
        return await done

    async def _rebuild(self, snapshot: ReceivedSnapshot) -> bool:
        """Replace a wrong state by the requested snapshot, keeping the log."""
        replica, core = self._booted.replica, self._booted.sequencer.core
        deadline = asyncio.get_running_loop().time() + COMMIT_SECONDS
        while replica.is_frozen and core.applicable < snapshot.index:
            if asyncio.get_running_loop().time() >= deadline:
                break
            await asyncio.sleep(POLL_SECONDS)
        is_usable = replica.machine.index <= snapshot.index <= core.applicable
        if not (replica.is_frozen and is_usable):
            await snapshot.installer.abort()
            return False
        try:
            await self._replacement.replace(snapshot, Replica.rebuild)
        except BaseException as error:
            self._on_failure(error)  # The member has no state database; a restart recovers.
            raise
        return True

    async def commit(self, append: Append) -> None:
        """Install the snapshot of an append that the log has made durable.

        Must not be cancelled: until it returns, the member has no state database.

        Raises:
            StorageError: The disk failed; the member must stop, and a restart finishes the job.
        """
        assert self._offered is not None, "what is installed was offered"
        snapshot, done = self._offered
        assert append.snapshot is not None
        assert append.snapshot.metadata.index == snapshot.index
        try:
            await self._replacement.replace(snapshot, Replica.take_over)
        except BaseException as error:
            if not done.done():
                done.set_exception(StorageError(f"the installation failed: {error}"))
                done.exception()  # Marks it as retrieved, in case nothing awaits it.
            raise
        self._offered = None
        if not done.done():
            done.set_result(True)
