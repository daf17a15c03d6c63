"""Changing the retention of topics while the cluster still has an older member."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import UnknownOperation, UpgradeNeeded
from coordinator_sdk.protocol.topics import Retention
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import release_of
from tests.support.named import named_socket

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]


async def test_an_omitted_limit_is_unchanged_in_a_mixed_cluster(tmp_path: Path) -> None:
    """It stays through a member that ignores `keep`, one that refuses it, and in JSON."""
    cluster = ClusterProcess(tmp_path / "cluster", 2)
    old, new = cluster.members
    release_of(5).take(old)
    with cluster:
        async with Client(old.url) as at_old, Client(new.url) as at_new:
            await at_old.topics.create("ledger", max_age=0, max_messages=0, max_bytes=0)
            await at_old.topics.create("ledger", max_messages=7)
            await at_new.topics.create("ledger", max_bytes=999)
            assert (await at_old.topics.get("ledger")).retention == Retention(0, 7, 999)
            async with httpx.AsyncClient(trust_env=False) as http:
                body = {"retention": {"max_messages": 8}}
                (await http.put(f"{new.url}/v1/topics/ledger", json=body)).raise_for_status()
            assert (await at_old.topics.get("ledger")).retention == Retention(0, 8, 999)
            async with named_socket(httpx.URL(new.url).port or 0) as socket:
                for topic in ("ledger", "new"):
                    params = {"topic": topic, "retention": {"max_messages": 9}}
                    await socket.call("topics.create", params)
            assert (await at_old.topics.get("ledger")).retention == Retention(0, 9, 999)
            assert (await at_old.topics.get("new")).retention == Retention(max_messages=9)


async def test_retention_rules_are_refused_in_a_mixed_cluster(tmp_path: Path) -> None:
    """Neither member accepts a rule while one has format 7."""
    cluster = ClusterProcess(tmp_path / "cluster", 2)
    old, new = cluster.members
    release_of(7).take(old)
    with cluster:
        async with Client(old.url) as at_old, Client(new.url) as at_new:
            with pytest.raises(UpgradeNeeded):
                await at_new.topics.set_rule("orders.>", max_idle=60)
            with pytest.raises(UnknownOperation):
                await at_old.topics.set_rule("orders.>", max_idle=60)
            assert await at_new.topics.rules() == []
