"""The durable entries in memory, as the consensus core reads them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.raft import MemoryStorage
from coordinator.wire.raft import Snapshot, SnapshotMetadata

if TYPE_CHECKING:
    from coordinator.state.machine.machine import Machine


class ReplicaLog(MemoryStorage):
    """A replica's log. Its snapshot is always the current state of the state machine.

    Attributes:
        machine: The state machine, as soon as there is one.
    """

    __slots__ = ("machine",)

    machine: Machine

    def snapshot(self) -> Snapshot:
        """Return the metadata of the applied state; the state itself is transferred separately."""
        machine = self.machine
        return Snapshot(b"", SnapshotMetadata(machine.conf_state, machine.index, machine.term))
