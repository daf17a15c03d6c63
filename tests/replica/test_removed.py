"""A member after its own removal."""

from coordinator.replica.effects import Append
from coordinator.wire.raft import Message, MessageType
from tests.replica.raw import raw_of
from tests.support.stepped import SteppedMember


def test_a_late_ack_of_a_removed_member_is_ignored():
    """A write that a member made before its removal, and that is durable after it, is not
    counted."""
    member = SteppedMember()
    member.settle()
    replica = member.replica
    own, index = replica.standing.id, replica.standing.last_index
    late = Message(MessageType.MSG_APP_RESP, own, own, replica.standing.term, index=index)
    del raw_of(replica).raft.tracker.progress[own]
    replica.order.persisted(Append([], None, None, False, [late]))
    assert own not in raw_of(replica).raft.tracker.progress
