"""What a consumer knows about a message that it has taken; the program only has a handle on it."""

from __future__ import annotations

import asyncio
import contextlib
import math
import weakref
from typing import TYPE_CHECKING, Any

from .._base.work import error_text
from .._grants.cancel_on_loss import Body, ThreadBody
from .._workers.reads import has_given_up, has_returned
from ..errors import ClusterMismatch, Exhausted, MessageLost
from ..protocol.consumers import Delivery, GivenBack
from ._overruns import OVERRUNS

if TYPE_CHECKING:
    from .._workers.reads import Read, Taker
    from .._workers.slot import Slot
    from ._batch import ReceivedBatch

REASON_BYTES_MAX = 1024


class MessageState:
    """A message of a batch, until it is *settled* (acknowledged or returned) or lost."""

    # Defaults on the class cost nothing per message, and most messages never change them.
    is_settled = is_lost = False
    reason_lost = ""
    lost: asyncio.Event | None = None
    expires_at = limit_at = math.inf
    """When its ``ack_within`` and its ``time_limit`` end, in the time of the event loop."""
    is_ack_awaited = True
    """Whether the body's end waits for the acknowledgement even without attached writes."""
    is_dead_letter = False  # Whether its body failed on the last allowed try.
    body: Body | None = None
    thread_body: ThreadBody | None = None
    """Reports a synchronous ``with`` that continues after the loss."""
    slot: Slot | None = None
    taken_by: tuple[Taker, Read, weakref.ref[Any]] | None = None
    """Who has read the message, in which read, and the handle that the reader got."""
    taker_slot: Slot | None = None
    """Makes a stop wait for the message while it is outside ``async with``."""

    def __init__(self, batch: ReceivedBatch, delivery: Delivery, is_begun: bool) -> None:
        self.batch = batch
        self.delivery = delivery
        self.number = delivery.number
        self.content = delivery.message
        self.tries = delivery.tries
        self.is_begun = is_begun  # Whether the cluster knows that work on the message has started.

    # ------------------------------------------------------------- without a body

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

    # ------------------------------------------------------------- returning and losing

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
            return bool(error.code) or not self.is_ack_awaited
        return isinstance(error, Exception)

    def abandon(self, error: BaseException | None = None) -> None:
        """Return the message without waiting; this uses a try only if it failed with ``error``."""
        if self.slot is not None and self.slot.threads:
            OVERRUNS[self.slot] = self
        self.end_slot()
        self.end_taker_slot()
        if self.is_settled or self.is_lost:
            return
        self.is_settled = True
        back = GivenBack(self.number, is_unused=True)
        if isinstance(error, Exhausted | ClusterMismatch):  # These are not the message's fault.
            back.delay_ms = self.batch.consumer._refusal_delay_ms()
        elif error is not None:
            reason = error_text(error).encode()[:REASON_BYTES_MAX].decode(errors="ignore")
            back = GivenBack(self.number, reason)
            self.is_dead_letter = 0 < self.batch.consumer._tries <= self.tries + 1
        self.batch.report(back=[back])

    def time_out(self, reason: str) -> None:
        """Cancel its body, and return it to the group as a failed try."""
        self.is_dead_letter = 0 < self.batch.consumer._tries <= self.tries + 1
        self.lose(reason)
        self.batch.report(back=[GivenBack(self.number, reason)])

    def interrupt(self) -> None:
        """Cancel its body, and return it without using a try, because its consumer is closed."""
        if not (self.is_settled or self.is_lost):
            self.lose("its consumer was closed")
            self.batch.report(back=[GivenBack(self.number, is_unused=True)])
        elif self.is_settled and not self.is_ack_awaited and self.body is not None:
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
                self.thread_body = ThreadBody(self.slot.thread)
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
