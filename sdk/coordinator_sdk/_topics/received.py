"""Messages that a consumer has received; each is *settled* (acknowledged or returned) or lost."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any, Self

from .._base.arguments import Bytes, Guarding, to_bytes, to_guard, to_milliseconds
from .._base.work import error_text
from ..errors import (
    ClientClosed,
    CoordinatorError,
    Exhausted,
    InvalidRequest,
    MessageLost,
    NotFound,
    NotHeld,
)
from ..protocol.consumers import (
    ConsumerGroupResult,
    Delivery,
    GivenBack,
    MessageComplete,
    MessageSettle,
)
from ..protocol.kv import Delete, Put
from ..protocol.topics import TopicPublish
from .publishing import to_draft

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping
    from datetime import datetime

    from ..protocol.kv import Guard
    from ..sessions import Session
    from .consumer import Consumer

__all__ = ["ReceivedBatch", "ReceivedMessage"]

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
        raise InvalidRequest(f"reason: at most {REASON_BYTES_MAX} bytes", field="reason")


class ReceivedMessage:
    """A message that this member of a consumer group holds exclusively.

    Use it in ``async with``: on exit the message is acknowledged, atomically with the writes
    attached by `put`, `delete` and `publish`. If the body raises, the message returns to the group
    and is redelivered. If it is lost meanwhile, the body is cancelled and `MessageLost` is raised.

    Attributes:
        topic: The topic that it was published to.
        sequence: Its number in the topic.
        payload: Its content.
        headers: Its metadata.
        published_ms: When it was published, by the cluster's clock.
        tries: How often members of the group have started on it before.
        token: Its fencing token; a redelivery of the same message has a higher one.
        lost: Set if this member loses it before it is settled.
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
        """Set if this member loses the message before it is settled."""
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
        delay: float = 0,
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
        try:
            if self._writes or self._publishes:
                await self._complete()
            else:
                self._is_settled = True
                await self._batch.settle(done=[self._number])
        except (NotHeld, NotFound) as error:
            self._lose(str(error))
            raise self._lost_error() from error

    async def _complete(self) -> None:
        """Acknowledge it with its writes; if they are refused, this member keeps the message."""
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
        )
        self._is_settled = True
        try:
            await asyncio.shield(batch.complete(self, body))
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

    async def retry(self, *, delay: float = 0, reason: str = "") -> None:
        """Return the message to the group for redelivery; this counts as a try.

        Args:
            delay: Minimum seconds before it is redelivered.
            reason: Explanation, shown if it becomes a dead letter.

        Raises:
            MessageLost: It had already returned to the group.
            InvalidRequest: The delay is longer than 31 days, or the reason than 1,024 bytes.
        """
        delay_ms = to_milliseconds(delay, "delay")
        if delay_ms > DELAY_MS_MAX:
            raise InvalidRequest("delay: at most 31 days", field="delay")
        await self._give_back(GivenBack(self._number, reason, delay_ms))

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
        await self._await_settle(self._batch.settle())

    async def _give_back(self, back: GivenBack) -> None:
        self._check_unsettled()
        check_reason(back.reason)
        self._is_settled = True
        await self._await_settle(self._batch.settle(back=[back]))

    async def _await_settle(self, answer: Awaitable[None]) -> None:
        try:
            await answer
        except (NotHeld, NotFound) as error:
            self._lose(str(error))
            raise self._lost_error() from error

    def _check_unsettled(self) -> None:
        if self._is_lost:
            raise self._lost_error()
        if self._is_settled:
            raise NotHeld(f"{self._title} is settled already", topic=self.topic)

    # ------------------------------------------------------------- the body

    async def __aenter__(self) -> Self:
        self._check_unsettled()
        self._task = asyncio.current_task()
        self._cancelling = 0 if self._task is None else self._task.cancelling()
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, trace: object = None
    ) -> None:
        task, self._task = self._task, None
        was_cancelled_here, self._has_cancelled_body = self._has_cancelled_body, False
        is_by_loss = was_cancelled_here and task is not None and task.uncancel() <= self._cancelling
        if self._is_lost:
            if error is None or (is_by_loss and isinstance(error, asyncio.CancelledError)):
                raise self._lost_error() from error
            return
        if self._is_settled:
            return
        if error is not None:
            self._abandon(error, has_failed=self._has_failed(error, task))
            return
        if not (self._is_ack_awaited or self._writes or self._publishes):
            self._is_settled = True
            answer = self._batch.report(done=[self._number])
            answer.add_done_callback(partial(self._consumer._log_failed_ack, self))
            return
        try:
            await self.ack()
        except CoordinatorError as refusal:
            self._abandon(refusal, has_failed=True)
            raise

    def _has_failed(self, error: BaseException, task: asyncio.Task[Any] | None) -> bool:
        """Return whether the body failed, as opposed to being stopped from outside."""
        if isinstance(error, asyncio.CancelledError):  # Perhaps only something it awaited.
            return task is not None and task.cancelling() <= self._cancelling
        return isinstance(error, Exception)

    def _abandon(self, error: BaseException | None, *, has_failed: bool = False) -> None:
        """Return it to the group after its body failed or was stopped; does not wait."""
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

    def _lose(self, reason: str) -> None:
        if self._is_lost:
            return
        self._is_lost, self._reason_lost = True, reason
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
            f"{self._title} went back to its consumer group: {self._reason_lost}",
            topic=self.topic,
            sequence=self.sequence,
            reason=self._reason_lost,
        )

    def __repr__(self) -> str:
        return f"<ReceivedMessage {self.topic!r} sequence={self.sequence}>"


class ReceivedBatch:
    """Messages fetched together; outcomes from the same turn of the loop share one request."""

    def __init__(self, consumer: Consumer, session: Session) -> None:
        self.consumer = consumer
        self.session = session
        self.token = 0
        self.messages: dict[int, ReceivedMessage] = {}
        """The unsettled messages, by number."""
        self.is_lost: bool = False
        self.reason_lost: str = ""
        self._next_request: MessageSettle | None = None
        self._awaited = 0
        """How many messages in the next request have a caller waiting for the answer."""
        self._answer: asyncio.Future[None]
        self._timer: asyncio.TimerHandle | None = None
        self._ack_within_s = 0.0
        """The duration of the running timer."""

    def start_timer(self) -> None:
        """Start or restart the ``ack_within`` timer, as the cluster does on each request."""
        if self._timer is not None:
            self._timer.cancel()
        self._ack_within_s = self.consumer._ack_within
        self._timer = self.consumer._link.loop.call_later(self._ack_within_s, self._expire)

    def update_ack_within(self, ack_within_ms: int) -> None:
        """Adopt the cluster's ``ack_within``, which another member may have changed."""
        within, timer = ack_within_ms / 1000, self._timer
        if not within or within == self._ack_within_s:
            return
        self.consumer._ack_within = within
        if timer is not None and not timer.cancelled():
            timer.cancel()
            expires_at = timer.when() - self._ack_within_s + within
            self._ack_within_s = within
            self._timer = self.consumer._link.loop.call_at(expires_at, self._expire)

    def _expire(self) -> None:
        self.lose(
            f"it took longer than ack_within={self._ack_within_s:g} s; long work calls `extend`"
        )

    def settle(
        self, *, done: list[int] | None = None, back: list[GivenBack] | None = None
    ) -> asyncio.Future[None]:
        """Like `report`, for a caller that waits; the request survives its cancellation."""
        self._awaited += len(done or ()) + len(back or ())
        return asyncio.shield(self.report(done=done, back=back))

    def report(
        self,
        *,
        begun: list[int] | None = None,
        done: list[int] | None = None,
        back: list[GivenBack] | None = None,
    ) -> asyncio.Future[None]:
        """Add outcomes to this turn's request, and return the future of its shared answer."""
        if self._next_request is None:
            consumer, loop = self.consumer, self.consumer._link.loop
            self._next_request = MessageSettle(
                consumer._namespace, consumer.group, self.session.id, self.token, [], [], []
            )
            self._answer = consumer._track_request(loop.create_future())
            loop.call_soon(self._flush)
        body = self._next_request
        body.begun += begun or ()
        body.done += done or ()
        body.back += back or ()
        for number in (*(done or ()), *(each.number for each in back or ())):
            if (message := self.messages.get(number)) is not None:
                self.forget(message)
        return self._answer

    def forget(self, message: ReceivedMessage) -> None:
        """Remove a message that is settled, or whose settlement is in flight."""
        if self.messages.pop(message._number, None) is not None:
            self.consumer._handled += 1
        if not self.messages:
            self.stop_timer()
            self.consumer._forget(self)

    def stop_timer(self) -> None:
        """Stop the ``ack_within`` timer."""
        if self._timer is not None:
            self._timer.cancel()

    def complete(self, message: ReceivedMessage, body: MessageComplete) -> asyncio.Future[Any]:
        """Acknowledge a message together with writes."""
        consumer = self.consumer
        answer = consumer._link.call_uncancellable(body, consumer._ack_within)
        self.forget(message)
        if self.messages:
            self.start_timer()
            answer.add_done_callback(self._on_ack_within)
        return consumer._track_request(answer)

    def _on_ack_within(self, call: asyncio.Future[ConsumerGroupResult]) -> None:
        if not call.cancelled() and call.exception() is None:
            self.update_ack_within(call.result().ack_within_ms)

    def keep(self, message: ReceivedMessage) -> None:
        """Put back a message whose acknowledgement was refused, unless the batch is lost by now."""
        if self.is_lost:
            message._lose(self.reason_lost)
            return
        self.messages[message._number] = message
        self.consumer._batches[self] = None
        self.start_timer()

    def leave(self, reason: str, spared: asyncio.Task[Any] | None) -> None:
        """Return all unsettled messages and cancel their bodies, except those of ``spared``."""
        back = []
        for message in list(self.messages.values()):
            if message._task is None or message._task is not spared:
                message._lose(reason)
                back.append(GivenBack(message._number, is_unused=True))
        if back:
            self.report(back=back)

    def _flush(self) -> None:
        assert self._next_request is not None
        body, self._next_request, answer = self._next_request, None, self._answer
        awaited, self._awaited = self._awaited, 0
        body.begun = [number for number in body.begun if number in self.messages]
        body.begun += self.consumer._begin_ahead(self, awaited)
        if self.messages:
            self.start_timer()
        try:
            call = self.consumer._link.call_uncancellable(body, self.consumer._ack_within)
        except ClientClosed as error:  # closed in this turn of the loop
            answer.set_exception(error)
            return
        call.add_done_callback(partial(self._on_answer, answer))

    def _on_answer(self, answer: asyncio.Future[None], call: asyncio.Future[Any]) -> None:
        error = None if call.cancelled() else call.exception()
        if isinstance(error, (NotHeld, NotFound)):
            self.lose(str(error))
        self._on_ack_within(call)
        if answer.done():
            return
        if error is not None:
            answer.set_exception(error)
        else:
            answer.set_result(None)

    def lose(self, reason: str) -> None:
        """Mark the batch and all its unsettled messages as lost."""
        self.is_lost, self.reason_lost = True, reason
        self.stop_timer()
        messages, self.messages = list(self.messages.values()), {}
        for message in messages:
            message._lose(reason)
        self.consumer._on_batch_lost(self)
