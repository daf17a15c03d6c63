"""What all application findings share: permissions, quotas, and counts of events."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.api.monitoring.monitor import FINDINGS_MAX, worst_first
from coordinator.api.totals.usage import used_ratio
from coordinator.cli.cluster import quota
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.consumers import ConsumerGroupRemove, ConsumerGroupSet
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.monitoring import ClusterFinding
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.schedules import ScheduleSet
from coordinator_sdk.protocol.services import DepartedServiceList, ServiceHistory, ServiceRegister
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.topics import TopicPublish
from tests.support.monitored import NS, Monitored, monitored


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


@pytest.mark.medium
async def test_quotas_that_are_nearly_used(member: Monitored) -> None:
    """Namespaces and key prefixes are reported above the threshold, until the quota is raised."""
    await member.call(QuotaPut("team", max_objects=10))
    await member.call(QuotaPut("team", "team/", max_objects=10))
    for number in range(9):
        await member.wait(10, step=5)
        assert await member.found() == []
        await member.call(Put(b"team/%d" % number))
    await member.wait(11)
    namespace, prefix = await member.findings()
    assert namespace.found.startswith(
        "Namespace 'team' has used 90% of its quota (9 of 10 objects)"
    )
    assert (prefix.kind, prefix.namespace, prefix.name) == ("prefix_near_quota", "team", "team/")
    await member.call(QuotaPut("team", max_objects=20))
    await member.wait(7)
    assert await member.found() == [("prefix_near_quota", "team/")]


async def test_each_leader_has_its_own_event(member: Monitored) -> None:
    """The elections of other candidates are not counted for the last one."""
    for owner in ("a", "b", "a"):
        session = await member.session()
        await member.call(ElectionCampaign(NS, "scheduler", session, owner))
        await member.call(SessionClose(session))
    events = await member.events("leadership")
    assert [(each.subject[-2], each.count) for each in events] == [("b", 1), ("a", 2)]


def test_one_kind_does_not_crowd_out_others() -> None:
    """An answer that is cut short keeps the rare kinds, and begins with the outages."""
    noisy = [ClusterFinding("noisy", "warning", "", "", name=f"{n}") for n in range(FINDINGS_MAX)]
    rare = [ClusterFinding("rare", "warning", "", "", 9), ClusterFinding("down", "bad", "", "", 9)]
    kinds = [each.kind for each in worst_first([*noisy, *rare])]
    assert (len(kinds), kinds[0], kinds[-1]) == (FINDINGS_MAX, "down", "rare")


@pytest.mark.medium
async def test_users_see_only_what_they_may_read(member: Monitored) -> None:
    """A consumer group is authorized by its topics, past and present, and never by its name."""
    session = await member.session()
    for name in ("mine", "theirs"):
        await member.call(ServiceRegister(NS, name, session, "a"))
        await member.call(ScheduleSet(NS, name, "5s"))
        await member.call(TopicPublish(NS, name, b"x"))
        await member.call(QuotaPut(name, max_objects=1))
        await member.call(ScheduleSet(name, "full", "0 0 1 1 *"))
    await member.node.expire([session])
    for group, topic in (("mine", "theirs"), ("theirs", "mine"), ("narrowed", "theirs")):
        await member.call(ConsumerGroupSet(NS, group, topic))
    await member.call(ConsumerGroupSet(NS, "narrowed", "mine", discard=True))
    rights = {
        "service:read": (NS, "mine", [("service_vanished", "mine")]),
        "schedule:read": (NS, "mine", [("schedule_missed", "mine")]),
        "topic:subscribe": (NS, "mine", [("consumer_stalled", "theirs")]),
        "quota:read": ("mine", "*", [("namespace_near_quota", "mine")]),
    }
    for action, (namespace, name, _) in rights.items():
        user = action.partition(":")[0]
        for request in (
            auth.UserAdd(user, password_hash="hash"),
            auth.RoleAdd(user),
            auth.UserGrantRole(user, user),
            auth.RoleGrant(user, domain=auth.DomainPermission(action, namespace, name)),
        ):
            await member.node.execute(request)
    await member.call(auth.AuthInit("correct horse battery staple"))
    member.user = "root"
    await member.wait(50)
    assert len(await member.findings()) == 9
    for action, (_, _, expected) in rights.items():
        user = action.partition(":")[0]
        assert [(each.kind, each.name) for each in await member.findings(user)] == expected
        assert {each.name for each in await member.events(user=user)} == {expected[0][1]}

    departed = await member.call(DepartedServiceList(NS), "service")
    assert [each.service for each in departed.services] == ["mine"]
    with pytest.raises(PermissionDenied):
        await member.call(ServiceHistory(NS, "theirs"), "service")
    await member.call(ConsumerGroupRemove(NS, "mine"))
    await member.call(ConsumerGroupSet(NS, "mine", "mine"), "topic")
    assert {each.name for each in await member.events(user="topic")} == {"theirs"}
    await member.wait(7)
    assert {each.name for each in await member.events(user="topic")} == {"theirs"}


@pytest.mark.medium
async def test_an_exhausted_allowance_is_visible(member: Monitored) -> None:
    """The finding, the alert's metric and coordctl all count overhead."""
    await member.call(QuotaPut("team", max_bytes=1000))
    account = member.node.machine.usage.namespaces["team"]
    for counter in (account, account.kinds["topics"]):
        counter.overhead_bytes = account.allowance_bytes
    await member.wait(21)
    (finding,) = await member.findings()
    assert "1,048,576 overhead bytes), mostly for topics. New data is rejected" in finding.found
    assert (used_ratio(account.view()), quota.state(account.view())) == (1, "full")
