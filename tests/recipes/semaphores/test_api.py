"""Semaphores as clients use them: operations, followed tickets, routes."""

from __future__ import annotations

import pytest

from coordinator.api.grants import NewGrants
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreGet,
    SemaphoreList,
    SemaphoreRelease,
    SemaphoreResize,
    SemaphoreTicket,
)
from coordinator_sdk.protocol.tickets import TicketState
from tests.domains.small_node import TestedConnection, turns

NS, NAME = "default", "gpu"


def acquire(connection: TestedConnection, session: int, permits: int = 1, limit: int = 2) -> int:
    """Ask for permits and follow the ticket."""
    return connection.send_request(
        SemaphoreAcquire(NS, NAME, session, f"o{session}", limit, permits, follow=True)
    )


def states(connection: TestedConnection, id: int) -> list[tuple[str, str]]:
    """The followed states of a ticket, with their reasons."""
    return [(item.state, item.reason) for item in connection.items(id, TicketState)]


async def test_waiters_are_notified_of_their_grants(small):
    """Waiters that are granted in one revision are notified, each on its own stream."""
    holder, waiter = small.connect(), small.connect()
    token = holder.answers[acquire(holder, 1, 2)][1].token
    ids = [acquire(waiter, session) for session in (2, 3)]
    await turns()
    holder.ask(SemaphoreRelease(NS, NAME, 1, "o1", token))
    assert [states(waiter, id) for id in ids] == [[("granted", "")], [("granted", "")]]
    assert waiter.streams == {}
    assert len(small.node.hub) == 0


async def test_a_holder_is_notified_of_revoked_permits(small):
    """Of holders granted with one token, each is notified of the end of its own permits only."""
    holder = small.connect()
    holder.grants = grants = NewGrants(holder)
    first = holder.answers[acquire(holder, 1, 2)][1]
    ids = [acquire(holder, session) for session in (2, 3)]
    holder.ask(SemaphoreRelease(NS, NAME, 1, "o1", first.token))
    grants.follow()
    assert list(holder.streams) == ids
    holder.ask(SemaphoreCancel(NS, NAME, holder.answers[ids[0]][1].ticket, "stuck"))
    assert states(holder, ids[0])[-1] == ("released", "stuck")
    assert list(holder.streams) == ids[1:]
    small.node.end_session(3)
    assert states(holder, ids[1])[-1] == ("released", "the session has ended")


async def test_a_granted_ticket_can_be_followed(small):
    """The stream of a ticket, opened while it is granted, reports how the grant ended."""
    connection = small.connect()
    state = connection.answers[acquire(connection, 1)][1]
    id = connection.send_request(SemaphoreTicket(NS, NAME, state.ticket, follow=True))
    assert connection.answers[id][1] == state
    connection.ask(SemaphoreRelease(NS, NAME, 1, "o1", state.token))
    assert states(connection, id) == [("released", "")]


async def test_a_semaphore_is_readable_at_a_past_revision(small):
    """A semaphore and the list of them can be read as they were at a past revision."""
    connection = small.connect()
    token = connection.answers[acquire(connection, 1, 2)][1].token
    acquire(connection, 2)
    then = small.node.revision
    connection.ask(SemaphoreRelease(NS, NAME, 1, "o1", token))
    for body in (SemaphoreGet(NS, NAME, then), SemaphoreList(NS, "", then)):
        id = connection.send_request(body)
        await turns()
        answer = connection.answers[id][1]
        shown = answer.semaphores[0] if isinstance(body, SemaphoreList) else answer
        assert (shown.limit, shown.taken, shown.waiting) == (2, 2, 1)


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (SemaphoreAcquire(NS, NAME, 0, "o", 2), "session"),
        (SemaphoreAcquire(NS, NAME, 1, "", 2), "owner"),
        (SemaphoreAcquire(NS, NAME, 1, "o", 0), "limit"),
        (SemaphoreAcquire(NS, NAME, 1, "o", 1_000_001), "limit"),
        (SemaphoreAcquire(NS, NAME, 1, "o", 2, 0), "permits"),
        (SemaphoreAcquire(NS, NAME, 1, "o", 2, 3), "permits"),
        (SemaphoreAcquire(NS, NAME, 1, "o", 2, timeout_ms=-1), "timeout_ms"),
        (SemaphoreRelease(NS, NAME, 1, "o", 0), "token"),
        (SemaphoreCancel(NS, NAME, "t", "x" * 5000), "reason"),
        (SemaphoreResize(NS, NAME, 0), "limit"),
        (SemaphoreResize(NS, "", 1), "name"),
    ],
)
async def test_an_invalid_request_is_rejected_before_the_log(small, body, field):
    """An invalid request is rejected, naming its field, and leaves no log entry."""
    connection = small.connect()
    before = small.node.machine.index
    with pytest.raises(InvalidRequest) as refused:
        connection.ask(body)
    assert refused.value.details["field"] == field
    assert small.node.machine.index == before


@pytest.mark.medium
async def test_every_operation_has_its_route(small):
    """Over HTTP permits are acquired, awaited, shown, resized, withdrawn and released."""
    async with small.http() as http:
        path = f"/v1/semaphores/db/{NAME}"
        body = {"session": f"{1:016x}", "owner": "o", "limit": 2, "permits": 2}
        taken = (await http.post(f"{path}/acquire", json=body)).json()
        assert taken["state"] == "granted"
        waiting = await http.post(f"{path}/acquire", json={**body, "session": f"{2:016x}"})
        ticket = waiting.json()["ticket"]
        assert (await http.get(f"{path}/tickets/{ticket}")).json()["position"] == 1
        other = await http.post(f"{path}/acquire", json={**body, "owner": "x", "limit": 3})
        assert (other.status_code, other.json()["error"]["code"]) == (409, "limit_differs")
        shown = (await http.get(path)).json()
        assert (shown["limit"], shown["taken"], shown["queue"][0]["permits"]) == (2, 2, 2)
        assert shown["holders"][0]["session"] == f"{1:016x}"
        assert (await http.post(f"{path}/resize", json={"limit": 4})).json()["changed"]
        listed = (await http.get("/v1/semaphores", params={"prefix": "db/"})).json()["semaphores"]
        assert [(one["name"], one["taken"]) for one in listed] == [(f"db/{NAME}", 4)]
        assert (await http.post(f"{path}/cancel", json={"ticket": ticket})).json()["changed"]
        mine = {"session": body["session"], "owner": "o", "token": taken["token"]}
        assert (await http.post(f"{path}/release", json=mine)).json()["changed"]
        assert (await http.post(f"{path}/release", json=mine)).status_code == 409
