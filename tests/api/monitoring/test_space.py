"""An operator learns what takes the space of a quota that is used up."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.api.monitoring import space
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.monitoring import ClusterFindings
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.api.people import ask
from tests.support.member import running
from tests.support.waiting import poll

QUOTA = 1 << 20


@pytest.mark.medium
async def test_the_finding_and_the_metrics_name_the_largest_parts(tmp_path: Path):
    """That includes what no namespace counts."""
    async with running(tmp_path, domains=apis(), quota_backend_bytes=QUOTA) as member:
        await member.node.execute(SessionOpen(60_000, 1, metadata={"m": "x" * 4000}))
        await member.node.execute(Put(b"key", b"x" * 100_000))
        await member.node.execute(TopicCreate("shop", "orders", Retention()))
        for _ in range(2):
            await member.node.execute(TopicPublish("shop", "orders", b"x" * (QUOTA // 2)))
        parts = space.space_parts(member.node.machine)[:3]
        assert [(part.kind, part.namespace) for part in parts] == [
            ("messages", "shop"),
            (space.OTHER, ""),
            (space.SESSIONS, ""),
        ]
        labels = 'domain="storage",what="bytes",namespace="shop",name="messages"'
        text = (await member.request("GET", "/v1/cluster/largest")).body.decode()
        assert f"coordinator_largest{{{labels}}} {parts[0].size}" in text

        async def advice() -> list[str]:
            findings = (await ask(member, "", ClusterFindings())).findings
            return [each.advice for each in findings if each.kind == "no_space"]

        await poll(advice)
        assert "taken by messages in namespace 'shop' (91%)" in (await advice())[0]
