"""Puts the state of a snapshot in the place of a running member's, in a single step."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.storage.errors import StateDamaged

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from coordinator.keyspace.watch import WatchHub
    from coordinator.node.opened import OpenedMember
    from coordinator.node.persistence import Persistence
    from coordinator.node.snapshots.transfer import ReceivedSnapshot
    from coordinator.replica.machine import Machine
    from coordinator.replica.replica import Replica
    from coordinator.storage.state import StateStore


class Replacement:
    """Replaces the state of a running member, and everything that was built on it.

    Args:
        booted: The member; its ``store`` and ``machine`` are replaced.
        persistence: What stands before the database.
        hub: The watches.
        stop_readers: Ends whatever else reads the database for long, such as snapshots to others.
        on_machine: Told of the new machine in the step in which it takes over, before those who
            wait to read are: whoever keeps a machine or a keyspace has to take the new one.
        schedule: Asks the node's loop for a turn.
    """

    def __init__(
        self,
        booted: OpenedMember,
        persistence: Persistence,
        hub: WatchHub,
        *,
        stop_readers: Callable[[], Awaitable[None]],
        on_machine: Callable[[Machine], None],
        schedule: Callable[[], None],
    ) -> None:
        self._booted = booted
        self._persistence = persistence
        self._hub = hub
        self._stop_readers = stop_readers
        self._on_machine = on_machine
        self._schedule = schedule
        booted.machine.on_life = self._reset_watches

    async def replace(
        self, snapshot: ReceivedSnapshot, take_over: Callable[[Replica, Machine], None]
    ) -> None:
        """Replace the state by one that lies beside it, complete and durable.

        Not to be cancelled: until it is done, the member has no state database.

        Args:
            snapshot: The snapshot.
            take_over: Lets the replica go over to its machine.

        Raises:
            StorageError: The disk failed; the member must stop, and its next start goes on.
        """
        booted = self._booted
        await self._stop_readers()
        await self._persistence.release()
        if not await booted.directory.finish_install(snapshot.index):
            raise StateDamaged("the received snapshot has disappeared before it was installed")
        store = await booted.directory.open_state()
        try:
            if store.durable_index != snapshot.index:
                raise StateDamaged("the received snapshot is not what was installed")
            self._switch(snapshot.machine, store, take_over)
        except BaseException:
            await store.close()
            raise

    def _switch(
        self,
        machine: Machine,
        store: StateStore,
        take_over: Callable[[Replica, Machine], None],
    ) -> None:
        """Let go of the old state. All at once: nobody may see one half of it."""
        booted = self._booted
        booted.store, booted.machine = store, machine
        machine.on_life = self._reset_watches
        self._persistence.resume(machine, store)
        self._on_machine(machine)
        self._reset_watches()
        take_over(booted.replica, machine)
        self._schedule()

    def _reset_watches(self) -> None:
        """Let the watches go on where the revisions do."""
        keyspace = self._booted.machine.keyspace
        self._hub.reset(keyspace.log, keyspace.compact_revision)
