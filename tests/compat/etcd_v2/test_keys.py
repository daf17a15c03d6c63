"""What the comparison with etcd cannot show: expiry, leases, concurrency, foreign keys, limits."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v2.forms import Form
from coordinator.compat.etcd_v2.plans import UPDATED_MAX, Plan
from coordinator.compat.etcd_v2.tree import LISTED_MAX
from coordinator.state.keyspace.records import USER
from coordinator_sdk.protocol.kv import Compact, Delete, LeaseGrant, LeaseRevoke, Put, Txn
from coordinator_sdk.protocol.quotas import QuotaPut
from tests.compat.etcd_v2.client import Keys, next_change
from tests.support.member import Running, few, running
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.timeout(120)]
STORED = b'{"node":"key","created":0,"value":"v"}'


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    """Run a member with the v2 API."""
    async with running(tmp_path / "data", enable_v2=True) as started:
        yield started


@pytest.fixture
async def keys(member: Running) -> AsyncIterator[Keys]:
    """Connect to the member."""
    async with Keys(member.url) as client:
        yield client


async def call(member: Running, request: Any) -> None:
    """Run one of our own operations."""
    await member.serving.dispatcher.call(request, Caller())


async def expire(member: Running, key: bytes) -> None:
    """End the lease of a stored key."""
    record = member.node.keyspace.get(USER, key)
    assert record is not None
    await call(member, LeaseRevoke(record.lease))


async def fill(member: Running, count: int) -> None:
    """Store many keys in the directory ``/d``."""
    puts: list[Any] = [Put(b"/_v2/d/%d/" % number, STORED) for number in range(count)]
    for at in range(0, count, 125):
        await call(member, Txn([], puts[at : at + 125]))


async def test_without_the_flag_the_error_names_it(tmp_path: Path) -> None:
    """The error is in v2's form, and is not mistaken for a missing key."""
    async with running(tmp_path) as member, Keys(member.url) as keys:
        error = await keys.ask("PUT", "/a", value="1")
        assert (error["errorCode"], member.node.keyspace.key_count(USER)) == (209, 0)
        assert "--enable-v2" in error["message"]


async def test_a_directory_expires_with_its_contents(member: Running, keys: Keys) -> None:
    """A TTL that is added later covers all contents, and every wait gets one event for it."""
    await keys.write("/d/sub/plain")
    await keys.write("/d/long", ttl=1000)
    await keys.ask("POST", "/d/queue")
    async with keys.events("/", recursive=True) as above, keys.events("/d/sub/plain") as below:
        await keys.write("/d", dir=True, prevExist=True, ttl=1)
        assert await next_change(below) == ("expire", "/d")
        assert member.node.keyspace.key_count(USER) == 0
        await keys.write("/end")
        changes = [await next_change(above) for _ in range(3)]
    assert changes == [("update", "/d"), ("expire", "/d"), ("set", "/end")]


async def test_a_key_keeps_its_ttl_when_its_directory_loses_one(
    member: Running, keys: Keys
) -> None:
    """The other contents become permanent."""
    await keys.write("/d", dir=True, ttl=500)
    await keys.write("/d/own", ttl=1000)
    await keys.write("/d/plain")
    await keys.write("/d", dir=True, prevExist=True)
    await expire(member, b"/_v2/d/own/")
    assert await keys.names("/d") == ["/d/plain"]
    assert len(member.node.keyspace.leases) == 0


async def test_a_key_never_outlives_its_directory(member: Running, keys: Keys) -> None:
    """Leases can end in another order after a leader change."""
    await keys.write("/d", dir=True, ttl=1000)
    await keys.write("/d/a", ttl=500)
    await expire(member, b"/_v2/d/")
    await keys.write("/d/b")
    assert await keys.names("/d") == ["/d/b"]
    assert "prevNode" not in await keys.ask("PUT", "/d/a")


async def test_a_refresh_postpones_the_expiry(keys: Keys) -> None:
    """A key that is refreshed outlives a later one with the same TTL, and wakes no wait."""
    await keys.write("/kept", ttl=3)
    await keys.write("/left", ttl=3)
    async with keys.events("/", recursive=True) as events:
        await keys.write("/clock", ttl=0)
        assert [(await anext(events))["action"] for _ in range(2)] == ["set", "expire"]
        await keys.write("/kept", ttl=3, refresh=True, prevExist=True)
        assert await next_change(events) == ("expire", "/left")
        assert await next_change(events) == ("expire", "/kept")


async def test_concurrent_writes_form_a_chain(member: Running, keys: Keys) -> None:
    """Each write replaces the previous one, and no lease is left over."""
    writes = [keys.ask("PUT", "/d/k", value=n, ttl=500 + n % 3) for n in range(30)]
    answers = sorted(await asyncio.gather(*writes), key=lambda each: each["node"]["modifiedIndex"])
    values = [each["node"]["value"] for each in answers]
    assert [each.get("prevNode", {}).get("value") for each in answers] == [None, *values[:-1]]
    assert len(member.node.keyspace.leases) == 1
    await keys.ask("DELETE", "/d/k")
    assert len(member.node.keyspace.leases) == 0


async def test_deleting_a_directory_revokes_the_leases_of_its_nodes(
    member: Running, keys: Keys
) -> None:
    """The leases of its parent and of a foreign key remain."""
    await keys.write("/p", dir=True, ttl=600)
    await keys.write("/p/d/short", ttl=500)
    await keys.write("/p/d/_hidden/long", ttl=700)
    _, foreign = await member.serving.dispatcher.call(LeaseGrant(500_000), Caller())
    await call(member, Put(b"/_v2/p/d/foreign/", b"", foreign.lease))
    await keys.ask("DELETE", "/p/d", recursive=True)
    assert await keys.names("/") == ["/p"]
    assert foreign.lease in member.node.keyspace.leases
    assert len(member.node.keyspace.leases) == 2


async def test_past_actions_survive_a_restart(tmp_path: Path) -> None:
    """The history tells deletions from expiry until it is compacted."""
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        first = (await keys.write("/k", ttl=500))["modifiedIndex"]
        await keys.ask("DELETE", "/k")
        await keys.write("/k", value="1")
        await keys.ask("DELETE", "/k", prevValue="1")
    async with running(tmp_path, enable_v2=True) as member, Keys(member.url) as keys:
        async with keys.events("/k", waitIndex=first) as events:
            actions = [(await anext(events))["action"] for _ in range(4)]
        assert actions == ["set", "delete", "set", "compareAndDelete"]
        await call(member, Compact(first + 1))
        assert (await keys.ask("GET", "/k", wait=True, waitIndex=first + 1))["errorCode"] == 401
        assert (await keys.ask("GET", "/k", wait=True, waitIndex=first + 2))["action"] == "set"


async def test_foreign_keys_are_ignored(member: Running, keys: Keys) -> None:
    """They appear in no list or event, and prevent no change."""
    await keys.write("/d", dir=True)
    async with keys.events("/", recursive=True) as events:
        for key in (b"/_v2/", b"/_v2/d/x", b"/_v2/d/\xff/", b"/_v2/d//", b"/_v2/d//order"):
            await call(member, Put(key, STORED))
        for value in (b"\xff", b"[]", STORED[:-1] + b',"expires_ms":999999999999999999}'):
            await call(member, Put(b"/_v2/d/k/", value))
            assert await keys.names("/d") == []
        await keys.write("/d/k", prevExist=False)
        assert await next_change(events) == ("create", "/d/k")
    assert (await keys.ask("POST", "/d"))["action"] == "create"


async def test_limits_name_their_rule(member: Running, keys: Keys) -> None:
    """The deepest path works, and requests beyond a limit change nothing."""
    await keys.write("/a" * 64, ttl=500)
    revision = member.node.revision
    assert "64 levels" in (await keys.ask("PUT", "/b" * 65))["cause"]
    assert "4096 bytes" in (await keys.ask("PUT", "/" + "b" * 4096))["cause"]
    assert "UTF-8" in (await keys.ask("PUT", "/%ff"))["cause"]
    assert "ttl: " in (await keys.ask("PUT", "/b", ttl=10**15))["cause"]
    assert "too large" in (await keys.ask("PUT", "/b", value="x" * 1_600_000))["cause"]
    assert member.node.revision == revision


@pytest.mark.slow
async def test_large_directories_have_limits(member: Running, keys: Keys) -> None:
    """A directory that is too large for v2 can still be deleted as a prefix."""
    await keys.write("/d", dir=True)
    await fill(member, UPDATED_MAX)
    await keys.write("/d", prevExist=True, ttl=500)
    assert await keys.names("/d") == sorted(f"/d/{number}" for number in range(UPDATED_MAX))
    await fill(member, LISTED_MAX + 1)
    assert f"{UPDATED_MAX} nodes" in (await keys.ask("PUT", "/d", prevExist=True))["cause"]
    assert f"{LISTED_MAX} nodes" in (await keys.ask("GET", "/d"))["cause"]
    assert await keys.names("/") == ["/d"]
    assert "del --prefix /_v2/d/" in (await keys.ask("DELETE", "/d", recursive=True))["cause"]
    await call(member, Delete(b"/_v2/d/", b"/_v2/d0"))
    assert member.node.keyspace.key_count(USER) == 0


async def test_a_full_quota_allows_deletions(tmp_path: Path) -> None:
    """Even a deletion that would leave a note succeeds."""
    settings: dict[str, Any] = {"enable_v2": True, "quota_backend_bytes": 1 << 20}
    async with running(tmp_path, **settings) as member, Keys(member.url) as keys:
        answers = [await keys.ask("PUT", f"/{n}", value="x" * 200_000, ttl=500) for n in range(8)]
        assert "space" in answers[-1]["cause"]
        assert (await keys.ask("DELETE", "/0"))["action"] == "delete"


async def test_a_full_prefix_quota_is_not_a_server_error(member: Running, keys: Keys) -> None:
    """etcd's clients hide the message of a server error, and repeat the request elsewhere."""
    await call(member, QuotaPut(prefix="/_v2/app/", max_bytes=1000))
    await keys.put("/app/large", data={"value": "x" * 2000})  # The first excess may succeed.
    response = await keys.put("/app/more", data={"value": "x" * 2000})
    assert (response.status_code, response.json()["errorCode"]) == (403, 209)


async def test_removing_an_empty_directory_spares_a_concurrent_key(
    member: Running, keys: Keys
) -> None:
    """The deletion is planned before the key is written, as it can be on a lagging member."""
    await keys.write("/jobs", dir=True)
    plan = Plan(member.node.keyspace, Form("DELETE", "/jobs", dir=True), "/jobs")
    deletion = plan.deletion(leaves_note=True)
    await keys.write("/jobs/new", value="v")
    await call(member, deletion)
    assert await keys.names("/jobs") == ["/jobs/new"]


async def test_waits_count_as_streams(tmp_path: Path) -> None:
    """A wait beyond the limit is refused, and one whose client has left no longer counts."""
    limits = few(http_streams=1, http_streams_reserve=0)
    async with running(tmp_path, limits=limits, enable_v2=True) as member, Keys(member.url) as keys:
        async with keys.events("/a"):
            assert (await keys.get("/a?wait=true")).status_code == 429
        await until(lambda: not member.serving.http_streams)


@pytest.mark.parametrize("origin", ["http://other.example", "null"])
async def test_a_form_of_another_site_cannot_write(keys: Keys, origin: str) -> None:
    """Browsers name the origin of every form that they post."""
    response = await keys.post("/queue", data={"value": "1"}, headers={"origin": origin})
    assert response.status_code == 403
    assert "origin" in response.json()["cause"]
    assert await keys.names("/") == []


async def test_administration_is_refused(member: Running) -> None:
    """Each refusal names the tool to use."""
    for method, path in (("POST", "members"), ("PUT", "auth/enable"), ("GET", "stats/store")):
        answer = await member.request(method, f"/v2/{path}")
        assert answer.status == 403
        assert "coordctl" in answer.json["message"]
