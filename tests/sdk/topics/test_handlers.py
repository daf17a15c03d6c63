"""Functions that handle messages while their client is connected."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Iterator
from typing import Any, Self

import pytest

from coordinator_sdk import Client, InvalidRequest, NotFound, OutcomeUnknown, ReceivedMessage, sync
from coordinator_sdk.consumers import Consumer
from coordinator_sdk.testing import CoordinatorProcess, running
from coordinator_sdk.topics import _handlers as handlers


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    """Run a coordinator."""
    with running() as process:
        yield process


async def test_a_function_handles_messages_while_its_client_is_connected(
    member: CoordinatorProcess,
) -> None:
    """A handler may be registered before or after connecting; its unsettled messages are
    redelivered after the client closes."""
    first, second = Client(member.url, grace=0), Client(member.url)
    begun = asyncio.Queue[tuple[str, int]]()

    @first.topics.handler("orders.>", group="billing")
    async def never_ends(message: ReceivedMessage) -> None:
        await begun.put(("first", message.tries))
        await asyncio.Event().wait()

    async def ends(message: ReceivedMessage) -> None:
        message.put("bills/1", message.payload)
        await begun.put(("second", message.tries))

    async with first:
        await first.topics.publish("orders.new", "tea")
        assert await begun.get() == ("first", 0)
    async with second:
        assert second.topics.handler("orders.>", group="billing")(ends) is ends
        assert await begun.get() == ("second", 0)
        async with second.kv.watch("bills/1", start_revision=1) as bills:
            assert (await anext(bills)).kv.value == b"tea"


async def test_a_handler_does_not_recreate_a_removed_group(
    member: CoordinatorProcess, caplog: pytest.LogCaptureFixture
) -> None:
    """A handler does not recreate a group that was removed."""
    async with Client(member.url) as client:
        is_begun = asyncio.Event()

        @client.topics.handler("removed", group="removed")
        async def handle(message: ReceivedMessage) -> None:
            is_begun.set()

        await client.topics.publish("removed", "")
        await is_begun.wait()
        (serving,) = client.topics._worker_tasks
        await client.consumers.remove("removed")
        await serving
        with pytest.raises(NotFound):
            await client.consumers.get("removed")
    assert "consumer group 'removed': its handler has stopped: " in caplog.text


async def test_a_handler_survives_a_temporary_outage(
    member: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the cluster is unreachable at first, the function gets its messages later."""
    failures = [OutcomeUnknown("no answer came")]

    class Unlucky(Consumer):
        async def open(self) -> Self:
            if failures:
                self._creation_site = None
                raise failures.pop()
            return await super().open()

    monkeypatch.setattr(handlers, "Consumer", Unlucky)
    async with Client(member.url) as client:
        payloads = asyncio.Queue[bytes]()

        @client.topics.handler("later", group="later")
        async def handle(message: ReceivedMessage) -> None:
            await payloads.put(message.payload)

        await client.topics.publish("later", "tea")
        assert await payloads.get() == b"tea"
        assert not failures


async def test_wrong_functions_and_settings_are_named(member: CoordinatorProcess) -> None:
    """An invalid handler is refused where it is declared."""
    topics: Any = Client(member.url).topics
    with pytest.raises(InvalidRequest, match="^workers: "):
        topics.handler("a", group="a", workers=0)
    with pytest.raises(InvalidRequest, match="^group: "):
        topics.handler("a", group="")
    with pytest.raises(InvalidRequest, match="is not asynchronous"):
        topics.handler("a", group="a")(print)


@pytest.mark.medium
def test_synchronous_handlers_run_in_threads(
    member: CoordinatorProcess, caplog: pytest.LogCaptureFixture
) -> None:
    """Synchronous handlers run concurrently in threads; an exception causes a redelivery."""
    client = sync.Client(member.url)
    together = threading.Barrier(2, timeout=30)

    @client.topics.handler("threads", group="threads", workers=2)
    def handle(message: sync.ReceivedMessage) -> None:
        together.wait()
        if message.payload == b"0" and not message.tries:
            raise RuntimeError("not now")
        message.put(f"threads/{message.payload.decode()}", threading.current_thread().name)

    with pytest.raises(InvalidRequest, match="is asynchronous"):

        @client.topics.handler("threads", group="threads")
        async def wrong(message: sync.ReceivedMessage) -> None:
            pass

    with client, caplog.at_level(logging.WARNING, "coordinator_sdk"):
        for number in range(3):
            client.topics.publish("threads", str(number))
        with client.kv.watch(prefix="threads/", start_revision=1) as written:
            keys = {next(written).kv.key for _ in range(3)}
    assert keys == {b"threads/0", b"threads/1", b"threads/2"}
    assert "will be redelivered: RuntimeError: not now" in caplog.text


async def test_a_handler_that_crashes_is_logged(member: CoordinatorProcess) -> None:
    """An exception that ends a handler's task is logged at once, with its group."""

    class Crash(BaseException):
        pass

    records = asyncio.Queue[logging.LogRecord]()
    collector = logging.Handler(logging.ERROR)
    collector.emit = records.put_nowait  # type: ignore[method-assign,assignment]
    logging.getLogger("coordinator_sdk").addHandler(collector)
    try:
        async with Client(member.url) as client:

            @client.topics.handler("crashes", group="fragile")
            async def crash(message: ReceivedMessage) -> None:
                raise Crash

            await client.topics.publish("crashes", "now")
            record = await records.get()
    finally:
        logging.getLogger("coordinator_sdk").removeHandler(collector)
    assert record.getMessage() == "consumer group 'fragile': its handler has stopped"
    assert record.exc_info is not None
    assert pytest.RaisesGroup(Crash).matches(record.exc_info[1])
