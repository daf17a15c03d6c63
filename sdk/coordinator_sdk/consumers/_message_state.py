"""What a consumer knows about a message that it has taken; the program only has a handle on it."""

from __future__ import annotations

import asyncio
import contextlib
import math
import weakref
from typing import TYPE_CHECKING, Any

from .._base.work import error_text
from .._grants.cancel_on_loss import Body, ThreadBody
from .._grants.thread_calls import LateRelease, thread_calls_of
from .._workers.reads import has_given_up, has_returned
from ..errors import ClusterMismatch, Exhausted, MessageLost
from ..protocol.consumers import Delivery, GivenBack, MessageSettle
from ._overruns import OVERRUNS

if TYPE_CHECKING:
    from .._workers.reads import Read, Taker
    from .._workers.slot import Slot
    from ._batch import ReceivedBatch

REASON_BYTES_MAX = 1024


class MessageState:
    """A message of a batch, until it is *settled* (acknowledged or returned) or lost.

    Two flags give its outcome:

    ==========  =======  ========================================================================
    is_settled  is_lost  State
    ==========  =======  ========================================================================
    no          no       Open: the consumer holds it.
    yes         no       Settled: its outcome is reported. Refused writes make it open again.
    no          yes      Lost: the group has it back, and its body is cancelled.
    yes         yes      Settled too late: the settling call raises, and nothing is cancelled.
    ==========  =======  ========================================================================

    Independently of that, it moves down through these places. A slot makes a stop wait for it.

    ========  ==========  ========================================================================
    Place     Marked by   Meaning
    ========  ==========  ========================================================================
    Buffered  nothing     No reader has it yet, so a stop returns it at once.
    Read      taken_by    The program has it outside a body. This costs no slot until a stop.
    Awaited   taker_slot  The same during a stop, until it enters a body, is settled or is lost.
    Running   slot        It is in ``async with``. `Consumer.handle` comes here from the buffer.
    ========  ==========  ========================================================================

    Attributes:
        is_begun: Whether work on it has started, or the cluster counts it as started.
        is_dead_letter: Whether it has failed on its last try; this only words the log.
        is_in_handler: Whether `Consumer.handle` runs it, as opposed to the program's own loop.
            The end of its body then awaits the acknowledgement only if writes are attached.
        expires_at: When its ``ack_within`` ends, in the time of the event loop.
        limit_at: When its ``time_limit`` ends.
        report_at: When its start is reported at the latest; infinite if no report is due.
        lost: The event that the handle offers, once the program has asked for it.
        taken_by: Who has read it, in which read, and the handle that the reader got.
        body: Cancels its ``async with`` after a loss.
        thread_body: Reports a synchronous ``with`` that continues after a loss.
    """

    # Defaults on the class cost nothing per message, and most messages never change them.
    is_settled = False
    is_lost = False
    reason_lost = ""
    lost: asyncio.Event | None = None

    taken_by: tuple[Taker, Read, weakref.ref[Any]] | None = None
    taker_slot: Slot | None = None
    slot: Slot | None = None
    body: Body | None = None
    thread_body: ThreadBody | None = None

    is_dead_letter = False
    is_in_handler = False
    expires_at = math.inf
    limit_at = math.inf
    report_at = math.inf

    def __init__(self, batch: ReceivedBatch, delivery: Delivery, is_begun: bool) -> None:
        self.batch = batch
        self.number = delivery.number
        self.content = delivery.message
        self.tries = delivery.tries
        self.is_begun = is_begun

    @property
    def is_open(self) -> bool:
        """Whether it is neither settled nor lost."""
        return not (self.is_settled or self.is_lost)

    @property
    def is_last_try(self) -> bool:
        """Whether a failure would make it a dead letter."""
        return 0 < self.batch.consumer._tries <= self.tries + 1

    @property
    def is_in_use(self) -> bool:
        """Whether the program has started it, and has not passed it over.

        Outside a body, it was passed over if its handle is gone, or its reader awaits another
        message. A ``time_limit`` covers readers that leave their messages to other tasks.
        """
        consumer = self.batch.consumer
        if self.slot is not None or self.taken_by is None or consumer._time_limit is not None:
            return self.is_begun
        return self.taken_by[2]() is not None and not any(map(self.is_read_by, consumer._askers))

    def _notice_loss(self) -> str:
        reason = "" if self.is_settled else self.batch.session.reason
        return self.reason_lost or reason

    # ------------------------------------------------------------- outside a body

    def is_read_by(self, taker: Taker) -> bool:
        """Return whether a task or thread, or a helper that has ended, has it outside a body."""
        if self.taken_by is None or self.slot is not None:
            return False
        reader = self.taken_by[0]
        return reader is taker or (
            reader.done() if asyncio.isfuture(reader) else has_given_up(reader)
        )

    def begin_taker_slot(self, opening: Read | None) -> None:
        """Make a stop wait for the message, if the program has it outside a body.

        Once the program drops its handle, nobody can settle the message, so it is returned.

        Args:
            opening: Identifies the task that opened the consumer. That is taken to have the
                message if a helper task or a thread pool has returned it.
        """
        if self.taken_by is None or self.slot is not None:
            return
        taker, read, reference = self.taken_by
        self.taken_by = None  # The result of a task may refer to the handle.
        if has_given_up(taker):
            return
        if (handle := reference()) is None:
            self._on_dropped()
        else:
            weakref.finalize(handle, self._on_dropped).atexit = False
            if opening is not None and has_returned(taker, handle):
                read = opening
        self.taker_slot = self.batch.consumer._worker.begin(self.interrupt, is_here=False)
        read.add_slot(self.taker_slot)
        if isinstance(taker, asyncio.Task):
            taker.add_done_callback(self._on_taker_done)

    def _on_dropped(self) -> None:
        """Return the message, unless it is settled or lost; any thread may call this."""
        with contextlib.suppress(RuntimeError):  # The event loop is closed.
            self.batch.loop.call_soon_threadsafe(self.abandon)

    def _on_taker_done(self, taker: asyncio.Task[Any]) -> None:
        if has_given_up(taker):
            self.end_taker_slot()

    def end_taker_slot(self) -> None:
        """Let a stop go on without waiting for the reader of the message."""
        if self.taker_slot is not None:
            self.taker_slot.end()

    # ------------------------------------------------------------- in a body

    def end_slot(self) -> None:
        """Let a stop go on without waiting for the body."""
        if self.slot is not None:
            slot, self.slot = self.slot, None
            slot.end()
            if self.thread_body is not None:
                self.thread_body.end()

    def has_failed(self, error: BaseException, body: Body | None) -> bool:
        """Return whether an exception that ends the body is a failed try, or an interruption."""
        if isinstance(error, asyncio.CancelledError):
            # The body has failed if only something that it awaited was cancelled.
            return body is not None and not body.is_cancelled_outside
        if isinstance(error, SystemExit):  # In the program's own loop, status 0 is a normal exit.
            return bool(error.code) or self.is_in_handler
        return isinstance(error, Exception)

    # ------------------------------------------------------------- returning and losing

    def abandon(self, error: BaseException | None = None, *, together: bool = False) -> None:
        """Return the message without waiting; this uses a try only if it failed with ``error``.

        With ``together``, another message may have caused the error.
        """
        if (slot := self.slot) is not None and slot.threads:
            OVERRUNS[slot] = self
        self.end_slot()
        self.end_taker_slot()
        if not self.is_open:
            return
        self.is_settled = True
        back = GivenBack(self.number, is_unused=True)
        if isinstance(error, Exhausted | ClusterMismatch):  # These are not the message's fault.
            back.delay_ms = self.batch.consumer._refusal_delay_ms()
        elif error is not None:
            reason = error_text(error).encode()[:REASON_BYTES_MAX].decode(errors="ignore")
            back = self._fail_try(reason)
        if not self._returns_later(back, slot):
            self.batch.report(back=[back], together=together)

    def time_out(self, reason: str, *, is_held: bool) -> None:
        """Cancel its body, and return it to the group as a failed try."""
        is_threaded = self.slot is not None and bool(self.slot.thread or self.slot.threads)
        self._take_away(reason, self._fail_try(reason), waits=is_held, is_overdue=is_threaded)

    def _take_away(
        self, reason: str, back: GivenBack, *, waits: bool, is_overdue: bool = False
    ) -> None:
        # This comes first, because canceling a call of `run_in_executor` hides its origin.
        is_late = waits and self._returns_later(back, self.slot, is_overdue)
        self.lose(reason)
        if not is_late:
            self.batch.report(back=[back])

    def _returns_later(self, back: GivenBack, slot: Slot | None, is_overdue: bool = False) -> bool:
        """Keep an ordered message until its work has ended; return False if there is no need."""
        batch, consumer = self.batch, self.batch.consumer
        if slot is None or not consumer._ordered_by:
            return False
        if not ((calls := thread_calls_of(slot)) or slot.threads or self.slot is not None):
            return False
        place = consumer._namespace, consumer.group, batch.session.id, batch.token
        request = MessageSettle(*place, back=[back])
        LateRelease(self.title, batch.session, request, calls, slot=slot, is_overdue=is_overdue)
        batch._forget(self.number)
        return True

    def _fail_try(self, reason: str) -> GivenBack:
        """Note whether the failed try was the last one, and return its report."""
        self.is_dead_letter = self.is_last_try
        return GivenBack(self.number, reason)

    def interrupt(self) -> None:
        """Cancel its body, and return it without using a try, because its consumer is closed."""
        if self.is_open:
            back = GivenBack(self.number, is_unused=True)
            self._take_away("its consumer was closed", back, waits=True)
        elif self.is_settled and self.is_in_handler and self.body is not None:
            self.body.task.cancel()  # The function of `Consumer.handle` still runs after settling.

    def lose(self, reason: str) -> None:
        """Mark the message as lost, and cancel its body unless that has settled it."""
        if self.is_lost:
            return
        self.is_lost, self.reason_lost = True, reason
        self.end_taker_slot()
        if self.slot is not None:
            OVERRUNS[self.slot] = self
        if self.lost is not None:
            self.lost.set()
        if self.body is not None and not self.is_settled:
            if self.slot is not None and self.slot.thread:
                self.thread_body = ThreadBody(self.slot.thread, self.batch.session._connection)
            (self.thread_body or self.body).cancel(f"{self.title} was lost: {reason}")

    @property
    def title(self) -> str:
        """The description of the message in errors and logs."""
        return f"message {self.content.sequence} of topic {self.content.topic!r}"

    def lost_error(self) -> MessageLost:
        """Build the error that reports the loss."""
        return MessageLost(
            f"{self.title} was returned to its consumer group: {self.reason_lost}",
            topic=self.content.topic,
            sequence=self.content.sequence,
            reason=self.reason_lost,
        )
