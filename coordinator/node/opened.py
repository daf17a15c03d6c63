"""The result of opening a data directory, whatever the engine."""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.node.environment import DiskDirectory
from coordinator.raft import Log
from coordinator.replica.replica import Replica
from coordinator.state.machine.machine import Machine
from coordinator.storage.identity import MemberIdentity
from coordinator.storage.state import StateStore
from coordinator.storage.wal import LogWriter


@dataclass
class OpenedMember:
    """A member whose data directory is open and whose replica has not started yet.

    Attributes:
        store: The state database.
        machine: The state machine, loaded from the database.
        log: The member's log on disk; None with a shared log.
        recent_log: The part of that log that is in memory; None with a shared log.
    """

    directory: DiskDirectory
    identity: MemberIdentity
    store: StateStore
    machine: Machine
    replica: Replica
    log: LogWriter | None
    recent_log: Log | None

    def metadata(self) -> dict[str, object]:
        """Return metadata of the engine, to be stored with that of the state machine."""
        return {}

    def close(self) -> None:
        """Close the log and unlock the directory. Blocks."""
        if self.log is not None:
            self.log.close()
        self.directory.close()
