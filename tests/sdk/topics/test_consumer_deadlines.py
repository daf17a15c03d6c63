"""How long a consumer keeps a message, against a real member in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

import pytest

from coordinator_sdk import Client, ReceivedMessage
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from tests.sdk.connection.real_member import RealMember, play

pytestmark = pytest.mark.own_authentication  # The member has no ports to secure.

ACK_WITHIN = 6
ROUND_TRIPS = 0.7
"""How much earlier than the cluster's deadline a consumer may give up a message."""


def in_virtual_time(test: Callable[[Client], Awaitable[None]]) -> Callable[[], None]:
    """Pass a test a client, whose group ``billing`` has two messages."""

    async def scene(member: RealMember) -> None:
        async with Client(member.url) as client:
            await set_ack_within(client, ACK_WITHIN)
            await client.topics.publish_many([("orders", b"")] * 2)
            await test(client)

    return lambda: play(scene, seed=0, served=["topics"])


async def set_ack_within(client: Client, seconds: int) -> None:
    group = ConsumerGroupSet("default", "billing", "orders", ack_within_ms=1000 * seconds)
    await client._connection.call(group)


async def assert_lost_after(message: ReceivedMessage, seconds: float) -> None:
    await asyncio.sleep(seconds - ROUND_TRIPS)
    assert not message.lost.is_set()
    await asyncio.sleep(ROUND_TRIPS + 0.01)
    assert message.lost.is_set()


@in_virtual_time
async def test_extending_restarts_the_time_of_that_message_alone(client: Client) -> None:
    async with client.topics.consume("orders", group="billing") as consumer:
        extended, other = await anext(consumer), await anext(consumer)
        await asyncio.sleep(4)
        await extended.extend()
        await asyncio.sleep(2)
        assert other.lost.is_set()
        await assert_lost_after(extended, ACK_WITHIN - 2)


@in_virtual_time
async def test_a_message_is_kept_alive_until_its_time_limit(client: Client) -> None:
    async with client.topics.consume("orders", group="billing", time_limit=15) as consumer:
        first = await anext(consumer)
        second = await anext(consumer)
        await asyncio.sleep(13)
        await first.ack()
        await assert_lost_after(second, 2)


@in_virtual_time
async def test_a_shorter_timeout_of_the_group_is_adopted(client: Client) -> None:
    async with client.topics.consume("orders", group="billing") as consumer:
        message = await anext(consumer)
        await set_ack_within(client, 2)
        await message.extend()
        await assert_lost_after(message, 2)


@in_virtual_time
async def test_a_longer_timeout_applies_from_the_next_extension(client: Client) -> None:
    async with client.topics.consume("orders", group="billing") as consumer:
        extended, other = await anext(consumer), await anext(consumer)
        await set_ack_within(client, 9)
        await extended.extend()
        await asyncio.sleep(ACK_WITHIN)
        assert other.lost.is_set()
        await assert_lost_after(extended, 9 - ACK_WITHIN)


@in_virtual_time
async def test_a_handler_that_outlasts_its_limit_is_not_overtaken(client: Client) -> None:
    """Only the messages with its ordering value wait until it has ended."""
    seen: list[bytes | str] = []

    async def handle(message: ReceivedMessage) -> None:
        seen.append(message.payload)
        if len(seen) == 1:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            for customer in "ac":
                await client.topics.publish("mail", customer, headers={"customer": customer})
            await asyncio.sleep(4)
            seen.append("ended")

    await client.topics.publish("mail", "b", headers={"customer": "b"})
    async with client.topics.consume(
        "mail", group="mailer", ordered_by="customer", time_limit=1
    ) as consumer:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(consumer.handle(handle, workers=3), 10)
    assert seen == [b"b", b"a", b"c", "ended", b"b"]


@in_virtual_time
async def test_closing_a_client_returns_its_messages_without_using_a_try(client: Client) -> None:
    async with Client(RealMember.url) as leaving:
        consumer = await leaving.topics.consume("orders", group="billing").__aenter__()
        message = await anext(consumer)
    async with client.topics.consume("orders", group="billing") as consumer:
        again = await anext(consumer)
        assert (again.sequence, again.tries) == (message.sequence, 0)
