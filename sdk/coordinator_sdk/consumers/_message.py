"""Messages that a consumer has received; each is *settled* (acknowledged or returned) or lost."""

from __future__ import annotations

import asyncio
import contextlib
import math
import weakref
from typing import TYPE_CHECKING, Any, Self

from .._base.arguments import Bytes, Guarding, to_bytes, to_guard, to_milliseconds
from .._base.publishing import to_draft
from .._base.work import error_text
from .._workers.reads import has_given_up, has_returned
from ..errors import (
    CoordinatorError,
    Exhausted,
    InvalidRequest,
    MessageLost,
    NotFound,
    NotHeld,
)
from ..protocol.consumers import (
    Delivery,
    GivenBack,
    MessageComplete,
)
from ..protocol.kv import Delete, Put
from ..protocol.topics import TopicPublish
from ._batch import TIMED_OUT
from ._isolation import ISOLATION

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from datetime import datetime

    from .._base.arguments import Duration
    from .._workers.reads import Read, Taker
    from .._workers.slot import Slot
    from ..protocol.kv import Guard
    from ._batch import ReceivedBatch
    from ._consumer import Consumer

__all__ = ["ReceivedMessage"]

NO_ROOM_DELAY_MS = 1000
"""Redelivery delay of a message whose writes were refused for lack of room."""
DELAY_MS_MAX = 31 * 86_400_000
REASON_BYTES_MAX = 1024
"""The cluster's limits. They are checked here as well, because a rejected request would also lose
the outcomes of the other messages in it."""


def check_reason(reason: str) -> None:
    """Validate the reason for returning a message.

    Raises:
        InvalidRequest: It is not text, or too long.
    """
    if not isinstance(reason, str):
        raise InvalidRequest(f"reason: expected text, got {reason!r}", field="reason")
    if len(to_bytes(reason, "reason")) > REASON_BYTES_MAX:
        raise InvalidRequest(f"reason: must be at most {REASON_BYTES_MAX} bytes", field="reason")


class ReceivedMessage:
    """A message that one consumer of a group holds exclusively.

    Use it in ``async with``: on exit the message is acknowledged, atomically with the writes
    attached by `put`, `delete` and `publish`. If the body raises, the message returns to the group
    and is redelivered after the group's backoff. If it is lost meanwhile, the body is cancelled and
    `MessageLost` is raised.

    Attributes:
        topic: The topic that it was published to.
        sequence: Its number in the topic.
        payload: Its content.
        headers: Its metadata.
        published_ms: When it was published, by the cluster's clock.
        tries: The number of earlier attempts to handle it.
        token: Its fencing token; a redelivery of the same message has a higher one.
        lost: Set if this consumer loses it before it is settled.
    """

    def __init__(self, consumer: Consumer, batch: ReceivedBatch, delivery: Delivery) -> None:
        message = delivery.message
        self.topic: str = message.topic
        self.sequence: int = message.sequence
        self.payload: bytes = message.payload
        self.headers: dict[str, str] = message.headers
        self.published_ms: int = message.timestamp_ms
        self.tries: int = delivery.tries
        self.token: int = batch.token
        self._consumer = consumer
        self._batch = batch
        self._number = delivery.number
        self._lost: asyncio.Event | None = None
        self._is_lost = False
        self._reason_lost = ""
        self._is_begun = False  # Whether the cluster is told that work on it has started.
        self._is_started = False  # Whether a reader has got it.
        self._expires_at = self._limit_at = math.inf
        """When its ``ack_within`` and its ``time_limit`` end, in the time of the event loop."""
        self._slot: Slot | None = None
        self._taken_by: tuple[Taker, Read] | None = None
        self._taker_slot: Slot | None = None
        """Makes a stop wait for it while it is outside ``async with``."""
        self._is_settled = False
        self._is_ack_awaited = True
        """Whether the body's end waits for the acknowledgement even without attached writes."""
        self._is_dead_letter = False
        """Whether its body failed on the last allowed try."""
        self._writes: dict[bytes, Put | Delete] = {}
        self._publishes: list[TopicPublish] = []
        self._task: asyncio.Task[Any] | None = None
        self._cancelling = 0
        self._has_cancelled_body = False

    @property
    def lost(self) -> asyncio.Event:
        """Set if this consumer loses the message before it is settled."""
        if self._lost is None:  # Created lazily, as few callers use it.
            self._lost = asyncio.Event()
            if self._is_lost:
                self._lost.set()
        return self._lost

    # ------------------------------------------------------------- attached writes

    def put(self, key: Bytes, value: Bytes, *, guard: Guarding | Guard | None = None) -> None:
        """Write a key atomically with the acknowledgement of this message.

        The last `put` or `delete` of a key wins.
        """
        put = Put(to_bytes(key, "key"), to_bytes(value, "value"), guard=to_guard(guard))
        self._writes[put.key] = put

    def delete(self, key: Bytes, *, guard: Guarding | Guard | None = None) -> None:
        """Delete a key atomically with the acknowledgement of this message."""
        delete = Delete(to_bytes(key, "key"), guard=to_guard(guard))
        self._writes[delete.key] = delete

    def publish(
        self,
        topic: str,
        payload: Bytes,
        *,
        headers: Mapping[str, str] | None = None,
        guard: Guarding | Guard | None = None,
        id: str = "",
        delay: Duration = 0,
        at: datetime | None = None,
    ) -> None:
        """Publish a message atomically with the acknowledgement of this one.

        The arguments are those of `Topics.publish`.
        """
        draft = to_draft(topic, payload, headers, id, None, delay, at)
        self._publishes.append(
            TopicPublish(
                self._consumer._namespace,
                draft.topic,
                draft.payload,
                draft.headers,
                to_guard(guard),
                draft.id,
                None,
                draft.delay_ms,
                draft.at_ms,
            )
        )

    # ------------------------------------------------------------- settling

    async def ack(self) -> None:
        """Acknowledge the message and apply its writes; ``async with`` does this on exit.

        Raises:
            MessageLost: It had already returned to the group; none of its writes were applied.
            GuardFailed: The guard of one of its writes is no longer held.
        """
        self._check_unsettled()
        if not (self._writes or self._publishes):
            self._is_settled = True
            await self._await_report(self._batch.report(done=[self._number]))
            return
        try:
            await self._complete()
        except (NotHeld, NotFound) as error:
            self._lose(str(error))
            raise self._lost_error() from error
        finally:
            if self._is_settled:
                self._end_taker_slot()

    async def _complete(self) -> None:
        """Acknowledge it with its writes; if they are refused, this consumer keeps the message."""
        batch = self._batch
        body = MessageComplete(
            self._consumer._namespace,
            self._consumer.group,
            batch.session.id,
            batch.token,
            self._number,
            [write for write in self._writes.values() if isinstance(write, Put)],
            [write for write in self._writes.values() if isinstance(write, Delete)],
            self._publishes,
            extend=[],
        )
        self._is_settled = True
        try:
            await asyncio.shield(batch.complete(body))
        except asyncio.CancelledError:
            # If the request is refused, no caller is left to return the message.
            back = GivenBack(self._number, is_unused=True)
            batch.report(back=[back])
            raise
        except (NotHeld, NotFound):
            raise
        except CoordinatorError:
            self._is_settled = False
            batch.keep(self)
            raise

    async def retry(self, *, delay: Duration | None = None, reason: str = "") -> None:
        """Return the message to the group for redelivery; this counts as a try.

        Args:
            delay: Minimum seconds before it is redelivered; by default the group's backoff.
            reason: Explanation, shown if it becomes a dead letter.

        Raises:
            MessageLost: It had already returned to the group.
            InvalidRequest: The delay is longer than 31 days, or the reason than 1,024 bytes.
        """
        delay_ms = 0 if delay is None else to_milliseconds(delay, "delay")
        if delay_ms > DELAY_MS_MAX:
            raise InvalidRequest("delay: must be at most 31 days", field="delay")
        at_once = delay is not None and not delay_ms
        await self._give_back(GivenBack(self._number, reason, delay_ms), at_once=at_once)

    async def reject(self, reason: str) -> None:
        """Make the message a dead letter; it is not tried again unless it is replayed.

        Args:
            reason: Explanation, shown with the dead letter.

        Raises:
            MessageLost: It had already returned to the group.
            InvalidRequest: The reason is longer than 1,024 bytes.
        """
        await self._give_back(GivenBack(self._number, reason, is_dead=True))

    async def extend(self) -> None:
        """Report that the message is still being handled, which restarts its ``ack_within``.

        Raises:
            MessageLost: It had already returned to the group.
        """
        self._check_unsettled()
        await self._await_report(self._batch.extend(self))

    async def _give_back(self, back: GivenBack, *, at_once: bool = False) -> None:
        self._check_unsettled()
        check_reason(back.reason)
        self._is_settled = True
        await self._await_report(self._batch.report(back=[back], at_once=at_once))

    async def _await_report(self, answer: asyncio.Future[Sequence[int]]) -> None:
        """Wait for the answer to a report, which is sent even if the caller is cancelled."""
        try:
            missing = await asyncio.shield(answer)
        except (NotHeld, NotFound) as error:
            self._lose(str(error))
            raise self._lost_error() from error
        finally:
            if self._is_settled:
                self._end_taker_slot()
        if self._number in missing:
            self._lose(TIMED_OUT)
            raise self._lost_error()

    def _check_unsettled(self) -> None:
        if self._is_lost:
            raise self._lost_error()
        if self._is_settled:
            raise NotHeld(f"{self._title} is already settled", topic=self.topic)

    # ------------------------------------------------------------- without a body

    def _begin_taker_slot(self, opening: Read | None) -> None:
        """Make the stop of its consumer wait for it, if the program has it outside a body.

        Args:
            opening: Identifies the task that opened the consumer. That is taken to have the
                message if a helper task or a thread pool has returned it.
        """
        if self._taken_by is None or self._slot is not None:
            return
        taker, read = self._taken_by
        self._taken_by = None  # The result of a task may refer to this message.
        if has_given_up(taker):
            return
        if opening is not None and has_returned(taker, self):
            read = opening
        twin = self._leave_to_program()
        self._taker_slot = self._consumer._worker.begin(twin._interrupt, is_here=False)
        read.add_slot(self._taker_slot)
        if isinstance(taker, asyncio.Task):
            taker.add_done_callback(twin._on_taker_done)

    def _leave_to_program(self) -> ReceivedMessage:
        """Have it returned as soon as the program drops it, since nobody can settle it then.

        Returns:
            An object with the same state, which the SDK refers to instead from now on.
        """
        twin = object.__new__(ReceivedMessage)
        twin.__dict__ = self.__dict__
        self._batch.messages[self._number] = twin
        weakref.finalize(self, twin._on_dropped).atexit = False
        return twin

    def _on_dropped(self) -> None:
        """Return it to the group, unless it is settled or lost; any thread may call this."""
        with contextlib.suppress(RuntimeError):  # The event loop is closed.
            self._batch.loop.call_soon_threadsafe(self._abandon, None)

    def _on_taker_done(self, taker: asyncio.Task[Any]) -> None:
        if has_given_up(taker):
            self._end_taker_slot()

    def _end_taker_slot(self) -> None:
        if self._taker_slot is not None:
            self._taker_slot.end()

    # ------------------------------------------------------------- the body

    async def __aenter__(self) -> Self:
        self._check_unsettled()
        if self._slot is None:
            self._slot = self._consumer._worker.begin(self._interrupt)
            self._task = self._slot.task
        else:
            self._task = asyncio.current_task()
        self._cancelling = 0 if self._task is None else self._task.cancelling()
        if self._taker_slot is not None:
            self._taker_slot.end()
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object = None
    ) -> None:
        task, self._task = self._task, None
        was_cancelled_here, self._has_cancelled_body = self._has_cancelled_body, False
        is_by_loss = was_cancelled_here and task is not None and task.uncancel() <= self._cancelling
        try:
            if self._is_lost:
                if error is None or (is_by_loss and isinstance(error, asyncio.CancelledError)):
                    raise self._lost_error() from error
            elif self._is_settled:
                pass
            elif error is not None:
                self._abandon(error, has_failed=self._has_failed(error, task))
            elif self._is_ack_awaited or self._writes or self._publishes:
                await self._ack_or_abandon()
            else:
                self._is_settled = True
                self._batch.report(done=(self._number,))
                self._batch.unawaited.append(self)
        finally:
            self._end_slot()

    async def _ack_or_abandon(self) -> None:
        try:
            await self.ack()
        except CoordinatorError as refusal:
            self._abandon(refusal, has_failed=True)
            raise

    def _end_slot(self) -> None:
        if self._slot is not None:
            slot, self._slot = self._slot, None
            slot.end()

    def _has_failed(self, error: BaseException, task: asyncio.Task[Any] | None) -> bool:
        """Return whether the body failed, as opposed to being stopped from outside."""
        if isinstance(error, asyncio.CancelledError):  # Perhaps only something it awaited.
            return task is not None and task.cancelling() <= self._cancelling
        return isinstance(error, Exception)

    def _abandon(self, error: BaseException | None, *, has_failed: bool = False) -> None:
        """Return it to the group after its body failed or was stopped; does not wait."""
        if self._slot is not None and self._slot.threads:
            ISOLATION.add_overrun(self, self._slot)
        self._end_slot()
        self._end_taker_slot()
        if self._is_settled or self._is_lost:
            return
        self._is_settled = True
        back = GivenBack(self._number, is_unused=True)
        if has_failed and isinstance(error, Exhausted):
            # A transient error that is not the message's fault must not use up its tries.
            back = GivenBack(self._number, delay_ms=NO_ROOM_DELAY_MS, is_unused=True)
        elif has_failed and error is not None:
            reason = error_text(error).encode()[:REASON_BYTES_MAX].decode(errors="ignore")
            back = GivenBack(self._number, reason)
            self._is_dead_letter = 0 < self._consumer._tries <= self.tries + 1
        self._batch.report(back=[back])

    def _time_out(self, reason: str) -> None:
        """Cancel its body, and return it to the group as a failed try."""
        self._is_dead_letter = 0 < self._consumer._tries <= self.tries + 1
        self._lose(reason)
        self._batch.report(back=[GivenBack(self._number, reason)])

    def _interrupt(self) -> None:
        """Cancel its body, and return it without using a try, because its consumer is closed."""
        if not (self._is_settled or self._is_lost):
            self._lose("its consumer was closed")
            self._batch.report(back=[GivenBack(self._number, is_unused=True)])
        elif self._is_settled and not self._is_ack_awaited and self._task is not None:
            self._task.cancel()  # A function of `Consumer.handle` has settled it, and still runs.

    def _lose(self, reason: str) -> None:
        if self._is_lost:
            return
        self._is_lost, self._reason_lost = True, reason
        self._end_taker_slot()
        if self._slot is not None:
            ISOLATION.add_overrun(self, self._slot)
        if self._lost is not None:
            self._lost.set()
        if self._task is not None and not self._is_settled:
            self._has_cancelled_body = True
            self._task.cancel(f"{self._title} was lost: {reason}")

    @property
    def _title(self) -> str:
        return f"message {self.sequence} of topic {self.topic!r}"

    def _lost_error(self) -> MessageLost:
        return MessageLost(
            f"{self._title} was returned to its consumer group: {self._reason_lost}",
            topic=self.topic,
            sequence=self.sequence,
            reason=self._reason_lost,
        )

    def __repr__(self) -> str:
        return f"<ReceivedMessage {self.topic!r} sequence={self.sequence}>"
