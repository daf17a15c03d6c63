"""The identity and children of this process, detection of forks, and the frames of its threads."""

from __future__ import annotations

import contextlib
import gc
import operator
import os
import platform
import random
import sys
import threading
import weakref
from itertools import chain, compress
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType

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


def working_child(since: float) -> int | None:
    """Return the ID of a child process that may still be working.

    That is any child of `multiprocessing`. On Linux, it is also any other child, or any orphan in
    this process group, that began after a time of `now`.
    """
    for folder in Path("/proc").glob("[0-9]*") if sys.platform == "linux" else ():
        with contextlib.suppress(OSError, IndexError):  # It has just ended.
            pid, stat = int(folder.name), (folder / "stat").read_bytes().rpartition(b")")[2].split()
            is_new = int(stat[19]) + 1 >= since * os.sysconf("SC_CLK_TCK") and pid != os.getpid()
            parent, group = int(stat[1]), int(stat[2])
            is_orphan = group == os.getpgrp() and (parent == 1 or os.getpgid(parent) != group)
            is_child = is_orphan or parent == int(os.readlink("/proc/self"))
            if is_new and is_child and stat[0] != b"Z":
                # The fork server and the resource tracker stay, but do no work.
                if b"from multiprocessing." not in (folder / "cmdline").read_bytes():
                    return pid
    processes: Any = sys.modules.get("multiprocessing.process")
    return next((child.pid for child in processes.active_children()), None) if processes else None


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


def innermost_frames() -> dict[int, FrameType]:
    """Return each thread's frame, without a garbage collection meanwhile.

    A collection inside this call deadlocks early releases of Python 3.11 (CPython's gh-106883).
    The pause takes place within one built-in call, so no other thread can see or interleave it.
    """
    if sys.version_info >= (3, 12):
        return sys._current_frames()
    results: list[Any] = []
    calls: list[Callable[[], object]] = [gc.isenabled, gc.disable, sys._current_frames]
    resumption = compress([gc.enable], results)  # Lazily: only if the first result is true.
    results.extend(map(operator.call, chain(calls, resumption)))
    # The result lists this frame, so a local variable would keep all frames alive in a cycle.
    return cast("dict[int, FrameType]", results.pop(2))
