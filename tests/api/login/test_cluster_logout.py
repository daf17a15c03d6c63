"""A logout counts on every member."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

import msgspec
import pytest

from coordinator.api.login import authentication
from coordinator.api.login.authorization import authorize
from coordinator.api.login.credentials.keys import private_key
from coordinator.wire.command import LogoutsExpire
from coordinator_sdk.errors import Unauthenticated
from coordinator_sdk.protocol.auth import Reauthenticate
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Put, Range, Watch
from tests.api.credentials import keys
from tests.support.cluster import NAMES, guard, together
from tests.support.users import COST, KEYS, Guarded, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium

HOUR_MS = 3_600_000


async def renewed(auth_server: Guarded, token: str) -> str:
    """Renew a token at a member; return the new one, or an empty string if it is refused."""
    answer = await auth_server.request("POST", "/v1/auth/renew", token=token)
    assert answer.status in (200, 401)
    return str(answer.json.get("token", ""))


async def accepts(auth_server: Guarded, token: str) -> bool:
    """Return whether a member serves a linearizable read with a token."""
    status = (await auth_server.request("GET", "/v1/kv/app/a", token=token)).status
    assert token
    assert status in (401, 404)
    return status == 404


@pytest.mark.parametrize("kind", ["jwt", "simple", "external"])
async def test_every_member_and_front_end_refuses_the_token(tmp_path: Path, kind: str) -> None:
    """After a logout at one member, the others refuse the token over HTTP, the gateway and open
    WebSockets, end its streams, and refuse requests that they had accepted before."""
    public = private_key(keys.private_pem(keys.rsa_key()), "RS256").public
    assert public is not None
    file = keys.written(tmp_path, "jwks.json", msgspec.json.encode({"keys": [public]}))
    settings: dict[str, Any] = {"auth_token": kind}
    if kind == "external":
        settings = {"oidc_issuer": "https://id", "oidc_audience": "us", "oidc_jwks_file": file}
    async with together(tmp_path, password_cost=COST, **settings) as cluster:
        first, second, third = await guard(cluster.members.values())
        await first.add_user("ana", KEYS)
        token = other = await first.token("ana")
        while other == token:  # Simple tokens of the same millisecond are equal.
            other = await first.token("ana")
        if kind == "external":
            now = int(time.time())
            claims = {"iss": "https://id", "aud": "us", "sub": "ana", "iat": now, "exp": now + 600}
            token = keys.token({"alg": "RS256", "kid": public["kid"]}, claims, keys.rsa_key())
        for auth_server in (second, third):
            assert (await auth_server.request("GET", "/v1/auth/whoami", token=token)).json[
                "scope"
            ] == ""
        node = third.member.node
        caller = third.member.serving.authenticator.identify(token, "127.0.0.1:1")
        async with second.member.web_socket(greet=False) as socket:
            await socket.call(Reauthenticate(token))
            await socket.greet()
            assert not isinstance(await socket.call(Watch(b"app/b")), Failure)
            assert (await first.request("POST", "/v1/auth/logout", token=token)).status == 204
            for auth_server in (third, second, first):
                assert (
                    await auth_server.request("PUT", "/v1/kv/app/a", b"1", token=token)
                ).status == 401
                assert (
                    await auth_server.request("GET", "/v1/auth/whoami", token=token)
                ).status == 401
                gateway = await auth_server.request(
                    "POST", "/v3/kv/range", {"key": "YXBwL2E="}, token=token
                )
                assert gateway.status == 401
                assert (await auth_server.request("GET", "/v1/kv/app/a", token=other)).status == 404
            assert isinstance(await socket.item(), Failure)
            assert (await socket.call(Put(b"app/a", b"1"))).code == "unauthenticated"
        with pytest.raises(Unauthenticated):
            authorize(node, caller, Range(b"app/a"))
        sender = {"auth_revision": caller.auth_revision, "scope": caller.scope}
        with pytest.raises(Unauthenticated):
            await node.execute(Put(b"app/a", b"1"), actor="ana", origin=caller.origin, **sender)


async def test_a_member_without_a_leader_reports_the_failure(tmp_path: Path) -> None:
    """A member that is cut off renews no token, and answers a logout with an error although it
    refuses the token itself. Repeated later, the logout reaches the others."""
    async with together(tmp_path, password_cost=COST) as cluster:
        auth_servers = dict(zip(NAMES, await guard(cluster.members.values()), strict=True))
        name = cluster.follower()
        alone, leader = auth_servers[name], auth_servers[cluster.leader()]
        token = await alone.token("root")
        successor = await renewed(alone, token)
        cluster.cut_off(name)
        leader_watch = alone.member.node.cluster.leader_watch
        await until(lambda: leader_watch.is_leaderless)
        page = [("x-coordinator-token", token)]
        renewal, logout = await asyncio.gather(
            *(
                alone.member.request("POST", f"/v1/auth/{to}", b"", page)
                for to in ("renew", "logout")
            )
        )
        assert (renewal.status, logout.status) == (503, 503)
        cluster.switchboard.heal_all()
        await until(lambda: not leader_watch.is_leaderless)
        assert (await alone.request("GET", "/v1/kv/a", token=token)).status == 401
        assert not await accepts(alone, successor)
        assert (await leader.request("GET", "/v1/kv/a", token=token)).status == 404
        assert (await alone.request("POST", "/v1/auth/logout", token=token)).status == 204
        assert (await leader.request("GET", "/v1/kv/a", token=token)).status == 401


async def test_a_simple_token_stays_revoked_after_its_logout_has_expired(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A simple token can be logged out where it has expired. The logout is removed after one
    lifetime, yet a member that was cut off and kept extending the token refuses it afterwards; an
    older token that is still in use stays valid."""
    ahead_ms, now_ms = 0, authentication.now_ms
    monkeypatch.setattr(authentication, "now_ms", lambda: now_ms() + ahead_ms)
    async with together(tmp_path, password_cost=COST, auth_token="simple,ttl=10m") as cluster:
        auth_servers = dict(zip(NAMES, await guard(cluster.members.values()), strict=True))
        name = cluster.follower()
        alone, leader = auth_servers[name], auth_servers[cluster.leader()]
        token = await alone.token("root")
        store = leader.member.node.machine.auth

        async def pass_a_lifetime() -> None:
            nonlocal ahead_ms
            for _ in range(2):
                assert (await leader.request("GET", "/v1/kv/a")).status == 404
                ahead_ms += 6 * 60_000
                alone.member.serving.authenticator.identify(token, "127.0.0.1:1")

        await pass_a_lifetime()
        cluster.cut_off(name)
        assert (await leader.request("POST", "/v1/auth/logout", token=token)).status == 204
        assert len(store.users["root"].logouts) == 1
        await pass_a_lifetime()
        await until(lambda: not store.users["root"].logouts)
        cluster.switchboard.heal_all()
        await until(lambda: bool(alone.member.node.machine.auth.users["root"].dropped_logouts))
        assert (await alone.request("GET", "/v1/kv/a", token=token)).status == 401
        assert (await leader.request("GET", "/v1/kv/a")).status == 404


async def test_a_logout_ends_the_whole_login_and_no_other(tmp_path: Path) -> None:
    """Renewal leaves the old token valid. A logout with any token of a login ends its earlier,
    later and parallel tokens and their streams on every member, but none of another login."""
    async with together(tmp_path, password_cost=COST) as cluster:
        auth_servers = await guard(cluster.members.values())
        first, second, third = auth_servers
        logins = []
        for _ in range(4):
            original = await first.token("root")
            child = await renewed(second, original)
            grandchild, sibling = await renewed(third, child), await renewed(first, original)
            logins.append([original, child, grandchild, sibling])
        for position, tokens in enumerate(logins):
            assert len(set(tokens)) == len(tokens)
            assert all([await accepts(third, token) for token in tokens])
            async with second.member.web_socket(greet=False) as socket:
                await socket.call(Reauthenticate(tokens[position - 1]))
                await socket.greet()
                assert not isinstance(await socket.call(Watch(b"app/b")), Failure)
                logout = await first.request("POST", "/v1/auth/logout", token=tokens[position])
                assert logout.status == 204
                for auth_server in auth_servers:
                    assert not any([await accepts(auth_server, token) for token in tokens])
                    assert not any([await renewed(auth_server, token) for token in tokens])
                assert isinstance(await socket.item(), Failure)


@pytest.mark.parametrize("is_clock_wrong", [False, True])
async def test_a_logout_outlasts_every_token_of_its_login(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_clock_wrong: bool
) -> None:
    """A renewed token stays revoked after the token of the logout has expired, also if a wrong
    clock has removed the logout early. With a correct clock, an older login goes on."""
    ahead_ms, now_ms = 0, authentication.now_ms
    monkeypatch.setattr(authentication, "now_ms", lambda: now_ms() + ahead_ms)
    async with guarded(tmp_path) as auth_server:
        older, original = await auth_server.token("root"), await auth_server.token("root")
        ahead_ms = HOUR_MS * 3 // 4
        older, successor = await renewed(auth_server, older), await renewed(auth_server, original)
        assert (await auth_server.request("POST", "/v1/auth/logout", token=original)).status == 204
        node = auth_server.member.node
        if is_clock_wrong:
            ahead_ms = 14 * HOUR_MS
            await until(lambda: not node.machine.auth.users["root"].logouts)
        ahead_ms = HOUR_MS * 3 // 2
        await node.execute(LogoutsExpire(["root"], authentication.now_ms()))
        assert not await accepts(auth_server, successor)
        assert not await renewed(auth_server, successor)
        assert is_clock_wrong or await accepts(auth_server, await renewed(auth_server, older))


async def test_a_cut_off_member_serves_only_serializable_reads_after_a_logout(
    tmp_path: Path,
) -> None:
    """A member that has not applied a logout accepts the token for serializable reads, but for no
    other read and no write. Once it has caught up, it refuses serializable reads too."""
    async with together(tmp_path, password_cost=COST) as cluster:
        auth_servers = dict(zip(NAMES, await guard(cluster.members.values()), strict=True))
        name = cluster.follower()
        alone, leader = auth_servers[name], auth_servers[cluster.leader()]
        token, stale_read = await alone.token("root"), "/v1/kv/a?serializable=true"
        cluster.cut_off(name)
        assert (await leader.request("POST", "/v1/auth/logout", token=token)).status == 204
        leader_watch = alone.member.node.cluster.leader_watch
        await until(lambda: leader_watch.is_leaderless)
        assert (await alone.request("GET", stale_read, token=token)).status == 404
        answers = await asyncio.gather(
            alone.request("GET", "/v1/kv/a", token=token),
            alone.request("PUT", "/v1/kv/a", b"1", token=token),
        )
        assert [answer.status for answer in answers] == [503, 503]
        cluster.switchboard.heal_all()
        await until(lambda: bool(alone.member.node.machine.auth.users["root"].logouts))
        assert (await alone.request("GET", stale_read, token=token)).status == 401
