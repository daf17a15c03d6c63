"""Tells whether a task has been cancelled, from a count that is right on every supported Python.

`Task.cancelling` counts the cancellations that nobody has withdrawn. Before Python 3.13, a
`TaskGroup` whose child fails while the group waits at the end of its block cancels its own task,
and never withdraws that. Afterwards nothing distinguishes this from a real cancellation: a message
can be lost in a library, or replaced by a second cancellation. So the count is corrected at the
moment when it goes wrong, in those tasks whose count the SDK reads.
"""

from __future__ import annotations

import asyncio
import contextvars
import sys
from types import MethodType
from typing import Any, Final

_MARK: Final = "_coordinator_counts_cancellations"


def count_cancellations(task: asyncio.Task[Any]) -> int:
    """Return `Task.cancelling`, and keep failed task groups from raising it in the future.

    The task has been cancelled in the meantime if `Task.cancelling` is higher later.
    """
    if sys.version_info < (3, 13) and not hasattr(task, _MARK) and not task.done():
        setattr(task, _MARK, True)
        task.cancel = MethodType(_cancel, task)  # type: ignore[method-assign]
        task.add_done_callback(_restore, context=contextvars.Context())
    return task.cancelling()


def _cancel(task: asyncio.Task[Any], msg: object = None) -> bool:
    """Do `Task.cancel`, and withdraw the request if it comes from a group that would forget to."""
    is_requested = type(task).cancel(task, msg)
    caller = sys._getframe().f_back  # There is none if the event loop is compiled.
    if is_requested and caller and caller.f_code.co_qualname == "TaskGroup._on_task_done":
        group = caller.f_locals["self"]
        if isinstance(group, asyncio.TaskGroup) and vars(group).get("_exiting"):
            task.uncancel()
    return is_requested


def _restore(task: asyncio.Task[Any]) -> None:
    """End the reference cycle, so that the task is freed as promptly as any other."""
    if getattr(task.cancel, "__func__", None) is _cancel:  # A mock may have replaced it.
        del task.cancel
