"""Standby connections, and how a stopping member hands its clients over."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from coordinator.server.drain import BATCH_CLIENTS_MIN, _Moves
from coordinator.server.websocket.greeting import Greeting
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.cluster import STANDBY, Hello, HelloResult
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Put, PutResult
from tests.support.cluster import together
from tests.support.member import Running, few, running
from tests.support.raw_clients import Socket
from tests.support.users import PASSWORD, guarded
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.own_authentication]


async def ask_for_standby(
    stack: AsyncExitStack, member: Running, user: str = ""
) -> tuple[Socket, Any]:
    socket = await stack.enter_async_context(member.web_socket(greet=False))
    if user:
        assert await socket.call(Login(user, PASSWORD)) is None
    return socket, await socket.call(Hello(features=[STANDBY]), HelloResult)


async def test_a_standby_writes_nothing_and_has_no_slot_until_it_is_promoted(tmp_path: Path):
    async with running(tmp_path) as member, AsyncExitStack() as stack:
        slots, index = member.serving.connection_slots, await member.quiet_index()
        socket, answer = await ask_for_standby(stack, member)
        assert (answer.client, answer.features) == (0, [STANDBY])
        await until(lambda: (slots.connections, len(slots.standbys)) == (0, 1))
        assert member.node.status().index == index
        assert (
            b"coordinator_standby_connections 1" in (await member.request("GET", "/metrics")).body
        )
        assert (await socket.greet()).client
        assert isinstance(await socket.call(Put(b"a", b"1"), PutResult), PutResult)
        await until(lambda: (slots.connections, len(slots.standbys)) == (1, 0))


@pytest.mark.parametrize("is_standby", [True, False])
async def test_the_greeting_timeout_spares_a_client_that_waits_for_its_registration(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_standby: bool
):
    """A standby's periodic check can fall into even the shortest registration."""
    async with running(tmp_path, limits=few(ping_s=1.0)) as member, AsyncExitStack() as stack:
        socket = await stack.enter_async_context(member.web_socket(greet=False))
        if is_standby:
            await socket.call(Hello(features=[STANDBY]), HelloResult)
        register, delayed = Greeting.register, asyncio.Queue[Greeting]()
        monkeypatch.setattr(Greeting, "register", lambda self: delayed.put_nowait(self))
        answer = asyncio.create_task(socket.greet())
        greeting = await delayed.get()
        async with member.web_socket(greet=False) as silent:
            await silent.closed()  # By now, the member has checked the older connection too.
        register(greeting)
        assert (await answer).client


async def test_a_standby_serves_no_request(tmp_path: Path):
    async with running(tmp_path) as member, AsyncExitStack() as stack:
        socket, _ = await ask_for_standby(stack, member)
        assert (await socket.call(Put(b"a", b"1"))).code == "invalid_request"


async def test_a_standby_needs_a_login_and_ends_with_its_user(tmp_path: Path):
    async with guarded(tmp_path, limits=few(ping_s=1.0)) as auth_server, AsyncExitStack() as stack:
        await auth_server.add_user("app")
        assert (await ask_for_standby(stack, auth_server.member))[1].code == "unauthenticated"
        socket, answer = await ask_for_standby(stack, auth_server.member, "app")
        assert isinstance(answer, HelloResult)
        assert (await auth_server.request("DELETE", "/v1/users/app")).status == 200
        _, notice = await socket.closed()
        assert notice is not None
        assert notice.code == "permission_denied"
        await until(lambda: not auth_server.member.serving.connection_slots.standbys)


async def test_a_user_has_an_allowance_of_standbys_and_promotion_obeys_the_limit(tmp_path: Path):
    limits = few(connections_per_user=2)
    async with guarded(tmp_path, limits=limits) as auth_server, AsyncExitStack() as stack:
        await auth_server.add_user("app")
        standby, _ = await ask_for_standby(stack, auth_server.member, "app")
        async with AsyncExitStack() as second:
            _, refusal = await ask_for_standby(second, auth_server.member, "app")
            assert refusal.details["limit"] == "standbys_per_user"
        await until(
            lambda: not auth_server.member.serving.quotas.connections.count(("user", "app"))
        )
        for _ in range(2):  # The standby does not use up the user's connections.
            await stack.enter_async_context(auth_server.socket("app"))
        refusal = await standby.call(Hello())
        assert isinstance(refusal, Failure)
        assert refusal.details["limit"] == "connections_per_user"
        await standby.closed()


async def test_a_full_member_closes_a_standby_to_admit_a_connection(tmp_path: Path):
    async with running(tmp_path, limits=few(connections=2)) as member, AsyncExitStack() as stack:
        await until(lambda: not member.serving.connection_slots.connections)
        standby, answer = await ask_for_standby(stack, member)
        assert isinstance(answer, HelloResult)
        for _ in range(2):
            await stack.enter_async_context(member.web_socket())
        await standby.closed()
        assert not member.serving.connection_slots.refused


async def test_a_standby_stays_while_its_member_has_no_leader(tmp_path: Path):
    """The member declines to confirm it, which tells the client not to move there."""
    async with together(tmp_path) as cluster, AsyncExitStack() as stack:
        name = cluster.follower()
        standby, _ = await ask_for_standby(stack, cluster.members[name])
        cluster.cut_off(name)
        await until(lambda: cluster.members[name].node.cluster.leader_watch.leaderless_ms)
        assert (await standby.call(Hello(features=[STANDBY]))).code == "no_leader"
        cluster.switchboard.heal_all()
        await until(lambda: cluster.members[name].node.serving.is_serving)
        assert (await standby.greet()).client


@pytest.mark.slow
async def test_a_stopping_member_sends_its_clients_away_in_batches(tmp_path: Path):
    """It still serves the last clients when the first ones have left."""
    async with together(tmp_path, election_timeout=1000) as cluster, AsyncExitStack() as stack:
        member = cluster.members[cluster.leader()]
        sockets = [
            await stack.enter_async_context(member.web_socket())
            for _ in range(8 * BATCH_CLIENTS_MIN)
        ]
        member.server.stop()
        await sockets[-1].closed()
        assert isinstance(await sockets[0].call(Put(b"a", b"1"), PutResult), PutResult)
        for _, notice in await asyncio.gather(*(socket.closed() for socket in sockets[:-1])):
            assert notice is not None
            assert len(notice.endpoints) == 2


@pytest.mark.slow
async def test_a_member_sees_that_its_client_has_arrived_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("coordinator.server.drain.monotonic", lambda: 0.0)
    async with together(tmp_path, election_timeout=1000) as cluster:
        old, new, _ = cluster.members.values()
        async with old.web_socket(greet=False) as first, new.web_socket(greet=False) as second:
            client = (await first.greet()).client
            moves = _Moves(old.node)
            for connection in list(old.serving.websockets):
                moves.begin(connection)
            await first.closed()
            assert moves.count_pending() == 1
            await second.call(Hello(client=client), HelloResult)
            await until(lambda: moves.count_pending() == 0)
