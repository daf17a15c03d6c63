"""Delay SIGTERM until the application is ready for the server to stop.

Servers close their port as soon as they get the signal, and notify the application last.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
import threading
from typing import TYPE_CHECKING, Any, Self

from .._workers.sigterm import is_loop_handler, is_programs_handler, reinstall

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FrameType


class HeldSignal:
    """Catches SIGTERM within a ``with``, until `pass_on` hands it to the previous handler.

    A child process often gets the signal twice, from its parent and from whatever stops both, so
    further signals are ignored while one is held. Does nothing where signals cannot be caught: on
    Windows, and outside the main thread.
    """

    drains_workers = True
    """Keeps the workers' own handler from wrapping this one, which would delay it."""

    def __init__(self, on_signal: Callable[[], None], on_caught: Callable[[], None]) -> None:
        """Prepare to catch the signal.

        Args:
            on_signal: Called in the event loop, once.
            on_caught: Called before that, in the signal handler.
        """
        self._on_caught = on_caught
        self._on_signal = on_signal
        self._loop = asyncio.get_running_loop()
        self.previous: Any = None
        self._is_caught = False
        self._has_exited = False
        self._wakeup_filter: _WakeupFilter | None = None

    def pass_on(self) -> None:
        """Restore the previous handler, and raise the signal again."""
        self._restore()
        reinstall()  # Other clients may have got workers meanwhile.
        signal.raise_signal(signal.SIGTERM)

    def _on_sigterm(self, number: int, frame: FrameType | None) -> None:
        if self._has_exited:  # An application that started later has restored this handler.
            if callable(self.previous):
                self.previous(number, frame)
            elif signal.getsignal(number) == self._on_sigterm:
                self.pass_on()
        elif not self._is_caught:
            self._is_caught = True
            self._on_caught()
            self._loop.call_soon_threadsafe(self._on_signal)

    def _restore(self) -> None:
        if self._wakeup_filter is not None:
            self._wakeup_filter.close()
            self._wakeup_filter = None
        # The handler of an application that has ended would keep later workers from draining.
        while isinstance(earlier := getattr(self.previous, "__self__", None), HeldSignal):
            if not earlier._has_exited:
                break
            self.previous = earlier.previous
        if self.previous is not None and signal.getsignal(signal.SIGTERM) == self._on_sigterm:
            signal.signal(signal.SIGTERM, self.previous)

    def __enter__(self) -> Self:
        if sys.platform == "win32" or threading.current_thread() is not threading.main_thread():
            return self
        handler = signal.getsignal(signal.SIGTERM)
        if handler in (None, signal.SIG_IGN):  # None: set outside Python, so it can't be restored
            return self
        self.previous = handler
        if is_loop_handler(handler):
            self._wakeup_filter = _WakeupFilter(self._loop)
        signal.signal(signal.SIGTERM, self._on_sigterm)
        return self

    def __exit__(self, *exc: object) -> None:
        self._restore()
        self._has_exited = True


class Failure:
    """Stops a running application, whose lifespan then raises the error as it leaves a ``with``."""

    def __init__(self) -> None:
        self._error: Exception | None = None
        self._lifespan = asyncio.current_task()
        is_main = threading.current_thread() is threading.main_thread()
        self._has_server = is_main and is_programs_handler(signal.getsignal(signal.SIGTERM))

    def stop_application(self, error: Exception) -> None:
        """Signal the server, which ignores the end of a lifespan; without one, cancel that."""
        self._error = error
        logging.getLogger("coordinator_sdk").error("the application is stopping: %s", error)
        if self._has_server:
            signal.raise_signal(signal.SIGTERM)
        elif self._lifespan is not None:
            self._lifespan.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        if self._error is not None:
            raise self._error


@contextlib.contextmanager
def noticing_stop(on_signal: Callable[[], object]) -> Iterator[None]:
    """Call a function in the event loop on SIGTERM or SIGINT; their handlers still run at once.

    Servers only note a signal that arrives during startup, and act on it once startup has ended.
    """
    loop, previous = asyncio.get_running_loop(), dict[int, Any]()
    is_active = True

    def handle(number: int, frame: FrameType | None) -> None:
        if is_active:  # An application that started later may have restored this handler.
            loop.call_soon_threadsafe(on_signal)
        previous[number](number, frame)

    if threading.current_thread() is threading.main_thread():
        for number in (signal.SIGTERM, signal.SIGINT):
            if callable(handler := signal.getsignal(number)):
                previous[number] = handler
                signal.signal(number, handle)
    try:
        yield
    finally:
        is_active = False
        for caught, handler in previous.items():
            if signal.getsignal(caught) is handle:
                signal.signal(caught, handler)


class _WakeupFilter:
    """Forwards all signals except SIGTERM to an event loop's wakeup socket.

    A loop learns of signals from their numbers, which Python writes to that socket.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._reader, self._writer = socket.socketpair()
        self._reader.setblocking(False)
        self._writer.setblocking(False)
        self._loop_fd = signal.set_wakeup_fd(self._writer.fileno(), warn_on_full_buffer=False)
        loop.add_reader(self._reader, self._forward)

    def _forward(self) -> None:
        numbers = self._reader.recv(4096).replace(bytes((signal.SIGTERM,)), b"")
        if numbers and self._loop_fd >= 0:
            with contextlib.suppress(BlockingIOError):
                os.write(self._loop_fd, numbers)

    def close(self) -> None:
        """Let the loop get all signals again."""
        self._loop.remove_reader(self._reader)
        current = signal.set_wakeup_fd(self._loop_fd, warn_on_full_buffer=False)
        if current not in (self._writer.fileno(), self._loop_fd):
            signal.set_wakeup_fd(current, warn_on_full_buffer=False)
        self._reader.close()
        self._writer.close()
