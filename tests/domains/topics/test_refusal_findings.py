"""Every kind of refusal for lack of room is reported first, for as long as it is true."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk.errors import NoSpace, SequenceDiffers, TopicFull
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    MessageComplete,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.support.monitored import NS, Monitored, monitored

pytestmark = pytest.mark.medium

KIND = "publishers_refused"
PAYLOAD = bytes(3000)
ORDER = TopicPublish(NS, "orders", PAYLOAD)
GROUP = ConsumerGroupSet(NS, "billing", "orders")
QUOTA = QuotaPut(NS, "", 100_000)
BY_COUNT = TopicCreate(NS, "orders", Retention(max_messages=3))
LIMITS: dict[str, tuple[list[Any], str]] = {
    "messages": ([BY_COUNT, GROUP], "group 'billing' fill the topic"),
    "bytes": (
        [TopicCreate(NS, "orders", Retention(max_bytes=10_000)), GROUP],
        "group 'billing' fill the topic",
    ),
    "share of a quota": ([QUOTA, GROUP], "group 'billing' fill their share of a quota"),
    "whole quota": (
        [QUOTA, TopicCreate(NS, "orders", Retention(max_messages=1000))],
        "a quota is used up",
    ),
}


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def fill(member: Monitored, setup: list[Any], publish: Any = ORDER) -> None:
    for request in setup:
        await member.call(request)
    with pytest.raises((NoSpace, TopicFull)):  # noqa: PT012
        for _ in range(100):
            await member.call(publish)


async def refused(member: Monitored) -> list[str]:
    return [name for kind, name in await member.found() if kind == KIND]


@pytest.mark.parametrize("limit", LIMITS)
async def test_a_refusal_precedes_older_warnings(member: Monitored, limit: str) -> None:
    await member.call(ConsumerGroupSet(NS, "stalled", "bystander"))
    await member.call(TopicPublish(NS, "bystander", b""))
    await member.wait(45)
    setup, cause = LIMITS[limit]
    await fill(member, setup)
    await member.wait(60)
    first, *others = await member.findings()
    assert (first.kind, first.name) == (KIND, "orders")
    assert cause in first.found
    assert "consumer_stalled" in [each.kind for each in others]
    assert await refused(member) == ["orders"]


async def test_a_batch_and_an_acknowledgment_name_the_full_topic(member: Monitored) -> None:
    drafts = [MessageDraft("bystander", b""), MessageDraft("orders", b"")]
    await fill(member, [BY_COUNT, GROUP], TopicPublishMany(NS, drafts))
    await member.wait(6)
    assert await refused(member) == ["orders"]
    await member.wait(900, step=30)
    assert await refused(member) == []
    await member.call(ConsumerGroupSet(NS, "forwarding", "bystander", start="earliest"))
    session = await member.session()
    token = (await member.call(MessageTake(NS, "forwarding", session, 1, begin=1))).token
    await fill(member, [], MessageComplete(NS, "forwarding", session, token, 0, publishes=[ORDER]))
    await member.wait(6)
    assert await refused(member) == ["orders"]


@pytest.mark.parametrize("remedy", ["limit", "hold", "acknowledgment", "quota"])
async def test_a_remedy_ends_the_finding_without_a_publish(member: Monitored, remedy: str) -> None:
    await fill(member, LIMITS["whole quota" if remedy == "quota" else "messages"][0])
    await member.wait(30)
    assert await refused(member) == ["orders"]
    if remedy == "acknowledgment":
        session = await member.session()
        token = (await member.call(MessageTake(NS, "billing", session, 1, begin=1))).token
        await member.call(MessageSettle(NS, "billing", session, token, done=[0]))
    else:
        remedies = {
            "limit": TopicCreate(NS, "orders", Retention(max_messages=4)),
            "hold": ConsumerGroupSet(NS, "billing", hold=False),
            "quota": QuotaPut(NS, "", 1_000_000),
        }
        await member.call(remedies[remedy])
    await member.wait(7)
    assert await refused(member) == []
    await member.call(ORDER)


async def test_a_refusal_for_another_reason_is_not_reported(member: Monitored) -> None:
    with pytest.raises(SequenceDiffers):
        await member.call(TopicPublish(NS, "orders", b"", expected_sequence=7))
    await member.wait(7)
    assert await refused(member) == []
