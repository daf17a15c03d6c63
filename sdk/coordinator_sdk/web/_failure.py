"""Stop an application that cannot go on, so that its supervisor sees a failure."""

from __future__ import annotations

import asyncio
import logging
import signal
import sys
import threading
from typing import Self

from .._workers.sigterm import programs_handler
from ._web_server import forget_signals, is_hypercorn_worker


class Failure:
    """Stops a running application, whose lifespan then raises the error as it leaves a ``with``.

    A server only logs that error, so its process exits with status 1 once all cleanup has run.
    """

    def __init__(self) -> None:
        self._error: Exception | None = None
        self._status = 1
        self._lifespan = asyncio.current_task()
        is_main = threading.current_thread() is threading.main_thread()
        self._has_handler = is_main and programs_handler() is not None

    def stop_application(self, error: Exception) -> None:
        """Stop this process; a server with workers starts another one."""
        # hypercorn replaces a worker that exits with 0. After a failure, it ends with 0 itself.
        if self._error is None and is_hypercorn_worker():
            self._status = 0
        self.fail_startup(error)

    def fail_startup(self, error: Exception) -> None:
        """Stop because of the server's own settings, which another worker would have too."""
        self._error = error
        logging.getLogger("coordinator_sdk").error("the application is stopping: %s", error)
        # A server ignores the end of a lifespan, so it needs a signal.
        if self._has_handler:
            signal.raise_signal(signal.SIGTERM)
        elif self._lifespan is not None:
            self._lifespan.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        if self._error is None:
            return
        if self._lifespan is not None and (self._has_handler or is_hypercorn_worker()):
            forget_signals()
            self._lifespan.add_done_callback(lambda _: sys.exit(self._status))
        raise self._error
