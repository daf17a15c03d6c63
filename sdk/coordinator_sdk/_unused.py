"""Warn of what was made to be awaited or entered, and was dropped without that.

``client.locks.lock("a")`` alone on a line takes no lock, as a coroutine that nobody awaits does
nothing. Python warns about the coroutine, this about the rest.
"""

from __future__ import annotations

import sys
import warnings
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

if TYPE_CHECKING:
    from types import CodeType, FrameType

UnusedT = TypeVar("UnusedT", bound="Unused")


class Unused:
    """What does nothing until it is awaited, entered or iterated over."""

    _may_be_kept: ClassVar[bool] = True
    """Whether a program may make it for later, and then not need it. Then it only warns if it is
    dropped in the line that made it."""

    _made_at: tuple[CodeType, int, dict[str, Any], bool] | None = None
    """The code that made it, line and globals, and whether that does without ``await``. None once
    it has been used."""

    # The modules may be gone when the last objects go.
    _warn = staticmethod(warnings.warn_explicit)
    _is_finalizing = staticmethod(sys.is_finalizing)

    def _left_undone(self) -> str:
        """Say what nobody has done, and what to do."""
        raise NotImplementedError

    def __del__(self) -> None:
        if self._made_at is None or self._is_finalizing():
            return
        (code, line, variables, is_sync), self._made_at = self._made_at, None
        if self._may_be_kept and not _is_executing(code, line):
            return
        text = self._left_undone()
        if is_sync:
            text = text.replace("async ", "")
        registry = variables.setdefault("__warningregistry__", {})
        name = variables.get("__name__")
        self._warn(text, RuntimeWarning, code.co_filename, line, name, registry)


def _is_executing(code: CodeType, line: int) -> bool:
    """Tell whether this thread is at a line, be it in a call."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if frame.f_code is code:
            return frame.f_lineno == line
        frame = frame.f_back
    return False


def made_here(thing: UnusedT) -> UnusedT:
    """Give what a method has made for its caller, and note where that is."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
    return made_at(thing, frame, is_sync=False)


def made_at(thing: UnusedT, frame: FrameType | None, *, is_sync: bool) -> UnusedT:
    """Note which code has made something, and whether it is code without ``await``."""
    if frame is not None:
        thing._made_at = frame.f_code, frame.f_lineno, frame.f_globals, is_sync
    return thing
