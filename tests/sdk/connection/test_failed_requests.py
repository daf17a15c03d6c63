"""The error of a failed change is true of every attempt at it."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client, OutcomeUnknown, RetryPolicy
from coordinator_sdk._connection.calls import CHANGE, NO_RETRY, PendingCall, decode_nothing
from coordinator_sdk._connection.client_stream import ClientStream
from coordinator_sdk.errors import (
    AlreadyExists,
    ConnectFailed,
    ConnectionLost,
    CoordinatorError,
    GuardFailed,
    InvalidRequest,
    NoLeader,
    NoSpace,
    NotApplied,
    NotFound,
    PermissionDenied,
    RequestReused,
    Unauthenticated,
    Unavailable,
    UpgradeNeeded,
)
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.auth import OLD_REVISION
from coordinator_sdk.protocol.cluster import Hello, LeaderMove
from coordinator_sdk.protocol.frames import Failure, Header
from tests.sdk.connection.wire import Answer, Wire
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


def refuse(wire: Wire, error: CoordinatorError) -> int:
    """Refuse the next request as a member that sends its clock does; return the request's id."""
    wire.now += 60
    wire.session.tick(wire.now)
    taken = wire.session.take(wire.now)
    assert taken is not None
    [(id, _)] = taken[1]
    failure = Failure(id, error.code, error.message, error.details)
    wire.session.receive(Header(0, 0, 0, 0, clock_ms=1), [failure], wire.now)
    return id


@pytest.mark.parametrize(
    "refusal",
    [
        NoSpace("full"),
        PermissionDenied("no"),
        Unauthenticated(""),
        InvalidRequest("the transaction scans too many keys"),
        AlreadyExists("the member exists"),
        NotFound("there is no such member"),
        UpgradeNeeded("a member is too old"),
        NotApplied("too many changes are in flight"),
    ],
)
def test_a_retry_on_the_same_connection_stays_in_doubt(
    wire: Wire, refusal: CoordinatorError
) -> None:
    """A member recognizes only retries from earlier connections, so its refusal proves nothing."""
    answer = wire.put()
    refuse(wire, OutcomeUnknown("too late", ask_again=True))
    refuse(wire, refusal)
    assert isinstance(answer.error, OutcomeUnknown)


def test_the_refusal_of_a_recognized_retry_is_certain(wire: Wire) -> None:
    """The member would have answered `OutcomeUnknown` if an attempt could have been applied."""
    answer = wire.put()
    wire.session.take(wire.now)
    wire.disconnect()
    wire.connect()
    refuse(wire, PermissionDenied("no"))
    assert isinstance(answer.error, PermissionDenied)


@pytest.mark.parametrize("is_in_doubt", [False, True])
def test_a_new_login_renews_the_id_only_of_a_change_that_was_not_applied(
    wire: Wire, is_in_doubt: bool
) -> None:
    """Under a new id, a change that may have been applied could be applied twice."""
    wire.session.reauth.is_wanted = lambda error: isinstance(error, Unauthenticated)
    answer = wire.put()
    if is_in_doubt:
        refuse(wire, OutcomeUnknown("too late", ask_again=True))
    first_id = refuse(wire, Unauthenticated("expired"))
    wire.session.proved(None)
    assert (refuse(wire, Unauthenticated("expired")) == first_id) == is_in_doubt
    assert type(answer.error) is (OutcomeUnknown if is_in_doubt else Unauthenticated)


def test_a_change_whose_refusal_was_lost_is_applied_after_a_new_login(wire: Wire) -> None:
    """Its retry gets the stored refusal of the old login, which only a new id gets past."""
    wire.session.reauth.advised = lambda error: type(error)(f"{error.message}; advice")
    wire.session.reauth.is_wanted = lambda error: isinstance(error, Unauthenticated)
    answer = wire.put()
    wire.session.take(wire.now)
    wire.disconnect()
    wire.connect()
    first_id = refuse(wire, Unauthenticated(OLD_REVISION))
    wire.session.proved(None)
    assert refuse(wire, Unavailable("busy")) != first_id
    wire.session.tick(wire.now + 60)
    wire.settle()
    assert (answer.answers, answer.error) == (1, None)


def test_a_change_stays_in_doubt_if_all_endpoints_refuse(wire: Wire) -> None:
    """If every endpoint refuses the client, a change in doubt stays in doubt."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    unsent = wire.put(b"later")
    wire.session.fail_all(Unauthenticated("the password has changed"))
    assert isinstance(lost.error, OutcomeUnknown)
    assert isinstance(unsent.error, NotApplied)


@pytest.mark.production
async def test_a_forgotten_client_gets_a_new_id(server: FakeServer, fast: RetryPolicy) -> None:
    """A client that the cluster forgot while it was connected gets a new id by itself: its new
    writes are applied, once and in order."""
    async with Client(server.url, retry=fast) as client, asyncio.timeout(10):
        await client.kv.put("a", "0")
        former = client._connection.protocol_state.client
        server.cluster.clients.clear()
        results = await asyncio.gather(*(client.kv.put("a", str(n)) for n in range(1, 30)))
        revisions = [result.revision for result in results]
        assert revisions == sorted(revisions)
        assert client._connection.protocol_state.client not in (0, former)
        assert set(server.cluster.applied.values()) == {1}
        greetings = [one for member in server.members for one in member.seen if type(one) is Hello]
        assert [greeting.client for greeting in greetings] == [0, 0]


@pytest.mark.production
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


def test_a_reused_id_does_not_rule_out_the_first_attempt(wire: Wire) -> None:
    """If two members complete a request differently, the stored command is its first attempt."""
    answer = wire.put()
    wire.send()
    wire.disconnect()
    wire.connect()
    refuse(wire, RequestReused("the id was used for another command"))
    assert isinstance(answer.error, OutcomeUnknown)


def test_a_change_that_opens_a_stream_stays_in_doubt(wire: Wire) -> None:
    """After a `NotApplied` error, a lock would not cancel the ticket of its first attempt."""

    class Acquisition(ClientStream[None]):
        def request(self) -> kv.Put:
            return kv.Put(b"ticket", b"")

    stream = Acquisition()
    stream.mode = CHANGE
    wire.session.open(stream)
    refuse(wire, OutcomeUnknown("too late", ask_again=True))
    refuse(wire, NoSpace("full"))
    assert isinstance(stream.error, OutcomeUnknown)


def test_a_change_in_doubt_gets_no_retryable_error(wire: Wire) -> None:
    """Callers repeat a change after a retryable error, which could apply it twice."""
    lost = wire.put()
    wire.send()
    wire.disconnect()
    unsent = wire.put(b"later")
    wire.session.fail_all(ConnectFailed("the client failed while connecting"))
    assert isinstance(lost.error, OutcomeUnknown)
    assert isinstance(unsent.error, ConnectFailed)


def test_a_lost_leader_does_not_rule_out_a_call_that_is_sent_once(wire: Wire) -> None:
    """A topic request or a leader move that times out may have had its effect."""
    answer = Answer()
    wire.session.submit(PendingCall(LeaderMove(), decode_nothing, NO_RETRY, answer, limit=1))
    wire.session.take(wire.now)
    wire.session.no_leader = lambda now: NoLeader("there is no leader")
    wire.session.tick(wire.now + 1)
    assert isinstance(answer.error, ConnectionLost)


def test_an_unknown_outcome_never_leads_to_a_new_id(wire: Wire) -> None:
    """The member may have resent the change itself, so even a first attempt can be in doubt."""
    wire.session.reauth.is_wanted = lambda error: isinstance(error, Unauthenticated)
    answer = wire.put()
    refuse(wire, OutcomeUnknown("the retry was rejected", refused=Unauthenticated.code))
    wire.session.proved(None)
    assert wire.session.take(wire.now) is None
    assert isinstance(answer.error, OutcomeUnknown)
