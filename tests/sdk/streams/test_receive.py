"""`receive` on every kind of stream."""

from __future__ import annotations

import asyncio
import contextlib
import random
import threading
from collections.abc import Callable
from typing import Any

import pytest

from coordinator_sdk import (
    Client,
    ClientClosed,
    ConnectFailed,
    CoordinatorError,
    InvalidRequest,
    TopicTruncated,
    sync,
)
from coordinator_sdk._blocking.background import Job
from coordinator_sdk._parts.reader import Receives
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import block_until, poll, until

pytestmark = [pytest.mark.process, pytest.mark.medium]

Call = Callable[[Any], Any]
KINDS: dict[str, tuple[Call, Call]] = {
    "subscription": (lambda c: c.topics.subscribe("a"), lambda c: c.topics.publish("a", "1")),
    "listener": (lambda c: c.topics.listen("a"), lambda c: c.topics.signal("a", "1")),
    "keys": (lambda c: c.kv.watch("a"), lambda c: c.kv.put("a", "1")),
    "resync": (lambda c: c.kv.watch("a", resync=True), lambda c: c.kv.put("a", "1")),
    "service": (
        lambda c: c.services.watch("a"),
        lambda c: c.services.register("a", address="127.0.0.1", port=1),
    ),
    "election": (lambda c: c.elections.observe("a"), lambda c: c.elections.lead("a").campaign()),
}
"""How to open each kind of stream, and how to cause an item."""
BEGIN_WITH_STATE = ("service", "election")


@pytest.mark.parametrize("kind", KINDS)
async def test_an_item_a_timeout_and_the_end(client: Client, kind: str) -> None:
    follow, change = KINDS[kind]
    async with follow(client) as stream:
        if kind in BEGIN_WITH_STATE:
            assert await stream.receive() is not None
        assert await stream.receive(0) is None
        assert await stream.receive(0.01) is None
        await change(client)
        while await stream.receive(0) is None:
            pass  # Polling alone must let the connection run.
        with pytest.raises(InvalidRequest, match="timeout"):
            await stream.receive(-1)
    with pytest.raises(ClientClosed):
        await stream.receive(0)


@pytest.mark.parametrize("kind", KINDS)
def test_the_same_in_a_thread(sync_client: sync.Client, kind: str) -> None:
    follow, change = KINDS[kind]
    with follow(sync_client) as stream:
        if kind in BEGIN_WITH_STATE:
            assert stream.receive() is not None
        assert stream.receive(0) is None
        assert stream.receive(0.01) is None
        change(sync_client)
        block_until("an item", lambda: stream.receive(0))
    with pytest.raises(ClientClosed):
        stream.receive(0)


async def test_polling_completes_a_resync(client: Client) -> None:
    """The reload takes longer than any one poll."""
    first = await client.kv.put("compacted", "old")
    await client.kv.put("compacted", "newer")
    await client.kv.compact((await client.kv.put("compacted", "newest")).revision)
    watch = client.kv.watch("compacted", start_revision=first.revision, resync=True)
    event = await poll(lambda: watch.receive(0), interval=0)
    assert (event.kv.value, watch.resyncs) == (b"newest", 1)
    await watch.close()


async def test_a_poll_does_not_raise_the_error_of_a_past_outage(member, client) -> None:
    """The request of an earlier poll has timed out meanwhile."""
    first = await client.kv.put("outage", "1")
    async with (
        Proxy(member.url) as proxy,
        Client(proxy.url, timeout=1, spread="none") as behind,
    ):
        watch = behind.kv.watch("outage", start_revision=first.revision, resync=True)
        proxy.freeze()
        assert await watch.receive(0) is None
        with pytest.raises(CoordinatorError):
            await behind.kv.get("outage")  # This was sent later, so it fails later.
        proxy.thaw()
        assert (await watch.receive()).kv.mod_revision == first.revision
        await watch.close()


@pytest.mark.parametrize("kind", KINDS)
async def test_a_stream_whose_opening_timed_out_tries_again(member, client, kind: str) -> None:
    follow, change = KINDS[kind]
    async with Proxy(member.url) as proxy:
        proxy.freeze()
        behind = Client(proxy.url, namespace=client.namespace, timeout=1, spread="none")
        stream = follow(behind)
        try:
            with pytest.raises(ConnectFailed):
                await stream.receive()
            proxy.thaw()
            await until(lambda: behind.connected)
            for _ in range(30):  # On a busy machine, another try may time out as well.
                with contextlib.suppress(CoordinatorError):
                    await stream.open()
                    break
            async with stream:
                await change(client)
                assert await stream.receive() is not None
        finally:
            await behind.close()


def test_calls_with_a_timeout_or_no_request_need_no_first_connection(unused_tcp_port: int) -> None:
    client = sync.Client(f"http://127.0.0.1:{unused_tcp_port}")
    try:
        reader = client.topics.reader()
        assert reader.remove("a") is None
        reader.close()
        client.topics.consume("a", group="a").close()
        assert client.topics.subscribe("a").receive(0) is None
        assert client.topics.reader().stands_still
    finally:
        client.close()


async def test_a_failed_stream_keeps_raising(client: Client) -> None:
    await client.topics.publish("a", "1")
    messages = client.topics.subscribe("a", after={"a": 7})
    for timeout in (None, 0):
        with pytest.raises(TopicTruncated):
            await messages.receive(timeout)


async def test_timeouts_and_cancellations_lose_nothing(client: Client) -> None:
    async def publish() -> None:
        for _ in range(200):
            await client.topics.publish("a", "")

    choices, read = random.Random(1), 0
    async with client.topics.subscribe("a") as messages, asyncio.TaskGroup() as tasks:
        tasks.create_task(publish())
        while read < 200:
            task = asyncio.create_task(messages.receive(choices.choice([0, 0.001, None])))
            await asyncio.wait([task], timeout=choices.choice([0, 0.001]))
            task.cancel()
            await asyncio.wait([task])
            if not task.cancelled() and (message := task.result()):
                read += 1
                assert message.sequence == read
            assert messages.checkpoint["recent"].get("a", 0) == read


def test_an_interrupted_thread_loses_nothing(sync_client: sync.Client) -> None:
    """The interruption comes when the event loop has already taken the message."""
    wait = Job.wait

    def wait_and_interrupt(job: Job[Any]) -> None:
        wait(job)
        raise KeyboardInterrupt

    def interrupt(stream: Any, timeout: float | None = None) -> None:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Job, "wait", wait_and_interrupt)
            with pytest.raises(KeyboardInterrupt):
                stream.receive(timeout)

    with sync_client.topics.subscribe("a") as messages, sync_client.topics.reader() as reader:
        reader.add("a")
        interrupt(messages, 0)
        interrupt(reader, 0)
        sync_client.topics.publish_many([("a", "1"), ("a", "2")])
        interrupt(messages)
        interrupt(reader)
        assert messages.checkpoint["recent"] == reader.checkpoints["a"]["recent"] == {}
        assert messages.receive().payload == reader.receive().payload == b"1"
        interrupt(reader)
        assert reader.remove("a")["recent"] == {"a": 1}
        assert reader.receive(0) is None


@pytest.mark.parametrize("kind", ["subscription", "reader"])
def test_a_checkpoint_right_after_an_interruption(sync_client: sync.Client, kind: str) -> None:
    """The thread asks for it when the event loop has taken the message, but has not answered."""
    wait, receive = Job.wait, Receives.receive
    taken, asked = threading.Event(), threading.Event()

    async def receive_and_stall(stream: Receives[Any], timeout: float | None) -> Any:
        message = await receive(stream, timeout)
        taken.set()
        asked.wait(30)
        return message

    def interrupt(job: Job[Any]) -> None:
        assert taken.wait(30)
        raise KeyboardInterrupt

    def resume_and_wait(job: Job[Any]) -> None:
        asked.set()
        wait(job)

    with sync_client.topics.subscribe("a") as messages, sync_client.topics.reader() as reader:
        reader.add("a")
        stream = reader if kind == "reader" else messages
        sync_client.topics.publish("a", "1")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Receives, "receive", receive_and_stall)
            patch.setattr(Job, "wait", interrupt)
            with pytest.raises(KeyboardInterrupt):
                stream.receive()
            patch.setattr(Job, "wait", resume_and_wait)
            checkpoint = reader.checkpoints["a"] if kind == "reader" else messages.checkpoint
        assert checkpoint["recent"] == {}
        assert stream.receive().payload == b"1"
        assert stream.receive(0) is None
