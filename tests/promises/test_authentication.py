"""Promises about authentication and permissions."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from coordinator.api.login.caller import Caller
from coordinator.api.reading import fresh
from coordinator_sdk.errors import NotApplied, PermissionDenied
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import KeyPermission
from coordinator_sdk.protocol.kv import Put, Watch
from tests.api.login.walk import OPERATIONS, Walk, asked, guarded_routes
from tests.api.people import ROOT, Person, allow, propose
from tests.promises.members import AnyMembers, serving
from tests.state.permissions import people
from tests.support.cluster import guard
from tests.support.requests import body_of
from tests.support.users import COST, KEYS, PASSWORD, Guarded

pytestmark = pytest.mark.medium


@pytest.mark.guarantee("apply-time-authorization")
@pytest.mark.threat("access-beyond-a-users-roles")
def test_permissions_are_checked_when_a_write_is_applied(member: AnyMembers):
    """A permission that is revoked while a write is in flight no longer applies to it."""
    members: Any = member
    people.guarded(members)
    people.allow(members, "ana", KeyPermission(2, b"k"))
    known = people.who(members, "ana")
    member.execute(Put(b"k", b"1"), **known)
    member.execute(auth.UserRevokeRole("ana", "ana"), **people.who(members, "root"))
    for who in (known, people.who(members, "ana")):
        assert isinstance(member.refusal(Put(b"k", b"2"), **who), NotApplied)
    assert member.value(b"k") == b"1"


@pytest.mark.guarantee("apply-time-authorization")
@pytest.mark.own_authentication
@pytest.mark.production
@pytest.mark.threat("use-of-revoked-access")
async def test_revoking_a_permission_ends_its_streams(size: int, tmp_path: Path):
    """Revoking a permission ends the streams that needed it, and no others."""
    async with serving(size, tmp_path) as members:
        member = members[-1]
        await member.node.execute(auth.AuthInit(password_hash="hash"))
        opened = []
        for user in ("ana", "bob"):
            await allow(member, user, KeyPermission(0, b"k"))
            await fresh(members[0].node)
            person = Person(members[0], user)
            opened.append((person, await person.open(Watch(b"k"))))
        await propose(member, ROOT, auth.UserRevokeRole("ana", "ana"))
        (ana, watch), (bob, other) = opened
        assert isinstance(await ana.ended(watch), PermissionDenied)
        assert bob.is_open(other)


@pytest.mark.own_authentication
@pytest.mark.guarantee("mandatory-credentials")
@pytest.mark.production
@pytest.mark.threat("unauthenticated-access")
async def test_anonymous_requests_are_rejected(size: int, tmp_path: Path):
    """With authentication on, anonymous callers are rejected on every route and operation that is
    not listed as open."""
    async with serving(size, tmp_path, password_cost=COST) as members:
        *others, auth_server = await guard(members)
        walk = Walk((await auth_server.member.request("GET", "/openapi.json")).json)
        assert len(guarded_routes(walk)) > 70
        for route in guarded_routes(walk):
            for each in (*others, auth_server):
                assert (await asked(each, route, ""))[0] == 401, route
        for member in members:
            async with Guarded(member, "").socket() as socket:
                (connection,) = member.serving.websockets
                connection.caller = Caller(origin=connection.caller.origin).greeted(
                    connection.caller.client
                )
                for kind in OPERATIONS:
                    refused = await socket.call(body_of(kind))
                    assert refused.code == "unauthenticated", kind


@pytest.mark.own_authentication
@pytest.mark.guarantee("credential-revocation")
@pytest.mark.production
@pytest.mark.threat("use-of-revoked-access")
async def test_revoked_credentials_are_invalid(size: int, tmp_path: Path):
    """Tokens end with a logout or a change of password, API keys when they are revoked, and both
    with their user, even if a later user has the same name."""
    async with serving(size, tmp_path, password_cost=COST) as members:
        auth_servers = await guard(members)
        auth_server = auth_servers[-1]

        async def is_good(token: str) -> bool:
            statuses = [
                (await each.request(method, "/v1/kv/app/a", body, token=token)).status
                for each in auth_servers
                for method, body in (("PUT", b"1"), ("GET", b""))
            ]
            assert {*statuses} == {200} or {*statuses} <= {401, 403}, statuses
            return statuses[0] == 200

        await auth_server.add_user("ana", KEYS)
        for end in ("logout", "password", "key", "user"):
            token, other = await auth_server.token("ana"), await auth_server.token("ana")
            made = (await auth_server.request("POST", "/v1/api-keys", {"user": "ana"})).json
            proofs = (token, other, made["secret"])
            assert all([await is_good(one) for one in proofs])
            if end == "logout":
                await auth_server.request("POST", "/v1/auth/logout", token=token)
                valid = [False, True, True]
            elif end == "password":
                await auth_server.request("PUT", "/v1/users/ana/password", {"password": PASSWORD})
                valid = [False, False, True]
            elif end == "key":
                await auth_server.request("DELETE", f"/v1/api-keys/{made['key']}")
                valid = [True, True, False]
            else:
                await auth_server.request("DELETE", "/v1/users/ana")
                valid = [False, False, False]
            assert [await is_good(one) for one in proofs] == valid, end
        # Another one comes, by the same name and with the same rights.
        await auth_server.request("POST", "/v1/users", {"user": "ana", "password": PASSWORD})
        await auth_server.request("PUT", "/v1/users/ana/roles/ana")
        assert await is_good(await auth_server.token("ana"))
        assert not any([await is_good(one) for one in proofs])


@pytest.mark.own_authentication
@pytest.mark.threat("use-of-revoked-access")
@pytest.mark.parametrize("kind", ["session", "lease"])
async def test_a_new_user_inherits_nothing_from_a_namesake(kind: str, tmp_path: Path):
    """The name is free again once the deleted user's sessions and leases have ended."""
    async with serving(1, tmp_path, password_cost=COST) as members:
        (server,) = await guard(members)
        await server.add_user("ana")
        await server.request("PUT", "/v1/users/ana/roles/root")
        token = await server.token("ana")
        made = await server.request("POST", f"/v1/{kind}s", {"ttl_ms": 600_000}, token=token)
        await server.request("DELETE", "/v1/users/ana")
        user = {"user": "ana", "password": PASSWORD}
        assert (await server.request("POST", "/v1/users", user)).status == 409
        assert (await server.request("DELETE", f"/v1/{kind}s/{made.json[kind]}")).status == 200
        assert (await server.request("POST", "/v1/users", user)).status == 201
