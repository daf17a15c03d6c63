"""The messages that a consumer has taken together: their deadlines, and reporting outcomes."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Any

from .._connection.calls import contained
from .._parts.timeouts import NO_TIMEOUT
from .._workers.slot import time_limit_error
from ..errors import ClientClosed, NotFound, NotHeld
from ..protocol.consumers import DEFAULT_ACK_WITHIN_MS, GivenBack, MessageSettle

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Iterable, Sequence

    from ..protocol.consumers import (
        ConsumerGroupResult,
        MessageComplete,
        MessagesSettled,
        MessagesTaken,
    )
    from ..sessions import Session
    from ._consumer import Consumer
    from ._message_state import MessageState

UNSTARTED_SECONDS = 1.0
"""How long a consumer keeps a prefetched message before it returns it to the group."""
UNREPORTED_SECONDS = 0.05
"""How long the report of a start waits for another request. A message that is settled sooner
costs the cluster one write instead of two."""
TIMED_OUT = "its ack_within had expired"


class ReceivedBatch:
    """Messages fetched together; outcomes from the same turn of the loop share one request.

    Each started message has its own deadline, which is never later than the cluster's. One timer
    serves the earliest of them. All times are those of the event loop.

    Attributes:
        messages: The unsettled messages, by number.
        ack_within: The group's setting, as last reported for this batch.
        taken_at: When the batch was requested.
        start_by: When the messages that have not started go back to the group.
        can_isolate: Whether the cluster tries messages alone that have failed together.
        unawaited: The messages that the next request acknowledges with no caller waiting.
    """

    def __init__(self, consumer: Consumer, session: Session) -> None:
        self.consumer = consumer
        self.session = session
        self.loop = consumer._connection.loop
        self.token = 0
        self.messages: dict[int, MessageState] = {}
        self.ack_within = consumer._ack_within
        self.taken_at = self.loop.time()
        self.start_by = math.inf
        self._renewed_at = math.inf
        self.can_isolate = self.is_lost = False
        self.reason_lost = ""
        self.unawaited: list[MessageState] = []
        self._next_request: MessageSettle | None = None
        self._extended: list[int] = []
        self._answer: asyncio.Future[Sequence[int]]
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = math.inf

    # ------------------------------------------------------------- deadlines

    def keep_alive_unless_timed(self, taken: MessagesTaken) -> None:
        """Extend the messages that are in use, unless an explicit ``ack_within`` applies."""
        is_timed = taken.is_timed or taken.ack_within_ms != DEFAULT_ACK_WITHIN_MS
        consumer = self.consumer
        if not (consumer._settings.ack_within_ms or (is_timed and consumer._time_limit is None)):
            self._renewed_at = self.taken_at

    def start(self, message: MessageState, moment: float) -> None:
        """Set the deadlines of a message that a reader gets, and report its start if necessary."""
        if message.is_begun:
            message.expires_at = self.taken_at + self.ack_within
        else:
            message.is_begun = True
            message.expires_at = moment + self.ack_within
            message.report_at = moment + UNREPORTED_SECONDS
            # A crash should count on the last try, and whenever it costs another message a try.
            must_count = message.is_last_try or self.consumer._has_other_work()
            if must_count or message.report_at >= self.start_by:  # Or the cluster takes it back.
                self._request()
        if self.consumer._time_limit is not None:
            message.limit_at = moment + self.consumer._time_limit
        renewal_at = self._renewed_at + self.ack_within / 3
        self.check_at(min(message.expires_at, message.limit_at, message.report_at, renewal_at))

    def extend(self, message: MessageState) -> asyncio.Future[Sequence[int]]:
        """Restart the ``ack_within`` of one message."""
        message.expires_at = self.loop.time() + self.ack_within
        self._extended.append(message.number)
        return self.report()

    def check_at(self, moment: float) -> None:
        """Check the deadlines at this time at the latest."""
        if moment < self._timer_at:
            self._stop_timer()
            self._timer, self._timer_at = self.loop.call_at(moment, self._on_timer), moment

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_at = None, math.inf

    def _on_timer(self) -> None:
        moment = max(self.loop.time(), self._timer_at)  # A timer may fire slightly early.
        self._stop_timer()
        if moment >= self.start_by:
            self.start_by = math.inf
            self.consumer._return_unstarted(self)
        earliest = self.start_by
        for message in list(self.messages.values()):
            if message.limit_at <= moment:
                message.time_out(
                    str(time_limit_error(self.consumer._time_limit or 0)), is_held=True
                )
            elif message.expires_at <= moment:
                within = f"ack_within={self.ack_within:g} s"
                reason = f"it took longer than {within}; set time_limit, or call `extend`"
                message.time_out(reason, is_held=False)
            else:
                earliest = min(earliest, message.limit_at, message.expires_at)
                if message.report_at <= moment:
                    self._request()
                else:
                    earliest = min(earliest, message.report_at)
        if self.messages and moment >= self._renewed_at + self.ack_within / 3:
            running = [message for message in self.messages.values() if message.is_in_use]
            self._extended += [message.number for message in running]
            self._renewed_at = moment
            self.report().add_done_callback(partial(self._on_renewed, running, moment))
        if self.messages:
            self.check_at(min(earliest, self._renewed_at + self.ack_within / 3))

    def _on_renewed(
        self, messages: list[MessageState], sent_at: float, answer: asyncio.Future[Any]
    ) -> None:
        for message in () if answer.cancelled() or answer.exception() else messages:
            message.expires_at = max(message.expires_at, sent_at + self.ack_within)

    def update_ack_within(self, ack_within_ms: int, renewed: Iterable[int] = ()) -> None:
        """Adopt the group's ``ack_within``, which another consumer may have changed.

        A shorter time applies to all messages, a longer one only to those whose deadlines the
        cluster has just ``renewed``.
        """
        within = ack_within_ms / 1000
        if not within or within == self.ack_within:
            return
        change, self.ack_within = within - self.ack_within, within
        self.consumer._ack_within = within
        for number in self.messages.keys() if change < 0 else self.messages.keys() & set(renewed):
            self.messages[number].expires_at += change
        if self.messages:
            self.check_at(self.loop.time())

    # ------------------------------------------------------------- reporting

    def _request(self) -> MessageSettle:
        """Return this turn's request, which also reports all starts so far."""
        if self._next_request is None:
            consumer = self.consumer
            self._next_request = MessageSettle(
                consumer._namespace, consumer.group, self.session.id, self.token
            )
            self._answer = consumer._track_request(self.loop.create_future())
            consumer._unsent[self] = None
            self.loop.call_soon(self.flush)
        return self._next_request

    def report_starts(self) -> None:
        """Report in this turn the starts that wait for another request, if there are any."""
        if any(message.report_at < math.inf for message in self.messages.values()):
            self._request()

    def report(
        self,
        *,
        done: Sequence[int] = (),
        back: Sequence[GivenBack] = (),
        at_once: bool = False,
        together: bool = False,
    ) -> asyncio.Future[Sequence[int]]:
        """Add outcomes to this turn's request.

        Returns:
            The shared answer: the numbers of the messages that this consumer had already lost.
        """
        body = self._request()
        for number in done:
            body.done.append(number)
            self._forget(number)
        for each in back:
            body.back.append(each)
            if at_once:
                body.at_once.append(each.number)
            if together:
                body.together.append(each.number)
            self._forget(each.number)
            if each.is_unused:
                self.consumer._returning = self._answer
        return self._answer

    def _forget(self, number: int) -> None:
        """Remove a message that is lost or settled, or whose settlement is in flight."""
        self.messages.pop(number, None)
        if not self.messages:
            self._stop_timer()
            self.consumer._forget(self)

    def flush(self) -> None:
        """Send this turn's request, unless that has been done."""
        body, self._next_request, answer = self._next_request, None, self._answer
        if body is None:
            return
        del self.consumer._unsent[self]
        unawaited, self.unawaited = self.unawaited, []
        body.extend, self._extended = self._extended, []
        body.begun = [each.number for each in self.messages.values() if each.report_at < math.inf]
        for number in body.begun:
            self.messages[number].report_at = math.inf
        try:
            limit = NO_TIMEOUT if self.is_lost else self.ack_within
            call = self.consumer._connection.call_unasked(body, limit)
        except ClientClosed as error:  # The client was closed in this turn of the loop.
            call = self.loop.create_future()
            call.set_exception(error)
        if not self.is_lost:
            settled = body.done + [each.number for each in body.back]
            call.add_done_callback(partial(self._return_after_outage, settled))
        renewed = body.begun + body.extend
        call.add_done_callback(partial(self._on_answer, answer, renewed, unawaited))

    def _return_after_outage(self, numbers: list[int], call: asyncio.Future[Any]) -> None:
        """Return messages whose outcomes timed out, or the session's end would count as a crash."""
        error = None if call.cancelled() else call.exception()
        is_held = error is not None and not isinstance(error, ClientClosed | NotHeld | NotFound)
        if is_held and numbers and self.session.lost.is_set():
            self.lose(str(error))
            self.report(back=[GivenBack(number, is_unused=True) for number in numbers])

    def _on_answer(
        self,
        answer: asyncio.Future[Sequence[int]],
        renewed: list[int],
        unawaited: list[MessageState],
        call: asyncio.Future[MessagesSettled],
    ) -> None:
        error = None if call.cancelled() else call.exception()
        if error is not None:
            if isinstance(error, (NotHeld, NotFound)):
                self.lose(str(error))
            for message in unawaited:
                self.consumer._log(message, error)
            answer.set_exception(error)
            return
        missing: Sequence[int] = ()
        if not call.cancelled():
            settled = call.result()
            missing = settled.missing
            self.update_ack_within(settled.ack_within_ms, renewed)
            self.consumer._record_gaps(settled.gaps)
        if missing:
            self._lose_missing(missing, unawaited)
        answer.set_result(missing)

    def _lose_missing(self, missing: Sequence[int], unawaited: list[MessageState]) -> None:
        for number in missing:
            if (message := self.messages.get(number)) is not None:
                message.lose(TIMED_OUT)
                self._forget(number)
        for message in unawaited:
            if message.number in missing:
                message.lose(TIMED_OUT)
                self.consumer._log(message, message.lost_error())

    def complete(self, body: MessageComplete) -> asyncio.Future[Any]:
        """Acknowledge a message together with writes."""
        answer = self.consumer._connection.call_uncancellable(body, self.ack_within)
        answer.add_done_callback(partial(self._return_after_outage, [body.number]))
        self._forget(body.number)
        if self.messages:
            answer.add_done_callback(self._on_completed)
        return self.consumer._track_request(answer)

    def _on_completed(self, call: asyncio.Future[ConsumerGroupResult]) -> None:
        if not call.cancelled() and call.exception() is None:
            self.update_ack_within(call.result().ack_within_ms)

    def keep(self, message: MessageState) -> None:
        """Put back a message whose acknowledgement was refused, unless the batch is lost by now."""
        if self.is_lost:
            message.lose(self.reason_lost)
            return
        self.messages[message.number] = message
        self.consumer._batches[self] = None
        self.check_at(self.loop.time())

    def lose(self, reason: str) -> None:
        """Mark the batch and all its unsettled messages as lost."""
        self.is_lost, self.reason_lost = True, reason
        self._stop_timer()
        messages, self.messages = list(self.messages.values()), {}
        for message in messages:
            with contained("passing on the loss of a message"):
                message.lose(reason)
        self.consumer._forget(self)
