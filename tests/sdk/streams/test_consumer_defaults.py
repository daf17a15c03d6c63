"""What a consumer does by default with slow handlers, failed batches and short polls."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Awaitable, Callable

import pytest

from coordinator.wire import features
from coordinator_sdk import Client, NotHeld, sync
from coordinator_sdk.protocol.consumers import MessageTake
from tests.sdk.connection.real_member import RealMember, play


def in_virtual_time(test: Callable[[Client], Awaitable[None]]) -> Callable[[], None]:
    """Pass a test a client of a member that has no ports to secure."""

    async def scene(member: RealMember) -> None:
        async with Client(member.url) as client:
            await test(client)

    @pytest.mark.own_authentication
    def run() -> None:
        play(scene, seed=0, served=["topics"])

    return run


async def publish(client: Client, *payloads: str) -> None:
    await client.topics.publish_many([("orders", payload) for payload in payloads])


@in_virtual_time
async def test_a_living_handler_keeps_its_message(client: Client) -> None:
    await publish(client, "1")
    async with client.topics.consume("orders", group="billing") as consumer:
        async with await anext(consumer):
            assert await consumer.receive(200) is None
        assert await consumer.receive(60) is None


@in_virtual_time
async def test_a_group_may_set_the_default_time_as_a_limit(client: Client) -> None:
    await client.consumers.set("billing", "orders", ack_within=30)
    await publish(client, "1")
    async with client.topics.consume("orders", group="billing") as consumer:
        first, again = await anext(consumer), await consumer.receive(60)
        assert again is not None
        assert (first.lost.is_set(), again.tries) == (True, 1)


@in_virtual_time
async def test_a_message_that_nobody_can_settle_is_redelivered(client: Client) -> None:
    await publish(client, "1")
    async with client.topics.consume("orders", group="billing") as consumer:
        await anext(consumer)
        assert await consumer.receive(60) is not None


@in_virtual_time
async def test_a_message_that_the_loop_has_passed_over_is_redelivered(client: Client) -> None:
    await publish(client, "1")
    async with client.topics.consume("orders", group="billing") as consumer, asyncio.timeout(60):
        async for message in consumer:
            if message.tries:
                break


@in_virtual_time
async def test_a_slow_batch_keeps_its_messages_beside_an_idle_reader(client: Client) -> None:
    await publish(client, "1", "2")
    async with client.topics.consume("orders", group="billing") as consumer:
        batch = [await anext(consumer), await anext(consumer)]
        assert await asyncio.create_task(consumer.receive(200)) is None
        await asyncio.gather(*(each.ack() for each in batch))


@in_virtual_time
async def test_a_batch_that_fails_once_returns_whole(client: Client) -> None:
    await publish(client, *"12345")
    for tries in (1, 2, 5):
        for attempt in range(2):
            consumer = client.topics.consume("orders", group=f"{tries}", tries=tries, backoff=0)
            with contextlib.suppress(OSError):
                async with consumer:
                    batch = [await anext(consumer)]
                    while message := await consumer.receive(0):
                        batch.append(message)
                    assert [each.tries for each in batch] == [attempt] * 5
                    raise OSError


@pytest.mark.own_authentication
def test_a_failed_batch_makes_no_dead_letters_in_format_9(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(features, "SAFE_GROUPS", sys.maxsize)

    async def scene(member: RealMember) -> None:
        async with Client(member.url) as client:
            await publish(client, "1", "bad")
            with contextlib.suppress(ValueError):
                async with client.topics.consume("orders", group="billing", tries=1) as consumer:
                    for message in [await anext(consumer), await anext(consumer)]:
                        int(message.payload)
            group = await client.consumers.get("billing")
            assert (group.dead, group.waiting) == (0, 2)

    play(scene, seed=0, served=["topics"])


@in_virtual_time
async def test_only_the_bad_messages_of_a_batch_become_dead_letters(client: Client) -> None:
    for tries in (1, 2, 5):
        await client.consumers.set(f"{tries}", "orders", tries=tries, start="latest")
        await publish(client, "1", "2", "bad", "3", "worse", "4")
        handled, expected = list[int](), [1, 2, 3, 4]
        for fresh in range(5, 25):
            with contextlib.suppress(ValueError):
                async with client.topics.consume("orders", group=f"{tries}") as consumer:
                    while first := await consumer.receive(600):
                        batch = [first]
                        while message := await consumer.receive(0):
                            batch.append(message)
                        handled += [int(each.payload) for each in batch]
                        await asyncio.gather(*(each.ack() for each in batch))
                    break
            await publish(client, str(fresh))
            expected.append(fresh)
        assert sorted(handled) == expected
        letters = await client.consumers.dead_letters(f"{tries}")
        assert sorted(letter.payload for letter in letters) == [b"bad", b"worse"]


@pytest.mark.process
@pytest.mark.medium
def test_a_synchronous_batch_that_raises_uses_attempts(sync_client: sync.Client) -> None:
    sync_client.topics.publish_many([("orders", each) for each in ("1", "bad", "2")])
    handled = list[int]()
    for _ in range(10):
        consumer = sync_client.topics.consume("orders", group="billing", tries=3, backoff=0)
        with contextlib.suppress(ValueError), consumer:
            while batch := list(iter(lambda: consumer.receive(0), None)):  # noqa: B023
                handled += [int(each.payload) for each in batch]
                for message in batch:
                    message.ack()
    letters = sync_client.consumers.dead_letters("billing")
    assert (sorted(handled), [letter.payload for letter in letters]) == ([1, 2], [b"bad"])


@in_virtual_time
async def test_a_short_poll_gets_a_waiting_message_and_idle_ones_cost_no_writes(
    client: Client,
) -> None:
    takes, call = list[object](), client._connection.call_uncancellable

    def counting(body, *rest):
        takes.extend([body] * isinstance(body, MessageTake))
        return call(body, *rest)

    client._connection.call_uncancellable = counting
    consumer = client.topics.consume("orders", group="billing")
    for _ in range(3):
        await publish(client, "1", "2", "3")
        await asyncio.sleep(0.9)
        drained = 0
        while message := await consumer.receive(0.0001):
            await message.ack()
            drained += 1
        assert drained == 3
    takes.clear()
    for _ in range(20):
        assert await consumer.receive(0.0001) is None
    assert not takes
    await consumer.close()


@in_virtual_time
async def test_a_read_that_is_canceled_during_its_confirmation_keeps_the_order(
    client: Client,
) -> None:
    """A consumer that has seen a retry waits until the start of a prefetched message is counted."""
    await publish(client, *map(str, range(1, 41)))
    async with client.topics.consume("orders", group="billing") as consumer:
        await (await anext(consumer)).retry(delay=0)
        seen = list[int]()
        while len(seen) < 40:
            if len(consumer._ready) > 1 and not consumer._ready[0].is_begun:
                break
            async with await anext(consumer) as message:
                seen.append(message.sequence)
            consumer._started = 1000  # A fast reader makes the consumer prefetch.
        assert len(consumer._ready) > 1
        reading = asyncio.ensure_future(anext(consumer))
        await asyncio.sleep(0)
        assert reading.cancel()
        await asyncio.wait([reading])
        while len(seen) < 40:
            async with await anext(consumer) as message:
                seen.append(message.sequence)
        assert seen == list(range(1, 41))


@in_virtual_time
async def test_a_write_after_the_acknowledgement_raises(client: Client) -> None:
    await publish(client, "1")
    async with client.topics.consume("orders", group="billing") as consumer:
        message = await anext(consumer)
        await message.ack()
        for write in (message.put, message.publish, lambda key, _: message.delete(key)):
            with pytest.raises(NotHeld):
                write("bills", "paid")
