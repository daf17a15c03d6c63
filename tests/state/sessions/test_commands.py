"""Opening and closing sessions, on an in-memory state machine."""

import pytest

from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.sessions import records
from coordinator_sdk.errors import SessionNotFound
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from tests.support.stepped import SteppedMember


def test_a_session_has_a_record_of_its_client():
    """Who opened a session can be read as long as it lives."""
    member = SteppedMember()
    member.execute(SessionOpen(10_000, 7, "orders", "web-1", 42, {"zone": "a"}))
    stored = member.machine.keyspace.get(SYSTEM, records.key(7))
    assert stored is not None
    assert stored.lease == 7
    record = records.decode(stored.value)
    assert (record.application, record.host, record.pid) == ("orders", "web-1", 42)
    assert record.metadata == {"zone": "a"}
    member.execute(SessionClose(7))
    assert member.machine.keyspace.get(SYSTEM, records.key(7)) is None


@pytest.mark.parametrize("session", [8, 9])
def test_only_a_live_session_is_closed(session: int):
    """Closing a session that has ended, or a lease that is not a session, is rejected."""
    member = SteppedMember()
    member.open_session(8)
    member.execute(SessionClose(8))
    member.execute(LeaseGrant(10_000, 9))
    with pytest.raises(SessionNotFound):
        member.execute(SessionClose(session))
