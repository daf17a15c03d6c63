"""Reading a consumer with timeouts and cancellations."""

from __future__ import annotations

import asyncio
import random
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from coordinator_sdk import Client, ClientClosed, InvalidRequest, ReceivedMessage, sync
from coordinator_sdk.consumers import Consumer
from coordinator_sdk.protocol.consumers import MessageSettle, MessageTake
from coordinator_sdk.testing import running_cluster
from tests.sdk.streams.conftest import VARIANT
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import poll, until

pytestmark = [pytest.mark.process, pytest.mark.medium]


async def publish(client: Client, count: int) -> None:
    await client.topics.publish_many([("orders", "")] * count)


async def cancel_after(seconds: float, consumer: Consumer) -> ReceivedMessage | None:
    """Read as a program does that sets its own time limit."""
    try:
        async with asyncio.timeout(seconds):
            return await anext(consumer)
    except TimeoutError:
        return None


async def test_a_timeout_of_zero_asks_the_cluster(client: Client) -> None:
    consumer = client.topics.consume("orders", group="billing")
    for sequence in range(1, 6):
        await publish(client, 1)
        message = await consumer.receive(0)
        assert message is not None
        assert (message.sequence, message.tries) == (sequence, 0)
        await message.ack()
        assert await consumer.receive(0) is None
        assert await consumer.receive(0.01) is None
    with pytest.raises(InvalidRequest, match="timeout"):
        await consumer.receive(-1)
    await consumer.close()
    for timeout in (0, 5, None):
        with pytest.raises(ClientClosed):
            await consumer.receive(timeout)


def test_the_same_as_the_first_call_of_a_thread(member, sync_client: sync.Client) -> None:
    sync_client.topics.publish_many([("orders", "1"), ("orders", "2")])
    client = sync.Client(member.url, namespace=sync_client.namespace)
    try:
        consumer = client.topics.consume("orders", group="billing")
        for payload in (b"1", b"2"):
            message = consumer.receive(0)
            assert message is not None
            with message:
                assert message.payload == payload
        assert (consumer.receive(0), consumer.stands_still) == (None, False)
        consumer.close()
        with pytest.raises(ClientClosed):
            consumer.receive(0)
    finally:
        client.close()


@pytest.mark.parametrize("way", ["receive", "cancel"])
async def test_polls_that_are_shorter_than_a_fetch_get_the_messages(client: Client, way) -> None:
    await publish(client, 5)
    async with client.topics.consume("orders", group="billing") as consumer:
        for sequence in range(1, 6):
            message = await poll(
                lambda: consumer.receive(1e-6) if way == "receive" else cancel_after(0, consumer)
            )
            assert (message.sequence, message.tries) == (sequence, 0)
            await message.ack()


@pytest.mark.parametrize("polls", [1, 2])
async def test_a_crash_after_an_abandoned_read_uses_no_try(member, client: Client, polls) -> None:
    await publish(client, 1)
    async with Client(member.url, namespace=client.namespace) as crashing:
        consumer = await crashing.topics.consume("orders", group="billing").open()
        await until(lambda: consumer._may_have_more)
        for _ in range(polls):
            assert await cancel_after(0, consumer) is None
            await until(lambda: not (consumer._is_busy or consumer._pending))
        assert consumer._session is not None
        await client.sessions.end(consumer._session.id)
    async with client.topics.consume("orders", group="billing") as successor:
        assert (await anext(successor)).tries == 0


@pytest.mark.parametrize("is_return_delayed", [False, True])
async def test_a_read_that_is_canceled_too_late_keeps_the_order(
    client: Client, monkeypatch: pytest.MonkeyPatch, is_return_delayed: bool
) -> None:
    """A batch has just arrived. A request that is retried can be overtaken by a later one."""
    link, send = client._connection, client._connection.call_uncancellable

    async def send_late(body: Any, limit: float) -> Any:
        await client.topics.publish("other", "")
        return await send(body, limit)

    def call(body: Any, limit: float) -> asyncio.Future[Any]:
        if isinstance(body, MessageSettle) and is_return_delayed:
            return asyncio.ensure_future(send_late(body, limit))
        if isinstance(body, MessageTake):
            body.limit = 3
        return send(body, limit)

    def wake_and_cancel(count: int | None = None) -> None:
        wake(count)
        reading.cancel()

    await publish(client, 6)
    async with client.topics.consume("orders", group="billing") as consumer:
        wake, reading = consumer._wake, asyncio.create_task(consumer.receive())
        monkeypatch.setattr(link, "call_uncancellable", call)
        monkeypatch.setattr(consumer, "_wake", wake_and_cancel)
        with pytest.raises(asyncio.CancelledError):
            await reading
        messages = [await anext(consumer) for _ in range(6)]
        assert [(each.sequence, each.tries) for each in messages] == [(n, 0) for n in range(1, 7)]


async def test_a_stop_lets_the_reader_finish_its_batch(member, client: Client) -> None:
    await publish(client, 2)
    async with client.topics.consume("orders", group="billing") as consumer:
        message = await consumer.receive()
        assert message is not None
        stopping = asyncio.create_task(client._connection.workers.drain_for_signal(is_held=False))
        await until(lambda: consumer._worker.is_stopping)
        assert await consumer.receive(3600) is None
        await message.ack()
        await stopping
        with pytest.raises(ClientClosed):
            await consumer.receive(3600)
    async with (
        Client(member.url, namespace=client.namespace) as other,
        other.topics.consume("orders", group="billing") as successor,
    ):
        message = await anext(successor)
        assert (message.sequence, message.tries) == (2, 0)


async def test_a_poll_in_a_known_outage_does_not_wait_for_the_cluster(member, client) -> None:
    async with (
        Proxy(member.url) as proxy,
        Client(proxy.url, namespace=client.namespace, spread="none") as behind,
        behind.topics.consume("orders", group="billing") as consumer,
        behind.topics.reader() as reader,
    ):
        behind._connection.use_only_given_endpoints()
        assert (consumer.stands_still, reader.stands_still) == (False, False)
        proxy.freeze()
        proxy.cut()
        await until(lambda: consumer.stands_still and reader.stands_still)
        polling = asyncio.create_task(consumer.receive(0))
        await publish(client, 1)
        await publish(client, 1)
        assert polling.result() is None
        proxy.thaw()
        message = await poll(lambda: consumer.receive(0))
        assert (message.sequence, message.tries) == (1, 0)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("kind", ["async", pytest.param("sync", marks=VARIANT)])
async def test_random_timeouts_and_a_killed_leader(kind: str) -> None:
    """A lone consumer gets each of 10,000 messages once and in order."""
    total, choices = 10_000, random.Random(1)
    received: list[tuple[int, int]] = []
    # A long TTL, because a lost session rightly redelivers messages.
    options: dict[str, Any] = {"group": "billing", "ttl": 120, "ack_within": 120}

    def timeout() -> float:
        return choices.choice([0, 1e-6, choices.uniform(0, 0.003), choices.uniform(0, 0.05), 1.01])

    async def read(client: Client) -> None:
        async with client.topics.consume("orders", **options) as consumer:
            while len(received) < total:
                batch = []
                for _ in range(choices.randint(1, 100)):
                    seconds, is_canceled = timeout(), choices.random() < 0.5
                    step = (
                        cancel_after(seconds, consumer)
                        if is_canceled
                        else consumer.receive(seconds)
                    )
                    if message := await step:
                        batch.append(message)
                        received.append((message.sequence, message.tries))
                    if len(received) == total:
                        break
                await asyncio.gather(*(message.ack() for message in batch))

    def read_in_thread() -> None:
        with (
            sync.Client(*cluster.urls, timeout=None) as client,
            client.topics.consume("orders", **options) as consumer,
            ThreadPoolExecutor(20) as pool,
        ):
            acknowledgments = []
            while len(received) < total:
                if message := consumer.receive(timeout()):
                    received.append((message.sequence, message.tries))
                    acknowledgments.append(pool.submit(message.ack))
            for each in acknowledgments:
                each.result()

    with running_cluster() as cluster:
        async with Client(*cluster.urls, timeout=None) as client, asyncio.TaskGroup() as tasks:
            tasks.create_task(
                read(client) if kind == "async" else asyncio.to_thread(read_in_thread)
            )
            for published in range(0, total, 50):
                await until(lambda wanted=published - 25: len(received) >= wanted)
                await publish(client, 50)
                if published == total // 2:
                    await asyncio.to_thread(lambda: cluster.leader().kill())
        assert received == [(sequence, 0) for sequence in range(1, total + 1)]


async def test_later_polls_do_not_prolong_an_earlier_one(client: Client, monkeypatch) -> None:
    """Each fetch is overtaken by a new poll, which needs a fetch of its own."""
    take, polls = Consumer._take, []

    def poll_during_each_fetch(consumer: Consumer, session: Any) -> None:
        take(consumer, session)
        if len(polls) < 20:
            polls.append(asyncio.ensure_future(consumer.receive(0)))

    async with client.topics.consume("orders", group="billing") as consumer:
        monkeypatch.setattr(Consumer, "_take", poll_during_each_fetch)
        assert await consumer.receive(0) is None
        assert len(polls) <= 3
        monkeypatch.undo()
        assert not any(await asyncio.gather(*polls))
