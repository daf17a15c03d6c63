"""Searching the names of everything in a cluster by substring."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.search import FoundName, SearchResult
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture
def near(server: EmbeddedCoordinator) -> Iterator[Client]:
    with Client(server.url) as client:
        yield client


def search(client: Client, text: str, limit: int = 20) -> SearchResult:
    """Ask the member for names."""
    return client.cluster.search(text, limit=limit)


def found(client: Client, text: str) -> list[tuple[str, str]]:
    """Return the kinds and names that match a text, best first."""
    return [(one.kind, one.name) for one in search(client, text).names]


@pytest.mark.medium
def test_every_kind_of_name_is_found(near: Client) -> None:
    """Every kind of thing is found by a part of its name, in any letter case."""
    near.kv.put("app/Findme", "x")
    near.config.put("findme", {"a": 1})
    near.topics.publish("findme.created", b"x")
    near.schedules.every("1h", "findme-report")(print)
    near.schedules.ready()
    near.groups.latch("findme", 2).arrive("a")
    near.consumers.set("findme-group", "orders.>")
    near.jobs.once("findme-7", lambda: 1)
    with (
        near.services.register("findme", instance="i-1"),
        near.services.register("shop", instance="findme-2"),
        near.locks.lock("findme", owner="ada"),
        near.locks.semaphore("findme", limit=2),
        near.elections.lead("findme"),
        near.groups.join("findme"),
        near.limits.rate("findme", 5, per=60),
    ):
        kinds = {one.kind for one in search(near, "FINDME", limit=100).names}
        assert kinds >= {
            *("keys", "config", "topics", "consumers", "schedules", "latches", "jobs"),
            *("services", "locks", "semaphores", "elections", "groups", "limits"),
        }
        assert FoundName("services", "shop", "findme-2") in search(near, "findme", 100).names
        assert ("locks", "findme") in found(near, "ada")


def test_the_best_match_comes_first(near: Client) -> None:
    """Exact matches rank first, then prefixes, then words within a name, then the rest."""
    for topic in ("xbill", "my.bill", "billing", "bill"):
        near.topics.publish(topic, b"x")
    assert found(near, "bill") == [
        ("topics", name) for name in ("bill", "billing", "my.bill", "xbill")
    ]


def test_a_released_lock_is_found(near: Client) -> None:
    """A lock that is free now is still found, as it has a history."""
    with near.locks.lock("bygone"):
        pass
    (one,) = search(near, "bygone").names
    assert (one.kind, one.about) == ("locks", "not held now")


def test_sessions_and_members_are_found(server: EmbeddedCoordinator, near: Client) -> None:
    """A session is found by its process or its id, a member by its name."""
    session = near.sessions.open()
    ids = {one.part for one in search(near, f"{session.id:016x}"[:12]).names}
    assert f"{session.id:016x}" in ids
    name = near.cluster.members()[0].name
    assert ("members", name) in found(near, name)


def test_one_service_with_very_many_instances_hides_no_other(near: Client) -> None:
    """Some instances of each service are returned, and the one whose id is the text."""
    with near.services.register("many", instance="many-1"), near.services.register("many-2"):
        assert found(near, "many")[0] == ("services", "many")
        assert ("services", "many-2") in found(near, "many")
        assert found(near, "many-1") == [("services", "many")]


def test_an_empty_search_is_rejected(near: Client) -> None:
    """The error names the field and the rule."""
    for text in ("", " ", "x" * 201):
        with pytest.raises(InvalidRequest, match="text: must be from 1 to 200"):
            search(near, text)
    with pytest.raises(InvalidRequest, match="limit: must be from 1 to"):
        search(near, "x", limit=0)
