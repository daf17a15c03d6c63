"""On request, the stream of an acquire also reports how the grant ended."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.api import grants
from coordinator_sdk.protocol.cluster import ALONE, GRANTS, PARTS
from coordinator_sdk.protocol.frames import Failure, Stream
from coordinator_sdk.protocol.locks import LockAcquire, LockForceRelease
from coordinator_sdk.protocol.sessions import SessionOpen, SessionOpenResult
from coordinator_sdk.protocol.tickets import TicketState
from tests.support.member import few, running
from tests.support.raw_clients import Socket


async def granted(socket: Socket) -> int:
    """Take a free lock in a new session; gives the request, whose stream may go on."""
    session = await socket.call(SessionOpen(60_000), SessionOpenResult)
    [id] = await socket.send(LockAcquire("default", "l", session.session, "o", follow=True))
    await socket.answers([id])
    return id


async def test_the_greeting_enables_reports_of_ended_grants(tmp_path: Path) -> None:
    """Members offer the feature; the stream of an uncontended lock ends when the lock is taken
    away."""
    async with running(tmp_path, domains=apis()) as member, asyncio.timeout(60):
        async with member.web_socket(greet=False) as socket:
            assert GRANTS in (await socket.greet(features=[ALONE, PARTS, GRANTS])).features
            await granted(socket)
            await socket.send(LockForceRelease("default", "l", "stuck"))
            while not isinstance(item := await socket.item(), Stream):
                """The answer comes before or after."""
            state = socket.codec.decode_value(item.item, TicketState)
            assert (state.state, state.reason) == ("released", "stuck")


@pytest.mark.medium
async def test_a_lost_grant_is_reported_after_reacquiring(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client is notified that its earlier grant ended, although it holds the lock again."""
    monkeypatch.setattr(grants, "FOLLOW_AFTER_SECONDS", 3600)
    async with running(tmp_path, domains=apis()) as member, asyncio.timeout(60):
        async with member.web_socket(greet=False) as socket:
            await socket.greet(features=[ALONE, PARTS, GRANTS])
            session = (await socket.call(SessionOpen(60_000), SessionOpenResult)).session
            acquire = LockAcquire("default", "l", session, "o", follow=True)
            [first] = await socket.send(acquire)
            await socket.answers([first])
            await socket.call(LockForceRelease("default", "l", "stuck"))
            await socket.send(acquire)
            while not isinstance(item := await socket.item(), Stream):
                """The answer comes before or after."""
            state = socket.codec.decode_value(item.item, TicketState)
            assert (item.ids, state.state, state.reason) == ([first], "released", "stuck")


@pytest.mark.medium
async def test_a_client_that_does_not_ask_has_no_stream(tmp_path: Path) -> None:
    """A client without the feature receives nothing after the grant."""
    async with running(tmp_path, domains=apis()) as member:
        async with member.web_socket(greet=False) as socket:
            await socket.greet(features=[ALONE, PARTS])
            await granted(socket)
            (connection,) = member.serving.websockets
            assert connection.grants is None


@pytest.mark.medium
async def test_a_rejected_grant_stream_keeps_the_in_flight_count(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A grant's stream that can't be opened fails without changing the count of requests in
    flight."""
    monkeypatch.setattr(grants, "FOLLOW_AFTER_SECONDS", 3600)
    async with running(tmp_path, domains=apis()) as member, member.web_socket() as socket:
        (connection,) = member.serving.websockets
        connection.grants = grants.NewGrants(connection)
        id = await granted(socket)
        connection.limits = few(streams_per_connection=0)
        connection.grants.follow()
        assert isinstance((await socket.answers([id]))[id], Failure)
        assert connection.in_flight == 0
