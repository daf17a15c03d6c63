"""Loads at the limits of topics, consumer groups and signals."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from coordinator_sdk.protocol import consumers as consumer
from coordinator_sdk.protocol import topics as topic
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.publishing import PUBLISHED_MAX, MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.signals import SignalSend
from tests.bench.growth.calls import NS
from tests.bench.pauses.driver import Driver, Loads
from tests.bench.pauses.key_loads import VALUE_BYTES

HEADERS = {f"h{number}": "v" for number in range(64)}


def _batches(name: str, count: int) -> Iterator[TopicPublishMany]:
    """Yield the requests that publish messages, each with its own ID and its own header value."""
    for first in range(0, count, PUBLISHED_MAX):
        ids = map(str, range(first, min(count, first + PUBLISHED_MAX)))
        yield TopicPublishMany(NS, [MessageDraft(name, b"x", {"id": id}, id) for id in ids])


async def topics(driver: Driver) -> Loads:
    """The largest messages and batches, and a full topic."""
    ask = driver.ask
    yield "Publish a message of 1.5 MiB", ask(topic.TopicPublish(NS, "large", bytes(VALUE_BYTES)))
    names = ("t." * 31 + str(number) for number in range(PUBLISHED_MAX))
    batch = TopicPublishMany(NS, [MessageDraft(name, bytes(5000), HEADERS) for name in names])
    yield "Publish 250 messages with 64 headers to new topics of 32 tokens", ask(batch)
    count = driver.scaled(topic.Retention().max_messages)
    await driver.ask_all(_batches("full", count), in_flight=2)
    yield "Read 1,000 messages", ask(topic.TopicRead(NS, "full", limit=1000))
    yield f"Delete a topic of {count:,} messages with IDs", ask(topic.TopicDelete(NS, "full"))


async def consumers(driver: Driver) -> Loads:
    """The largest acknowledgment, and the most dead letters, patterns and holding groups."""
    ask, session = driver.ask, await driver.session()
    count = driver.scaled(10_000)
    await ask(consumer.ConsumerGroupSet(NS, "g", "work"))
    await driver.ask_all(_batches("work", count + 1), in_flight=2)
    taken = await ask(consumer.MessageTake(NS, "g", session, 1, ["work"], 1))
    puts = [Put(b"k%d" % number, bytes(15_000)) for number in range(consumer.EFFECTS_MAX)]
    number = taken.deliveries[0].number
    completion = consumer.MessageComplete(NS, "g", session, taken.token, number, puts)
    yield f"Acknowledge a message with {len(puts)} writes", ask(completion)

    async def reject_all() -> None:
        most = consumer.TAKE_MAX
        for _ in range(0, count, most):
            taken = await ask(consumer.MessageTake(NS, "g", session, most, ["work"], most))
            back = [consumer.GivenBack(each.number, is_dead=True) for each in taken.deliveries]
            await ask(consumer.MessageSettle(NS, "g", session, taken.token, back=back))

    yield f"Take and reject {count:,} messages, {consumer.TAKE_MAX} at a time", reject_all()
    assert (await ask(consumer.ConsumerGroupGet(NS, "g"))).dead == count
    removal = consumer.ConsumerGroupRemove(NS, "g")
    yield f"Remove a consumer group that has {count:,} dead letters", ask(removal)
    holding = driver.scaled(100)
    await driver.ask_all(
        consumer.ConsumerGroupSet(NS, f"h{group}", f"p{pattern}.>", hold=True, joins=True)
        for group in range(holding)
        for pattern in range(16)
    )
    assert len((await ask(consumer.ConsumerGroupGet(NS, "h0"))).patterns) == 16
    groups = f"{holding} holding groups of 16 patterns"
    batch = next(_batches("p0.one", PUBLISHED_MAX))
    yield f"Publish 250 messages to one topic that has {groups}", ask(batch)
    drafts = [MessageDraft(f"p0.{number}", b"x") for number in range(PUBLISHED_MAX)]
    yield f"Publish to 250 new topics that have {groups}", ask(TopicPublishMany(NS, drafts))


async def signals(driver: Driver) -> Loads:
    """The largest signal, a full buffer, and the most listeners of a connection."""
    listen = driver.client.topics.listen
    async with listen("one"):
        yield "Send a signal of 1.5 MiB", driver.ask(SignalSend(NS, "one", bytes(VALUE_BYTES)))
        burst = [SignalSend(NS, "one", b"x", HEADERS)] * 1024
        yield "Send 1,024 signals with 64 headers at once", driver.ask_all(burst, len(burst))
    count = driver.scaled(10_000)
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(count):
            await stack.enter_async_context(listen("all"))
        yield f"Send a signal to {count:,} listeners", driver.ask(SignalSend(NS, "all", b"x"))
