"""Retention rules through the SDK."""

from collections.abc import AsyncIterator

import httpx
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


@pytest.mark.parametrize("own_age", [99, 60])
@pytest.mark.parametrize("through", ["sdk", "http"])
async def test_none_returns_a_topic_to_its_rule(client: Client, own_age: int, through: str) -> None:
    """The topic gets the rule's age, can be deleted as idle again, and keeps its other limits."""
    await client.topics.set_rule("ruled.>", max_age=60, max_idle=3600)
    await client.topics.create("ruled.a", max_age=own_age, max_messages=7)
    assert (await client.topics.get("ruled.a")).max_idle_ms == 0
    if through == "sdk":
        await client.topics.create("ruled.a", max_age=None)
    else:
        async with httpx.AsyncClient(base_url=client.endpoint, trust_env=False) as http:
            body = {"retention": {"max_age_ms": None}}
            (await http.put("/v1/topics/ruled.a", json=body)).raise_for_status()
    topic = await client.topics.get("ruled.a")
    assert (topic.retention, topic.max_idle_ms) == (Retention(60_000, 7), 3_600_000)
