"""Switches a running member to the state of a snapshot, whatever the engine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.storage.errors import StateDamaged

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from coordinator.node.opened import OpenedMember
    from coordinator.node.persistence import Persistence
    from coordinator.node.snapshots.transfer import ReceivedSnapshot
    from coordinator.replica.replica import Replica
    from coordinator.state.keyspace.watch import WatchHub
    from coordinator.state.machine.machine import Machine
    from coordinator.storage.state import StateStore


class Replacement:
    """Replaces the state of a running member, and everything that was built on it.

    Args:
        booted: The member; its ``store`` and ``machine`` are replaced.
        persistence: Owns the open state database.
        hub: The watches.
        stop_readers: Stops other long readers of the database, such as outgoing snapshots.
        on_machine: Called with the new machine during the switch, before waiting reads are
            answered. Everything that holds a machine or keyspace must switch then.
        schedule: Requests a turn of the node's loop.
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
        booted.machine.on_revision_jump = self._reset_watches

    async def replace(
        self, snapshot: ReceivedSnapshot, take_over: Callable[[Replica, Machine], None]
    ) -> None:
        """Replace the state by a complete, durable snapshot next to the state database.

        Must not be cancelled: until it returns, the member has no state database.

        Args:
            snapshot: The snapshot.
            take_over: Switches the replica to the snapshot's machine.

        Raises:
            StorageError: The disk failed; the member must stop, and a restart recovers.
        """
        booted = self._booted
        await self._stop_readers()
        await self._persistence.release()
        if not await booted.directory.finish_install(snapshot.index):
            raise StateDamaged("the received snapshot disappeared before it was installed")
        store = await booted.directory.open_state()
        try:
            if store.durable_index != snapshot.index:
                raise StateDamaged("the installed state does not match the received snapshot")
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
        """Switch everything to the new state without yielding, so that nothing sees a mix."""
        booted = self._booted
        booted.store, booted.machine = store, machine
        machine.on_revision_jump = self._reset_watches
        self._persistence.resume(machine, store)
        self._on_machine(machine)
        self._reset_watches()
        take_over(booted.replica, machine)
        self._schedule()

    def _reset_watches(self) -> None:
        """Point the watches at the current keyspace's history."""
        keyspace = self._booted.machine.keyspace
        self._hub.reset(keyspace.log, keyspace.compact_revision)
