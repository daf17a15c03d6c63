"""Access to the Raft internals of a replica."""

from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.raft import Log, RaftCore
from coordinator.replica.replica import Replica


def order_of(replica: Replica) -> RaftSequencer:
    """Return the order of a replica's commands."""
    assert isinstance(replica.sequencer, RaftSequencer)
    return replica.sequencer


def core_of(replica: Replica) -> RaftCore:
    """Return the consensus core below it."""
    return order_of(replica).core


def log_of(replica: Replica) -> Log:
    """Return the log that the core of a replica keeps in memory."""
    return core_of(replica)._log


def forget_leader(replica: Replica) -> None:
    """Make a follower believe that its leader's process has ended."""
    core_of(replica).report_death(replica.status.lead)
