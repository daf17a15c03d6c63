"""Scans stay cheap with many objects, and all members report the same."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest

from coordinator.domains.services.findings import ServiceScan
from coordinator.domains.topics.consumers.findings import ConsumerScan
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.topics import TopicPublish
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded_cluster
from tests.support.copied_records import copy_records
from tests.support.monitored import NS, monitored
from tests.support.steps import steps_of
from tests.support.waiting import block_until

NAME = "n00000"


@pytest.mark.medium
async def test_a_step_costs_the_same_however_much_fails(tmp_path: Path) -> None:
    """That holds for many stalled groups, and for one service with many critical instances."""
    async with monitored(tmp_path) as member:
        session = await member.session()
        await member.call(ServiceRegister(NS, "wide", session, NAME, status="critical"))
        await member.call(ConsumerGroupSet(NS, NAME, NAME))
        await member.call(TopicPublish(NS, NAME, b"x"))
        replica, costs, made = member.node.replica, [], 1
        for count in (500, 3000):
            copy_records(member.node, NAME, made, count)
            made = count
            scans = ServiceScan(member.node), ConsumerScan(member.node)
            costliest = 0
            for _ in range(10):
                await member.node.pass_time(10_000, ())
                costliest = max(costliest, sum(steps_of(scan.step) for scan in scans))
            costs.append(costliest)
            assert scans[0].find(replica.wall_ms)
        assert costs[1] < 1.5 * costs[0], costs


@pytest.mark.slow
def test_a_cut_off_member_draws_no_conclusions_from_its_stale_state() -> None:
    """A backlog that the majority has removed is not reported as stalled."""
    with embedded_cluster() as cluster, Client(cluster.leader().url) as client:
        stale = cluster.followers()[0]
        with Client(stale.url) as direct:
            direct.consumers.set("mailer", "mail")
            direct.topics.publish("mail", b"x")

        def kinds() -> set[str]:
            answer = httpx.get(f"{stale.url}/v1/cluster/findings", trust_env=False).json()
            return {each["kind"] for each in answer["findings"]}

        with cluster.partition(stale):
            block_until("the loss of the leader", lambda: "no_leader" in kinds())
            client.consumers.remove("mailer")
            for _ in range(30):
                cluster.clock.advance(3)
            assert "consumer_stalled" not in kinds()


@pytest.mark.slow
def test_a_finding_outlasts_a_change_of_leader() -> None:
    """All members agree on it and on its start, and none reports it as resolved in between."""
    with embedded_cluster() as cluster, Client(*cluster.urls) as client:
        client.consumers.set("mailer", "mail")
        client.topics.publish("mail", b"x")

        def reported(url: str) -> list[tuple[str, int]]:
            with Client(url) as direct:
                assert not any("stalled_over" in e.kind for e in direct.cluster.events().events)
                return [(f.kind, f.since_ms) for f in direct.cluster.findings() if f.domain]

        while not all(map(reported, cluster.urls)):
            cluster.clock.advance(2)
        before = reported(cluster.urls[0])
        assert [reported(url) for url in cluster.urls] == [before] * 3
        others = cluster.followers()
        cluster.leader().kill()
        cluster.leader()
        for _ in range(10):
            cluster.clock.advance(2)
        assert [reported(each.url) for each in others] == [before] * 2
