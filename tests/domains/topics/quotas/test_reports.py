"""What a quota deletes is counted, and the operator sees how much history is left."""

import re

import pytest

from coordinator.domains.topics.api import API
from coordinator_sdk import Client, NoSpace
from tests.support.member import running
from tests.support.waiting import poll

pytestmark = pytest.mark.medium


async def test_the_topic_the_findings_and_the_metrics_report_a_shortened_history(tmp_path):
    async with (
        running(tmp_path, domains=[API]) as member,
        Client(member.url, namespace="shop") as client,
    ):
        await member.request("GET", "/metrics")
        await client.quotas.set(max_bytes=100_000)
        await client.consumers.set("archive", "readings")
        await client.topics.publish_many([("logs", bytes(1000))] * 50)
        with pytest.raises(NoSpace):  # noqa: PT012
            while True:
                await client.topics.publish("readings", bytes(1000))

        async def kinds():
            by_kind = {each.kind: each for each in await client.cluster.findings()}
            return by_kind.keys() >= {"history_shortened", "backlog_filling"} and by_kind

        findings, info = await poll(kinds), await client.topics.get("logs")
        assert info.removed_by_quota == 50 - info.messages > 40
        assert info.first_message_ms == (await client.topics.read("logs")).messages[0].timestamp_ms
        assert (findings["history_shortened"].name, findings["backlog_filling"].name) == (
            "logs",
            "archive",
        )
        text = (await member.request("GET", "/metrics")).body.decode()
        metrics = dict(re.findall(r"^coordinator_(\w+) (\S+)$", text, re.MULTILINE))
        assert float(metrics["messages_removed_by_quota_total"]) == info.removed_by_quota
        assert float(metrics["topic_shortest_history_seconds"]) > 0
