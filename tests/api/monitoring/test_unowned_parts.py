"""Parts without an owner, with a driven clock."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.api.monitoring.object_scan import UNITS_PER_STEP
from coordinator.cli.cluster.doctor import _reported
from coordinator_sdk.protocol.groups import GroupJoin, GroupRemove
from coordinator_sdk.protocol.kv import LeaseKeepAlive
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.tickets import _TICKET_WITH_PARTS
from tests.support.monitored import NS, Monitored, monitored

pytestmark = pytest.mark.medium

TTL = 30


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def join(member: Monitored, name: str, parts: int, owned: range) -> int:
    session = (await member.call(SessionOpen(1000 * TTL, 0, "rooms.py", "host-7", 42))).session
    ticket = _TICKET_WITH_PARTS if parts else "sdk-"
    await member.call(GroupJoin(NS, name, session, "a", ticket=ticket, parts=parts))
    for number in owned:
        await member.call(LockAcquire(NS, f"{name}/{number}", session, "a/1"))
    return session


async def test_parts_are_named_after_a_ttl_without_an_owner(member: Monitored) -> None:
    sessions = [await join(member, "rooms", 4, range(2)), await join(member, "fine", 2, range(2))]
    await member.wait(TTL - 10)
    assert await member.found() == []
    await member.call(LeaseKeepAlive(sessions))
    await member.wait(TTL - 5)
    [finding] = await member.findings()
    assert (finding.kind, finding.domain, finding.name) == ("parts_unowned", "groups", "rooms")
    assert finding.found.endswith(": 2, 3")
    assert [row.level for row in _reported([finding])] == ["warn"]

    await member.call(LeaseKeepAlive(sessions))
    for number in (2, 3):
        await member.call(LockAcquire(NS, f"rooms/{number}", sessions[0], "a/1"))
    await member.wait(10)
    assert await member.found() == []


async def test_parts_are_named_if_all_their_processes_are_withdrawn(member: Monitored) -> None:
    sessions = [await join(member, f"{name}/withdrawn", 2, range(0)) for name in ("rooms", "fine")]
    sessions.append(await join(member, "fine", 2, range(2)))
    await member.wait(TTL - 10)
    await member.call(LeaseKeepAlive(sessions))
    await member.wait(TTL - 5)
    [finding] = await member.findings()
    assert finding.found.startswith("In group 'rooms'")
    assert finding.found.endswith(": 0, 1")


async def test_only_the_crash_of_the_last_owner_is_reported(member: Monitored) -> None:
    await join(member, "crashed", 1, range(1))
    await join(member, "without parts", 0, range(0))
    await join(member, "stopped", 1, range(1))
    await member.call(GroupRemove(NS, "stopped", _TICKET_WITH_PARTS))
    await member.wait(2 * TTL)
    assert await member.found() == [("owners_vanished", "crashed")]
    await join(member, "crashed", 1, range(1))
    await member.wait(10)
    assert await member.found() == []


async def test_a_step_of_the_scan_reads_few_parts(member: Monitored) -> None:
    await join(member, "rooms", 10_000, range(0))
    [scan] = [each for each in member.monitor._scans if each.domain == "groups"]
    steps = sum(1 for _ in scan.examine(NS, "rooms")) / UNITS_PER_STEP
    assert 10_000 / steps < 1000
