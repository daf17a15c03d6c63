"""Today's consumers work with a released server, which knows none of their newer fields."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk import Client, MessageLost, UpgradeNeeded
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import Release

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


@pytest.mark.parametrize("release", [5], indirect=True, ids="format{}".format)
async def test_a_consumer_makes_up_for_a_released_server(release: Release, tmp_path: Path) -> None:
    """It handles only its own pattern, keeps its time limit, and refuses to ignore a backoff."""
    server = CoordinatorProcess(tmp_path / "data", options=release.options)
    release.take(server)
    with server:
        async with (
            Client(server.url) as client,
            client.topics.consume("orders.new", group="billing", time_limit=0.5) as narrow,
            client.topics.consume("orders.>", group="billing") as wide,
        ):
            await client.topics.publish_many([("orders.cancelled", ""), ("orders.new", "")])
            message = await anext(narrow)
            assert message.topic == "orders.new"
            with pytest.raises(MessageLost, match="time_limit"):
                async with message:
                    await asyncio.Event().wait()
            tries = {}
            for _ in range(2):
                async with await anext(wide) as message:
                    tries[message.topic] = message.tries
            assert tries == {"orders.cancelled": 0, "orders.new": 1}
            with pytest.raises(UpgradeNeeded, match="^backoff: needs cluster format 6"):
                await client.consumers.set("billing", backoff=5)
