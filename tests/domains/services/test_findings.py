"""Findings, events and history of services, with a driven clock."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.api.monitoring import event_log, object_scan
from coordinator.api.monitoring.thresholds import RECENT_MS
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import Compact, Put
from coordinator_sdk.protocol.services import (
    DepartedServiceList,
    ServiceDeregister,
    ServiceHistory,
    ServiceRegister,
    ServiceSetStatus,
)
from coordinator_sdk.protocol.sessions import SessionClose
from tests.support.monitored import NS, Monitored, monitored

KINDS = "service_unavailable", "service_vanished", "instance_flapping"


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def register(
    member: Monitored, service: str, instance: str, status: str = "passing", session: int = 0
) -> int:
    session = session or await member.session()
    await member.call(ServiceRegister(NS, service, session, instance, status=status))
    return session


async def set_status(member: Monitored, service: str, instance: str, status: str) -> None:
    reason = "no database" if status == "critical" else ""
    await member.call(ServiceSetStatus(NS, service, instance, status, reason))


@pytest.mark.medium
async def test_a_service_without_healthy_instances(member: Monitored) -> None:
    """The finding has cause and command, survives a restart, and ends with its true duration."""
    for instance in "ab":
        await register(member, "my shop", instance)
    await member.wait(60)
    await set_status(member, "my shop", "a", "critical")
    await member.wait(30)
    assert await member.found() == []
    await set_status(member, "my shop", "b", "critical")
    await member.wait(30)
    [finding] = await member.findings()
    assert finding.found == (
        "Service 'my shop' has no healthy instances (2 critical). "
        "Instance 'b' is critical: no database"
    )
    assert finding.command == "coordctl service show 'my shop'"
    assert finding.advice.endswith(f": {finding.command}")
    await member.restart()
    await member.wait(6)
    assert await member.found() == [("service_unavailable", "my shop")]
    await member.wait(150, step=5)
    await set_status(member, "my shop", "a", "passing")
    await member.wait(7)
    [over] = await member.events("service_unavailable_over")
    assert over.what == "Resolved: service 'my shop' had no healthy instances for 3 min"
    assert await member.found() == []


@pytest.mark.medium
async def test_deploys_are_no_findings(member: Monitored) -> None:
    """Neither are a slow start, an orderly exit, or the expiry of an instance in maintenance."""
    await register(member, "paused", "a")
    await register(member, "paused", "b")
    await set_status(member, "paused", "a", "maintenance")
    off = await register(member, "off", "a")
    await set_status(member, "off", "a", "maintenance")
    await member.node.expire([off])
    await member.call(SessionClose(await register(member, "closed", "a")))
    crashed = await register(member, "retired", "a")
    await register(member, "retired", "b")
    await member.node.expire([crashed])
    await member.call(ServiceDeregister(NS, "retired", "b"))
    for _ in range(3):
        await register(member, "web", "a", "critical")
        await member.wait(30)
        await member.call(ServiceSetStatus(NS, "web", "a", "passing"))
        await member.wait(3)
        await set_status(member, "web", "a", "draining")
        await member.call(ServiceDeregister(NS, "web", "a"))
    await member.wait(60)
    await member.assert_never_reported(*KINDS)


@pytest.mark.medium
async def test_a_service_whose_last_instance_expired(member: Monitored) -> None:
    """It is reported, also by a restarted member, until an instance returns or for a while."""
    await member.node.expire([await register(member, name, "a") for name in ("back", "gone")])
    await member.call(SessionClose(await register(member, "closed", "a")))
    await member.wait(30)
    both = [("service_vanished", "back"), ("service_vanished", "gone")]
    assert await member.found() == both
    await member.restart()
    while await member.found() != both:
        await member.wait(1)
        await asyncio.sleep(0.01)  # The history is read from disk, in a thread.
    departed = (await member.call(DepartedServiceList(NS))).services
    assert [(each.service, each.is_expired) for each in departed] == [
        ("closed", False),
        ("gone", True),
        ("back", True),
    ]
    await register(member, "back", "b")
    await member.wait(7)
    assert await member.found() == both[1:]
    assert len((await member.call(DepartedServiceList(NS))).services) == 2
    await member.wait(RECENT_MS // 1000, step=30)
    assert await member.found() == []
    back, gone = await member.events("service_vanished_over")
    assert back.what.startswith("Resolved: service 'back' had no instances for")
    assert gone.what.endswith("is no longer reported")


@pytest.mark.medium
async def test_a_large_expiry_hides_no_service(
    member: Monitored, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The changes of a revision that are too many to follow are read from the history."""
    monkeypatch.setattr("coordinator.api.monitoring.vanishing_scan.CHANGES_MAX", 1)
    session = await member.session()
    for name in "abc":
        await register(member, name, "0", session=session)
    await member.node.expire([session])
    while len(await member.found()) < 3:
        await member.wait(1)
        await asyncio.sleep(0.01)


@pytest.mark.medium
async def test_flapping_is_counted_for_each_instance(member: Monitored) -> None:
    """One failure is no finding. Events and the finding have each instance's own count."""
    for instance in "abc":
        await register(member, "search", instance)
    await set_status(member, "search", "b", "critical")
    await set_status(member, "search", "b", "passing")
    await member.wait(10)
    assert await member.found() == []
    for _ in range(3):
        for status in ("critical", "passing"):
            await set_status(member, "search", "a", status)
            await member.wait(5)
    [finding] = await member.findings()
    assert finding.found.startswith("Instance 'a' of service 'search' is flapping. It has failed 3")
    assert finding.command == "coordctl service maintenance search a --reason flapping"
    events = await member.events("instance_critical")
    assert [(each.subject, each.count) for each in events] == [("b", 1), ("a", 3)]
    await member.wait(95, step=5)
    assert await member.found() == []


@pytest.mark.medium
async def test_many_instances_share_an_event(member: Monitored) -> None:
    """A large service does not displace other events, and no instance gets another's count."""
    session = await member.session()
    for number in range(event_log.SUBJECTS_MAX + 5):
        await register(member, "wide", f"{number:02}", session=session)
    await member.node.expire([session])
    *own, others = await member.events("instance_gone")
    assert [each.count for each in own] == [1] * event_log.SUBJECTS_MAX
    assert (others.what, others.count) == ("Other instances of service 'wide' expired", 5)


@pytest.mark.medium
async def test_many_findings_of_one_kind_are_counted(member: Monitored) -> None:
    """The first names are listed, whenever they failed; other kinds and namespaces still appear."""
    session, names = await member.session(), [f"s{n:02}" for n in range(object_scan.LISTED_MAX + 3)]
    for name in names[1:]:
        await register(member, name, "a", "critical", session)
    await member.call(ServiceRegister("team", "-z", session, "a", status="critical"))
    await member.node.expire([await register(member, "zz", "a")])
    await member.wait(50)
    await register(member, names[0], "a", "critical", session)
    await member.wait(55)
    listed = ["", "-z", *names[: object_scan.LISTED_MAX]]
    assert await member.found() == [
        *(("service_unavailable", name) for name in listed),
        ("service_vanished", "zz"),
    ]
    by_name = {each.name: each for each in await member.findings()}
    assert "affects 3 more services" in by_name[""].found
    assert by_name["-z"].command == "coordctl service show --namespace=team -- -z"
    assert await member.events("service_unavailable_over") == []
    # A user who may read only some of the services gets a count of those alone.
    monitor = member.monitor
    visible = [each for each in monitor.findings() if each.name in names[1:]]
    summary, *kept = monitor.shorten(visible)
    assert "affects 2 more services" in summary.found
    assert [each.name for each in kept] == names[1 : object_scan.LISTED_MAX + 1]


async def test_the_history_of_an_instance(member: Monitored) -> None:
    """A status dates from its change, not from the registration or from a new reason."""
    session = await register(member, "web", "a")
    await register(member, "web", "steady")
    await member.wait(10)
    await set_status(member, "web", "a", "critical")
    await member.wait(10)
    await member.call(ServiceSetStatus(NS, "web", "a", "critical", "another reason"))
    flapping, steady = (await member.call(ServiceHistory(NS, "web"))).instances
    failed, registered = flapping.changes
    assert (failed.status, failed.reason, registered.status) == (
        "critical",
        "no database",
        "passing",
    )
    assert (flapping.since_ms, flapping.is_since_exact) == (failed.time_ms, True)
    assert failed.time_ms >= registered.time_ms + 9000
    assert (steady.instance, len(steady.changes), steady.is_since_exact) == ("steady", 1, True)

    await member.call(Put(b"later"))
    await member.call(Compact(member.node.revision))
    await member.node.wait_until_swept()
    [compacted] = (await member.call(ServiceHistory(NS, "web", ["a", "unknown"]))).instances
    assert (compacted.status, compacted.is_since_exact) == ("critical", False)
    await member.node.expire([session])
    [gone] = (await member.call(ServiceHistory(NS, "web", ["a"]))).instances
    assert [each.status for each in gone.changes] == ["expired", "critical"]
    with pytest.raises(InvalidRequest, match="instances"):
        await member.call(ServiceHistory(NS, "web", ["a"] * 101))


async def test_a_departed_service_is_listed_for_an_hour(member: Monitored) -> None:
    await member.call(SessionClose(await register(member, "closed", "a")))
    for seconds, names in ((3500, ["closed"]), (101, [])):
        await member.wait(seconds, step=seconds)
        departed = (await member.call(DepartedServiceList(NS))).services
        assert [each.service for each in departed] == names


@pytest.mark.medium
@pytest.mark.parametrize("exit", ["expired", "deregistered", "was registered again"])
async def test_a_crash_loop(member: Monitored, exit: str) -> None:
    """It is found under changing instance IDs, and when a restart is quicker than the TTL."""
    await register(member, "web", "steady")
    await register(member, "web", "pod")
    await member.wait(70, step=10)
    for number in range(5):
        session = await member.session()
        instance = "pod" if exit == "was registered again" else f"pod-{number}"
        await member.call(ServiceRegister(NS, "web", session, instance, incarnation=[f"{number}"]))
        await member.wait(10)
        if exit == "expired":
            await member.node.expire([session])
        elif exit == "deregistered":
            await member.call(ServiceDeregister(NS, "web", instance))
    await member.wait(7)
    [finding] = await member.findings()
    assert (finding.kind, finding.command) == ("instance_flapping", "coordctl service show web")
    assert finding.found.startswith("Service 'web' is in a crash loop")
    assert f"{instance!r}, {exit}" in finding.found
    await member.wait(95, step=5)
    assert await member.found() == ([("instance_crashed", "web")] if exit == "expired" else [])


@pytest.mark.medium
async def test_other_exits_are_no_crash_loop(member: Monitored) -> None:
    """A deploy may kill old instances or be rolled back, and a server may recycle its workers."""
    old = [await register(member, "web", f"old-{number}") for number in range(4)]
    await member.wait(70, step=10)
    for number, session in enumerate(old):
        await register(member, "web", f"new-{number}")
        await member.node.expire([session])
        worker = await member.session()
        await member.call(ServiceRegister(NS, "api", worker, "a", incarnation=["socket"]))
        await member.wait(2)
    for number in range(4):
        await member.call(ServiceDeregister(NS, "web", f"new-{number}"))
        await member.wait(2)
    await member.wait(7)
    await member.assert_never_reported(*KINDS)
