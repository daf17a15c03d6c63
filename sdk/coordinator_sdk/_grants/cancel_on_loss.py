"""Cancels the body of a grant, a job's run or a received message when that is lost."""

from __future__ import annotations

import asyncio
from typing import Any


class Body:
    """The code that a task runs from now until `end`, and that must not go on after a loss."""

    __slots__ = ("_cancelling", "_is_cancelled", "_is_ended", "task")

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self.task = task
        self._cancelling = task.cancelling()  # Earlier cancellations do not concern the body.
        self._is_cancelled = self._is_ended = False

    def cancel(self, message: str) -> None:
        """Cancel the body where it waits now or next; do nothing if it ends before it waits."""
        if self._is_ended or self.task.done():
            return
        if self.task is asyncio.current_task():
            # The body has noticed the loss itself. A task that cancels itself cannot take that
            # back before Python 3.13, so the cancellation could hit the code after the body.
            self.task.get_loop().call_soon(self.cancel, message)
        else:
            self._is_cancelled = True
            self.task.cancel(message)

    def end(self) -> bool:
        """End the body, and return whether it was cancelled by a loss and by nothing else."""
        self._is_ended = True
        return self._is_cancelled and self.task.uncancel() <= self._cancelling

    @property
    def is_cancelled_outside(self) -> bool:
        """Whether something other than a loss has cancelled the task; valid after `end`."""
        return self.task.cancelling() > self._cancelling
