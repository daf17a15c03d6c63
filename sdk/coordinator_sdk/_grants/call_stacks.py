"""Tells from two call stacks of one thread whether the later one continues the earlier one.

Any pool, whoever wrote it, runs its calls from one place in a loop. So if two stacks part where one
function has moved on to another instruction, they belong to the same piece of code. If they part
below an instruction that has been executed again, they may be two calls of a pool, and count as
separate. A wrong "separate" makes a caller wait; a wrong "same" would let two callers into a lock.

A stack records ids instead of frames, because a frame would keep its variables alive, and with them
an abandoned generator and its grant. Only an explicit acquisition keeps its frames: its function
may return, and the next call of that function would get the same id.
"""

from __future__ import annotations

import inspect
import sys
import threading
from dataclasses import dataclass
from types import CodeType, FrameType
from typing import Final, NamedTuple

_SDK: Final = __name__.partition(".")[0]
_MAIN_THREAD_POOL: Final = "asgiref.current_thread_executor"
"""The module that runs the calls of `sync_to_async` in the thread that called `async_to_sync`."""
_ACQUIRE_NAMES: Final = frozenset({"acquire", "try_acquire", "enter_context"})


class _Step(NamedTuple):
    """A frame, and the instruction that it is executing."""

    frame_id: int
    code: CodeType
    instruction: int

    def is_in_frame_of(self, other: _Step) -> bool:
        """Return whether both are steps of one call of a function."""
        return self.frame_id == other.frame_id and self.code is other.code


@dataclass(frozen=True, slots=True)
class CallStack:
    """The stack from which the program has called the SDK.

    Attributes:
        steps: Its frames, the outermost first and the program's call of the SDK last.
        may_be_pooled: Whether its thread may serve several callers in turn.
        kept: The innermost frame of an explicit acquisition, which keeps the outer ones.
    """

    steps: tuple[_Step, ...]
    may_be_pooled: bool
    kept: FrameType | None = None

    @classmethod
    def current(cls) -> CallStack:
        """Record the stack of the calling thread."""
        frame: FrameType | None = sys._getframe(1)
        steps: list[_Step] = []
        may_be_pooled = threading.current_thread() is not threading.main_thread() or _in_greenlet()
        is_explicit = False
        while frame is not None and _is_plumbing(frame):
            is_explicit = is_explicit or frame.f_code.co_name in _ACQUIRE_NAMES
            frame = frame.f_back
        kept = frame if is_explicit else None
        while frame is not None:
            steps.append(_Step(id(frame), frame.f_code, frame.f_lasti))
            may_be_pooled = may_be_pooled or frame.f_globals.get("__name__") == _MAIN_THREAD_POOL
            frame = frame.f_back
        return cls(tuple(reversed(steps)), may_be_pooled, kept if may_be_pooled else None)

    def continues(self, earlier: CallStack) -> bool:
        """Return whether this is the same piece of code that had an earlier stack."""
        if not (self.may_be_pooled or earlier.may_be_pooled):
            return True
        if not earlier.steps:
            return False
        site = earlier.steps[-1]
        is_generator = site.code.co_flags & inspect.CO_GENERATOR
        if is_generator and any(step.is_in_frame_of(site) for step in self.steps):
            return True  # The generator has been resumed, no matter by whom.
        for step, before in zip(self.steps, earlier.steps, strict=False):
            if step != before:
                return step.is_in_frame_of(before)
        # The same instruction again: a pool, unless it is a loop that itself acquires grants.
        return earlier.kept is not None and not _ACQUIRE_NAMES.isdisjoint(site.code.co_names)


def _is_plumbing(frame: FrameType) -> bool:
    """Return whether a frame only passes the program's call on; a decorator has its ``with``."""
    module = str(frame.f_globals.get("__name__"))
    if module == "contextlib":
        return frame.f_code.co_name == "enter_context"
    return module.partition(".")[0] == _SDK and module != f"{_SDK}._base.decorators"


def _in_greenlet() -> bool:
    """Return whether the caller is one of several greenlets of its thread, as with gevent."""
    current = getattr(sys.modules.get("greenlet"), "getcurrent", None)
    return current is not None and current().parent is not None
