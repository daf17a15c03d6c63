"""No way to start reading at a time or a sequence hides that retention has passed it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from datetime import UTC, datetime
from itertools import count
from typing import Any

import pytest

from coordinator_sdk import Client, TopicMessage, TopicTruncated
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.support.ctl import Ctl

pytestmark = pytest.mark.medium
_numbers = count()
Reading = Callable[[Client, TopicMessage], Awaitable[tuple[int, bool]]]
"""Starts at a message; returns the first sequence that it gets, and whether it learns of a gap."""


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


async def truncated_topic(client: Client) -> tuple[TopicMessage, TopicMessage]:
    """Return a message that retention has removed, and the later one that is the oldest kept."""
    topic = f"shop{next(_numbers)}.prices"
    await client.topics.create(topic, max_messages=1)
    await client.topics.publish(topic, "old")
    [removed] = [kept] = await client.topics.last(topic)
    while kept.timestamp_ms == removed.timestamp_ms:
        before = kept
        await client.topics.publish(topic, "new")
        [kept] = await client.topics.last(topic)
    return before, kept


def time_of(message: TopicMessage) -> datetime:
    return datetime.fromtimestamp(message.timestamp_ms / 1000, UTC)


def wildcard(message: TopicMessage) -> str:
    return message.topic.replace("prices", "*")


async def subscribe(client: Client, pattern: str, **start: Any) -> tuple[int, bool]:
    async with client.topics.subscribe(pattern, on_gap="continue", **start) as messages:
        sequence, has_gap = (await anext(messages)).sequence, bool(messages.gaps)
    if has_gap:
        with pytest.raises(TopicTruncated):
            await anext(client.topics.subscribe(pattern, **start))
    return sequence, has_gap


async def read(client: Client, topic: str, **start: Any) -> tuple[int, bool]:
    batch = await client.topics.read(topic, on_gap="continue", **start)
    if batch.gap is None:
        assert await client.topics.read(topic, **start) == batch
    else:
        with pytest.raises(TopicTruncated):
            await client.topics.read(topic, **start)
    return batch.messages[0].sequence, batch.gap is not None


async def consume(client: Client, pattern: str, **start: Any) -> tuple[int, bool]:
    async with client.topics.consume(pattern, group=f"g{next(_numbers)}", **start) as consumer:
        return (await anext(consumer)).sequence, bool(consumer.gaps)


async def rewind(client: Client, message: TopicMessage) -> tuple[int, bool]:
    group = f"g{next(_numbers)}"
    await client.consumers.set(group, message.topic, start="latest")
    await client.consumers.rewind(group, since=time_of(message))
    async with client.topics.consume(message.topic, group=group) as consumer:
        return (await anext(consumer)).sequence, bool(consumer.gaps)


READINGS: dict[str, Reading] = {
    "subscribe position": lambda client, at: subscribe(client, at.topic, position=at.sequence),
    "subscribe since": lambda client, at: subscribe(client, at.topic, since=time_of(at)),
    "subscribe wildcard since": lambda client, at: subscribe(
        client, wildcard(at), since=time_of(at)
    ),
    "read first": lambda client, at: read(client, at.topic, first=at.sequence),
    "read since": lambda client, at: read(client, at.topic, since=time_of(at)),
    "read both": lambda client, at: read(client, at.topic, first=1, since=time_of(at)),
    "consume since": lambda client, at: consume(client, at.topic, since=time_of(at)),
    "consume wildcard since": lambda client, at: consume(client, wildcard(at), since=time_of(at)),
    "rewind since": rewind,
}


@pytest.mark.parametrize("reading", READINGS.values(), ids=READINGS)
async def test_a_start_is_a_gap_exactly_if_its_message_is_gone(
    server: EmbeddedCoordinator, reading: Reading
) -> None:
    async with Client(server.url) as client:
        removed, kept = await truncated_topic(client)
        assert await reading(client, removed) == (kept.sequence, True)
        assert await reading(client, kept) == (kept.sequence, False)


async def test_a_start_with_whatever_is_retained_is_no_gap(server: EmbeddedCoordinator) -> None:
    async with Client(server.url) as client:
        _, kept = await truncated_topic(client)
        assert await read(client, kept.topic) == (kept.sequence, False)
        assert await subscribe(client, kept.topic, start="earliest") == (kept.sequence, False)
        assert await consume(client, kept.topic) == (kept.sequence, False)


@pytest.mark.parametrize("reading", READINGS.values(), ids=READINGS)
async def test_a_topic_that_was_deleted_before_the_start_is_no_gap(
    server: EmbeddedCoordinator, reading: Reading
) -> None:
    async with Client(server.url) as client:
        shop = f"shop{next(_numbers)}"
        topic, sibling = f"{shop}.prices", f"{shop}.job"
        await client.topics.publish(topic, "deleted")
        [deleted] = await client.topics.last(topic)
        await client.topics.publish(sibling, "deleted")
        for each in (topic, sibling):
            await client.topics.delete(each)
        kept = await client.topics.publish(topic, "kept")
        is_resuming = reading is READINGS["subscribe position"]
        assert await reading(client, deleted) == (kept.sequence, is_resuming)


@pytest.mark.process
async def test_coordctl_fails_at_a_gap_unless_told_to_skip_it(server: EmbeddedCoordinator) -> None:
    async with Client(server.url) as client:
        removed, kept = await truncated_topic(client)
    for start in (f"--start={removed.sequence}", "--since=1h"):
        command = Ctl(server.url).run, "topic", "subscribe", kept.topic, start, "--count=1"
        failed = await asyncio.to_thread(*command)
        assert (failed.returncode, failed.stdout) == (1, "")
        skipped = await asyncio.to_thread(*command, "--skip-gaps")
        assert (skipped.returncode, skipped.stdout) == (0, f"{kept.topic} {kept.sequence} new\n")
        assert kept.topic in skipped.stderr
