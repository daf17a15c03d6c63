"""Responses to retried changes and to stale ones."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from coordinator.replica.effects import VALID_MS
from coordinator.wire.command import ClientsSeen
from coordinator_sdk.errors import NoSpace, OutcomeUnknown, Stopping, Unavailable
from coordinator_sdk.protocol.auth import Login, Reauthenticate
from coordinator_sdk.protocol.cluster import CLIENT_FEATURES
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import (
    LeaseGrant,
    LeaseGrantResult,
    LeaseKeepAlive,
    LeaseKeepAliveResult,
    Put,
    PutResult,
)
from tests.support.member import Running, few, running
from tests.support.raw_clients import Socket
from tests.support.users import KEYS, PASSWORD, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium

FIRST, LATER = 10, 50
"""An id on the first connection, and where the second one begins."""
WRITE = Put(b"k", b"v")


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    """Run a member that has room for one lease and small requests."""
    async with running(tmp_path, limits=few(leases=1, leases_reserve=0, request_bytes=500)) as made:
        yield made


async def ask(socket: Socket, id: int, body: Any, sent_ms: int = 0) -> Result | Failure:
    """Send a request under an id, and give its answer."""
    await socket.inner.send(MSGPACK.encode_requests(0, [(id, body)], sent_ms))
    return (await socket.answers([id]))[id]


def code(answer: Result | Failure) -> str:
    """Give the code of a failure; empty for a result."""
    return answer.code if isinstance(answer, Failure) else ""


def fill_disk(member: Running, patch: pytest.MonkeyPatch) -> None:
    """Have the disk of the member full."""
    patch.setattr(type(member.node), "is_disk_full", True)


def end(member: Running, patch: pytest.MonkeyPatch) -> None:
    """Have the member about to stop."""
    patch.setattr(member.node, "refusal", Stopping("the member is shutting down"))


def nothing(member: Running, patch: pytest.MonkeyPatch) -> None:
    """Leave the member as it is: the request itself is refused."""


@pytest.mark.parametrize(
    ("body", "hinder"),
    [
        pytest.param(Put(b"k", b"v"), fill_disk, id="full disk"),
        pytest.param(Put(b"k", b"v"), end, id="stopping"),
        pytest.param(LeaseGrant(60_000, 8), nothing, id="limit"),
        pytest.param(Put(b"k", bytes(501)), nothing, id="size"),
        pytest.param(Put(b"", b"v"), nothing, id="check"),
    ],
)
async def test_a_rejected_retry_reports_an_unknown_outcome(
    member: Running,
    monkeypatch: pytest.MonkeyPatch,
    body: Any,
    hinder: Callable[[Running, pytest.MonkeyPatch], None],
) -> None:
    """A retry that is rejected before the log gets an unknown outcome, while a new request gets a
    definite error."""
    async with member.web_socket() as socket:
        await socket.call(LeaseGrant(60_000, 7), LeaseGrantResult)
    async with member.web_socket(greet=False) as socket:
        first = await socket.greet()
        socket.inner.transport.abort()
    async with member.web_socket(greet=False) as socket:
        socket.next_id = LATER
        assert (await socket.greet(client=first.client)).resumed
        hinder(member, monkeypatch)
        retry, new = await ask(socket, FIRST, body), await ask(socket, LATER + 1, body)
    assert code(retry) == OutcomeUnknown.code
    assert code(new) not in ("", OutcomeUnknown.code)


async def test_a_retry_gets_the_outcome_of_its_first_try(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A retry of an applied change gets its result, even if the disk is now full or a limit
    reached."""
    async with member.web_socket(greet=False) as socket:
        first = await socket.greet()
        put = await ask(socket, FIRST, Put(b"k", b"v"))
        lease = await ask(socket, FIRST + 1, LeaseGrant(60_000))
        socket.inner.transport.abort()
    async with member.web_socket(greet=False) as socket:
        socket.next_id = LATER
        await socket.greet(client=first.client)
        fill_disk(member, monkeypatch)
        assert await ask(socket, FIRST, Put(b"k", b"v")) == put
        assert await ask(socket, FIRST + 1, LeaseGrant(60_000)) == lease
        assert code(await ask(socket, LATER + 1, Put(b"k", b"v"))) == NoSpace.code


async def test_a_stale_change_is_refused(member: Running) -> None:
    """A change that sat in a connection too long is rejected: the client may have abandoned it."""
    async with member.web_socket() as socket:
        assert socket.header is not None
        clock_ms, before = socket.header.clock_ms, member.node.revision
        late = await ask(socket, FIRST, Put(b"k", b"late"), max(1, clock_ms - VALID_MS - 1))
        assert code(late) == Unavailable.code
        timely = await ask(socket, FIRST, Put(b"k", b"in time"), clock_ms)
        assert isinstance(timely, Result)
        assert MSGPACK.decode_value(timely.result, PutResult).revision == before + 1


async def test_a_lost_greeting_does_not_resume_a_forgotten_client(member: Running) -> None:
    """A resumed client would resend changes whose outcomes are gone."""
    async with member.web_socket(greet=False) as socket:
        first = await socket.greet()
        socket.inner.transport.abort()
    await member.node.execute(ClientsSeen([], [(first.client, member.node.machine.index)]))
    for _ in range(2):
        async with member.web_socket(greet=False) as socket:
            assert not (await socket.greet(client=first.client)).resumed
            socket.inner.transport.abort()


@contextmanager
def proposals_held(member: Running) -> Iterator[None]:
    """Keep all proposals out of the log until the block ends, on any engine."""
    replica = member.node.replica
    turn = type(replica).turn
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(replica), "turn", lambda self, hold: turn(self, hold=True))
        yield


async def write_and_vanish(member: Running) -> int:
    """Apply `WRITE` under the id `FIRST`, break the connection, and return the client's id."""
    async with member.web_socket(greet=False) as socket:
        first = await socket.greet()
        assert code(await ask(socket, FIRST, WRITE)) == ""
        socket.inner.transport.abort()
    return first.client


async def test_a_client_that_is_forgotten_during_its_greeting_applies_nothing_twice(
    member: Running,
) -> None:
    """The entry that forgets the client follows the greeting's read, and precedes its entry."""
    node, client = member.node, await write_and_vanish(member)
    revision, registered = node.revision, node.machine.requests.registered
    async with member.web_socket(greet=False) as socket:
        socket.next_id = LATER
        with proposals_held(member):
            node.propose(ClientsSeen([], [(client, node.machine.index)]), done=lambda _: None)
            assert (await socket.greet(client=client)).resumed
        for _ in range(2):
            assert code(await ask(socket, FIRST, WRITE)) == OutcomeUnknown.code
        socket.inner.transport.abort()
    assert (node.revision, node.machine.requests.registered) == (revision, registered)
    for _ in range(2):
        async with member.web_socket(greet=False) as socket:
            assert not (await socket.greet(client=client)).resumed
            socket.inner.transport.abort()


async def test_a_failed_read_resumes_no_client(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The member may not have applied the entry that forgets the client, so the log decides."""
    node, client = member.node, await write_and_vanish(member)
    async with member.web_socket(greet=False) as socket:
        with proposals_held(member), monkeypatch.context() as patch:
            reads = []
            patch.setattr(type(node), "read", lambda self, done: reads.append(done))
            node.propose(ClientsSeen([], [(client, node.machine.index)]), done=lambda _: None)
            greeting = asyncio.create_task(socket.greet(client=client))
            await until(lambda: reads)
            for done in reads:
                done(Unavailable("the leader did not confirm the read"))
        assert not (await greeting).resumed


@pytest.mark.parametrize("credential", ["password", "token", "API key"])
async def test_only_its_own_user_resumes_a_client_without_a_commit(
    tmp_path: Path, credential: str
) -> None:
    """Neither the login nor the greeting delays the renewal."""
    async with guarded(tmp_path) as cluster:
        member = cluster.member
        await cluster.add_user("ana", KEYS)
        key = await cluster.request("POST", "/v1/api-keys", {"user": "ana"})
        login = {
            "password": Login("ana", PASSWORD),
            "token": Reauthenticate(await cluster.token("ana")),
            "API key": Reauthenticate(key.json["secret"]),
        }[credential]
        async with member.web_socket(greet=False) as socket:
            await socket.call(login)
            first = await socket.greet()
            await socket.call(LeaseGrant(60_000, 7))
            socket.inner.transport.abort()
        async with member.web_socket(greet=False) as socket:
            await socket.call(Login("root", PASSWORD))
            assert not (await socket.greet(client=first.client)).resumed
        async with member.web_socket(greet=False) as socket:
            with proposals_held(member):
                await socket.call(login)
                assert (await socket.greet(client=first.client)).resumed
                renewal = await socket.call(LeaseKeepAlive([7]), LeaseKeepAliveResult)
        assert renewal.ttls_ms == [60_000]


async def test_a_retry_as_another_user_is_not_applied_again(tmp_path: Path) -> None:
    """The outcome of the first attempt belongs to the first user."""
    async with guarded(tmp_path) as cluster, cluster.member.web_socket(greet=False) as socket:
        await cluster.add_user("ana")
        await cluster.request("PUT", "/v1/users/ana/roles/root")
        await socket.call(Login("root", PASSWORD))
        await socket.greet(features=CLIENT_FEATURES)
        assert code(await ask(socket, FIRST, Put(b"k", b""))) == ""
        revision = cluster.member.node.revision
        await socket.call(Login("ana", PASSWORD))
        retry = await ask(socket, FIRST, Put(b"k", b""))
        assert isinstance(retry, Failure)
        assert (retry.code, [*retry.details]) == (OutcomeUnknown.code, ["client"])
        assert cluster.member.node.revision == revision


async def test_a_plain_client_can_write_after_it_switches_users(tmp_path: Path) -> None:
    """It has not promised to greet again."""
    async with guarded(tmp_path) as cluster, cluster.socket() as socket:
        await cluster.add_user("ana")
        await cluster.request("PUT", "/v1/users/ana/roles/root")
        await socket.call(Login("ana", PASSWORD))
        assert code(await ask(socket, FIRST, Put(b"k", b""))) == ""
