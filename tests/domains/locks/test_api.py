"""Locks as clients use them: operations, followed tickets, routes."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.api.admission.settings import Limits
from coordinator.api.grants import NewGrants
from coordinator.domains.locks import model
from coordinator_sdk.errors import Exhausted, InvalidRequest, NoLeader
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockGet,
    LockList,
    LockRelease,
    LockShare,
    LockTicket,
)
from coordinator_sdk.protocol.tickets import TicketState
from tests.domains.small_node import TestedConnection, turns

NS, NAME = "default", "backup"
HELD = Guard("locks", NS, "a", 1, 1, "o")


def acquire(connection: TestedConnection, session: int, **fields: Any) -> int:
    body = LockAcquire(NS, NAME, session, f"o{session}", follow=True)
    for name, value in fields.items():
        setattr(body, name, value)
    return connection.send_request(body)


def state(connection: TestedConnection, id: int) -> TicketState:
    found: TicketState = connection.answers[id][1]
    return found


def states(connection: TestedConnection, id: int) -> list[tuple[str, str]]:
    """The followed states of a ticket, with their reasons."""
    return [(item.state, item.reason) for item in connection.items(id, TicketState)]


async def test_a_ticket_is_named_after_its_request(small):
    """A WebSocket client's ticket is its client id and the id of the request."""
    connection = small.connect()
    first = acquire(connection, 1)
    assert state(connection, first).ticket == f"{connection.caller.client:x}.{first:x}"
    assert state(connection, acquire(connection, 2, ticket="mine")).ticket == "mine"


async def test_a_waiter_gets_the_response_before_its_grant(small):
    """A waiter that follows its ticket gets the response, then its grant and token, and no more."""
    holder, waiter = small.connect(), small.connect()
    token = state(holder, acquire(holder, 1)).token
    assert holder.streams == {}, "a grant at once is no stream"
    id = acquire(waiter, 2)
    assert state(waiter, id).position == 1
    await turns()
    assert waiter.items(id, TicketState) == []
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    (granted,) = waiter.items(id, TicketState)
    assert (granted.state, granted.token) == ("granted", small.node.revision)
    assert waiter.order == [("answer", id), ("item", id)]
    assert waiter.streams == {}
    assert len(small.node.hub) == 0


async def test_a_release_notifies_only_the_next_waiter(small):
    """Of many waiters only the next one is notified of a release."""
    holder = small.connect()
    token = state(holder, acquire(holder, 1)).token
    waiters = [small.connect() for _ in range(10)]
    for number, waiter in enumerate(waiters):
        acquire(waiter, 2, owner=f"w{number}")
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    assert [len(waiter.raw) for waiter in waiters] == [1] + [0] * 9


async def test_a_waiter_is_notified_of_how_its_wait_ended(small):
    """The last item reports a cancellation, a timeout or the end of the session."""
    holder, waiter = small.connect(), small.connect()
    acquire(holder, 1)
    cancelled = acquire(waiter, 2)
    expired = acquire(waiter, 2, owner="late", timeout_ms=50)
    orphaned = acquire(waiter, 3)
    waiter.ask(LockCancel(NS, NAME, state(waiter, cancelled).ticket))
    (timer,) = [key for key in small.node.machine.timers.records if b"waiter" in key]
    small.node.run_timer(timer)
    small.node.end_session(3)
    assert states(waiter, cancelled) == [("cancelled", "cancelled")]
    assert states(waiter, expired) == [("expired", "held for 0 s by o1 of app on host (pid 7)")]
    assert states(waiter, orphaned) == [("expired", "the session has ended")]
    assert waiter.streams == {}
    assert len(small.node.hub) == 0


async def test_an_acquire_over_the_stream_limit_is_not_queued(small):
    """An acquire that needs a stream beyond the limit is rejected before anything changes."""
    holder, waiter = small.connect(), small.connect()
    waiter.limits = Limits(streams_per_connection=1)
    acquire(holder, 1)
    acquire(waiter, 2)
    revision = small.node.revision
    refused = acquire(waiter, 2, owner="more")
    assert isinstance(waiter.failures[refused], Exhausted)
    assert small.node.revision == revision


async def test_a_ticket_outlives_its_connection(small):
    """After a disconnect the ticket stays queued, and a new connection can follow it."""
    holder, waiter = small.connect(), small.connect()
    token = state(holder, acquire(holder, 1)).token
    acquire(waiter, 2, ticket="mine")
    waiter.end()
    assert len(small.node.hub) == 0
    again = small.connect()
    id = acquire(again, 2, ticket="mine")
    assert state(again, id).state == "queued"
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    assert states(again, id) == [("granted", "")]


async def test_a_retried_acquire_is_notified_of_a_later_grant(small):
    """A retried request gets its first outcome, and then the grant that was made since."""
    holder, waiter = small.connect(), small.connect()
    token = state(holder, acquire(holder, 1)).token
    id = acquire(waiter, 2)
    waiter.end()
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    again = TestedConnection(small.node, small.dispatcher.table, waiter.caller.client)
    body = LockAcquire(NS, NAME, 2, "o2", follow=True)
    again.send_request(body, id)
    assert state(again, id).state == "queued"
    await turns()
    assert states(again, id) == [("granted", "")]
    assert again.order == [("answer", id), ("item", id)]


async def test_a_retried_acquire_is_notified_of_a_cancellation(small):
    """A retried request whose ticket has been cancelled since gets that as its next state."""
    holder, waiter = small.connect(), small.connect()
    acquire(holder, 1)
    id = acquire(waiter, 2)
    ticket = state(waiter, id).ticket
    waiter.end()
    holder.ask(LockCancel(NS, NAME, ticket))
    again = TestedConnection(small.node, small.dispatcher.table, waiter.caller.client)
    again.send_request(LockAcquire(NS, NAME, 2, "o2", follow=True), id)
    await turns()
    assert states(again, id) == [("cancelled", "cancelled")]
    assert again.streams == {}


async def test_a_holder_is_notified_of_a_forced_release(small):
    """The stream of a granted ticket reports at once that an operator took the lock, and why."""
    holder, operator = small.connect(), small.connect()
    ticket = state(holder, acquire(holder, 1)).ticket
    id = holder.send_request(LockTicket(NS, NAME, ticket, follow=True))
    assert state(holder, id).state == "granted"
    acquire(operator, 2)
    assert states(holder, id) == []
    operator.ask(LockForceRelease(NS, NAME, "stuck"))
    assert states(holder, id) == [("released", "stuck")]
    assert holder.streams == {}


async def test_a_followed_ticket_reports_its_grant_and_its_end(small):
    """The stream of a queued ticket reports its grant and then its end."""
    holder, waiter = small.connect(), small.connect()
    token = state(holder, acquire(holder, 1)).token
    acquire(waiter, 2, ticket="mine", follow=False)
    id = waiter.send_request(LockTicket(NS, NAME, "mine", follow=True))
    assert (state(waiter, id).state, state(waiter, id).position) == ("queued", 1)
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    small.node.end_session(2)
    assert states(waiter, id) == [("granted", ""), ("released", "the session has ended")]
    assert len(small.node.hub) == 0


def follow_grants(connection: TestedConnection) -> NewGrants:
    """Let a connection hear how its grants end, as a client asks for in its greeting."""
    connection.grants = NewGrants(connection)
    return connection.grants


async def test_the_acquire_stream_reports_the_loss_of_the_lock(small):
    """A client that follows its grants learns on the acquire's stream that it has lost the lock."""
    holder, waiter, operator = small.connect(), small.connect(), small.connect()
    token = state(holder, acquire(holder, 1)).token
    grants = follow_grants(waiter)
    id = acquire(waiter, 2)
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    grants.follow()
    assert states(waiter, id) == [("granted", "")]
    operator.ask(LockForceRelease(NS, NAME, "stuck"))
    assert states(waiter, id) == [("granted", ""), ("released", "stuck")]
    assert waiter.streams == {}
    assert len(small.node.hub) == 0


async def test_an_immediate_grant_has_a_stream_too(small):
    """A lock that was free has a stream too, which reports even an early end of the grant."""
    holder, operator = small.connect(), small.connect()
    grants = follow_grants(holder)
    id = acquire(holder, 1)
    grants.follow()
    small.node.end_session(1)
    assert states(holder, id) == [("released", "the session has ended")]
    id = acquire(holder, 2)
    operator.ask(LockForceRelease(NS, NAME, "stuck"))
    assert states(holder, id) == []
    grants.follow()
    assert states(holder, id) == [("released", "stuck")]
    assert holder.streams == {}


async def test_a_lock_released_at_once_costs_no_stream(small):
    """Nothing is watched or reported for a lock that its own client has released."""
    holder = small.connect()
    grants = follow_grants(holder)
    id = acquire(holder, 1)
    assert len(small.node.hub) == 0
    holder.ask(LockRelease(NS, NAME, 1, "o1", state(holder, id).token))
    grants.follow()
    assert (states(holder, id), holder.streams) == ([], {})


async def test_locks_granted_in_one_revision_have_a_stream_each(small):
    """Of two locks granted with one token, releasing one leaves the stream of the other."""
    waiter = small.connect()
    grants = follow_grants(waiter)
    for name in ("a", "b"):
        acquire(waiter, 1, name=name)
    ids = [acquire(waiter, 2, name=name) for name in ("a", "b")]
    small.node.end_session(1)
    (first,), (second,) = (waiter.items(id, TicketState) for id in ids)
    assert first.token == second.token
    waiter.ask(LockRelease(NS, "a", 2, "o2", first.token))
    grants.follow()
    assert list(waiter.streams) == ids[1:]


async def test_each_shared_holder_has_its_own_stream(small):
    """Two shared holders granted together on one connection are each notified of their own loss."""
    holder, readers = small.connect(), small.connect()
    grants = follow_grants(readers)
    token = state(holder, acquire(holder, 1)).token
    ids = [acquire(readers, 2, owner=owner, shared=True) for owner in ("a", "b")]
    holder.ask(LockRelease(NS, NAME, 1, "o1", token))
    grants.follow()
    assert [states(readers, id) for id in ids] == [[("granted", "")]] * 2
    ticket = readers.items(ids[0], TicketState)[0].ticket
    holder.ask(LockForceRelease(NS, NAME, "stuck", ticket=ticket))
    assert states(readers, ids[0])[1:] == [("released", "stuck")]
    assert states(readers, ids[1])[1:] == []
    small.node.end_session(2)
    assert states(readers, ids[1])[1:] == [("released", "the session has ended")]
    assert len(small.node.hub) == 0


async def test_a_downgrade_reports_the_new_token_on_the_stream(small):
    """The stream reports the new token too, in case the response was lost, and stays open."""
    holder = small.connect()
    grants = follow_grants(holder)
    id = acquire(holder, 1)
    grants.follow()
    shared = holder.ask(LockShare(NS, NAME, 1, "o1", state(holder, id).token))
    (notified,) = holder.items(id, TicketState)
    assert notified == shared
    small.node.end_session(1)
    assert states(holder, id)[1:] == [("released", "the session has ended")]


async def test_one_stream_reports_on_a_set_of_locks(small):
    """The owner of a set follows one of its locks: it is granted and lost with the others."""
    holder, waiter, operator = small.connect(), small.connect(), small.connect()
    token = state(holder, acquire(holder, 1, name="b")).token
    grants = follow_grants(waiter)
    id = acquire(waiter, 2, name="a", also=["b"])
    assert state(waiter, id).state == "queued"
    holder.ask(LockRelease(NS, "b", 1, "o1", token))
    grants.follow()
    operator.ask(LockForceRelease(NS, "b", "stuck"))
    assert states(waiter, id) == [("granted", ""), ("released", "stuck")]
    assert len(small.node.hub) == 0


async def test_a_lock_set_works_over_plain_http(small):
    """One request acquires all locks, one releases all, and one guard covers all."""
    body = {"session": f"{1:016x}", "owner": "o"}
    async with small.http() as http:
        taken = (await http.post("/v1/locks/a/acquire", json={**body, "also": ["b"]})).json()
        shown = (await http.get("/v1/locks/b")).json()["holder"]
        assert (shown["also"], shown["token"]) == (["a"], taken["token"])
        given = await http.post("/v1/locks/b/release", json={**body, "token": taken["token"]})
        assert given.json()["released"]
        assert (await http.get("/v1/locks")).json()["locks"] == []
        twice = await http.post("/v1/locks/a/acquire", json={**body, "also": ["a"]})
        assert twice.json()["error"]["message"] == "also: 'a' is listed twice"


async def test_a_grant_over_the_stream_limit_stays_held(small):
    """A stream beyond the limit ends with an error; the lock stays held."""
    holder = small.connect()
    grants = follow_grants(holder)
    id = acquire(holder, 1)
    holder.limits = Limits(streams_per_connection=0)
    grants.follow()
    assert isinstance(holder.failures[id], Exhausted)
    assert small.node.get(model.LOCKS.holder_key(NS, NAME)) is not None


async def test_cancelling_a_stream_keeps_the_ticket(small):
    """Ending the stream does not end the ticket."""
    holder, waiter = small.connect(), small.connect()
    acquire(holder, 1)
    id = acquire(waiter, 2)
    waiter.cancel_stream(id)
    assert len(small.node.hub) == 0
    assert waiter.ask(LockTicket(NS, NAME, state(waiter, id).ticket)).state == "queued"


async def test_a_lock_is_readable_at_a_past_revision(small):
    """A lock and the list of locks can be read as they were at a past revision."""
    connection = small.connect()
    token = state(connection, acquire(connection, 1)).token
    acquire(connection, 2)
    then = small.node.revision
    connection.ask(LockRelease(NS, NAME, 1, "o1", token))
    for body in (LockGet(NS, NAME, then), LockList(NS, "", then)):
        id = connection.send_request(body)
        await turns()
        answer = connection.answers[id][1]
        lock = answer.locks[0] if isinstance(body, LockList) else answer
        assert (lock.holder.session, lock.waiting) == (1, 1)


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (LockAcquire(NS, NAME, 0, "o"), "session"),
        (LockAcquire(NS, NAME, 1, ""), "owner"),
        (LockAcquire(NS, "", 1, "o"), "name"),
        (LockAcquire("", NAME, 1, "o"), "namespace"),
        (LockAcquire(NS, "x" * 300, 1, "o"), "name"),
        (LockAcquire(NS, NAME, 1, "o", timeout_ms=-1), "timeout_ms"),
        (LockAcquire(NS, NAME, 1, "o", ticket="a\nb"), "ticket"),
        (LockRelease(NS, NAME, 0, "o", 1), "session"),
        (LockRelease(NS, NAME, 1, "o", 0), "token"),
        (LockShare(NS, NAME, 1, "o", 0), "token"),
        (LockTicket(NS, NAME, ""), "ticket"),
        (LockForceRelease(NS, NAME, "x" * 5000), "reason"),
        (LockAcquire(NS, NAME, 1, "o", also=["a", NAME]), "also"),
        (LockAcquire(NS, NAME, 1, "o", also=[f"l{number}" for number in range(32)]), "also"),
        (LockAcquire(NS, NAME, 1, "o", also=["a", ""]), "also[1]"),
        (LockAcquire(NS, NAME, 1, "o", holds=[HELD] * 33), "holds"),
        (LockAcquire(NS, NAME, 1, "o", holds=[Guard("jobs", NS, "a", 1, 1, "o")]), "holds[0].kind"),
        (
            LockAcquire(NS, NAME, 1, "o", holds=[HELD, Guard("locks", NS, "", 1, 1, "o")]),
            "holds[1].name",
        ),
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


async def test_deadlocks_are_detected_over_plain_http(small):
    """A request that names what its caller holds is rejected if it would cause a deadlock."""

    async def acquire(name: str, session: int, *held: dict[str, Any]) -> Any:
        body = {"session": f"{session:016x}", "owner": "o", "holds": held}
        return await http.post(f"/v1/locks/{name}/acquire", json=body)

    async with small.http() as http:
        guards = [
            {"kind": "locks", "namespace": NS, "name": name, "token": taken.json()["token"]}
            | {"session": f"{session:016x}", "owner": "o"}
            for session, name in ((1, "a"), (2, "b"))
            for taken in [await acquire(name, session)]
        ]
        assert (await acquire("b", 1, guards[0])).json()["state"] == "queued"
        shown = (await http.get("/v1/locks/a")).json()["holder"]["waits_for"]
        assert shown == {"kind": "locks", "namespace": NS, "name": "b", "also": []}
        refused = await acquire("a", 2, guards[1])
        assert (refused.status_code, refused.json()["error"]["code"]) == (409, "would_deadlock")


async def test_following_a_ticket_fails_without_a_leader(small):
    """Without a leader no ticket state is reported, and the stream is not opened."""
    connection = small.connect()
    small.node.refusal = NoLeader("nobody leads")
    with pytest.raises(NoLeader):
        connection.ask(LockTicket(NS, NAME, "t", follow=True))
    assert connection.streams == {}


async def test_every_operation_has_its_route(small):
    """Over HTTP a lock is taken, awaited, shown, cancelled, released and broken."""
    async with small.http() as http:
        path = f"/v1/locks/db/{NAME}"
        body = {"session": f"{1:016x}", "owner": "o"}
        taken = (await http.post(f"{path}/acquire", json=body)).json()
        assert taken["state"] == "granted"
        waiting = await http.post(f"{path}/acquire", json={**body, "session": f"{2:016x}"})
        ticket = waiting.json()["ticket"]
        assert (await http.get(f"{path}/tickets/{ticket}")).json()["position"] == 1
        shown = (await http.get(path)).json()
        assert shown["holder"]["token"] == taken["token"]
        assert [one["ticket"] for one in shown["queue"]] == [ticket]
        listed = (await http.get("/v1/locks", params={"prefix": "db/"})).json()
        assert [one["name"] for one in listed["locks"]] == [f"db/{NAME}"]
        assert (await http.post(f"{path}/cancel", json={"ticket": ticket})).json()["released"]
        stale = await http.post(f"{path}/release", json={**body, "token": taken["token"] + 1})
        assert (stale.status_code, stale.json()["error"]["code"]) == (409, "not_held")
        done = await http.post(f"{path}/release", json={**body, "token": taken["token"]})
        assert done.json()["released"]
        nobody = await http.post(f"{path}/force-release", json={"reason": "stuck"})
        assert nobody.status_code == 404
    assert small.node.get(model.LOCKS.holder_key(NS, NAME)) is None
