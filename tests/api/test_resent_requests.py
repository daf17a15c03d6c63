"""The requests that a client resends after a disconnect, checked against the server's
operations."""

from __future__ import annotations

import random
from typing import Any

from coordinator.all_domains import apis
from coordinator.api.registry import Change
from coordinator_sdk._connection.calls import DISCARD, call_for
from coordinator_sdk._connection.endpoints import RetryPolicy
from coordinator_sdk._connection.protocol_state import ProtocolState
from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.cluster import HelloResult
from tests.support.member import Running


def sent_again(kind: type[Any]) -> bool:
    """Break the connection behind a request; tell whether a cluster without memory gets it too."""
    session = ProtocolState(RetryPolicy(), random.Random(1).random, 30.0)
    session.greet(HelloResult(1, client=5, resumed=False, cluster=1, member=1), 0.0)
    required = len(kind.__struct_fields__) - len(kind.__struct_defaults__)
    body = kind(*[None] * required)
    session.submit(call_for(body, DISCARD))
    first = session.take(0.0)
    assert first is not None
    assert [sent for _, sent in first[1]] == [body]
    session.disconnect(OSError("cut"))
    session.greet(HelloResult(1, client=6, resumed=False, cluster=1, member=2), 1.0)
    second = session.take(1.0)
    return second is not None and body in [sent for _, sent in second[1]]


async def test_only_requests_that_change_nothing_are_resent(member: Running) -> None:
    """Exactly the requests that do not become commands are resent automatically."""
    operations = dict(member.serving.dispatcher.operations)
    for api in apis():
        operations.update(api.operations)
    changes = {kind for kind, operation in operations.items() if isinstance(operation, Change)}
    assert set(operations) == set(REQUESTS)
    assert {kind for kind in REQUESTS if not sent_again(kind)} == changes
