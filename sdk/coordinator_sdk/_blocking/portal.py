"""From ordinary threads to an asynchronous client, also in forked children and at the end."""

from __future__ import annotations

import atexit
import sys
import threading
import time
import warnings
import weakref
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar, cast

from .._connection.process import PROCESS
from ..errors import ClientClosed
from .background import Background, ClientThread, closed_error

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from ..client import Client

T = TypeVar("T")
JOIN_SECONDS = 5.0
EXIT_SECONDS = 1.0
"""How long the end of the process waits for clients that nobody has closed."""

_inherited: list[object] = []
"""What a child has of its parent's clients. It is never touched, nor freed: that would unregister
sockets from the selector which both share."""


class Portal:
    """The way from any thread to an asynchronous client, which lives in a thread of its own.

    In a forked child it leads to a client of the child's own.

    Attributes:
        client: The asynchronous client of this process.
        is_connected: Whether it was connected, and is to be in a child too.
        is_closed: Whether it has been closed.
        is_entered: Whether a ``with`` closes it.
    """

    _background: Background | None = None

    def __init__(self, make: Callable[[], Client]) -> None:
        self.client = make()
        self.is_connected = False
        self.is_closed = False
        self.is_entered = False
        self.generation = PROCESS.generation
        self.registrations: list[Callable[[Client], object]] = []
        """What has been done to the client before it was connected: a child's needs it too."""
        self._make = make

    def renew_after_fork(self) -> None:
        """Begin anew after a fork, with a client as the parent's was.

        Raises:
            ConnectFailed: No endpoint answered; the next use tries again.
        """
        if self.generation == PROCESS.generation:
            return
        with PROCESS.lock_of(self):
            if self.generation == PROCESS.generation:
                return
            if self._background is not None:
                _inherited.append((self.client, self._background))
                self._background = None
            client = self._make()
            if not self.is_connected:  # Else the parent goes on with it.
                for register in self.registrations:
                    register(client)
            if self.is_connected and not self.is_closed:
                self._start_thread(client)
            self.client, self.generation = client, PROCESS.generation

    def background(self) -> Background:
        """The thread, started if need be.

        Raises:
            ClientClosed: The client has been closed.
        """
        self.renew_after_fork()
        if self.is_closed:
            raise closed_error()
        if self._background is None:
            with PROCESS.lock_of(self):
                if self._background is None:
                    self._start_thread(self.client)
        background = self._background
        assert background is not None
        return background

    def _start_thread(self, client: Client) -> None:
        """Start the thread of a client, whole or not at all; in a child it is connected too."""
        if sys.is_finalizing():
            raise ClientClosed("the interpreter is shutting down: nothing can be sent any more")
        background = Background()
        try:
            background.on_collected(self, partial(background.end, client.close))
            background.thread.start()
            _close_at_exit_of_child()
            _open_portals.add(self)
            if self.is_connected:
                background.run(client.connect)
            self._background = background
        except BaseException as error:
            self._background = None
            if background.thread.ident is None:
                background.loop.close()
            background.end(client.close)
            if isinstance(error, RuntimeError):  # as of a process that is about to end
                raise ClientClosed(f"the client has no thread: {error}") from None
            raise

    def connect(self) -> None:
        """Connect the client, in this process and in its children."""
        background = self.background()
        background.run(self.client.connect)
        self.is_connected = True

    def closer(self) -> Callable[[], None]:
        """Give a function that closes the client, and does not keep this portal alive."""
        return partial(self.background().end, self.client.close)

    def run(
        self,
        work: Callable[[], Coroutine[Any, Any, T]],
        undo: Callable[[T], Coroutine[Any, Any, Any] | None] | None = None,
        *,
        must_finish: bool = False,
    ) -> T:
        """Do something in the loop, and wait for the outcome; see `Background.run`.

        The first time it connects the client, unless that has been done.
        """
        background = self.background()
        if not self.is_connected:
            background.run(self.client._reach)
            self.is_connected = True
        return background.run(work, undo, must_finish=must_finish)

    def run_now(self, work: Callable[[], T]) -> T:
        """Call a function that does not wait: in the loop, or here as long as there is none.

        So a program can prepare locks and the like before it forks, and has no thread by then.
        """
        self.renew_after_fork()
        if self._background is None and not self.is_closed:
            with PROCESS.lock_of(self):  # under which a thread is started
                if self._background is None:
                    return work()
        run: Any = self.background().run
        return cast("T", run(work))

    def close(self) -> None:
        """Close the client, and wait for the end of its thread."""
        self.leave()
        self.join(JOIN_SECONDS)

    def leave(self) -> None:
        """Close the client, and do not wait."""
        background = self._background
        if background is not None and not background.is_inherited:
            background.end(self.client.close)
        self.is_closed = True

    def join(self, within: float) -> None:
        """Wait for the end of the thread, where that is possible."""
        background = self._background
        if background is None or background.is_inherited or sys.is_finalizing():
            return
        if threading.current_thread() is not background.thread and background.thread.ident:
            background.thread.join(within)

    def __del__(self, warn: Callable[..., None] = warnings.warn) -> None:
        background = self._background
        if background is None or self.is_closed or background.is_inherited or sys.is_finalizing():
            return
        background.end(self.client.close)
        if not self.is_entered:
            warn(f"unclosed {self.client!r}: use it in `with`, or close() it", ResourceWarning, 2)


_open_portals: weakref.WeakSet[Portal] = weakref.WeakSet()


def _close_at_exit_of_child() -> None:
    """Have `multiprocessing` close what is open at the end of its children: it skips `atexit`."""
    processes: Any = sys.modules.get("multiprocessing.process")
    if processes is None or processes.parent_process() is None or PROCESS.closes_at_exit:
        return
    from multiprocessing.util import Finalize

    PROCESS.closes_at_exit = True
    Finalize(None, _close_all, exitpriority=0)


def _close_all() -> None:
    """Close what is open when the process ends, unless another thread may still rely on it."""
    for thread in threading.enumerate():
        if thread is not threading.current_thread() and not isinstance(thread, ClientThread):
            return
    portals = [portal for portal in list(_open_portals) if portal.generation == PROCESS.generation]
    for portal in portals:
        portal.leave()
    deadline = time.monotonic() + EXIT_SECONDS
    for portal in portals:
        portal.join(max(0.0, deadline - time.monotonic()))


atexit.register(_close_all)
