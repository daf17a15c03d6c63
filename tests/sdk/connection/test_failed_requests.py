"""What callers are told when a change fails is true of every try of it."""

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
from tests.sdk.connection.test_conversation import Wire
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
    """A change whose answer was lost may have been applied, though its retry is refused before
    anybody looked for its outcome; one that was never in doubt was not."""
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


def test_what_the_log_refused_is_certain(wire: Wire) -> None:
    """A retry that is refused by the state, which knows every try, is told as it is."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    wire.cluster.refuse = lambda body: GuardFailed("") if isinstance(body, kv.Put) else None
    wire.connect()
    wire.settle()
    assert isinstance(lost.error, GuardFailed)


def test_endpoints_that_refuse_the_client_say_nothing_of_a_change(wire: Wire) -> None:
    """If no endpoint will have the client any more, a change in doubt stays in doubt."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    unsent = wire.put(b"later")
    wire.session.fail_all(Unauthenticated("the password has changed"))
    assert isinstance(lost.error, OutcomeUnknown)
    assert isinstance(unsent.error, NotApplied)


async def test_a_forgotten_client_is_greeted_anew(server: FakeServer, fast: RetryPolicy) -> None:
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


async def test_a_forgotten_client_gives_its_lock_back(
    server: FakeServer, fast: RetryPolicy
) -> None:
    """Once `release` has returned, a client that the cluster had forgotten holds no lock."""
    async with Client(server.url, retry=fast) as client, asyncio.timeout(10):
        lock = await client.locks.lock("job").acquire()
        server.cluster.clients.clear()
        await lock.release()
        assert server.cluster.queue("locks", "job").places == []


def test_what_was_in_doubt_when_the_client_was_forgotten_stays_so(wire: Wire) -> None:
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
