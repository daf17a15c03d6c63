"""Cooperate with gevent and eventlet, which replace a program's threads with greenlets.

The synchronous client's event loop still gets a native thread, so that it renews sessions while a
greenlet computes, and the program never sees a running loop. Patched locks and sockets belong to
one thread's scheduler, its hub. So the loop uses the originals, and leaves it to a `Hub` to wake
callers and to run the program's code.

A program may be patched after it has imported the SDK, so that is checked on each use.
"""

from __future__ import annotations

import _thread
import contextlib
import os
import socket  # noqa: TC003 - `original` needs it loaded
import sys
import threading
from abc import ABC, abstractmethod
from collections import deque
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

_POLL_SECONDS = 0.25
"""How long ``gevent.wait()`` may go on after a client has become idle."""


def library() -> Any:
    """Return the package that has replaced threads, gevent or eventlet; None if neither has."""
    if type(_thread.get_ident) is BuiltinFunctionType:
        return None
    name = _thread.get_ident.__module__.partition(".")[0]
    return sys.modules[name] if name in ("gevent", "eventlet") else None


def original(module: str, name: str) -> Any:
    """Return the unpatched attribute of a standard module that has been imported."""
    package = library()
    if package is None:
        return getattr(sys.modules[module], name)
    if package.__name__ == "gevent":
        return package.monkey.get_original(module, name)
    return getattr(package.patcher.original(module), name)


native_ident: Callable[[], int] = original("_thread", "get_ident")
native_lock: Callable[[], _thread.LockType] = original("_thread", "allocate_lock")
this_thread = original("_thread", "_local")()
"""State of the native thread: its ``hub``, and the ``background`` whose loop it runs."""
own_idents: set[int] = set()
"""The ids under which a patched `threading` may list the threads of `start_native`."""


def is_in_client_loop() -> bool:
    """Return whether the caller is a synchronous client's loop in a patched program."""
    return library() is not None and hasattr(this_thread, "background")


def native_socketpair() -> list[socket.socket]:
    """Return two connected, non-blocking sockets that any thread may use."""
    ends = original("socket", "socketpair")()
    pair = [original("socket", "socket")(fileno=end.detach()) for end in ends]
    for end in pair:
        end.setblocking(False)
    return pair


def start_native(function: Callable[[], object]) -> int:
    """Call a function in a new native daemon thread, and return the thread's id."""

    def run() -> None:
        ident = threading.get_ident()
        own_idents.add(ident)
        try:
            function()
        finally:
            # Both of these are created on demand, and would outlive the thread.
            hubs = sys.modules.get("gevent._hub_local")
            if hubs is not None and (hub := hubs.get_hub_if_exists()) is not None:
                hub.destroy()
            vars(threading)["_active"].pop(ident, None)
            own_idents.discard(ident)

    return int(original("_thread", "start_new_thread")(run, ()))


class Hub(ABC):
    """Lets other threads start greenlets in the thread that has created it.

    Attributes:
        pid: The process that it belongs to.
        is_main: Whether that is the main thread; another may end, or never yield.
        greenlet: The scheduler's own greenlet, which cannot yield.
    """

    is_main: bool
    greenlet: Any

    def __init__(self) -> None:
        self.pid = os.getpid()

    @abstractmethod
    def spawn(self, function: Callable[[], object]) -> None:
        """Call a function in a new greenlet; any thread may ask, and the order is kept."""

    def keep_alive(self) -> Callable[[], object]:
        """Tell the scheduler to expect `spawn`, until the returned function is called."""
        return lambda: None

    def keep_alive_while(self, is_needed: Callable[[], bool]) -> None:
        """Keep the scheduler from running out of work, until ``is_needed`` returns False."""

        def poll() -> None:
            library().sleep(_POLL_SECONDS)
            while is_needed():
                library().sleep(_POLL_SECONDS)

        self.spawn(poll)

    def _call(self, function: Callable[[], object]) -> None:
        if self.pid == os.getpid():  # Unlike threads, greenlets survive a fork.
            function()


class _GeventHub(Hub):
    def __init__(self) -> None:
        super().__init__()
        self.greenlet = library().get_hub()
        self.is_main = self.greenlet.main_hub

    def spawn(self, function: Callable[[], object]) -> None:
        if (loop := self.greenlet.loop) is not None:  # Otherwise its thread has ended.
            loop.run_callback_threadsafe(library().spawn, self._call, function)

    def keep_alive(self) -> Callable[[], object]:
        # Without an active watcher, gevent takes a wait for a deadlock and raises `LoopExit`.
        watcher = self.greenlet.loop.async_()
        watcher.start(lambda: None)
        return lambda: watcher.close()


class _EventletHub(Hub):
    """eventlet has no thread-safe call, so a socket wakes a greenlet that reads a queue."""

    def __init__(self) -> None:
        super().__init__()
        self.greenlet = library().hubs.get_hub().greenlet
        self.is_main = original("threading", "main_thread")().ident == native_ident()
        self._functions: deque[Callable[[], object]] = deque()
        self._reader, self._writer = native_socketpair()
        library().spawn_n(self._dispatch)

    def spawn(self, function: Callable[[], object]) -> None:
        self._functions.append(function)
        with contextlib.suppress(BlockingIOError):  # Earlier bytes will wake the reader.
            self._writer.send(b"!")

    def _dispatch(self) -> None:
        while True:
            library().hubs.trampoline(self._reader, read=True)
            if self.pid != os.getpid():
                return
            with contextlib.suppress(BlockingIOError):
                self._reader.recv(4096)
            while self._functions:
                library().spawn(self._call, self._functions.popleft())


def current_hub() -> Hub:
    """Return the hub of the calling thread of a patched program."""
    hub: Hub | None = getattr(this_thread, "hub", None)
    if hub is None or hub.pid != os.getpid() or hub.greenlet.dead:
        hub = _GeventHub() if library().__name__ == "gevent" else _EventletHub()
        this_thread.hub = hub
    return hub


def program_hub() -> Hub | None:
    """In a client's loop, return the main thread's hub, if that thread has used the client."""
    hub: Hub | None = this_thread.background.hub if is_in_client_loop() else None
    return hub


class Wakeup:
    """Acts as a held lock that the creating greenlet waits for, and that any thread releases."""

    def __init__(self, *, may_yield: bool = True) -> None:
        self._hub = current_hub()
        # Signal handlers and finalizers may run in the scheduler, which can only block.
        self._can_yield = may_yield and library().getcurrent() is not self._hub.greenlet
        self._lock = threading.Lock() if self._can_yield else native_lock()
        self._lock.acquire()

    def acquire(self, *, timeout: float = -1) -> bool:
        """Wait for `release` while other greenlets run, and return whether it came in time."""
        let_end = self._hub.keep_alive()
        try:
            return self._lock.acquire(timeout=timeout)
        finally:
            let_end()

    def release(self) -> None:
        """End the wait."""
        if self._can_yield:
            self._hub.spawn(self._lock.release)
        else:
            self._lock.release()
