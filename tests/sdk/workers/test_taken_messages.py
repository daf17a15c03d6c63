"""A stop waits for messages that are settled without a ``with``, unless its caller has them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from coordinator_sdk import Client, Consumer, MessageLost, ReceivedMessage, sync
from coordinator_sdk._blocking.wrappers import unwrap
from coordinator_sdk.testing import CoordinatorProcess, free_port
from coordinator_sdk.web import coordinated
from tests.support.waiting import block_until, until

pytestmark = [pytest.mark.process, pytest.mark.timeout(20)]

NEVER = 3600.0
"""A grace period that makes a test time out if anything waits for it."""


@pytest.fixture
async def observer(member: CoordinatorProcess, namespace: str) -> AsyncIterator[Client]:
    async with Client(member.url, namespace=namespace) as client:
        await client.topics.publish("work", "x")
        yield client


@pytest.fixture(name="client")
async def patient_client(
    observer: Client, member: CoordinatorProcess, namespace: str
) -> AsyncIterator[Client]:
    client = await Client(member.url, namespace=namespace, grace=NEVER).connect()
    yield client
    await client.close(grace=0)


@pytest.fixture(name="consumer")
async def open_consumer(client: Client) -> Consumer:
    return await client.topics.consume("work", group="work").open()


async def unsettled(observer: Client) -> int:
    group = await observer.consumers.get("work")
    return group.waiting + group.under_way + group.dead


@pytest.mark.parametrize("closed", ["consumer", "client", "lifespan"])
@pytest.mark.parametrize("form", ["ack", "writes", "late with", "other task"])
async def test_a_stop_waits_for_the_acknowledgement(
    observer: Client, member: CoordinatorProcess, namespace: str, closed: str, form: str
) -> None:
    """The work can use its client meanwhile, even to run a job."""
    begun, handed_on = asyncio.Event(), list[asyncio.Task[None]]()

    async def work(message: ReceivedMessage) -> None:
        begun.set()
        await until(lambda: consumer._worker.is_stopping)
        await client.jobs.once("job", partial(asyncio.sleep, 0))
        if form == "late with":
            async with message:
                await client.kv.get("a round trip")
            return
        if form == "writes":
            message.put("done", "")
        await message.ack()

    async def read() -> None:
        if form == "other task":
            handed_on.append(asyncio.create_task(work(await anext(consumer))))
        else:
            await work(await anext(consumer))

    make = partial(Client, member.url, namespace=namespace, grace=NEVER)
    app = coordinated(service="app", port=free_port(), client=make, grace=NEVER)
    async with app():
        client = app.client
        consumer = await client.topics.consume("work", group="work").open()
        reading = asyncio.create_task(read())
        await begun.wait()
        if closed != "lifespan":
            await (consumer if closed == "consumer" else client).close()
    await asyncio.gather(reading, *handed_on)
    assert await unsettled(observer) == 0


@pytest.mark.parametrize("closed", ["consumer", "client"])
async def test_a_stop_waits_for_a_thread(
    observer: Client, member: CoordinatorProcess, namespace: str, closed: str
) -> None:
    begun = threading.Event()

    def work() -> None:
        message = next(consumer)
        begun.set()
        block_until("the stop", lambda: unwrap(consumer)._worker.is_stopping)
        client.kv.put("a round trip", "")
        message.ack()

    with sync.Client(member.url, namespace=namespace, grace=NEVER) as client:
        consumer = client.topics.consume("work", group="work").open()
        working = asyncio.ensure_future(asyncio.to_thread(work))
        await asyncio.to_thread(begun.wait)
        (consumer if closed == "consumer" else client).close()
        await working
    assert await unsettled(observer) == 0


@pytest.mark.parametrize("closed", ["consumer", "client"])
@pytest.mark.parametrize("form", ["itself", "read in a task", "helper task", "closed in a task"])
async def test_a_stop_does_not_wait_for_its_caller(
    observer: Client, client: Client, closed: str, form: str
) -> None:
    """Nor for earlier messages of the caller; all of them return to the group."""

    async def take() -> ReceivedMessage:
        return await anext(consumer)

    await observer.topics.publish("work", "y")
    consumer = await client.topics.consume("work", group="work").open()
    if form == "read in a task":
        messages = list(await asyncio.gather(anext(consumer), anext(consumer)))
    elif form == "helper task":
        messages = list(await asyncio.gather(take(), take()))
    else:
        messages = [await take(), await take()]
    closing = (consumer if closed == "consumer" else client).close()
    await (asyncio.create_task(closing) if form == "closed in a task" else closing)
    assert all(message.lost.is_set() for message in messages)


@pytest.mark.parametrize("closed", ["consumer", "client"])
def test_a_thread_does_not_wait_for_itself(
    member: CoordinatorProcess, namespace: str, closed: str
) -> None:
    with sync.Client(member.url, namespace=namespace, grace=NEVER) as client:
        client.topics.publish("work", "x")
        consumer = client.topics.consume("work", group="work").open()
        message = unwrap(next(consumer))
        (consumer if closed == "consumer" else client).close()
        assert message.lost.is_set()


@pytest.mark.parametrize("form", ["break", "skip", "dropped meanwhile"])
async def test_a_stop_does_not_wait_for_a_message_that_the_program_has_dropped(
    client: Client, consumer: Consumer, form: str
) -> None:
    """Nobody can settle it any more, so it is returned, without using up a try."""
    taken = asyncio.Event()

    async def read() -> None:
        async for _message in consumer:
            taken.set()
            if form == "dropped meanwhile":
                await until(lambda: consumer._worker.is_stopping)
            if form != "skip":
                break

    reading = asyncio.create_task(read())
    await taken.wait()
    await consumer.close()
    await reading
    async with client.topics.consume("work", group="work") as successor:
        assert (await anext(successor)).tries == 0


@pytest.mark.parametrize("form", ["pool", "ends meanwhile"])
def test_a_stop_does_not_wait_for_a_message_that_a_thread_has_dropped(
    member: CoordinatorProcess, namespace: str, form: str
) -> None:
    taken = threading.Event()

    def read() -> None:
        for _message in consumer:
            taken.set()
            if form == "pool":
                break

    with (
        ThreadPoolExecutor(1) as pool,
        sync.Client(member.url, namespace=namespace, grace=NEVER) as client,
    ):
        client.topics.publish("work", "x")
        with client.topics.consume("work", group="work") as consumer:
            reading = pool.submit(read)
            taken.wait()
        reading.result()
        assert client.consumers.get("work").waiting == 1


@pytest.mark.medium
@pytest.mark.parametrize(
    "wrap", [lambda m: [m], lambda m: ("first", m), lambda m: {1: m}], ids=["list", "tuple", "dict"]
)
async def test_a_stop_does_not_wait_for_a_message_that_its_caller_got_in_a_collection(
    observer: Client, client: Client, wrap
) -> None:
    async def read():
        return wrap(await anext(consumer))

    async with client.topics.consume("work", group="work") as consumer:
        kept = await asyncio.create_task(read())
    assert kept
    assert (await observer.consumers.get("work")).waiting == 1


def test_a_stop_does_not_wait_for_a_message_that_its_caller_got_from_a_pool(
    member: CoordinatorProcess, namespace: str
) -> None:
    with (
        ThreadPoolExecutor(1) as pool,
        sync.Client(member.url, namespace=namespace, grace=NEVER) as client,
    ):
        client.topics.publish("work", "x")
        with client.topics.consume("work", group="work") as consumer:
            kept = pool.submit(next, consumer).result()
        assert client.consumers.get("work").waiting == 1
        with pytest.raises(MessageLost):
            kept.ack()


def test_a_stop_waits_for_a_pool_thread_that_still_handles_its_message(
    member: CoordinatorProcess, namespace: str
) -> None:
    taken = threading.Event()

    def handle() -> None:
        message = next(consumer)
        taken.set()
        block_until("the stop", lambda: unwrap(consumer)._worker.is_stopping)
        message.ack()

    with (
        ThreadPoolExecutor(1) as pool,
        sync.Client(member.url, namespace=namespace, grace=NEVER) as client,
    ):
        client.topics.publish("work", "x")
        with client.topics.consume("work", group="work") as consumer:
            handling = pool.submit(handle)
            taken.wait()
        handling.result()
        assert client.consumers.get("work").waiting == 0


async def test_a_reader_can_settle_its_messages_after_its_loop(
    observer: Client, consumer: Consumer
) -> None:
    """A program that collects messages must not wait for the stop that waits for them."""
    collected: list[ReceivedMessage] = []

    async def collect() -> None:
        async for message in consumer:
            collected.append(message)
        await collected[0].ack()

    collecting = asyncio.create_task(collect())
    await until(lambda: collected)
    await consumer._connection.workers.drain()
    await collecting
    assert await unsettled(observer) == 0


@pytest.mark.medium
@pytest.mark.parametrize("end", ["grace", "cancelled before", "cancelled meanwhile"])
async def test_a_message_that_nobody_settles_is_returned(
    client: Client, consumer: Consumer, end: str
) -> None:
    """That happens after the grace period, or once its reader has failed, and uses up no try."""
    taken: list[ReceivedMessage] = []

    async def hang() -> None:
        taken.append(await anext(consumer))
        await asyncio.Event().wait()

    hanging = asyncio.create_task(hang())
    await until(lambda: taken)
    if end != "grace":
        hanging.cancel()
    if end == "cancelled before":
        await asyncio.wait([hanging])
    await consumer.close(grace=0.01 if end == "grace" else None)
    hanging.cancel()
    with pytest.raises(MessageLost):
        await taken[0].ack()
    async with client.topics.consume("work", group="work") as successor:
        assert (await anext(successor)).tries == 0
