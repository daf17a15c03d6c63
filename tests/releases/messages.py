"""What programs do with messages: publish safely, select, share, signal, ask."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any

from coordinator_sdk import Client, NewMessage
from tests.releases.reporting import emit, failure, refusal, required

HOUR = timedelta(hours=1)


async def first(messages: Any, count: int) -> list[Any]:
    """Read so many messages of a stream."""
    async with messages:
        return [await anext(messages) for _ in range(count)]


async def publishing(client: Client) -> None:
    """Publish once for an id, behind a certain message, several together, and later."""
    topics = client.topics
    for _ in range(2):
        paid = await topics.publish("orders", "42 is paid", id="order-42")
        emit("once", paid.sequence, paid.id, paid.at_ms, paid.changed)
    emit("other payload", *await refusal(topics.publish("orders", "43", id="order-42")))
    emit("next", (await topics.publish("orders", "43", expected_sequence=1)).sequence)
    emit("not next", *await refusal(topics.publish("orders", "44", expected_sequence=1)))
    draft = NewMessage("bills", "43", headers={"a": "b"}, id="bill-43")
    together = await topics.publish_many([("orders", "44"), draft, ("bills", "44")])
    emit("together", [(one.sequence, one.id, one.changed) for one in together.messages])
    wrong = NewMessage("orders", "45", expected_sequence=1)
    emit("none", *await refusal(topics.publish_many([("bills", "45"), wrong])))
    emit("left out", [(one.topic, one.last_sequence) for one in await topics.list("*")])
    planned = await topics.publish("reminders", "pay", id="r", delay=3600)
    emit("planned", planned.sequence, planned.id, planned.at_ms > 0)
    unnamed = await topics.publish("reminders", "again", at=datetime.now(UTC) + HOUR)
    emit(
        "to come", [(one.topic, one.size, one.payload) for one in await topics.planned("reminders")]
    )
    for id in ("r", unnamed.id):
        emit("cancelled", (await topics.cancel("reminders", id)).changed)
    emit("cancelled before", (await refusal(topics.cancel("reminders", "r")))[0])
    await topics.publish("soon", "1", delay=0.05)
    (came,) = await first(topics.subscribe("soon", start="earliest"), 1)
    emit("came", came.sequence, came.payload)


async def reading(client: Client) -> None:
    """Read by time, by headers, and from the last message of each topic on."""
    topics = client.topics
    for number in range(6):
        headers = {"region": "eu" if number < 4 else "us"}
        await topics.publish(f"read.{number % 2}", str(number), headers=headers)
    read = await topics.read("read.0", since=HOUR, headers={"region": "eu"})
    emit("selected", [one.payload for one in read.messages], read.last_sequence)
    later = topics.read("read.0", since=datetime.now(UTC) + HOUR)
    emit("later", (await refusal(later))[0])
    emit("last", [(one.topic, one.payload) for one in await topics.last("read.*")])
    emit("last in eu", await topics.last("read.*", headers={"region": "eu"}))
    for what, found in (
        ("from last", await first(topics.subscribe("read.*", start="last"), 2)),
        ("from then", await first(topics.subscribe("read.*", since=HOUR), 6)),
        (
            "in us",
            await first(topics.subscribe("read.*", start="earliest", headers={"region": "us"}), 2),
        ),
    ):
        emit(what, [(one.topic, one.sequence, one.payload) for one in found])


async def sharing(client: Client) -> None:
    """Consumer groups: settings, what a handler writes, dead letters, and a group begun anew."""
    topics, consumers = client.topics, client.consumers
    for number in range(4):
        await topics.publish("work.a", str(number), headers={"customer": str(number % 2)})
    made = await consumers.set("bills", "work.>", tries=3, hold=False)
    emit("made", made.changed, made.differences, made.tries, made.ack_within_ms)
    changed = await consumers.set("bills", tries=1, ack_within=60, ordered_by="customer", hold=True)
    emit("changed", changed.changed, changed.differences)
    async with topics.consume("work.>", group="bills") as consumer:
        for number in range(4):
            async with await anext(consumer) as message:
                emit("taken", message.sequence, message.payload, message.headers, message.tries)
                if number == 0:
                    message.put("bills/0", "written")
                    message.publish("billed", "0", id="0")
                elif number == 1:
                    await message.reject("no such customer")
                elif number == 2:
                    await message.extend()
                    await message.retry(reason="no stock")
    emit("written", required(await client.kv.get("bills/0")).value)
    emit("published", [one.payload for one in (await topics.read("billed")).messages])
    letters = await consumers.dead_letters("bills")
    emit("dead", [(one.topic, one.sequence, one.tries, one.reason) for one in letters])
    emit("begun anew too early", *await refusal(consumers.rewind("bills")))
    emit("replayed", await consumers.replay("bills", [letters[0].id]))
    async with topics.consume("work.>", group="bills") as consumer, await anext(consumer) as again:
        emit("comes again", again.sequence, again.tries)
    emit("dropped", await consumers.drop("bills"))
    for _ in range(2):
        group = await consumers.get("bills")
        emit("group", group.pattern, group.tries, group.ordered_by, group.hold, group.ack_within_ms)
        emit("has", group.under_way, group.members, group.waiting, group.dead)
        positions = await consumers.positions("bills")
        emit("position", [(one.topic, one.next_sequence, one.behind) for one in positions])
        await consumers.rewind("bills", since=HOUR)
    emit("groups", [one.name for one in await consumers.list()])
    emit("removed", (await consumers.remove("bills")).changed)
    emit("gone", *await refusal(consumers.get("bills")))
    handled = asyncio.Event()

    @topics.handler("work.a", group="handler", headers={"customer": "1"}, workers=2)
    async def handle(message: Any) -> None:
        if message.sequence == 4:
            handled.set()

    await handled.wait()


async def passing(client: Client) -> None:
    """Signals and requests, which nobody keeps."""
    topics = client.topics
    async with topics.listen("cursor.*") as listener:
        await topics.signal("cursor.42", "here", headers={"a": "b"})
        signal = await anext(listener)
        emit("signal", signal.topic, signal.payload, signal.headers, listener.lost)
    emit("not served", *await refusal(topics.request("price", "EUR/USD")))
    async with topics.serve("price") as questions:
        asked = asyncio.create_task(topics.request("price", "EUR/USD", timeout=30))
        async with await anext(questions) as question:
            emit("question", question.topic, question.payload, question.headers)
            await question.reply("1.1", headers={"unit": "USD"})
        emit("answer", (await asked).payload, (await asked).headers)
        asked = asyncio.create_task(topics.request("price", timeout=30))
        await (await anext(questions)).fail("closed on Sundays")
        emit("failed", *await refusal(asked))
        asked = asyncio.create_task(topics.request("price", timeout=0.05))
        emit("late", type(await failure(asked)).__name__)


async def use_messages(client: Client) -> None:
    """Use everything once."""
    for use in (publishing, reading, sharing, passing):
        await use(client)
