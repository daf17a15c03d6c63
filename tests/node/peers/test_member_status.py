"""The exchange of status between members."""

from unittest.mock import Mock

from coordinator.node.peers.member_status import StatusExchange
from coordinator.wire.peer import StatusReply


def test_a_reply_counts_after_a_newer_request():
    """A member that answers more slowly than it is asked still has a status and a round trip."""
    outbox = Mock()
    exchange = StatusExchange(outbox, lambda: None, iter((10.0, 11.0, 11.5, 12.0)).__next__)
    exchange.ask([2])
    _, first = outbox.request_status.call_args.args
    exchange.ask([2])
    reply = StatusReply(first.call, Mock(), [])
    exchange.receive(2, reply)
    assert exchange.received[2].round_trip == 1.5
    exchange.ask([])
    exchange.receive(2, reply)
    assert exchange.received == {}
