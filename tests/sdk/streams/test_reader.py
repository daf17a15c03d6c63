"""A reader whose patterns change."""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import (
    Client,
    ClientClosed,
    InvalidRequest,
    TopicReader,
    TopicTruncated,
    sync,
)
from coordinator_sdk.testing import CoordinatorProcess
from coordinator_sdk.topics._message_stream import BUFFER_BYTES_MAX
from tests.support import processes
from tests.support.waiting import block_until, poll, until

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]


async def arrivals(reader: TopicReader, patterns: int) -> None:
    await until(lambda: len(reader._buffer.turns) == patterns, interval=0.005)


async def no_subscribers(client: Client) -> bool:
    return not await client.topics.subscribers()


async def test_patterns_change_while_a_task_reads(client: Client) -> None:
    async with client.topics.reader() as reader:
        reading = asyncio.create_task(reader.receive())
        await reader.add("a")
        await client.topics.publish_many([("a", "1"), ("a", "2")])
        assert (await reading).payload == b"1"
        checkpoint = await reader.remove("a")
        assert await reader.receive(0) is None
        assert await reader.remove("a") is None
        await reader.add("a", checkpoint=checkpoint)
        await arrivals(reader, 1)
    assert [message async for message in reader] == []
    await poll(lambda: no_subscribers(client))
    async with client.topics.subscribe("a", checkpoint=reader.checkpoints["a"]) as rest:
        assert (await anext(rest)).payload == b"2"
    with pytest.raises(ClientClosed):
        await reader.add("b")


@pytest.mark.medium
def test_patterns_change_while_a_thread_reads(sync_client: sync.Client) -> None:
    read = []
    with ThreadPoolExecutor() as pool, sync_client.topics.reader() as reader:
        reading = pool.submit(lambda: read.extend(message.topic for message in reader))
        for topic in "ab":
            reader.add(topic)
            sync_client.topics.publish_many([("a", ""), ("b", "")])
            block_until("the message", lambda topic=topic: topic in read)
            assert reader.patterns == [topic]
            reader.remove(topic)
    reading.result()
    assert read == ["a", "b"]


@pytest.mark.medium
async def test_overlapping_and_repeated_patterns(client: Client) -> None:
    async with client.topics.reader() as reader:
        await asyncio.gather(reader.add("a.b"), reader.add("a.b"), reader.add("a.*"))
        with pytest.raises(InvalidRequest, match="other options"):
            await reader.add("a.b", start="earliest")
        assert len(await client.topics.subscribers()) == 2
        await client.topics.publish("a.b", "")
        assert [(await anext(reader)).sequence for _ in range(2)] == [1, 1]
        await reader.remove("a.b")
        assert reader.patterns == ["a.*"]


@pytest.mark.medium
async def test_an_addition_is_cancelled_or_overtaken(client: Client) -> None:
    async with client.topics.reader() as reader:
        additions = [asyncio.create_task(reader.add(pattern)) for pattern in "aabc"]
        await asyncio.sleep(0)
        additions[0].cancel()
        additions[2].cancel()
        await reader.remove("c")
        await asyncio.gather(additions[1], additions[3])
        assert reader.patterns == list(reader.checkpoints) == ["a"]


@pytest.mark.medium
async def test_a_gap_or_a_refusal_ends_only_its_pattern(client: Client) -> None:
    async with client.topics.reader() as reader:
        await reader.add("healthy")
        for invalid in ("a.>.b", "a.#"):
            with pytest.raises(InvalidRequest) as refusal:
                await reader.add(invalid)
            assert refusal.value.details["pattern"] == invalid
            assert await reader.remove(invalid) is None
        await reader.add("gone.*")
        checkpoint = await reader.remove("gone.*")
        await client.topics.publish("gone.1", "")
        await client.topics.delete("gone.1")
        await reader.add("gone.*", checkpoint=checkpoint)
        with pytest.raises(TopicTruncated, match=r"pattern 'gone\.\*'"):
            await reader.receive()
        assert reader.patterns == ["healthy"]
        await client.topics.publish("healthy", "")
        assert (await anext(reader)).topic == "healthy"
        await reader.add("gone.*", checkpoint=reader.checkpoints["gone.*"], on_gap="continue")
        await until(lambda: reader.gaps)


@pytest.mark.medium
@pytest.mark.parametrize("patterns", ["", "ab"])
async def test_closing_the_client_ends_a_read(client: Client, patterns: str) -> None:
    reader = client.topics.reader()
    for pattern in patterns:
        await reader.add(pattern)
    reading = asyncio.create_task(reader.receive())
    await asyncio.sleep(0)
    await client.close()
    with pytest.raises(ClientClosed):
        await reading


@pytest.mark.medium
async def test_a_dropped_reader_frees_its_streams(client: Client) -> None:
    await client.topics.reader().add("a")
    await poll(lambda: no_subscribers(client))


@pytest.mark.medium
async def test_a_busy_pattern_does_not_starve_a_quiet_one(client: Client) -> None:
    async with client.topics.reader() as reader:
        await reader.add("busy")
        await reader.add("quiet")
        await client.topics.publish_many([("busy", "")] * 250)
        await client.topics.publish("quiet", "")
        await arrivals(reader, 2)
        assert {(await anext(reader)).topic for _ in range(2)} == {"busy", "quiet"}


@pytest.mark.medium
async def test_a_full_buffer_loses_nothing_and_starves_nobody(client: Client) -> None:
    async with client.topics.reader() as reader:
        for pattern in ("large", "quiet", "removed"):
            await reader.add(pattern)
        for _ in range(24):
            await client.topics.publish("large", bytes(1 << 20))
        await until(lambda: reader._buffer.paused, interval=0.005)
        await client.topics.publish_many([("quiet", ""), ("removed", "")])
        await until(lambda: len(reader._buffer.paused) == 3, interval=0.005)
        await reader.remove("removed")
        read = [await anext(reader) for _ in range(2)]
        await arrivals(reader, 2)
        read += [await anext(reader) for _ in range(23)]
        assert "quiet" in [message.topic for message in read[:4]]
        assert [each.sequence for each in read if each.topic == "large"] == [*range(1, 25)]
        assert reader._buffer.used_bytes == 0


UNREAD = """
import asyncio, mmap, pathlib, sys
from coordinator_sdk import Client

def resident():
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE

async def main(url, namespace, count, size):
    async with Client(url, namespace=namespace) as client, client.topics.reader() as reader:
        # All of these patterns match one topic, so the server stores little.
        for number in range(1000):
            await reader.add(".".join(f"{number:010b}".replace("1", "*")))
        before, buffer = resident(), reader._buffer
        await client.topics.publish_many([(".".join("0" * 10), bytes(int(size)))] * int(count))
        while len({*buffer.turns, *buffer.paused}) < 1000:
            await asyncio.sleep(0.05)
        await client.kv.put("settled", "")
        print(resident() - before)
        total = sum([(await anext(reader)).sequence for _ in range(1000 * int(count))])
        assert total == 1000 * sum(range(int(count) + 1))

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize(("count", "size"), [(150, 100), (2, 100_000)])
def test_an_unread_reader_stays_within_its_bound(
    member: CoordinatorProcess, count: int, size: int
) -> None:
    """Besides the buffer, the process needs room for the frames that it is decoding."""
    command = [sys.executable, "-c", UNREAD, member.url, f"unread-{size}", str(count), str(size)]
    growth = int(subprocess.check_output(command, timeout=150))
    assert growth < BUFFER_BYTES_MAX + (4 << 20)


@pytest.mark.slow
async def test_random_changes_and_a_killed_leader(tmp_path: Path) -> None:
    """1,000 patterns are removed and resumed in 10,000 changes, and each is read exactly once."""
    choices = random.Random(1)
    topics = [f"rooms.{number}" for number in range(1000)]
    published: Counter[str] = Counter()
    read: Counter[str] = Counter()
    removed: dict[str, Any] = {}

    async def keep_reading() -> None:
        async for message in reader:
            assert message.topic not in removed
            read[message.topic] += 1
            assert message.sequence == read[message.topic]
            await asyncio.sleep(0)  # Leaves unread messages for the removals to meet.

    async def toggle(topic: str) -> None:
        if topic in removed:
            await reader.add(topic, checkpoint=removed.pop(topic))
        else:
            removed[topic] = await reader.remove(topic)

    async with processes.running(tmp_path) as cluster:
        leader = await processes.leader_of(cluster)
        async with (
            Client(leader.url, timeout=None) as client,
            asyncio.TaskGroup() as tasks,
            client.topics.reader() as reader,
        ):
            await asyncio.gather(*map(reader.add, topics))
            tasks.create_task(keep_reading())
            for step in range(100):
                batch = choices.choices(topics, k=200)
                published.update(batch)
                publishing = client.topics.publish_many([(topic, "") for topic in batch])
                changes = asyncio.gather(publishing, *map(toggle, choices.sample(topics, 100)))
                if step == 50:
                    await asyncio.to_thread(leader.kill)
                await changes
            await asyncio.gather(*map(toggle, list(removed)))
            await until(lambda: read == published, interval=0.05)
            assert reader._buffer.used_bytes == 0
