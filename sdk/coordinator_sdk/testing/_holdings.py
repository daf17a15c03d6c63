"""Track what a program holds and where it acquired it, for tests that must leak nothing."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Any, Self

from .._blocking.background import Background
from .._blocking.wrappers import unwrap
from ..schedules import ScheduledRun
from ..sessions import Session

if TYPE_CHECKING:
    from types import FrameType

    from .. import sync
    from ..client import Client
    from ..sessions import Dependent

LIBRARY_MODULES = frozenset(
    {"anyio", "asyncio", "concurrent", "contextlib", "coordinator_sdk", "functools", "threading"}
)
"""Modules whose frames are skipped in the search for the program's own line."""


class Holdings:
    """Within a ``with``, records where locks, permits, leaderships and registrations are taken."""

    def __init__(self) -> None:
        self._acquired: dict[Dependent, tuple[Session, str]] = {}

    def __enter__(self) -> Self:
        attach, acquired = Session.attach, self._acquired

        def tracking_attach(session: Session, dependent: Dependent) -> None:
            attach(session, dependent)
            former = acquired.get(dependent)
            acquired[dependent] = session, _call_site() or (former[1] if former else "")

        self._attach = attach
        Session.attach = tracking_attach  # type: ignore[assignment, method-assign]
        return self

    def __exit__(self, *exc: object) -> None:
        Session.attach = self._attach  # type: ignore[method-assign]

    def held(self, client: Client | sync.Client | None = None) -> dict[Dependent, str]:
        """Return everything held now, each with its description and where it was acquired.

        Args:
            client: Only what this client holds; all clients by default.
        """
        link = None if client is None else unwrap(client)._link
        held = {}
        for dependent, (session, call_site) in list(self._acquired.items()):
            title = dependent._title
            if dependent not in session._dependents or session.lost.is_set():
                del self._acquired[dependent]
            elif isinstance(dependent, ScheduledRun) or link not in (None, session._link):
                continue  # A client runs schedules by itself.
            elif title:
                held[dependent] = f"{title}, acquired at {call_site}" if call_site else title
        return held


def _call_site() -> str:
    """Return the file and line of the program that is acquiring something."""
    task = asyncio.current_task()
    # Frames above the task's own coroutine belong to the event loop's runner.
    end = None if task is None else getattr(task.get_coro(), "cr_frame", None)
    frame = _first_program_frame(sys._getframe(1), end) or _first_program_frame(_blocked_caller())
    return f"{frame.f_code.co_filename}:{frame.f_lineno}" if frame is not None else ""


def _first_program_frame(frame: FrameType | None, end: FrameType | None = None) -> FrameType | None:
    while frame is not None:
        module = str(frame.f_globals.get("__name__", ""))
        if module.partition(".")[0] not in LIBRARY_MODULES:
            return frame
        frame = None if frame is end else frame.f_back
    return None


def _blocked_caller() -> FrameType | None:
    """Return the frame in which a synchronous client's thread waits for the current task."""
    task = asyncio.current_task()
    for frame in sys._current_frames().values():
        waiting: FrameType | None = frame
        while waiting is not None:
            if waiting.f_code is Background.run.__code__:
                job: Any = waiting.f_locals.get("job")
                if job is not None and job.task is task:
                    return waiting
                break
            waiting = waiting.f_back
    return None
