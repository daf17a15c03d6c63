"""Which locks are in use, and what runs on a host."""

from __future__ import annotations

import asyncio
import tracemalloc
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.operations import recent_locks
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.audit import RecentLockList
from coordinator_sdk.protocol.kv import Compact
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.search import NameSearch
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.support.monitored import DAY_MS, NS, Monitored, monitored

pytestmark = pytest.mark.medium


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def use(
    member: Monitored, session: int, name: str, owner: str = "ada", *, shared: bool = False
) -> None:
    """Acquire a lock and release it."""
    granted = await member.call(LockAcquire(NS, name, session, owner, shared=shared))
    await member.call(LockRelease(NS, name, session, owner, granted.token))


async def recent(member: Monitored, user: str = "") -> list[tuple[str, str]]:
    """Return the recently used locks with their last owners."""
    return [(each.name, each.owner) for each in (await member.call(RecentLockList(NS), user)).locks]


async def test_the_last_use_is_listed_until_it_is_compacted(member: Monitored) -> None:
    """It has the last holder and the time of the release, also after a restart."""
    session = await member.session()
    await use(member, session, "brief")
    await member.call(LockAcquire(NS, "held", session, "ada"))
    await member.call(LockAcquire("elsewhere", "foreign", session, "ada"))
    granted = await member.call(LockAcquire(NS, "brief", session, "bob"))
    await member.wait(60, step=60)
    await member.call(LockRelease(NS, "brief", session, "bob", granted.token))
    await member.restart()
    assert await recent(member) == [("brief", "bob"), ("held", "ada")]
    brief, held = (await member.call(RecentLockList(NS))).locks
    assert (brief.application, brief.host, brief.pid) == ("worker.py", "host-7", 42)
    assert brief.time_ms - held.time_ms >= 59_000
    await member.call(Compact(member.node.revision))
    assert await recent(member) == [("held", "ada")]


@pytest.mark.parametrize("keys_per_turn", [1, 2, 100])
async def test_a_shared_lock_counts_once(
    member: Monitored, monkeypatch: pytest.MonkeyPatch, keys_per_turn: int
) -> None:
    """Its holders do not use up the limit, however the scan is divided."""
    monkeypatch.setattr(recent_locks, "LOCKS_MAX", 2)
    monkeypatch.setattr(recent_locks, "KEYS_PER_TURN", keys_per_turn)
    session = await member.session()
    for name in ("z", "a"):
        await use(member, session, name)
    for owner in ("ada", "cy", "bob"):
        await use(member, session, "shared", owner, shared=True)
    assert await recent(member) == [("shared", "bob"), ("a", "ada")]


async def test_memory_does_not_grow_with_the_number_of_names(
    member: Monitored, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A request allocates less than a list of all uses would take."""
    monkeypatch.setattr(recent_locks, "KEYS_PER_TURN", 100)
    session, names = await member.session(), 5000

    async def peak_bytes(listed: int) -> int:
        peaks = []
        for _ in range(5):  # The member's background work adds to some of them.
            tracemalloc.start()
            try:
                assert len(await recent(member)) == listed
                peaks.append(tracemalloc.get_traced_memory()[1])
            finally:
                tracemalloc.stop()
        return min(peaks)

    without_names = await peak_bytes(0)  # On a shared log, every read needs a socket's buffer.
    for first in range(0, names, 100):
        await asyncio.gather(*(use(member, session, f"{n}") for n in range(first, first + 100)))
    assert await peak_bytes(recent_locks.LOCKS_MAX) - without_names < 40 * names


async def test_instances_are_found_by_address(member: Monitored) -> None:
    """The exact address comes first, with or without a port, and only in the namespace."""
    session = await member.session()
    for id, address in (("a", "10.0.0.50"), ("b", "10.0.0.5"), ("c", "fd00::5"), ("d", "DB.lan")):
        await member.call(ServiceRegister(NS, "shop", session, id, address=address, port=80))
    await member.call(ServiceRegister("elsewhere", "shop", session, "e", address="10.0.0.5"))
    for text, expected in {
        "10.0.0.5": ["10.0.0.5:80", "10.0.0.50:80"],
        "10.0.0.5:80": ["10.0.0.5:80"],
        "10.0.0.5:81": [],
        "fd00::5": ["[fd00::5]:80"],
        "[fd00::5]:80": ["[fd00::5]:80"],
        "db.LAN": ["DB.lan:80"],
    }.items():
        assert [each.about for each in (await member.call(NameSearch(text))).names] == expected


async def test_sessions_are_found_by_host(member: Monitored) -> None:
    """Hosts with a similar name do not use up the limit."""
    for id in range(1, 4):
        await member.call(SessionOpen(DAY_MS, id, "app", f"web-1{id}", 7))
    await member.call(SessionOpen(DAY_MS, 9, "billing", "Web-1", 7))
    (found,) = (await member.call(NameSearch("web-1", limit=1))).names
    assert found.name == "billing@Web-1/7"


async def test_users_find_only_what_they_may_read(
    member: Monitored, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Hidden locks, instances and sessions are left out, and do not use up the limit."""
    monkeypatch.setattr(recent_locks, "LOCKS_MAX", 1)
    session = await member.session()
    for name in ("mine", "hidden"):
        await use(member, session, name)
        await member.call(ServiceRegister(NS, name, session, "a", address="host-7"))
    for request in (
        auth.UserAdd("al", password_hash="hash"),
        auth.RoleAdd("al"),
        auth.UserGrantRole("al", "al"),
        auth.RoleGrant("al", domain=auth.DomainPermission("lock:read", NS, "mine")),
        auth.RoleGrant("al", domain=auth.DomainPermission("service:read", NS, "mine")),
    ):
        await member.node.execute(request)
    await member.call(auth.AuthInit("correct horse battery staple"))
    assert await recent(member, "root") == [("hidden", "ada")]
    assert await recent(member, "al") == [("mine", "ada")]
    with pytest.raises(PermissionDenied):
        await member.call(RecentLockList("elsewhere"), "al")
    for limit in (1, 20):
        found = await member.call(NameSearch("host-7", limit=limit), "al")
        assert [each.name for each in found.names] == ["mine"]
