"""Stops the body of a grant, a job's run or a received message when that is lost.

One cancellation is not enough. A library swallows it if its own timeout expires at the same moment,
which is likely after the very pause that caused the loss. So a body is cancelled until it ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import traceback
from typing import TYPE_CHECKING, Any

from .._base.cancellations import count_cancellations
from .._connection.calls import contained
from .._connection.process import innermost_frames
from .generators import waiting_frames

if TYPE_CHECKING:
    from types import FrameType

    from .._connection.connection import ClusterConnection

CLEANUP_SECONDS = 20.0
"""How long a body may run after each cancellation."""
INTERRUPTIONS = (asyncio.CancelledError, GeneratorExit)
"""How a cancelled body ends; the second if its generator is closed by a cancelled consumer."""

_WAITING_MODULE = "coordinator_sdk._blocking.background"
"""Where a thread waits for a call of the synchronous client."""
_log = logging.getLogger("coordinator_sdk")


class Body:
    """The code that a task runs from now until `end`, and that must not go on after a loss.

    Attributes:
        is_cleaning_up: Whether a stop has cancelled it, which counts as the first time for a loss.
    """

    __slots__ = (
        "_cancellations",
        "_cancelling",
        "_generator",
        "_is_ended",
        "_timer",
        "is_cleaning_up",
        "task",
    )

    def __init__(self, task: asyncio.Task[Any], generator: FrameType | None = None) -> None:
        """Begin a body; ``generator`` is the asynchronous generator that contains it, if any."""
        self.task = task
        self._generator = generator
        self._cancelling = count_cancellations(task)  # Earlier ones do not concern the body.
        self._cancellations = 0
        self._is_ended = self.is_cleaning_up = False
        self._timer: asyncio.Handle | None = None

    def cancel(self, message: str) -> None:
        """Cancel the body where it waits now or next, and every `CLEANUP_SECONDS` until it ends."""
        if self._is_ended or self._timer is not None or self.task.done():
            return
        if self.is_cleaning_up:
            loop = self.task.get_loop()
            self._timer = loop.call_later(CLEANUP_SECONDS, self._cancel_task, message)
        elif self.task is asyncio.current_task():
            # The body has noticed the loss itself. A task that cancels itself cannot take that
            # back before Python 3.13, so the cancellation could hit the code after the body.
            self._timer = self.task.get_loop().call_soon(self._cancel_task, message)
        else:
            self._cancel_task(message)

    def _cancel_task(self, message: str) -> None:
        if self.task.done():
            return
        self._timer = self.task.get_loop().call_later(CLEANUP_SECONDS, self._cancel_task, message)
        if self._cancellations:
            frames = waiting_frames(self.task)
            if self._generator is not None and self._generator not in frames:
                return  # The generator is at a `yield`, and its consumer may have left the loop.
            if self._cancellations == 1:
                stack = traceback.StackSummary.extract((each, each.f_lineno) for each in frames)
                with contained("reporting a body that continues"):
                    _report(message, "it is cancelled again", stack.format())
        self._cancellations += 1
        self.task.cancel(message)

    def end(self) -> bool:
        """End the body, and return whether this task was cancelled by a loss and nothing else."""
        self._is_ended = True
        self._generator = None
        if self._timer is None:
            return False
        self._timer.cancel()
        # Code that swallowed a cancellation may have withdrawn it already.
        for _ in range(min(self._cancellations, self.task.cancelling() - self._cancelling)):
            self.task.uncancel()
        if asyncio.current_task(self.task.get_loop()) is not self.task:
            return False  # Another task is closing or continuing the body's generator.
        return self._cancellations > 0 and not self.is_cancelled_outside

    @property
    def is_cancelled_outside(self) -> bool:
        """Whether something other than a loss has cancelled the task; valid after `end`."""
        return self.task.cancelling() > self._cancelling


class ThreadBody:
    """The body of a synchronous ``with``, which can be reported but not cancelled."""

    __slots__ = ("_connection", "_thread", "_timer")

    def __init__(self, thread: int, connection: ClusterConnection) -> None:
        self._connection = connection
        self._thread = thread
        self._timer: asyncio.Handle | None = None

    def cancel(self, message: str) -> None:
        """Log an error unless the body ends within `CLEANUP_SECONDS`."""
        if self._timer is not None:
            return
        with contextlib.suppress(RuntimeError):  # The client's event loop has ended.
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(CLEANUP_SECONDS, self._report_thread, message)

    def _report_thread(self, message: str) -> None:
        frame = innermost_frames().get(self._thread)  # Greenlets are not listed.
        may_be_in_call = frame is None or frame.f_globals.get("__name__") == _WAITING_MODULE
        if (
            may_be_in_call and self._connection.stands_still
        ):  # The thread has had no chance to check.
            self._timer = None
            self.cancel(message)
            return
        stack = [] if frame is None else traceback.format_stack(frame)
        _report(
            message, "a thread cannot be cancelled, so it must check for the loss itself", stack
        )

    def end(self) -> bool:
        """End the body, and return False, because it was never cancelled."""
        if self._timer is not None:
            self._timer.cancel()
        return False


def _report(loss: str, consequence: str, stack: list[str]) -> None:
    _log.error(
        "%s. Its code is still running %g s later; %s.\n%s",
        loss,
        CLEANUP_SECONDS,
        consequence,
        "".join(stack).rstrip(),
    )
