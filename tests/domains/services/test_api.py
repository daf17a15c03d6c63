"""Services as clients use them: operations, watches, routes."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

from coordinator.domains.services import model
from coordinator.state.keyspace import catchup
from coordinator_sdk.errors import Compacted, FutureRevision, InvalidRequest, NoLeader, Unavailable
from coordinator_sdk.protocol.elections import ElectionObserve
from coordinator_sdk.protocol.kv import Progress
from coordinator_sdk.protocol.services import (
    ServiceChange,
    ServiceDeregister,
    ServiceDiscover,
    ServiceList,
    ServiceRegister,
    ServiceSetStatus,
    ServiceSnapshot,
    ServiceWatch,
)
from tests.domains.small_node import TestedConnection, turns

NS = "default"


def register(connection: TestedConnection, instance: str = "", **fields: Any) -> str:
    body = ServiceRegister(NS, "orders", 1, instance, **fields)
    made: str = connection.ask(body).instance
    return made


def items(connection: TestedConnection, id: int) -> list[Any]:
    return connection.items(id, ServiceSnapshot | ServiceChange)


def changes_of(connection: TestedConnection, id: int) -> list[tuple[list[str], list[str]]]:
    """The changes after the snapshot: who came or changed, and who went."""
    return [
        ([i.instance for i in item.changed], [i.instance for i in item.removed])
        for item in items(connection, id)
        if isinstance(item, ServiceChange)
    ]


async def test_a_generated_instance_id_is_stable_across_retries(small):
    """Without an id the server makes one, from the client and the request."""
    connection = small.connect()
    id = connection.send_request(ServiceRegister(NS, "orders", 1))
    name = connection.answers[id][1].instance
    assert len(name) == 16
    again = TestedConnection(small.node, small.dispatcher.table, connection.caller.client)
    again.send_request(ServiceRegister(NS, "orders", 1), id)
    assert again.answers[id][1].instance == name
    assert register(connection) != name


@pytest.mark.parametrize("address", ["8080", ":8080", "a b"])
async def test_an_invalid_address_is_rejected(small, address):
    """An address that can't be a host is rejected, regardless of who registers it."""
    with pytest.raises(InvalidRequest, match="^address: ") as refused:
        register(small.connect(), "a", address=address)
    assert refused.value.details["field"] == "address"


@pytest.mark.parametrize(
    "address",
    ["", "::1", "[::1]", "db.internal.", "http://10.0.0.5:80/v2", "10.0.0.5:80", "unix:/a"],
)
async def test_an_address_is_returned_unchanged(small, address):
    """An address that holds more than a host, as agreed with its callers, is not rewritten."""
    connection = small.connect()
    register(connection, "a", address=address)
    found = connection.ask(ServiceDiscover(NS, "orders"))
    assert [one.address for one in found.instances] == [address]


async def test_one_instance_can_be_watched_alone(small):
    """A watch of one instance reports nothing about the others."""
    connection, watcher = small.connect(), small.connect()
    for name in ("a", "a-1", "b"):
        register(connection, name)
    id = watcher.send_request(ServiceWatch(NS, "orders", instance="a"))
    assert [one.instance for one in items(watcher, id)[0].instances] == ["a"]
    for name in ("a-1", "a", "b"):
        connection.ask(ServiceDeregister(NS, "orders", name))
    assert changes_of(watcher, id) == [([], ["a"])]


async def test_a_watch_sends_a_snapshot_and_then_changes(small):
    """The first item is a snapshot, then each revision that changes something is an item."""
    connection, watcher = small.connect(), small.connect()
    register(connection, "a")
    id = watcher.send_request(ServiceWatch(NS, "orders"))
    (snapshot,) = items(watcher, id)
    assert [i.instance for i in snapshot.instances] == ["a"]
    register(connection, "b")
    connection.ask(ServiceSetStatus(NS, "orders", "a", "draining"))
    connection.ask(ServiceRegister(NS, "other", 1, "x"))
    connection.ask(ServiceDeregister(NS, "orders", "a"))
    assert changes_of(watcher, id) == [(["b"], []), (["a"], []), ([], ["a"])]
    assert items(watcher, id)[-1].removed[0].status == "draining"


async def test_the_end_of_a_session_is_one_change(small):
    """All instances of a session that ends are removed in one item."""
    connection, watcher = small.connect(), small.connect()
    for name in "abc":
        register(connection, name)
    id = watcher.send_request(ServiceWatch(NS))
    small.node.end_session(1)
    assert changes_of(watcher, id) == [([], ["a", "b", "c"])]
    assert items(watcher, id)[-1].revision == small.node.revision


async def test_a_watch_of_all_services_sees_them_all(small):
    """Without a service the whole namespace is watched, and no other namespace."""
    connection, watcher = small.connect(), small.connect()
    id = watcher.send_request(ServiceWatch(NS))
    connection.ask(ServiceRegister(NS, "other", 1, "x"))
    connection.ask(ServiceRegister("elsewhere", "orders", 1, "y"))
    register(connection, "a")
    assert changes_of(watcher, id) == [(["x"], []), (["a"], [])]


async def test_a_watch_resumes_after_a_revision(small):
    """A watch that names the last revision it has seen gets the changes after it."""
    connection, watcher = small.connect(), small.connect()
    register(connection, "a")
    then = small.node.revision
    register(connection, "b")
    connection.ask(ServiceDeregister(NS, "orders", "a"))
    id = watcher.send_request(ServiceWatch(NS, "orders", then))
    await turns()
    assert changes_of(watcher, id) == [(["b"], []), ([], ["a"])]
    assert len(items(watcher, id)) == 2


async def test_a_watch_sends_no_more_than_it_has_credit_for(small):
    """Credit counts items, the snapshot included."""
    connection, watcher = small.connect(), small.connect()
    id = watcher.send_request(ServiceWatch(NS, "orders", credit=1))
    for name in "abc":
        register(connection, name)
    assert changes_of(watcher, id) == []
    watcher.give_credit(id, 2)
    assert changes_of(watcher, id) == [(["a"], []), (["b"], [])]
    watcher.give_credit(id, 5)
    register(connection, "d")
    assert changes_of(watcher, id)[2:] == [(["c"], []), (["d"], [])]
    unlimited = watcher.send_request(ServiceWatch(NS))
    watcher.give_credit(unlimited, 5)
    watcher.cancel_stream(id)
    watcher.cancel_stream(unlimited)
    assert len(small.node.hub) == 0


async def test_a_watch_reports_its_progress(small):
    """An item without changes reports up to which revision a watch is complete: the current one
    while there is credit, else that of the last item. It costs no credit; other streams have
    none."""
    connection, watcher = small.connect(), small.connect()
    id = watcher.send_request(ServiceWatch(NS, "orders", credit=2))
    connection.ask(ServiceRegister(NS, "other", 1, "x"))
    watcher.ask(Progress(id, max_staleness_ms=1))
    assert items(watcher, id)[-1] == ServiceChange(small.node.revision)
    register(connection, "a")
    shown = small.node.revision
    register(connection, "b")
    with pytest.raises(Unavailable, match="not caught up"):
        watcher.ask(Progress(id, max_staleness_ms=1))
    assert changes_of(watcher, id) == [([], []), (["a"], []), ([], [])]
    assert items(watcher, id)[-1] == ServiceChange(shown)
    observing = watcher.send_request(ElectionObserve(NS, "e"))
    with pytest.raises(InvalidRequest, match="no such watch"):
        watcher.ask(Progress(observing))


async def test_a_possibly_stale_member_reports_no_progress(small):
    """A progress request with a staleness bound is rejected by a member that can't guarantee it."""
    watcher = small.connect()
    id = watcher.send_request(ServiceWatch(NS))
    small.node.refusal = NoLeader("no leader")
    with pytest.raises(NoLeader):
        watcher.ask(Progress(id, max_staleness_ms=1))
    watcher.ask(Progress(id))
    assert len(items(watcher, id)) == 2


async def test_a_watch_gets_an_error_after_compaction(small):
    """A watch whose next change is compacted ends with an error that says so."""
    connection, watcher = small.connect(), small.connect()
    id = watcher.send_request(ServiceWatch(NS, "orders", credit=1))
    for name in "abc":
        register(connection, name)
    small.node.compact()
    watcher.give_credit(id, 5)
    assert isinstance(watcher.failures[id], Compacted)
    with pytest.raises(FutureRevision):
        watcher.ask(ServiceWatch(NS, "orders", 10_000))


async def test_a_watch_ends_with_its_connection(small):
    """The hub forgets the watches of a connection that is gone."""
    watcher = small.connect()
    watcher.send_request(ServiceWatch(NS))
    watcher.end()
    assert len(small.node.hub) == 0


async def test_services_are_readable_at_a_past_revision(small):
    """Discovery and the list of services can be read as of a past revision."""
    connection = small.connect()
    register(connection, "a")
    then = small.node.revision
    connection.ask(ServiceDeregister(NS, "orders", "a"))
    discover = connection.send_request(ServiceDiscover(NS, "orders", revision=then))
    listed = connection.send_request(ServiceList(NS, revision=then))
    await turns()
    assert [i.instance for i in connection.answers[discover][1].instances] == ["a"]
    assert [s.service for s in connection.answers[listed][1].services] == ["orders"]
    assert connection.ask(ServiceDiscover(NS, "orders")).instances == []


def changed(**fields: Any) -> ServiceRegister:
    body = ServiceRegister(NS, "orders", 1)
    for name, value in fields.items():
        setattr(body, name, value)
    return body


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (changed(session=0), "session"),
        (changed(port=65_536), "port"),
        (changed(port=-1), "port"),
        (changed(weight=65_536), "weight"),
        (changed(address="x" * 300), "address"),
        (changed(address="a\x00"), "address"),
        (changed(zone="\n"), "zone"),
        (changed(version="x" * 300), "version"),
        (changed(tags=["t"] * 65), "tags"),
        (changed(tags=["a", ""]), "tags[1]"),
        (changed(tags=["!a"]), "tags[0]"),
        (changed(metadata={str(n): "" for n in range(65)}), "metadata"),
        (changed(metadata={"k": "x" * 1025}), "metadata.k"),
        (changed(status="fine"), "status"),
        (changed(service=""), "service"),
        (ServiceSetStatus(NS, "orders", "a", "fine"), "status"),
        (ServiceDiscover(NS, "orders", version=">=x"), "version"),
        (ServiceDiscover(NS, "orders", statuses=["passing", "fine"]), "statuses[1]"),
        (ServiceDiscover(NS, ""), "service"),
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


async def test_every_operation_has_its_route(small):
    """Over HTTP an instance is registered, found by filters, given a status and removed."""
    async with small.http() as http:
        path = "/v1/services/shop/orders/instances"
        body = {
            "session": f"{1:016x}",
            "instance": "a",
            "address": "10.0.0.5",
            "port": 80,
            "tags": ["blue"],
            "metadata": {"k": "v"},
            "version": "2.1",
        }
        made = (await http.post(path, json=body)).json()
        assert (made["instance"], made["created"]) == ("a", True)
        query = {"tags": ["blue", "!green"], "metadata": "k=v", "version": ">=2,<3"}
        found = (await http.get(path, params=query)).json()["instances"]
        assert [(one["instance"], one["session"]) for one in found] == [("a", f"{1:016x}")]
        none = await http.get(path, params={"version": "<2"})
        assert none.json()["instances"] == []
        status = await http.put(f"{path}/a/status", json={"status": "maintenance"})
        assert status.json()["changed"]
        listed = (await http.get("/v1/services", params={"prefix": "shop/"})).json()
        assert listed["services"][0]["statuses"] == {"maintenance": 1}
        assert (await http.delete(f"{path}/a")).json()["changed"]
        ended = await http.put(f"{path}/a/status", json={"status": "passing"})
        assert ended.json()["changed"], "maintenance outlasts the instance, until it is ended"
        gone = await http.put(f"{path}/a/status", json={"status": "passing"})
        assert (gone.status_code, gone.json()["error"]["code"]) == (404, "not_found")
        wrong = await http.post(path, json={**body, "port": 70_000})
        assert wrong.status_code == 400
        assert wrong.json()["error"]["details"]["field"] == "port"


async def test_a_change_is_decoded_once_for_all_watchers(small, monkeypatch):
    """The work for a change of a service is not repeated for each client that watches it."""
    watchers = [small.connect() for _ in range(30)]
    ids = [watcher.send_request(ServiceWatch(NS, "orders")) for watcher in watchers]
    view = Mock(wraps=model.instance_view)
    monkeypatch.setattr(model, "instance_view", view)
    register(small.connect(), "a")
    assert view.call_count == 1
    for watcher, id in zip(watchers, ids, strict=True):
        assert changes_of(watcher, id) == [(["a"], [])]


async def test_watches_that_resume_together_share_a_pass_over_the_history(small, monkeypatch):
    """After a failover, the missed revisions are not searched again for each stream."""
    connection, watcher = small.connect(), small.connect()
    register(connection, "a")
    then, missed = small.node.revision, [f"i{number}" for number in range(10)]
    for name in missed:
        register(connection, name)
    match = Mock(wraps=catchup._match_revision)
    monkeypatch.setattr(catchup, "_match_revision", match)
    ids = [watcher.send_request(ServiceWatch(NS, "orders", then)) for _ in range(30)]
    await turns()
    assert match.call_count == len(missed)
    for id in ids:
        assert changes_of(watcher, id) == [([name], []) for name in missed]
