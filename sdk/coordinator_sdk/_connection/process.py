"""The identity of this process, and detection of forks."""

from __future__ import annotations

import contextlib
import os
import platform
import random
import threading
import weakref
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

generator = random.SystemRandom()
"""Draws identifiers and jitter, which differ even between processes that are seeded or forked."""


def process_facts() -> tuple[str, str, int]:
    """Return the application name, host name and process id."""
    import __main__

    path = getattr(__main__, "__file__", None) or ""
    application = os.environ.get("COORDINATOR_APPLICATION") or os.path.basename(path) or "python"
    host = ""
    with contextlib.suppress(OSError):
        host = platform.node()
    return application, host, os.getpid()


class Process:
    """Per-process state, which is reset after a fork.

    Attributes:
        closes_at_exit: Whether the exit handler that closes its clients is registered.
    """

    def __init__(self) -> None:
        self._pid = self._reset_begun_in = os.getpid()
        self._generation = 0
        self._fork_callbacks: list[Callable[[], object]] = []
        self._reset()

    @property
    def generation(self) -> int:
        """How many forks led to this process. Checks the pid: uWSGI forks behind Python's back."""
        if os.getpid() != self._pid:
            self.forked()
        return self._generation

    def after_fork(self, callback: Callable[[], object]) -> None:
        """Register a callback to run in every child, as soon as the fork is detected."""
        self._fork_callbacks.append(callback)

    def _reset(self) -> None:
        self.closes_at_exit = False
        self._lock = threading.RLock()
        self._locks: weakref.WeakKeyDictionary[object, threading.RLock] = (
            weakref.WeakKeyDictionary()
        )

    def forked(self) -> None:
        """Reset the state in the child: its locks may be held by threads that it does not have."""
        with _fork_lock:
            if os.getpid() == self._reset_begun_in:  # By another thread, or further up this stack.
                return
            self._reset_begun_in = os.getpid()
            try:
                self._reset()
                for callback in self._fork_callbacks:
                    callback()
            finally:
                self._generation += 1
                # This comes last, because threads that see it no longer wait for the lock.
                self._pid = self._reset_begun_in

    def lock_of(self, portal: object) -> threading.RLock:
        """Return the lock under which a synchronous client's `Portal` starts its thread."""
        with self._lock:
            return self._locks.setdefault(portal, threading.RLock())


_fork_lock = threading.RLock()
"""Acquired only in children, so that none inherits it locked."""
PROCESS = Process()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=PROCESS.forked)
