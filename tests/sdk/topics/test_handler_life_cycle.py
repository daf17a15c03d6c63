"""Handlers through exits, forks, outages and restores, and the threads that they run in."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import sys
import threading

import pytest

from coordinator_sdk import (
    Client,
    CoordinatorError,
    InvalidRequest,
    MessageLost,
    ReceivedMessage,
    sync,
)
from coordinator_sdk.consumers import _consumer
from coordinator_sdk.protocol.topics import TopicSubscribe
from coordinator_sdk.testing import running
from coordinator_sdk.topics import Subscription
from tests.support.waiting import block_until, until

pytestmark = pytest.mark.process

EXITS = """
import asyncio, sys
from coordinator_sdk import Client

async def handle(message):
    sys.exit(2)

async def main():
    async with Client(sys.argv[1]) as client:
        await client.topics.consume("exits", group="exits", tries=1).handle(handle)

asyncio.run(main())
"""
ENDS = """
import sys, threading
from coordinator_sdk.sync import Client
client, began = Client(sys.argv[1]).connect(), threading.Event()

@client.topics.handler("ends", group="ends", tries=1, ttl=300)
def handle(message):
    began.set()
    threading.Event().wait()

client.topics.publish("ends", "")
began.wait()
"""
STAYS = """
import sys, threading
from coordinator_sdk.sync import Client
client = Client(sys.argv[1]).connect()

@client.topics.handler("tasks", group="tasks", ttl=300)
def handle(message):
    print(message.payload.decode(), flush=True)

threading.Event().wait()
"""
FORKS = """
import os, sys
from coordinator_sdk.sync import Client
client, how = Client(sys.argv[1]), sys.argv[2]
client.connect() if how == "both" else client.kv.get("settings")

@client.topics.handler(how, group=how)
def handle(message):
    message.publish(how + "-done", str(os.getpid()))

reading, writing = os.pipe()
if not (child := os.fork()):
    os.close(writing)
    with client:
        client.topics.publish(how + "-done", "ready")
        os.read(reading, 1)
    os._exit(0)
with client.topics.subscribe(how + "-done", start="earliest") as done:
    next(done)
    client.topics.publish_many([(how, "")] * 20)
    print(*{"child" if int(next(done).payload) == child else "parent" for _ in range(20)})
"""


@pytest.fixture(scope="module")
def server():
    with running() as member:
        yield member


@pytest.fixture
async def client(server):
    async with Client(server.url) as connected:
        yield connected


def run(program, *arguments):
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)


@pytest.mark.medium
def test_an_exit_inside_an_asynchronous_handler_uses_a_try(server):
    with sync.Client(server.url) as client:
        client.topics.publish("exits", "")
        assert run(EXITS, server.url).returncode == 2
        assert [one.reason for one in client.consumers.dead_letters("exits")] == ["SystemExit: 2"]


@pytest.mark.medium
def test_a_normal_exit_returns_the_running_message_unused(server):
    assert run(ENDS, server.url).returncode == 0
    with sync.Client(server.url) as client:
        group = client.consumers.get("ends")
        assert (group.under_way, group.waiting, group.dead) == (0, 1, 0)


@pytest.mark.medium
@pytest.mark.parametrize(("connects", "handles"), [("child", "child"), ("both", "parent")])
def test_handlers_run_in_the_process_that_connects_first(server, connects, handles):
    result = run(FORKS, server.url, connects)
    assert result.stdout.split() == [handles], result.stderr


@pytest.mark.parametrize("form", ["decorator", "handle"])
def test_a_worker_keeps_its_thread_even_after_an_exit(server, form):
    threads = []

    def handle(message):
        threads.append(threading.current_thread())
        if message.payload == b"bad":
            sys.exit(2)
        if message.payload == b"last" and form == "handle":
            consumer.close()

    with sync.Client(server.url) as client:
        client.topics.publish_many([(form, "bad"), *[(form, "")] * 8, (form, "last")])
        if form == "handle":
            with client.topics.consume(form, group=form, tries=1) as consumer:
                consumer.handle(handle)
        else:
            client.topics.handler(form, group=form, tries=1)(handle)
        block_until("all messages", lambda: len(threads) == 10)
        assert client.consumers.get(form).dead == 1
    (thread,) = set(threads)
    block_until("the end of the thread", lambda: not thread.is_alive())


@pytest.mark.slow
@pytest.mark.parametrize(("ack_within", "ended_by"), [(None, "time_limit"), (2, "ack_within")])
async def test_a_time_limit_is_the_only_timeout_unless_both_are_set(client, ack_within, ended_by):
    await client.consumers.set(ended_by, ended_by, ack_within=2)
    await client.topics.publish(ended_by, "")
    options = {"group": ended_by, "time_limit": 3.5, "ack_within": ack_within}
    async with client.topics.consume(ended_by, **options) as consumer:
        with pytest.raises(MessageLost, match=f"longer than {ended_by}"):
            async with await anext(consumer):
                await asyncio.Event().wait()


@pytest.mark.slow
async def test_an_outage_uses_no_try_and_a_handler_follows_a_new_cluster():
    started = asyncio.Queue[ReceivedMessage]()
    with running() as member:
        async with Client(member.url, grace=0) as client:

            @client.topics.handler("tasks", group="tasks", ttl=3)
            async def handle(message):
                started.put_nowait(message)
                await asyncio.Event().wait()

            await client.topics.publish("tasks", "old")
            message = await started.get()
            member.kill()
            await message.lost.wait()
            await asyncio.to_thread(member.start)
            assert (await started.get()).tries == 0
            member.kill()
            member.wipe()
            await asyncio.to_thread(member.start)
            async with Client(member.url) as other:
                await other.topics.publish("tasks", "new")
                assert (await started.get()).payload == b"new"
                await client.close()
                assert (await other.consumers.get("tasks")).waiting == 1


@pytest.mark.slow
def test_sigterm_closes_the_session_that_a_handler_has_in_a_new_cluster():
    with running() as member:
        command = [sys.executable, "-c", STAYS, member.url]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as worker:
            try:
                with sync.Client(member.url) as client:
                    client.topics.publish("tasks", "old")
                assert worker.stdout.readline() == "old\n"
                member.kill()
                member.wipe()
                member.start()
                with sync.Client(member.url) as client:
                    client.topics.publish("tasks", "new")
                    assert worker.stdout.readline() == "new\n"
                    worker.terminate()
                    worker.wait()
                    block_until("the end of its session", lambda: not client.sessions.list())
            finally:
                worker.kill()


async def test_a_leftover_cancellation_does_not_end_the_loop(client):
    """Before Python 3.13, a failed TaskGroup can leave its task marked as cancelling."""

    async def handle(message):
        if message.sequence == 1:
            with contextlib.suppress(asyncio.CancelledError):
                asyncio.current_task().cancel()  # type: ignore[union-attr]
                await asyncio.Event().wait()
        elif message.sequence == 2:
            raise asyncio.CancelledError
        else:
            await consumer.close()

    await client.topics.publish_many([("leftover", "")] * 3)
    async with client.topics.consume("leftover", group="leftover", tries=1) as consumer:
        await consumer.handle(handle)
        assert consumer._is_closed


def test_the_handlers_of_a_group_share_one_filter():
    async def handle(message): ...

    topics = Client().topics
    topics.handler("a", group="g", headers={"kind": "a"})(handle)
    topics.handler("b", group="g", headers={"kind": "a"})(handle)
    for headers in (None, {"kind": "b"}):
        with pytest.raises(InvalidRequest, match=r"^headers: "):
            topics.handler("a", group="g", headers=headers)(handle)


async def test_the_delay_for_a_full_target_grows_and_starts_over(client, monkeypatch):
    delays: list[float] = []
    async with client.topics.consume("full", group="full") as consumer:
        monkeypatch.setattr(_consumer, "now", lambda: 1 + sum(delays))
        delays.extend(consumer._refusal_delay_ms() / 1000 for _ in range(10))
        assert all(min(2**step, 30) <= delay <= 37.5 for step, delay in enumerate(delays))
        delays.append(100)
        assert consumer._refusal_delay_ms() <= 1250


async def test_a_subscription_starts_at_its_position(client):
    await client.topics.publish_many([("saved", "")] * 6)
    raw = Subscription(
        client._connection, TopicSubscribe("default", "saved", position=2), 10, False
    )
    for subscription in (client.topics.subscribe("saved", position=2), raw):
        async with subscription:
            assert (await anext(subscription)).sequence == 2


@pytest.mark.parametrize("invalid", [("a..b", ""), ("a", 5), "a"])
async def test_an_invalid_message_of_a_batch_has_an_index(client, invalid):
    with pytest.raises(InvalidRequest) as refusal:
        await client.topics.publish_many([("a", ""), invalid])
    assert refusal.value.details["index"] == 1


async def test_the_size_of_an_outcome_is_measured_in_utf_8(client):
    async def translate():
        return "\N{CYRILLIC SMALL LETTER YA}" * 30_000 + "\udc80"

    for _ in range(2):
        assert await client.jobs.once("translate", translate) == await translate()


@pytest.mark.slow
async def test_an_acknowledgment_that_times_out_in_an_outage_uses_no_try():
    """The work ends after the cluster has gone down, and the outage outlasts ``ack_within``."""
    with running() as member:
        async with Client(member.url) as client, contextlib.AsyncExitStack() as stack:
            consumers = []
            for name in ("plain", "writes"):
                consumer = client.topics.consume(name, group=name, ttl=3, ack_within=5)
                consumers.append(await stack.enter_async_context(consumer))
                await client.topics.publish(name, "")
            messages = [await anext(consumer) for consumer in consumers]
            messages[1].put("effect", "1")
            member.kill()
            await until(lambda: not client.connected)
            errors = await asyncio.gather(*(m.ack() for m in messages), return_exceptions=True)
            assert all(isinstance(error, CoordinatorError) for error in errors)
            await asyncio.to_thread(member.start)
            assert [(await anext(consumer)).tries for consumer in consumers] == [0, 0]
