"""The history of grants: holders, durations, and how each grant ended."""

from __future__ import annotations

import urllib.request
from collections.abc import Iterator
from threading import Thread

import pytest

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.audit import PastGrant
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


def past_grants(client: Client, domain: str, name: str) -> list[PastGrant]:
    """Return the grants of a name, newest first."""
    return client.cluster.grants(domain, name).grants


def test_each_grant_records_how_long_it_was_held(server: EmbeddedCoordinator, near: Client) -> None:
    """A lock that changed hands in one revision has two consecutive grants."""
    with near.locks.lock("passed", owner="first") as lock:
        token = lock.token
        server.clock.advance(240)
    with near.locks.lock("passed", owner="second"):
        now, before = past_grants(near, "locks", "passed")
    assert (now.owner, now.ending, now.until_ms, now.account) == ("second", "held", 0, "")
    assert (before.owner, before.ending, before.account) == ("first", "released", "given back")
    assert before.token == token
    assert 239 <= (before.until_ms - before.since_ms) // 1000 < 300
    assert before.host
    assert before.pid


def test_a_forced_release_records_who_and_why(near: Client) -> None:
    """A forced release names who did it and the reason, for locks and for permits."""
    near.locks.lock("forced", owner="sleeper").acquire()
    near.locks.force_release("forced", reason="it hangs")
    (grant,) = past_grants(near, "locks", "forced")
    assert (grant.ending, grant.reason) == ("forced", "it hangs")
    assert grant.by.startswith("127.0.0.1")
    assert grant.account == f"taken away by {grant.by}: it hangs"
    with near.locks.semaphore("permits", limit=2, owner="one", permits=2):
        (held,) = past_grants(near, "semaphores", "permits")
        assert (held.owner, held.ending) == ("one", "held")


def test_a_timed_out_hand_over_records_its_reason(
    server: EmbeddedCoordinator, near: Client
) -> None:
    """A hand-over that timed out reports why the holder was asked to leave."""
    with Client(server.url) as other:
        lock = near.locks.lock("replaced", owner="first").acquire()
        ticket = other.locks.lock("replaced", owner="second")
        waiting = Thread(target=ticket.acquire)
        waiting.start()
        while not near.locks.get("replaced").waiting:
            pass
        near.locks.hand_over("replaced", reason="lunch", within=5)
        server.clock.advance(5)
        waiting.join()
        now, before = past_grants(near, "locks", "replaced")
        assert (now.owner, before.owner, before.ending) == ("second", "first", "replaced")
        assert "lunch" in before.account
        assert lock.lost.wait(10)
        ticket.release()


def test_closed_expired_and_ended_sessions_are_distinguished(
    server: EmbeddedCoordinator, near: Client
) -> None:
    """The history distinguishes a session that was closed, one that expired, and one that was
    ended."""
    with Client(server.url) as other:
        other.elections.lead("led", owner="a").campaign()
    (closed,) = past_grants(near, "elections", "led")
    assert (closed.ending, closed.by) == ("closed", "")
    with Client(server.url) as silent:
        lock = silent.locks.lock("led", owner="b").acquire()
        server.session(lock).expire()
        assert lock.lost.wait(10)
    (expired,) = past_grants(near, "locks", "led")
    assert (expired.ending, expired.account) == ("expired", "its program was not heard of any more")
    with Client(server.url) as ended:
        lock = ended.locks.lock("ended", owner="c").acquire()
        holder = near.locks.get("ended").holder
        assert holder is not None
        url = f"{server.url}/v1/sessions/{holder.session:016x}"
        urllib.request.urlopen(urllib.request.Request(url, method="DELETE")).close()
        assert lock.lost.wait(10)
    (by_others,) = past_grants(near, "locks", "ended")
    assert by_others.ending == "closed"
    assert by_others.account.startswith("its session was ended by 127.0.0.1")


def test_each_holder_of_a_shared_lock_has_its_own_grant(
    server: EmbeddedCoordinator, near: Client
) -> None:
    """Each holder of a shared lock is listed once, and the lock itself is not listed as one."""
    with Client(server.url) as other, near.locks.lock("shared", shared=True, owner="a"):
        with other.locks.lock("shared", shared=True, owner="b"):
            assert [grant.owner for grant in past_grants(near, "locks", "shared")] == ["b", "a"]
        b, a = past_grants(near, "locks", "shared")
        assert (a.ending, b.ending) == ("held", "released")


def test_the_grant_history_is_paginated(near: Client) -> None:
    """`limit` and `before` page through all grants."""
    for number in range(5):
        with near.locks.lock("often", owner=f"o{number}"):
            pass
    seen: list[str] = []
    before = 0
    while True:
        page = near.cluster.grants("locks", "often", limit=2, before=before)
        seen += [grant.owner for grant in page.grants]
        if not page.more:
            break
        before = page.grants[-1].token
    assert seen == ["o4", "o3", "o2", "o1", "o0"]


def test_an_invalid_domain_or_limit_is_rejected(near: Client) -> None:
    """The error names the field and its allowed values."""
    with pytest.raises(InvalidRequest, match="domain: must be one of locks, semaphores"):
        near.cluster.grants("topics", "x")
    with pytest.raises(InvalidRequest, match="limit"):
        near.cluster.grants("locks", "x", limit=-1)
