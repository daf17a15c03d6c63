"""The error of a failed change is true of every attempt at it."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client, OutcomeUnknown, RetryPolicy
from coordinator_sdk.errors import (
    CoordinatorError,
    GuardFailed,
    NoSpace,
    NotApplied,
    PermissionDenied,
    Unauthenticated,
)
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.cluster import Hello
from tests.sdk.connection.wire import Wire
from tests.sdk.server import FakeServer


@pytest.fixture
def wire() -> Wire:
    """A connected client."""
    wire = Wire()
    wire.connect()
    return wire


@pytest.mark.parametrize("refusal", [NoSpace("full"), PermissionDenied("no"), Unauthenticated("")])
def test_a_refused_retry_says_nothing_of_the_first_try(
    wire: Wire, refusal: CoordinatorError
) -> None:
    """A change whose answer was lost may have been applied, even if its retry is refused before its
    outcome is looked up; one that was never in doubt was not applied."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    wire.cluster.refuse = lambda body: refusal if isinstance(body, kv.Put) else None
    wire.connect()
    certain = wire.put(b"other")
    wire.settle()
    assert isinstance(lost.error, OutcomeUnknown)
    assert lost.error.details["refusal"] == refusal.code
    assert certain.error is not None
    assert type(certain.error) is type(refusal)


def test_a_refusal_by_the_state_machine_is_certain(wire: Wire) -> None:
    """A retry refused by the state machine, which knows every attempt, is reported as it is."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    wire.cluster.refuse = lambda body: GuardFailed("") if isinstance(body, kv.Put) else None
    wire.connect()
    wire.settle()
    assert isinstance(lost.error, GuardFailed)


def test_a_change_stays_in_doubt_if_all_endpoints_refuse(wire: Wire) -> None:
    """If every endpoint refuses the client, a change in doubt stays in doubt."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    unsent = wire.put(b"later")
    wire.session.fail_all(Unauthenticated("the password has changed"))
    assert isinstance(lost.error, OutcomeUnknown)
    assert isinstance(unsent.error, NotApplied)


async def test_a_forgotten_client_gets_a_new_id(server: FakeServer, fast: RetryPolicy) -> None:
    """A client that the cluster forgot while it was connected gets a new id by itself: its new
    writes are applied, once and in order."""
    async with Client(server.url, retry=fast) as client, asyncio.timeout(10):
        await client.kv.put("a", "0")
        former = client._link.conversation.client
        server.cluster.clients.clear()
        results = await asyncio.gather(*(client.kv.put("a", str(n)) for n in range(1, 30)))
        revisions = [result.revision for result in results]
        assert revisions == sorted(revisions)
        assert client._link.conversation.client not in (0, former)
        assert set(server.cluster.applied.values()) == {1}
        greetings = [one for member in server.members for one in member.seen if type(one) is Hello]
        assert [greeting.client for greeting in greetings] == [0, 0]


async def test_a_forgotten_client_releases_its_lock(server: FakeServer, fast: RetryPolicy) -> None:
    """Once `release` has returned, a client that the cluster had forgotten holds no lock."""
    async with Client(server.url, retry=fast) as client, asyncio.timeout(10):
        lock = await client.locks.lock("job").acquire()
        server.cluster.clients.clear()
        await lock.release()
        assert server.cluster.queue("locks", "job").places == []


def test_a_change_stays_in_doubt_when_the_client_is_forgotten(wire: Wire) -> None:
    """A change that was sent before the client was forgotten may have been applied."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    wire.connect()
    wire.cluster.clients.clear()
    wire.settle()
    wire.disconnect()
    wire.connect()
    wire.settle()
    assert isinstance(lost.error, OutcomeUnknown)
