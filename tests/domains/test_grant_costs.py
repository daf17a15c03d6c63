"""What one acquire and release costs a member, counted in records, encodings and lookups."""

from __future__ import annotations

from collections import deque
from itertools import count
from typing import Any, NamedTuple

import pytest

from coordinator.api.grants import NewGrants
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreRelease
from coordinator_sdk.protocol.tickets import _SDK_TICKET, TicketState
from tests.domains.small_node import Small, TestedConnection
from tests.support.call_counts import counted_calls


class Costs(NamedTuple):
    """The costs of one release, and of the acquire with which its client asks again."""

    puts: int
    deletions: int
    rows: int
    encodings: int
    """By the queues and their API; so are the decodings."""
    decodings: int
    watches: int
    """Watches that were opened."""
    lookups: int
    """Searches for the watches of a key."""


class Client:
    """A connection that takes a lock or a permit as the SDKs do, and releases it."""

    def __init__(self, small: Small, session: int, limit: int) -> None:
        self.connection: TestedConnection = small.connect()
        self.connection.grants = NewGrants(self.connection)
        self._claim = "default", "a", small.node.open_session(session), "owner"
        self._limit = limit
        self._tickets = (f"{_SDK_TICKET}{session}-{number}" for number in count())
        self.acquire()

    def acquire(self) -> None:
        ticket = next(self._tickets)
        request: Any = LockAcquire(*self._claim, ticket=ticket, follow=True)
        if self._limit:
            request = SemaphoreAcquire(*self._claim, self._limit, ticket=ticket, follow=True)
        self._id = self.connection.send_request(request)

    def release(self) -> None:
        answer = self.connection.answers[self._id][1]
        *_, state = answer, *self.connection.items(self._id, TicketState)
        kind = SemaphoreRelease if self._limit else LockRelease
        self.connection.ask(kind(*self._claim, state.token))


@pytest.mark.parametrize(
    ("clients", "limit", "expected"),
    [
        pytest.param(1, 0, Costs(1, 1, 2, 1, 1, 0, 0), id="a free lock"),
        pytest.param(11, 0, Costs(3, 3, 6, 3, 5, 0, 0), id="a lock with 10 waiters"),
        pytest.param(1, 4, Costs(3, 3, 6, 3, 5, 0, 0), id="a free permit"),
        pytest.param(20, 4, Costs(4, 3, 7, 6, 8, 0, 0), id="20 clients on 4 permits"),
    ],
)
async def test_the_costs_of_a_grant(clients: int, limit: int, expected: Costs) -> None:
    """Each row is a version that history keeps; following a ticket takes no watch."""
    small = Small()
    node = small.node
    queue = deque(Client(small, session, limit) for session in range(1, clients + 1))
    for _ in range(clients + 1):
        client = queue[0]
        queue.rotate(-1)
        before = len(node.machine.changes.versions)
        with counted_calls() as calls:
            client.release()
            client.acquire()
    rows = node.machine.changes.versions[before:]
    puts = sum(version > 0 for *_, version, _, _ in rows)
    assert expected == Costs(
        puts=puts,
        deletions=len(rows) - puts,
        rows=len(rows),
        encodings=calls.count("Encoder.encode", "/grants"),
        decodings=calls.count("Decoder.decode", "/grants"),
        watches=calls.count("WatchHub.watch"),
        lookups=calls.count("Matcher.match"),
    )
