"""Retention rules through the SDK."""

from collections.abc import AsyncIterator

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.topics import Retention, RetentionRule
from coordinator_sdk.testing import running

pytestmark = pytest.mark.medium


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    """Connect to a real member."""
    with running() as member:
        async with Client(member.url) as connected:
            yield connected


async def test_a_rule_is_set_shown_and_deleted(client: Client) -> None:
    """Omitted limits stay, None resets one, and a topic's own limit wins."""
    topics = client.topics
    await topics.set_rule("ruled.>", max_age=60, max_messages=5, max_idle=3600)
    await topics.set_rule("ruled.>", max_age=None)
    assert await topics.rules() == [RetentionRule("ruled.>", Retention(max_messages=5), 3_600_000)]
    await topics.create("ruled.a", max_bytes=99)
    await topics.create("ruled.b", max_age=0)
    assert [
        (each.retention, each.rule, each.max_idle_ms) for each in await topics.list("ruled.>")
    ] == [
        (Retention(max_messages=5, max_bytes=99), "ruled.>", 3_600_000),
        (Retention(0, 5), "ruled.>", 0),
    ]
    with pytest.raises(InvalidRequest):
        await topics.set_rule("ruled.>", max_idle=0.5)
    with pytest.raises(InvalidRequest):
        await topics.set_rule("ruled.>", max_messages=-1)
    assert (await topics.delete_rule("ruled.>")).changed
    assert not (await topics.get("ruled.a")).rule
