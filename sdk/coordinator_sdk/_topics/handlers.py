"""`Topics.handler`: functions that consume messages while their client is connected."""

from __future__ import annotations

import asyncio
import logging
import random
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from .._base.work import check_function, check_workers
from .._connection.failures import TRANSIENT_ERRORS
from .._parts.part import WorkerPart
from ..errors import CoordinatorError
from ..sessions import DEFAULT_TTL
from .consumer import Consumer
from .settings import group_settings

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from datetime import datetime, timedelta

    from ..protocol.consumers import ConsumerGroupSet

FunctionT = TypeVar("FunctionT", bound="Callable[..., Any]")
_log = logging.getLogger("coordinator_sdk")


def _log_crash(group: str, task: asyncio.Task[None]) -> None:
    """Log the exception that has ended a handler's task; nobody awaits that task."""
    if not task.cancelled() and (error := task.exception()) is not None:
        _log.error("consumer group %r: its handler has stopped", group, exc_info=error)


class HandlerCalls(WorkerPart):
    """Provides ``handler`` for `Client.topics`."""

    def handler(
        self,
        pattern: str,
        *,
        group: str,
        workers: int = 1,
        ack_within: float | None = None,
        tries: int | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        ordered_by: str | None = None,
        ttl: float = DEFAULT_TTL,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        hold: bool | None = None,
    ) -> Callable[[FunctionT], FunctionT]:
        """Register a function to handle a consumer group's messages while the client is connected.

        Example::

            @client.topics.handler("orders.>", group="billing", workers=10)
            async def bill(message):
                message.put(f"bills/{message.sequence}", b"...")

        It works like `Consumer.handle`. If the group is removed, or the cluster refuses this
        client, the error is logged and the function is no longer called.

        Args:
            pattern: Name or pattern of the topics.
            group: Name of the group.
            workers: Number of messages handled concurrently.
            ack_within: See `Topics.consume`.
            tries: See `Topics.consume`.
            start: See `Topics.consume`.
            ordered_by: See `Topics.consume`.
            ttl: See `Topics.consume`.
            since: See `Topics.consume`.
            headers: See `Topics.consume`.
            hold: See `Topics.consume`.

        Returns:
            A decorator that returns the function unchanged. The function is asynchronous, and takes
            a `ReceivedMessage`.

        Raises:
            InvalidRequest: An argument is invalid.
        """
        check_workers(workers)
        settings = group_settings(
            self._namespace,
            pattern,
            group,
            ack_within=ack_within,
            tries=tries,
            start=start,
            ordered_by=ordered_by,
            ttl=ttl,
            since=since,
            headers=headers,
            hold=hold,
        )

        def register(function: FunctionT) -> FunctionT:
            def start_task() -> asyncio.Task[None]:
                handling = self._run_handler(function, workers, settings, ttl)
                task = self._link.loop.create_task(handling, name=f"handler-{group}")
                task.add_done_callback(partial(_log_crash, group))
                return task

            check_function(function, is_async=True)
            self._add_task(start_task)
            return function

        return register

    async def _run_handler(
        self, function: Any, workers: int, settings: ConsumerGroupSet, ttl: float
    ) -> None:
        """Handle messages until cancelled, or until the cluster refuses the consumer for good."""
        link, attempt = self._link, 0
        while not link.closing:
            try:
                async with Consumer(link, self._sessions, settings, ttl) as consumer:
                    attempt = 0
                    await consumer.handle(function, workers=workers)
            except CoordinatorError as error:
                if not (error.retryable or isinstance(error, TRANSIENT_ERRORS)):
                    name = settings.name
                    _log.error("consumer group %r: its handler has stopped: %s", name, error)
                    return
                attempt += 1
                await asyncio.sleep(link.policy.pause(attempt, random.random))
