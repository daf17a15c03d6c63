"""Access to the Raft internals of a replica."""

from coordinator.engines.raft.order import RaftOrder
from coordinator.raft import RawNode
from coordinator.replica.replica import Replica


def order_of(replica: Replica) -> RaftOrder:
    """Return the order of a replica's commands."""
    assert isinstance(replica.order, RaftOrder)
    return replica.order


def raw_of(replica: Replica) -> RawNode:
    """Return the consensus core below it."""
    return order_of(replica).raw
