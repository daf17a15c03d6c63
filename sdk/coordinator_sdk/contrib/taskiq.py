"""A Taskiq broker whose tasks are messages that the workers share as a consumer group.

Use it like any other broker::

    broker = Broker("shop").with_result_backend(ResultBackend())
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from taskiq import AckableMessage, AsyncBroker, AsyncResultBackend, TaskiqResult
from taskiq.exceptions import ResultGetError

from .._base.arguments import check_seconds
from .._connection.connection import now
from ..client import Client
from ..errors import CoordinatorError, InvalidRequest

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from taskiq import BrokerMessage

    from ..consumers import Consumer, ReceivedMessage

__all__ = ["Broker", "ResultBackend"]

_log = logging.getLogger("coordinator_sdk")
ResultT = TypeVar("ResultT")

DAY = 86_400.0


class Broker(AsyncBroker):
    """Publishes tasks to a topic, which the workers consume as a group.

    A task is with one worker at a time. If that worker is lost, another one restarts the task.
    After ``tries`` lost workers it becomes a dead letter of the consumer group.

    Attributes:
        queue: The topic of the tasks, and the consumer group of the workers.
    """

    def __init__(self, queue: str = "taskiq", *, tries: int = 5, ttl: float = 10.0) -> None:
        """Prepare a broker; nothing is sent yet.

        Args:
            queue: Name of the topic and of the consumer group.
            tries: How often a task may be started by workers that are then lost.
            ttl: Seconds after which the tasks of a dead worker go to others.
        """
        super().__init__()
        self.queue = queue
        self._tries, self._ttl = tries, ttl
        self._client = self.make_client()
        self._consumer: Consumer | None = None

    def make_client(self) -> Client:
        """Create the client from the environment; override this to configure it."""
        return Client()

    async def startup(self) -> None:
        """Connect, and run the startup handlers."""
        await self._client.connect()
        await super().startup()

    async def shutdown(self) -> None:
        """Run the shutdown handlers, and disconnect; unfinished tasks go to other workers."""
        await super().shutdown()
        if self._consumer is not None:
            await self._consumer.close()
        await self._client.close()

    async def kick(self, message: BrokerMessage) -> None:
        """Send a task; the label ``delay`` postpones it by that many seconds.

        Raises:
            InvalidRequest: The delay is not a number, or is too long.
        """
        headers = {"task": message.task_name, "task_id": message.task_id}
        delay = message.labels.get("delay") or 0
        try:
            seconds = float(delay)
        except (TypeError, ValueError):
            raise InvalidRequest(f"delay: expected seconds, got {delay!r}", field="delay") from None
        await self._client.topics.publish(
            self.queue, message.message, headers=headers, delay=seconds
        )

    async def listen(self) -> AsyncGenerator[AckableMessage, None]:
        """Yield this worker's tasks; it keeps each until it is done, or until `shutdown`."""
        if self._consumer is None:
            # A lost worker is detected by its session, so a task may take long.
            self._consumer = self._client.topics.consume(
                self.queue, group=self.queue, ack_within=DAY, tries=self._tries, ttl=self._ttl
            )
        async for message in self._consumer:
            yield AckableMessage(data=message.payload, ack=partial(self._acknowledge, message))

    async def _acknowledge(self, message: ReceivedMessage) -> None:
        try:
            await message.ack()
        except CoordinatorError as error:
            task = message.headers.get("task_id", "")
            _log.warning("task %s was done, and may be done again: %s", task, error)


class ResultBackend(AsyncResultBackend[ResultT]):
    """Stores task results for a limited time, in keys under ``taskiq/results/``."""

    def __init__(self, keep: float = DAY) -> None:
        """Prepare a backend; nothing is sent yet.

        Args:
            keep: Seconds for which a result is kept at least; it is kept twice as long at most.
        """
        check_seconds(keep, "keep")
        self._keep = keep
        self._client = self.make_client()
        self._lease, self._lease_until = 0, 0.0

    def make_client(self) -> Client:
        """Create the client from the environment; override this to configure it."""
        return Client()

    async def startup(self) -> None:
        """Connect."""
        await self._client.connect()

    async def shutdown(self) -> None:
        """Disconnect; the results stay."""
        await self._client.close()

    async def set_result(self, task_id: str, result: TaskiqResult[ResultT]) -> None:
        """Store a result."""
        if now() >= self._lease_until:  # One lease serves all results of a period.
            until = now() + self._keep
            lease = await self._client.leases.grant(2 * self._keep, keepalive=False)
            self._lease, self._lease_until = lease.id, until
        value = result.model_dump_json()
        await self._client.kv.put(_key(task_id), value, lease=self._lease)

    async def is_result_ready(self, task_id: str) -> bool:
        """Return whether there is a result."""
        return await self._client.kv.get(_key(task_id)) is not None

    async def get_result(self, task_id: str, with_logs: bool = False) -> TaskiqResult[ResultT]:
        """Read a result.

        Raises:
            ResultGetError: There is no result yet, or it has expired.
        """
        stored = await self._client.kv.get(_key(task_id))
        if stored is None:
            raise ResultGetError
        return TaskiqResult[Any].model_validate_json(stored.value)


def _key(task_id: str) -> str:
    return f"taskiq/results/{task_id}"
