"""Promises about authentication and permissions."""

from __future__ import annotations

import asyncio
from pathlib import Path

from coordinator.domains import apis
from coordinator_sdk.errors import NotApplied, PermissionDenied
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import KeyPermission
from coordinator_sdk.protocol.kv import Put, Watch
from tests.access import people
from tests.api.auth import test_walk
from tests.api.member import running
from tests.api.people import ROOT, Person, allow, propose
from tests.api.users import KEYS, PASSWORD, guarded


def test_38_permissions_are_checked_when_a_write_is_applied():
    """A permission that is revoked while a write is in flight no longer applies to it."""
    member = people.guarded()
    people.allow(member, "ana", KeyPermission(2, b"k"))
    known = people.who(member, "ana")
    member.execute(Put(b"k", b"1"), **known)
    member.execute(auth.UserRevokeRole("ana", "ana"), **people.who(member, "root"))
    for who in (known, people.who(member, "ana")):
        assert isinstance(member.refusal(Put(b"k", b"2"), **who), NotApplied)
    assert member.value(b"k") == b"1"


async def test_38_revoking_a_permission_ends_its_streams(tmp_path: Path):
    """Revoking a permission ends the streams that needed it, and no others."""
    async with running(tmp_path, domains=apis()) as member, asyncio.timeout(50):
        await member.node.execute(auth.AuthInit(password_hash="hash"))
        opened = []
        for user in ("ana", "bob"):
            await allow(member, user, KeyPermission(0, b"k"))
            person = Person(member, user)
            opened.append((person, await person.open(Watch(b"k"))))
        await propose(member, ROOT, auth.UserRevokeRole("ana", "ana"))
        (ana, watch), (bob, other) = opened
        assert isinstance(await ana.ended(watch), PermissionDenied)
        assert bob.is_open(other)


async def test_39_anonymous_requests_are_rejected(tmp_path: Path):
    """With authentication on, anonymous callers are rejected on every route and operation that is
    not listed as open."""
    async with guarded(tmp_path, domains=apis()) as house, asyncio.timeout(50):
        await house.add_user("nothing")
        walk = test_walk.Walk((await house.member.ask("GET", "/openapi.json")).json)
        assert len(test_walk.guarded_routes(walk)) > 70
        for route in test_walk.guarded_routes(walk):
            assert (await test_walk.asked(house, route, ""))[0] == 401, route
        await test_walk.test_an_anonymous_websocket_is_denied_every_operation(house)


async def test_40_revoked_credentials_are_invalid(tmp_path: Path):
    """Tokens end with a logout or a change of password, API keys when they are revoked, and both
    with their user, even if a later user has the same name."""
    async with guarded(tmp_path) as house, asyncio.timeout(50):

        async def is_good(token: str) -> bool:
            answer = await house.ask("GET", "/v1/kv?prefix=app/", token=token)
            assert answer.status in (200, 401, 403)
            return answer.status == 200

        await house.add_user("ana", KEYS)
        for end in ("logout", "password", "key", "user"):
            token, other = await house.token("ana"), await house.token("ana")
            made = (await house.ask("POST", "/v1/api-keys", {"user": "ana"})).json
            proofs = (token, other, made["secret"])
            assert all([await is_good(one) for one in proofs])
            if end == "logout":
                await house.ask("POST", "/v1/auth/logout", token=token)
                valid = [False, True, True]
            elif end == "password":
                await house.ask("PUT", "/v1/users/ana/password", {"password": PASSWORD})
                valid = [False, False, True]
            elif end == "key":
                await house.ask("DELETE", f"/v1/api-keys/{made['key']}")
                valid = [True, True, False]
            else:
                await house.ask("DELETE", "/v1/users/ana")
                valid = [False, False, False]
            assert [await is_good(one) for one in proofs] == valid, end
        # Another one comes, by the same name and with the same rights.
        await house.ask("POST", "/v1/users", {"user": "ana", "password": PASSWORD})
        await house.ask("PUT", "/v1/users/ana/roles/ana")
        assert await is_good(await house.token("ana"))
        assert not any([await is_good(one) for one in proofs])
