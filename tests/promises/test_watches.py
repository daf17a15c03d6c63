"""Promises about watches, subscriptions and topics."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.domains.topics.retention import AGE_TICK_MIN_MS, AGE_TICKS
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk import Client, RetryPolicy, ops
from coordinator_sdk.errors import Compacted, ConnectionLost, TopicTruncated
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.promises.members import AnyMembers, serving, url_of
from tests.support.cluster import NAMES, together
from tests.support.waiting import until

QUICK = RetryPolicy(base=0.001, cap=0.01)
CHANGES = 120


def break_off(client: Client, rng: random.Random) -> None:
    """Break the client's connection now and then."""
    socket = client._connection._socket
    if socket is not None and rng.random() < 0.15:
        socket.abort(ConnectionLost("by a test"))


@pytest.mark.guarantee("complete-watches")
@pytest.mark.production
@pytest.mark.medium
async def test_a_watch_sees_every_change_once(size: int, tmp_path: Path):
    """With its connection broken again and again, a watch reports each change once, in order, and
    those of one transaction in one revision; if its history is compacted, it gets an error."""
    rng = random.Random(1)
    async with (
        serving(size, tmp_path) as members,
        Client(url_of(members[-1]), retry=QUICK) as writer,
        Client(*map(url_of, members), retry=QUICK) as reader,
    ):
        made: list[tuple[int, bytes, bytes]] = []
        seen: list[tuple[int, bytes, bytes]] = []

        async def write() -> None:
            for number in range(CHANGES):
                value = b"%d" % number
                done = await writer.kv.txn(success=[ops.put("k/a", value), ops.put("k/b", value)])
                made.extend((done.revision, key, value) for key in (b"k/a", b"k/b"))
                break_off(writer, rng)

        async with reader.kv.watch(prefix="k/") as watch:
            writing = asyncio.create_task(write())
            async for event in watch:
                seen.append((event.kv.mod_revision, event.kv.key, event.kv.value))
                break_off(reader, rng)
                if len(seen) == 2 * CHANGES:
                    break
            await writing
            assert watch.resumes
        assert seen == made
        await writer.kv.compact(made[-1][0])
        await reader.kv.get("k/a")  # The reader's member has then applied the compaction too.
        with pytest.raises(Compacted):
            async with reader.kv.watch(prefix="k/", start_revision=made[0][0]) as watch:
                await anext(watch)


@pytest.mark.guarantee("complete-subscriptions")
@pytest.mark.production
async def test_a_subscription_sees_every_message_once(size: int, tmp_path: Path):
    """With its connection broken again and again, a subscription gets each message of its topics
    once, in revision order; messages that retention removed first are reported."""
    rng = random.Random(2)
    async with (
        serving(size, tmp_path) as members,
        Client(url_of(members[-1]), retry=QUICK) as writer,
        Client(*map(url_of, members), retry=QUICK) as reader,
    ):
        made: list[tuple[str, bytes]] = []

        async def publish() -> None:
            for number in range(CHANGES):
                topic = f"t.{rng.randrange(3)}"
                await writer.topics.publish(topic, b"%d" % number)
                made.append((topic, b"%d" % number))
                break_off(writer, rng)

        seen: list[tuple[str, bytes]] = []
        async with reader.topics.subscribe("t.>") as subscription:
            publishing = asyncio.create_task(publish())
            async for message in subscription:
                seen.append((message.topic, message.payload))
                break_off(reader, rng)
                if len(seen) == CHANGES:
                    break
            await publishing
            assert subscription.resumes
        assert seen == made
        await writer.topics.create("short", max_messages=3)
        for _ in range(5):
            await writer.topics.publish("short", b"x")
        async with reader.topics.subscribe("short", start="sequence", position=1) as subscription:
            with pytest.raises(TopicTruncated):
                await anext(subscription)


@pytest.mark.guarantee("message-retention")
@pytest.mark.medium
def test_messages_are_kept_for_their_maximum_age(member: AnyMembers):
    """Whatever wall clocks say, a message is removed no earlier than the maximum age of its topic,
    and no later than an eighth of that, or a second, afterwards."""
    rng, age_ms = random.Random(3), 16_000
    member.upgrade()
    member.execute(TopicCreate("default", "t", Retention(max_age_ms=age_ms)))
    published: dict[bytes, int] = {}

    def kept() -> set[bytes]:
        records: Any = member.machine.keyspace.stores[SYSTEM].live.values()
        return {key for key in published if any(key in record.value for record in records)}

    number = 0
    for _ in range(20 + 3 * age_ms // 500):
        if number < 20:
            payload = b"payload-%02d-" % number
            member.execute(TopicPublish("default", "t", payload))
            published[payload] = member.now_ms
            number += 1
        member.shift_clock(rng.choice((0, 0, 86_400_000, -86_400_000)))
        member.advance(500)
        for payload in set(published) - kept():
            age = member.now_ms - published.pop(payload)
            assert age >= age_ms
        late_ms = age_ms + max(age_ms // AGE_TICKS, AGE_TICK_MIN_MS) + 500
        newest = max(published.values(), default=0)
        assert all(member.now_ms - at <= late_ms for at in published.values() if at != newest)
    assert list(published) == [b"payload-19-"], "the newest message stays"
    member.execute(TopicPublish("default", "t", b"successor"))
    assert not kept(), "an expired message is deleted once it is not the newest"


@pytest.mark.guarantee("stream-failover")
@pytest.mark.production
@pytest.mark.medium
async def test_streams_outlive_the_loss_of_the_leader(tmp_path: Path):
    """Without a leader, watches and subscriptions stay open and report that they are stalled; then
    they continue, and have missed nothing."""
    async with together(tmp_path, apis()) as cluster, asyncio.timeout(50):
        async with Client(*map(cluster.url, NAMES), retry=QUICK) as client:
            async with client.kv.watch("k") as watch, client.topics.subscribe("t") as messages:
                for number in (b"1", b"2"):
                    await client.kv.put("k", number)
                    await client.topics.publish("t", number)
                    for name in NAMES:
                        cluster.cut_off(name)
                    await until(lambda: watch.stands_still and messages.stands_still)
                    async with client.kv.watch("new") as new:
                        assert new.stands_still
                    cluster.switchboard.heal_all()
                    assert (await anext(watch)).value == number
                    assert (await anext(messages)).payload == number
                    await until(lambda: not watch.stands_still and not messages.stands_still)
