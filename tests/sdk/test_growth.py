"""The cost of one client operation does not grow with the number of sessions or instances."""

from __future__ import annotations

import msgspec
import pytest

from coordinator_sdk import Client
from coordinator_sdk._connection.connection import now
from coordinator_sdk.protocol._filters import status_filter
from coordinator_sdk.protocol.services import (
    PASSING,
    Instance,
    ServiceChange,
    ServiceSnapshot,
)
from coordinator_sdk.services._watch_stream import InstancesStream
from coordinator_sdk.sessions import Session
from tests.support.steps import steps_of


async def test_opening_a_session_takes_constant_time(client: Client) -> None:
    """Registering and closing a session takes as many steps among many sessions as among few."""
    sessions, steps = client.sessions, []

    def open_and_lose() -> None:
        Session(client._connection, 1, 60.0, now(), sessions._live_sessions)._end("test")

    for others in (10, 1000):
        opened = [
            Session(client._connection, others + n, 60.0, now(), sessions._live_sessions)
            for n in range(others)
        ]
        steps.append(steps_of(open_and_lose))
        assert len(sessions._live_sessions) == others
        for session in opened:
            session._end("test")
    assert steps[1] <= steps[0]


def instance(number: int, status: str = PASSING, weight: int = 1) -> Instance:
    return Instance("default", "web", f"{number:06d}", 1, weight=weight, status=status)


@pytest.mark.medium
def test_a_service_watch_stays_cheap_and_sorted() -> None:
    """A change takes hardly more steps among thousands of instances; each list is complete, sorted,
    filtered by status, and yielded only if it differs."""
    steps = []
    for count in (10, 5000):
        stream = InstancesStream("default", "web", status_filter([PASSING]))

        def deliver(item: ServiceSnapshot | ServiceChange, stream=stream) -> int:
            raw = msgspec.Raw(msgspec.msgpack.encode(item))
            return steps_of(lambda: stream.deliver(raw))

        numbers = range(0, 2 * count, 2)
        deliver(ServiceSnapshot(1, [instance(number) for number in reversed(numbers)]))
        changes = [
            ServiceChange(2, [instance(5)], []),
            ServiceChange(3, [instance(5, weight=2)], []),
            ServiceChange(4, [instance(4, "maintenance")], []),
            ServiceChange(5, [instance(4, "maintenance", 7)], []),
            ServiceChange(6, [], [instance(2)]),
        ]
        steps.append(max(map(deliver, changes)))
        revisions, lists = zip(*stream.items, strict=True)
        assert revisions == (1, 2, 3, 4, 6)
        assert lists[0] == [instance(number) for number in numbers]
        wanted = [instance(0), instance(5, weight=2), *map(instance, numbers[3:])]
        assert lists[-1] == wanted
    assert steps[1] < 2 * steps[0]


@pytest.mark.slow
async def test_renewals_are_split_to_fit_the_members_limit(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """However many leases a client has, no renewal names more than a member accepts."""
    link, asked = client._connection, list[list[int]]()
    opened = [Session(link, n, 60.0, now(), client.sessions._live_sessions) for n in range(1, 2501)]
    monkeypatch.setattr(link.protocol_state, "submit", lambda call: asked.append(call.body.leases))
    link.heartbeat._renew(now() + 40.0, 0.0)
    monkeypatch.undo()
    assert [len(leases) for leases in asked] == [1000, 1000, 500]
    assert [lease for leases in asked for lease in leases] == [each.id for each in opened]
    for session in opened:
        session._end("test")
