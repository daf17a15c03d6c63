"""Groups as clients use them: operations, followers, routes."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from coordinator.recipes.groups import model
from coordinator.recipes.groups.api import UNTHROTTLED_MEMBERS_MAX
from coordinator_sdk.errors import InvalidRequest, NotHeld
from coordinator_sdk.protocol.groups import (
    RESERVE,
    GroupArrive,
    GroupFollow,
    GroupJoin,
    GroupLeave,
    GroupRemove,
    GroupState,
)
from coordinator_sdk.protocol.sessions import SessionClose
from tests.domains.small_node import SmallNode

GROUP = ("default", "training/42")


async def test_groups_work_over_http(small):
    """Members join, wait at a barrier, are shown, removed and leave over HTTP."""
    first, second = ({"session": f"{session:016x}", "owner": "me"} for session in (1, 2))
    async with small.http() as http:
        joined = await http.post("/v1/groups/crew/join", json={**first, "size": 2, "ticket": "a"})
        assert joined.json()["state"] == "granted"
        await http.post("/v1/groups/crew/join", json={**second, "size": 2, "ticket": "b"})
        (listed,) = (await http.get("/v1/groups?prefix=c")).json()["groups"]
        assert (listed["members"], listed["size"], listed["places"]) == (2, 2, [])
        arrival = {"generation": listed["generation"], "number": 1, "barrier": "begun"}
        arrived = await http.post("/v1/groups/crew/arrive", json={**first, **arrival})
        assert arrived.json()["passed"] == 0
        group = (await http.get("/v1/groups/crew")).json()
        assert [member["has_arrived"] for member in group["places"]] == [True, False]
        before = await http.get(f"/v1/groups/crew?revision={listed['generation']}")
        assert [member["has_arrived"] for member in before.json()["places"]] == [False, False]
        listed_before = await http.get(f"/v1/groups?revision={listed['generation']}")
        assert listed_before.json()["groups"] == [listed]
        removed = await http.post("/v1/groups/crew/remove", json={"ticket": "b", "reason": "slow"})
        assert removed.json()["changed"]
        gone = (await http.get("/v1/groups/crew/tickets/b")).json()
        assert (gone["state"], gone["reason"]) == ("released", "slow")
        late = await http.post("/v1/groups/crew/arrive", json={**first, **arrival})
        assert (late.status_code, late.json()["error"]["code"]) == (409, "generation_changed")
        leaving = {**first, "token": joined.json()["token"]}
        assert (await http.post("/v1/groups/crew/leave", json=leaving)).json()["changed"]
        assert (await http.get("/v1/groups")).json()["groups"] == []


@pytest.mark.medium
async def test_each_member_is_notified_once_per_change(small):
    """At any group size a change is one short item per member; an arrival that does not complete
    the barrier sends none."""
    client, count = small.connect(), 50
    streams = []
    for number in range(count):
        client.ask(GroupJoin(*GROUP, 1, f"{number}", 0, f"{number}"))
    for number in range(count):
        streams.append(client.send_request(GroupFollow(*GROUP, f"{number}")))
    generation = client.items(streams[0], GroupState)[0].generation

    def item_counts() -> list[int]:
        return [len(client.raw[stream]) for stream in streams]

    assert item_counts() == [1] * count
    for number in range(count - 1):
        client.ask(GroupArrive(*GROUP, 1, f"{number}", generation, 1))
    assert item_counts() == [1] * count
    client.ask(GroupArrive(*GROUP, 1, f"{count - 1}", generation, 1))
    assert item_counts() == [2] * count
    client.ask(GroupJoin(*GROUP, 2, "late", 0, "late"))
    assert item_counts() == [3] * count
    assert max(len(item) for stream in streams for item in client.raw[stream]) < 64
    states = [client.items(stream, GroupState)[-1] for stream in streams]
    assert [state.rank for state in states] == list(range(count))
    assert {state.members for state in states} == {count + 1}


@pytest.mark.medium
async def test_notifications_for_a_thousand_joins_grow_linearly(
    small, monkeypatch: pytest.MonkeyPatch
):
    """Members of a large group get changes in batches, and all learn of the last one."""
    count, reads = 1000, 0
    state = model.state

    def counted(*arguments):
        nonlocal reads
        reads += 1
        return state(*arguments)

    monkeypatch.setattr(model, "state", counted)
    clients = [small.connect() for _ in range(10)]
    streams = []
    for number in range(count):
        client = clients[number % len(clients)]
        client.ask(GroupJoin(*GROUP, 1, f"{number}", 0, f"{number}"))
        streams.append((client, client.send_request(GroupFollow(*GROUP, f"{number}"))))

    def latest() -> set[int]:
        return {client.items(stream, GroupState)[-1].members for client, stream in streams}

    while latest() != {count}:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.02)
    at_once = UNTHROTTLED_MEMBERS_MAX * UNTHROTTLED_MEMBERS_MAX / 2
    assert reads < at_once + 6 * count


@pytest.mark.medium
async def test_the_cost_of_a_change_is_independent_of_group_size():
    """With 1,000 members a change writes as many records as with ten, and one revision."""
    costs = []
    for count in (10, 1000):
        node = SmallNode()
        for session in (1, 2, 3):
            node.open_session(session)
        tokens = [
            node.execute(GroupJoin(*GROUP, 1, f"{number}", 0, f"{number}")).token
            for number in range(count)
        ]
        begun = node.revision
        node.execute(GroupJoin(*GROUP, 2, "me", 0, "late"))
        node.execute(GroupLeave(*GROUP, 1, "0", tokens[0]))
        generation = node.revision
        node.execute(GroupArrive(*GROUP, 1, "5", generation, 1))
        node.execute(SessionClose(2))
        written = [node.keyspace.log.events(begun + number) for number in range(1, 5)]
        assert node.revision == begun + 4
        costs.append([len(events) for events in written if events])
    assert costs[0] == costs[1]
    assert max(costs[1]) < 16


async def test_a_reserve_member_is_notified_of_its_rank(small):
    """A member in reserve follows the group as well, and is notified when it gets a rank."""
    client = small.connect()
    token = client.ask(GroupJoin(*GROUP, 1, "me", 1, "a")).token
    client.ask(GroupJoin(*GROUP, 2, "me", 1, "b"))
    stream = client.send_request(GroupFollow(*GROUP, "b"))
    client.ask(GroupLeave(*GROUP, 1, "me", token))
    assert [state.rank for state in client.items(stream, GroupState)] == [RESERVE, 0]


async def test_the_stream_of_a_removed_member_ends_with_the_reason(small):
    """The stream ends with the reason, for ranked and reserve members; a non-member gets no
    stream."""
    client = small.connect()
    client.ask(GroupJoin(*GROUP, 1, "me", 1, "a"))
    client.ask(GroupJoin(*GROUP, 2, "me", 1, "b"))
    streams = {ticket: client.send_request(GroupFollow(*GROUP, ticket)) for ticket in "ab"}
    for ticket in "ba":
        client.ask(GroupRemove(*GROUP, ticket, "it hangs"))
        error = client.failures[streams[ticket]]
        assert (type(error), error.details["reason"]) == (NotHeld, "it hangs")
    with pytest.raises(NotHeld, match="ticket 'c' does not belong to a participant"):
        client.ask(GroupFollow(*GROUP, "c"))


@pytest.mark.parametrize(
    ("request_", "field"),
    [
        (GroupJoin(*GROUP, 0, "me"), "session"),
        (GroupJoin(*GROUP, 1, ""), "owner"),
        (GroupJoin(*GROUP, 1, "me", -1), "size"),
        (GroupJoin(*GROUP, 1, "me", 100_001), "size"),
        (GroupLeave(*GROUP, 1, "me", 0), "token"),
        (GroupArrive(*GROUP, 1, "me", 0, 1), "generation"),
        (GroupArrive(*GROUP, 1, "me", 7, 0), "number"),
    ],
)
async def test_an_invalid_request_is_rejected_before_the_log(
    small, request_: msgspec.Struct, field: str
):
    """An invalid request is rejected, naming its field."""
    client = small.connect()
    revision = small.node.revision
    with pytest.raises(InvalidRequest, match=field):
        client.ask(request_)
    assert small.node.revision == revision
