"""How changes to permissions, passwords and users affect streams and tokens."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from coordinator_sdk.protocol.audit import Blame
from tests.api.people import ask
from tests.compat.etcd_v3.client import Grpc, Refused, connected
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")

API = "/etcdserverpb."
AUTH = f"{API}Auth/"
DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


class People:
    """Root's connection to a member, and what it does to others."""

    def __init__(self, member: Running, grpc: Grpc, root: str) -> None:
        self.member, self.grpc = member, grpc
        self.root = ("token", root)

    async def auth(self, call: str, /, **fields: Any) -> Any:
        """Make a call of the Auth service as root."""
        return await self.grpc.call(AUTH + call, self.root, **fields)

    async def join(self, user: str, *spans: tuple[bytes, bytes]) -> tuple[str, str]:
        """Add a user who may read and write some keys; give its token."""
        await self.auth("UserAdd", name=user, password="pw")
        await self.auth("RoleAdd", name=user)
        await self.auth("UserGrantRole", user=user, role=user)
        for key, end in spans:
            perm = {"permType": 2, "key": key, "range_end": end}
            await self.auth("RoleGrantPermission", name=user, perm=perm)
        return await self.login(user)

    async def login(self, user: str, password: str = "pw") -> tuple[str, str]:
        """Log in; give the header that says so."""
        found = await self.grpc.call(f"{AUTH}Authenticate", name=user, password=password)
        return "token", found.token


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def people(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[People]:
    """A member with authentication on."""
    folder = tmp_path_factory.mktemp("people")
    async with running(folder, password_cost=10) as member, connected(member.port) as grpc:
        await grpc.call(f"{AUTH}UserAdd", name="root", password="pw")
        await grpc.call(f"{AUTH}UserGrantRole", user="root", role="root")
        await grpc.call(f"{AUTH}AuthEnable")
        token = (await grpc.call(f"{AUTH}Authenticate", name="root", password="pw")).token
        yield People(member, grpc, token)


async def test_the_role_of_root_allows_everything(people: People) -> None:
    """The root role is reported as read and write permission from the first key on."""
    await people.auth("RoleAdd", name="root")
    (permission,) = (await people.auth("RoleGet", role="root")).perm
    assert (permission.permType, permission.key, permission.range_end) == (2, b"", b"\0")


@pytest.mark.medium
async def test_revoking_a_permission_ends_its_watches(people: People) -> None:
    """Revoking a permission ends the watches that need it, and no others of the stream."""
    token = await people.join("watcher", (b"a", b""), (b"b", b""))
    stream = people.grpc.stream(f"{API}Watch/Watch", token)
    for key in (b"a", b"b"):
        stream.send(create_request={"key": key})
        assert (await stream.receive()).created
    await people.auth("RoleRevokePermission", role="watcher", key=b"a")
    async with asyncio.timeout(50):
        ended = await stream.receive()
    assert (ended.watch_id, ended.canceled, ended.cancel_reason) == (0, True, DENIED)
    for key in (b"a", b"b"):
        await people.grpc.call(f"{API}KV/Put", people.root, key=key)
    (event,) = (await stream.receive()).events
    assert event.kv.key == b"b"
    stream.reset()


@pytest.mark.medium
async def test_revoking_a_permission_ends_observe(people: People) -> None:
    """An election observer's stream ends when it may no longer read the election's keys."""
    token = await people.join("observer", (b"e/", b"e0"))
    campaign = "/v3electionpb.Election/"
    won = await people.grpc.call(f"{campaign}Campaign", token, name=b"e", value=b"me")
    stream = people.grpc.stream(f"{campaign}Observe", token)
    stream.send(name=b"e")
    assert (await stream.receive()).kv.key == won.leader.key
    await people.auth("UserRevokeRole", name="observer", role="observer")
    with pytest.raises(Refused, match="2: etcdserver: permission denied"):
        async with asyncio.timeout(50):
            await stream.receive()


async def test_revoking_a_permission_stops_lease_renewals(people: People) -> None:
    """The next renewal on a stream is denied once its user has lost write permission."""
    token = await people.join("renewer", (b"r", b""))
    lease = await people.grpc.call(f"{API}Lease/LeaseGrant", token, TTL=60)
    stream = people.grpc.stream(f"{API}Lease/LeaseKeepAlive", token)
    stream.send(ID=lease.ID)
    assert (await stream.receive()).TTL == 60
    await people.auth("RoleDelete", role="renewer")
    stream.send(ID=lease.ID)
    with pytest.raises(Refused, match="7: etcdserver: permission denied"):
        await stream.receive()


@pytest.mark.medium
async def test_a_password_change_invalidates_tokens(people: People) -> None:
    """After a password change, clients get etcd's error that makes them log in again."""
    token = await people.join("changer", (b"c", b""))
    await people.grpc.call(f"{API}KV/Put", token, key=b"c")
    stream = people.grpc.stream(f"{API}Watch/Watch", token)
    stream.send(create_request={"key": b"c"})
    assert (await stream.receive()).created
    await people.auth("UserChangePassword", name="changer", password="new")
    for call, fields in (("Put", {"key": b"c"}), ("Range", {"key": b"c"})):
        with pytest.raises(Refused, match="16: etcdserver: invalid auth token"):
            await people.grpc.call(f"{API}KV/{call}", token, **fields)
    async with asyncio.timeout(50):
        assert "invalid auth token" in (await stream.receive()).cancel_reason
    await people.grpc.call(f"{API}KV/Put", await people.login("changer", "new"), key=b"c")


async def test_leases_are_listed_for_those_who_may_read_their_keys(people: People) -> None:
    """A lease is listed, and its keys shown, only to users who may read all of its keys."""
    token = await people.join("lister", (b"l/", b"l0"))
    created = [await people.grpc.call(f"{API}Lease/LeaseGrant", people.root, TTL=60) for _ in "ab"]
    for lease, key in zip(created, (b"l/k", b"secret"), strict=True):
        await people.grpc.call(f"{API}KV/Put", people.root, key=key, lease=lease.ID)
    listed = await people.grpc.call(f"{API}Lease/LeaseLeases", token)
    seen = {one.ID for one in listed.leases}
    assert created[0].ID in seen
    assert created[1].ID not in seen
    path = f"{API}Lease/LeaseTimeToLive"
    assert list((await people.grpc.call(path, token, ID=created[0].ID, keys=True)).keys) == [b"l/k"]
    with pytest.raises(Refused, match="7: etcdserver: permission denied"):
        await people.grpc.call(path, token, ID=created[1].ID, keys=True)


@pytest.mark.medium
async def test_a_grpc_change_records_its_user(people: People) -> None:
    """A change over gRPC records its user, as over every other protocol."""
    token = await people.join("author", (b"w", b""))
    revision = (await people.grpc.call(f"{API}KV/Put", token, key=b"w")).header.revision
    found = await ask(people.member, "root", Blame(key=b"w"))
    assert [(one.revision, one.actor) for one in found.lines] == [(revision, "author")]


@pytest.mark.medium
async def test_authentication_is_turned_on_as_etcd_does(tmp_path: Path) -> None:
    """Root needs its role but no password, since it may have only a certificate."""
    async with running(tmp_path) as member, connected(member.port) as grpc:
        await grpc.call(f"{AUTH}UserAdd", name="root", options={"no_password": True})
        await grpc.call(f"{AUTH}UserGrantRole", user="root", role="root")
        await grpc.call(f"{AUTH}AuthEnable")
        assert member.node.machine.auth.enabled
