"""On SIGTERM, drain the workers of all clients, and then let the signal take its usual effect.

The handler is installed only while there are workers, and only from the main thread. It wraps the
program's own handler, which runs after the drain. A handler of ``loop.add_signal_handler`` cannot
be delayed, because the loop learns of the signal through a socket; it runs during the drain.

Repeated signals are ignored during the drain. Workers do not restart afterward, but a program that
continues can still run jobs, including those whose calls waited for the drain.

The functions of `Elections.run` are stopped only if the signal will end the process, so they never
cause a program's own handler to be wrapped, and a later one still finds the default action. They
stop after the workers, which they may contain.
"""

from __future__ import annotations

import _thread
import asyncio
import atexit
import concurrent.futures
import contextlib
import os
import signal
import sys
import threading
import time
import weakref
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any

from .._connection.process import PROCESS

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from types import FrameType

    from .registry import Workers

MARGIN_SECONDS = 2.0
"""How long the signal is held beyond the grace period if an event loop does not respond."""
RESEND_SECONDS = 0.5
POLL_SECONDS = 0.1
"""How often a drain checks whether the event loop that it waits for has ended."""


class _State:
    """What this process knows about its workers and the signal.

    Attributes:
        watched: The clients' workers; immutable, so that a signal handler can read it.
        is_new: Whether a worker has been added since the main thread last looked.
        has_new_campaign: The same for a call of `Elections.run`.
        handler: The handler that was installed last.
        draining: The workers for which the signal is being held.
        is_drained: Whether they have finished, so that the next signal is passed on.
    """

    def __init__(self) -> None:
        self.handler: _Handler | None = None
        self.reset()

    def reset(self) -> None:
        """Forget all workers; those of a parent process are not the child's to drain."""
        self.lock = _thread.RLock()  # Never patched, so the native threads of clients can share it.
        self.watched: tuple[weakref.ref[Workers], ...] = ()
        self.is_new = False
        self.has_new_campaign = False
        self.draining: list[Workers] = []
        self.is_drained = False

    def active(self) -> list[Workers]:
        """Return the workers of the clients that have any, or that have campaigns."""
        return [each for ref in self.watched if (each := ref()) is not None and each.is_active]


_state = _State()


def _after_fork() -> None:
    """Forget the parent's workers, and let the signal end a leader's child at once."""
    inherited = [each for ref in _state.watched if (each := ref()) is not None]
    _state.reset()
    if inherited and not any(each.has_workers for each in inherited):
        update()


PROCESS.after_fork(_after_fork)


def watch(workers: Workers) -> None:
    """Drain these workers on SIGTERM."""
    _remember(workers)
    reinstall()


def watch_campaigns(workers: Workers) -> None:
    """Stop the campaigns of this client on SIGTERM, unless the program handles the signal."""
    _remember(workers)
    _state.has_new_campaign = True
    update()


def _remember(workers: Workers) -> None:
    with _state.lock:
        _state.watched = tuple(map(weakref.ref, {*_state.active(), workers}))


def reinstall() -> None:
    """Wrap the current handler if there are workers, as soon as the main thread gets here."""
    _state.is_new = True
    update()


def update() -> None:
    """Install or remove the handler as needed; does nothing outside the main thread."""
    may_change = _state.is_new or _state.has_new_campaign or _state.handler is not None
    if not may_change or _state.draining or sys.platform == "win32":
        return
    if threading.current_thread() is not threading.main_thread():
        return
    is_new, _state.is_new = _state.is_new, False
    has_new_campaign, _state.has_new_campaign = _state.has_new_campaign, False
    active = _state.active()
    with contextlib.suppress(ValueError):  # Only the main interpreter may set handlers.
        if not active:
            _uninstall()
        elif not any(each.has_workers for each in active):
            _update_for_campaigns(is_new or has_new_campaign)
        elif is_new:
            _install()


def _install() -> None:
    current = signal.getsignal(signal.SIGTERM)
    if isinstance(current, _Handler):
        _state.handler = current
    elif current not in (None, signal.SIG_IGN) and not _drains_workers(current):
        # None stands for a handler that was set outside Python, which could not be called.
        _state.handler = _Handler(current)
        signal.signal(signal.SIGTERM, _state.handler)


def _update_for_campaigns(is_new: bool) -> None:
    """Replace only the default action, and only once, because the program may restore it."""
    handler = _state.handler
    if handler is not None and not isinstance(handler, _HiddenHandler):  # The workers have ended.
        if handler.is_installed and not callable(handler.previous):
            _install_hidden()  # Removing the old handler first would let a signal end the process.
            return
        _uninstall()
    if is_new and _has_default_action():
        _install_hidden()


def _install_hidden() -> None:
    _state.handler = _HiddenHandler(signal.SIG_DFL)
    signal.signal(signal.SIGTERM, _state.handler)


def _has_default_action() -> bool:
    """Ask the system, because `signal` overlooks handlers that C code sets, such as gevent's."""
    try:
        import ctypes  # Only leaders need it, and some builds of Python lack it.

        prototype = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_int)
        return bool(prototype(("PyOS_getsig", ctypes.pythonapi))(signal.SIGTERM) == signal.SIG_DFL)
    except (ImportError, AttributeError):
        return signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def _uninstall() -> None:
    handler, _state.handler = _state.handler, None
    if handler is not None and handler.is_installed:
        signal.signal(signal.SIGTERM, handler.previous)


def _is_replaced() -> bool:
    """Whether the program has set a handler of its own over the one of this module."""
    if isinstance(signal.getsignal(signal.SIGTERM), _Handler):
        return False
    return _state.handler is None or not _state.handler.is_installed


def _drains_workers(handler: Any) -> bool:
    """Whether a handler is that of a lifespan, which drains its instance and workers together."""
    return getattr(getattr(handler, "__self__", None), "drains_workers", False) is True


def is_held() -> bool:
    """Whether a SIGTERM has arrived, and has not been passed on yet."""
    return bool(_state.draining)


def is_loop_handler(handler: Any) -> bool:
    """Whether a handler was set by ``loop.add_signal_handler``, and does nothing itself."""
    if isinstance(handler, _Handler):
        return is_loop_handler(handler.previous)
    module = getattr(handler, "__module__", None) or ""
    return module.startswith("asyncio.") or isinstance(
        getattr(handler, "__self__", None), asyncio.AbstractEventLoop
    )


class _Handler:
    """The signal handler; ``previous`` is the one that it has replaced."""

    def __init__(self, previous: Any) -> None:
        self.previous = previous

    @property
    def is_installed(self) -> bool:
        """Whether Python calls this handler directly."""
        return signal.getsignal(signal.SIGTERM) is self

    def __call__(self, number: int, frame: FrameType | None) -> None:
        PROCESS.generation  # noqa: B018 - notices a fork that Python was not told about
        # If it is not installed, a later handler has called it, and decides when the program ends.
        is_installed = self.is_installed
        if _state.draining and is_installed and not _state.is_drained:
            for each in _state.draining:
                for campaign in each.campaigns.copy():
                    campaign.interrupt_main_thread()
            return  # A process often gets the signal twice: from its parent, and with its group.
        if not _state.draining:
            is_fatal = is_installed and not callable(self.previous)
            running = [each for each in _state.active() if each.running_loop is not None]
            active = [each for each in running if is_fatal or each.has_workers]
            if active and is_installed and not is_loop_handler(self.previous):
                _state.draining = active
                # `threading` takes locks that the interrupted code may hold.
                _thread.start_new_thread(_drain, (active, is_fatal))
                return
            _submit(active, lambda each: each.drain_for_signal(is_held=False))
        drained, _state.draining, _state.is_drained = _state.draining, [], False
        try:
            if callable(self.previous):
                self.previous(number, frame)
            elif is_installed:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
                signal.raise_signal(signal.SIGTERM)
                if drained:  # The kernel does not let the signal end process 1 of a container.
                    os._exit(128 + signal.SIGTERM)
        finally:
            _release_readers(drained)


class _HiddenHandler(_Handler, int):
    """A handler that the module `signal` reports as ``SIG_DFL``, so that nobody chains to it.

    Many programs end by calling the previous handler, or by exiting if there was none. Others
    continue after that call, so a visible handler would break one kind or the other. `signal` turns
    any integer handler into the constant of that value, and this one has the value of ``SIG_DFL``.
    """

    def __int__(self) -> int:
        """Keep `signal.signal` from installing the real ``SIG_DFL`` instead."""
        raise TypeError("this signal handler is not a number")

    @property
    def is_installed(self) -> bool:
        """Whether it is installed, or the default action has been restored."""
        return signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def _drain(active: list[Workers], is_fatal: bool) -> None:
    """Drain the workers, and send the signal again; runs in a thread of its own."""
    try:
        grace = max(each.grace for each in active)
        deadline = time.monotonic() + grace
        with_workers = [each for each in active if each.has_workers]
        _wait(_submit(active, lambda each: each.drain_for_signal(is_held=True)), grace)
        if is_fatal:
            remaining = max(0.0, deadline - time.monotonic())
            _wait(_submit(active, lambda each: each.stop_campaigns(remaining)), remaining)
            # The program is still running, so it must keep its locks during this wait.
            _wait(_submit(active, lambda _: _wait_for_log_handlers()), 0.0)
            _wait(_submit(active, lambda each: each.release(each in with_workers)), 0.0)
    finally:
        _state.is_drained = True
        _pass_on(active)


async def _wait_for_log_handlers() -> None:
    """In a synchronous client's loop, wait for its queued records, which report on the drain."""
    from .. import _green  # Most asynchronous programs never need it.

    queue = getattr(_green.this_thread, "log_queue", None)
    while queue is not None and queue.entries:  # noqa: ASYNC110 - another thread empties it
        await asyncio.sleep(POLL_SECONDS)


def _pass_on(active: list[Workers]) -> None:
    """Send the signal until the handler has run.

    A signal that arrives just before the main thread blocks does not wake it.
    """
    while _state.draining is active:
        is_replaced = _is_replaced()
        if _has_native_threads():
            _signal_main_thread()
        else:
            os.kill(os.getpid(), signal.SIGTERM)
        if is_replaced:  # The program has set another handler meanwhile, which gets the signal.
            _state.draining, _state.is_drained = [], False
            _release_readers(active)
        time.sleep(RESEND_SECONDS)


def can_interrupt_this_thread() -> bool:
    """Whether an exception that the signal handler raises would reach the calling code."""
    return _has_native_threads() and _thread.get_ident() == threading.main_thread().ident


def run_handler_again() -> None:
    """Make the main thread run the handler during a drain, unless the program has replaced it."""
    if not _is_replaced():
        _signal_main_thread()


def _has_native_threads() -> bool:
    """False if gevent has replaced threads with greenlets, whose ids mean nothing to the system."""
    return isinstance(_thread.get_ident, BuiltinFunctionType)


def _signal_main_thread() -> None:
    # Sent to the process, it might reach another thread, and leave the main one blocked.
    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


def _release_readers(drained: list[Workers]) -> None:
    for each in drained:
        if (loop := each.running_loop) is not None:
            with contextlib.suppress(RuntimeError):  # The loop has just been closed.
                loop.call_soon_threadsafe(each.signal_passed)


def _submit(
    active: list[Workers], call: Callable[[Workers], Coroutine[Any, Any, None]]
) -> dict[Workers, concurrent.futures.Future[None]]:
    futures = {}
    for each in active:
        if (loop := each.running_loop) is not None:
            with contextlib.suppress(RuntimeError):  # The loop has just been closed.
                futures[each] = asyncio.run_coroutine_threadsafe(call(each), loop)
    return futures


def _wait(futures: dict[Workers, concurrent.futures.Future[None]], seconds: float) -> None:
    deadline = time.monotonic() + seconds + MARGIN_SECONDS
    for each, future in futures.items():
        while not future.done() and each.running_loop is not None and time.monotonic() < deadline:
            concurrent.futures.wait([future], POLL_SECONDS)


def wait_for_held_signal() -> None:
    """Keep a program that ends during a drain from exiting before the signal takes effect."""
    if _state.draining:
        deadline = time.monotonic() + max(each.grace for each in _state.draining)
        with contextlib.suppress(SystemExit):  # The program is exiting already.
            while _state.draining and time.monotonic() < deadline + 2 * MARGIN_SECONDS:
                time.sleep(POLL_SECONDS)


atexit.register(wait_for_held_signal)
