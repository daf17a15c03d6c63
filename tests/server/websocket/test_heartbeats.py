"""The member's side of an idle client: gathered renewals, joint progress requests and pings."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from typing import Any
from unittest.mock import Mock, call

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator.node.clients.renewals import BATCH_LEASES, GATHER_MS, GatheredRenewals
from coordinator.operations.keyspace import PERIODIC_RENEWAL_MS
from coordinator.server.websocket.connection import WebSocketConnection
from coordinator_sdk.errors import NoLeader
from coordinator_sdk.protocol.cluster import STANDBY, Ping
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Failure, Result, Stream
from coordinator_sdk.protocol.kv import (
    JOINT_PROGRESS_MAX,
    LeaseGrant,
    LeaseGrantResult,
    LeaseKeepAlive,
    Progress,
    Put,
    PutResult,
    Watch,
)
from coordinator_sdk.protocol.services import ServiceWatch
from tests.simulation.clock import VirtualLoop, end_loop
from tests.support.member import Running, running
from tests.support.raw_clients import Socket
from tests.support.waiting import until

in_module_loop = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member that also serves the domains."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        yield made


def served(member: Running, socket: Socket) -> WebSocketConnection:
    """Return the member's end of a socket."""
    origin = "{}:{}".format(*socket.inner.local_address)
    return next(one for one in member.serving.websockets if one.caller.origin == origin)


async def open_watches(socket: Socket, revision: int) -> list[int]:
    ids = await socket.send(Watch(b"a"), Watch(b"b"), ServiceWatch("default", "web", revision))
    assert all(isinstance(answer, Result) for answer in (await socket.answers(ids)).values())
    return ids


def test_renewals_that_follow_each_other_share_one_request() -> None:
    requests: list[tuple[list[int], Callable[[Any], None]]] = []
    answers: list[Any] = []

    async def scene() -> None:
        renewals = GatheredRenewals(lambda leases, done: requests.append((leases, done)))
        for leases in ([1], [2, 3], [], [4]):
            renewals.renew(leases, answers.append)
        assert [leases for leases, _ in requests] == [[1]]
        await asyncio.sleep(1.01 * GATHER_MS / 1000)
        assert requests[1][0] == [2, 3, 4]
        requests[1][1]([20, 0, 40])
        assert answers == [[20, 0], [], [40]]

        renewals.renew([5], answers.append)
        renewals.renew([6] * BATCH_LEASES, answers.append)
        requests[2][1](error := NoLeader("no leader"))
        assert answers[3:] == [error, error]

        await asyncio.sleep(2 * GATHER_MS / 1000)
        renewals.renew([7], answers.append)
        assert [leases for leases, _ in requests[3:]] == [[7]]

    loop = VirtualLoop()
    try:
        loop.run_until_complete(scene())
    finally:
        end_loop(loop, [])


@pytest.mark.medium
@in_module_loop
async def test_only_periodic_renewals_wait_and_progress_shares_their_frame(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    held: list[tuple[list[int], Any]] = []
    monkeypatch.setattr(member.node.renewals, "renew", lambda *renewal: held.append(renewal))
    async with member.web_socket() as socket:
        lease = (await socket.call(LeaseGrant(60_000), LeaseGrantResult)).lease
        first, *others = await open_watches(socket, member.node.revision)
        for _ in range(2):  # The first of a connection, and a frequent one.
            assert await socket.call(LeaseKeepAlive([lease])) is None
            served(member, socket).renewed_ms += 3_600_000

        served(member, socket).renewed_ms = member.node.replica.now_ms - PERIODIC_RENEWAL_MS
        ids = await socket.send(LeaseKeepAlive([lease]), Progress(first, 200, others))
        (urgent,) = await socket.send(Progress(first, 1))
        assert isinstance(await socket.item(), Stream)
        await socket.answers([urgent])

        member.node.keepalive(*held.pop())
        _, items = MSGPACK.decode_frame(await socket.inner.recv())
        assert [item.id for item in items if isinstance(item, Result)] == ids


@in_module_loop
async def test_one_progress_request_covers_several_watches(member: Running) -> None:
    async with member.web_socket() as socket:
        ids = await open_watches(socket, member.node.revision)
        revision = (await socket.call(Put(b"elsewhere", b""), PutResult)).revision
        await socket.send(Progress(ids[0], 200, ids[1:]))
        reported: dict[int, list[object]] = {}
        while isinstance(item := await socket.item(), Stream):
            reported |= dict.fromkeys(item.ids, MSGPACK.decode_value(item.item, list)[:2])
        assert isinstance(item, Result)
        notices = [["progress", revision], ["progress", revision], ["change", revision]]
        assert reported == dict(zip(ids, notices, strict=True))


@in_module_loop
async def test_a_joint_progress_request_fails_if_any_watch_cannot_be_confirmed(
    member: Running,
) -> None:
    async def refusal(request: Progress) -> str:
        await socket.send(request)
        while isinstance(item := await socket.item(), Stream):
            pass
        assert isinstance(item, Failure)
        return item.message

    async with member.web_socket() as socket:
        current, lagging = await socket.send(Watch(b"other"), Watch(b"lagging", credit=1))
        await socket.answers([current, lagging])
        async with member.web_socket() as writer:
            for _ in range(3):
                await writer.call(Put(b"lagging", b""))
        assert "not caught up" in await refusal(Progress(current, 200, [lagging]))
        assert "no such watch" in await refusal(Progress(current, 200, [999]))
        assert "at most" in await refusal(Progress(current, 200, [current] * JOINT_PROGRESS_MAX))


def end_interval(connection: WebSocketConnection) -> bool:
    """Let a ping interval pass at once; return whether the member has sent a ping."""
    transport = connection.transport
    connection.transport = spy = Mock(wraps=transport)
    assert connection._timer is not None
    connection._timer.cancel()
    connection._tick()
    connection.transport = transport
    return call(b"\x89\x00") in spy.write.call_args_list


@in_module_loop
async def test_a_connection_is_pinged_only_after_an_idle_interval(member: Running) -> None:
    async with member.web_socket() as socket:
        connection = served(member, socket)
        for _ in range(3):
            await socket.call(Ping())
            assert not end_interval(connection)
        for _ in range(3):
            assert end_interval(connection)
            await until(lambda: not connection._silence_s)


@pytest.mark.medium
@in_module_loop
async def test_a_standby_is_pinged_in_every_other_interval(member: Running) -> None:
    async with member.web_socket(greet=False) as socket:
        await socket.greet(features=[STANDBY])
        connection = served(member, socket)
        for _ in range(3):
            assert [end_interval(connection), end_interval(connection)] == [False, True]
            await until(lambda: not connection._silence_s)


@in_module_loop
async def test_a_slow_client_is_closed_only_if_it_does_not_catch_up(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A long backlog fills the buffer again at once, so every interval ends with a full one."""
    # A delayed TCP acknowledgment of the greeting would count as reading.
    monkeypatch.setattr("coordinator.server.websocket.output.lag_of", lambda transport: 0)
    async with member.web_socket() as socket:
        connection = served(member, socket)
        intervals = math.ceil(connection.limits.silence_s / connection.limits.ping_s)
        for _ in range(2 * intervals):
            connection.pause_writing()
            end_interval(connection)
            assert not connection.transport.is_closing()
            connection.resume_writing()
        connection.pause_writing()
        for _ in range(intervals):
            end_interval(connection)
        assert connection.transport.is_closing()
