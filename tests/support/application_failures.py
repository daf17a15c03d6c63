"""Programs that cause every kind of application finding at once, with default settings."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from itertools import count, cycle
from typing import Any, Final, NoReturn

from coordinator_sdk import Client, CoordinatorError, ReceivedMessage
from coordinator_sdk.protocol.schedules import ScheduleSet
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen

EXPECTED: Final = {
    "service_unavailable": ("services", "inventory"),
    "service_vanished": ("services", "mail"),
    "instance_flapping": ("services", "search"),
    "consumer_stalled": ("consumers", "mailer"),
    "backlog_growing": ("consumers", "indexer"),
    "dead_letters": ("consumers", "billing"),
    "schedule_failing": ("schedules", "export-ledger"),
    "schedule_missed": ("schedules", "send-digest"),
    "schedule_skipped": ("schedules", "rebuild-index"),
    "namespace_near_quota": ("quotas", "analytics"),
}
"""The domain and name of the finding of each kind."""


class ApplicationFailures:
    """The failing programs, which run in a thread of their own."""

    def __init__(self, urls: tuple[str, ...]) -> None:
        self._urls = urls
        self._started, self._resolved = Future[None](), Future[None]()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)

    def start(self) -> None:
        """Start the programs, and wait until all failures have begun."""
        self._thread.start()
        self._started.result()

    def resolve(self) -> None:
        """Fix all causes, and stop the programs."""
        if self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._is_fixed.set)
            self._thread.join()
            self._resolved.result()

    async def _run(self) -> None:
        self._loop, self._is_fixed = asyncio.get_running_loop(), asyncio.Event()
        self._tasks: list[asyncio.Task[Any]] = []
        try:
            async with Client(*self._urls) as client, contextlib.AsyncExitStack() as stack:
                await self._break_services(client, stack)
                await self._break_consumers(client, stack)
                await self._break_schedules(client)
                await client.namespaces.add("analytics", max_objects=10)
                for number in range(9):
                    await client.kv.put(f"analytics/{number}", "1")
                self._started.set_result(None)
                await self._is_fixed.wait()
                for task in self._tasks:
                    task.cancel()
                await asyncio.gather(*self._tasks, return_exceptions=True)
                await stack.aclose()
                await self._clean_up(client)
            self._resolved.set_result(None)
        except BaseException as error:
            (self._resolved if self._started.done() else self._started).set_exception(error)

    async def _break_services(self, client: Client, stack: contextlib.AsyncExitStack) -> None:
        async def register(service: str, number: int) -> Any:
            registration = client.services.register(
                service, instance=f"{service}-{number}", address="127.0.0.1", port=1
            )
            return await stack.enter_async_context(registration)

        for number in range(2):
            await (await register("inventory", number)).set_status("critical", "database is down")
        flapping = await register("search", 0)
        await register("search", 1)

        async def flap() -> None:
            for status, reason in cycle((("critical", "index timed out"), ("passing", ""))):
                with contextlib.suppress(CoordinatorError):
                    await flapping.set_status(status, reason)
                await asyncio.sleep(3)

        self._tasks.append(asyncio.create_task(flap()))
        # Like a crashed process, this leaves a session behind that nothing renews.
        opened = await client._connection.call(SessionOpen(10_000))
        await client._connection.call(ServiceRegister("default", "mail", opened.session, "mail-0"))

    async def _break_consumers(self, client: Client, stack: contextlib.AsyncExitStack) -> None:
        async def hang(message: ReceivedMessage) -> None:
            await asyncio.Event().wait()

        async def dawdle(message: ReceivedMessage) -> None:
            await asyncio.sleep(1)

        async def publish() -> NoReturn:
            numbers = count()
            while True:
                with contextlib.suppress(CoordinatorError):
                    await client.topics.publish("documents", str(next(numbers)))
                await asyncio.sleep(0.25)

        for topic, group, handler in (("emails", "mailer", hang), ("documents", "indexer", dawdle)):
            consumer = client.topics.consume(topic, group=group, ack_within=30)
            await stack.enter_async_context(consumer)
            self._tasks.append(asyncio.create_task(consumer.handle(handler)))
        await client.topics.publish_many([("emails", b"welcome")] * 3)
        self._tasks.append(asyncio.create_task(publish()))
        await client.topics.publish_many([("invoices", b"invoice")] * 4)
        async with client.topics.consume("invoices", group="billing") as billing:
            for _ in range(4):
                await (await anext(billing)).reject("no such customer")

    async def _break_schedules(self, client: Client) -> None:
        @client.schedules.every("10s", "export-ledger")
        async def export() -> None:
            raise ConnectionError("the ledger is unreachable")

        @client.schedules.every("5s", "rebuild-index")
        async def rebuild() -> None:
            await self._is_fixed.wait()

        await client.schedules.ready()
        # A schedule stays when its last worker has stopped.
        await client._connection.call(ScheduleSet("default", "send-digest", "5s"))

    async def _clean_up(self, client: Client) -> None:
        async with client.services.register("mail", instance="mail-0", address="127.0.0.1", port=1):
            pass
        for domain, name in EXPECTED.values():
            if domain == "consumers":
                await client.consumers.remove(name)
            elif domain == "schedules":
                await client.schedules.pause(name)
        await client.namespaces.remove("analytics")


@contextlib.contextmanager
def application_failures(*urls: str) -> Iterator[ApplicationFailures]:
    """Keep all failures of `EXPECTED` going in the cluster at these endpoints."""
    failures = ApplicationFailures(urls)
    failures.start()
    try:
        yield failures
    finally:
        failures.resolve()
