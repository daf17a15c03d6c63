"""Warn about a synchronous client that has handlers or schedules, but never connects.

Registering a function does not connect, so that a program can fork first. The thread that waits
for the warning's moment therefore ends before a fork, and only the child starts another.
"""

from __future__ import annotations

import contextlib
import logging
import os
import threading
import weakref
from typing import TYPE_CHECKING

from .._parts.part import REMIND_SECONDS, UNSTARTED
from .background import ClientThread

if TYPE_CHECKING:
    from .portal import Portal

_log = logging.getLogger("coordinator_sdk")


class _Reminder:
    """Logs one warning if a watched client is still unconnected after `REMIND_SECONDS`."""

    def __init__(self) -> None:
        self._portals: weakref.WeakSet[Portal] = weakref.WeakSet()
        self._thread: threading.Thread | None = None
        self._is_stopped = threading.Event()

    def watch(self, portal: Portal) -> None:
        """Watch a client with which a function has just been registered."""
        self._portals.add(portal)
        self.start()

    def forget(self, portal: Portal) -> None:
        """Stop watching a client that connects or closes."""
        if portal in self._portals:
            self._portals.discard(portal)
            if not self._portals:
                self.stop()

    def start(self) -> None:
        """Start waiting, if any client is watched."""
        if self._portals and not (self._thread and self._thread.is_alive()):
            self._is_stopped = threading.Event()
            thread = ClientThread(
                target=self._wait,
                args=(self._is_stopped,),
                name="coordinator-reminder",
                daemon=True,
            )
            with contextlib.suppress(RuntimeError):  # The process cannot have another thread.
                thread.start()
                self._thread = thread

    def stop(self) -> None:
        """End the thread."""
        thread, self._thread = self._thread, None
        self._is_stopped.set()
        if thread is not None and thread is not threading.current_thread():
            thread.join()

    def _wait(self, is_stopped: threading.Event) -> None:
        if not is_stopped.wait(REMIND_SECONDS) and self._portals:
            _log.warning(UNSTARTED)


reminder = _Reminder()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=reminder.stop, after_in_child=reminder.start)
