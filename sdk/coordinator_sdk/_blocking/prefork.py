"""Pass handlers and schedules from a preforking server's master on to its workers.

Any call starts the registered functions, even one that a master makes while it imports the
application. A fork alone does not reveal such a master, but a worker that calls ``connect()`` does.
Any other forked child may be a short-lived helper, so it leaves the functions to its parent.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
from typing import TYPE_CHECKING, Any

from .._green import native_socketpair

if TYPE_CHECKING:
    from ..client import Client

_log = logging.getLogger("coordinator_sdk")
_SERVER_MODULES = ("gunicorn.arbiter", "uwsgi", "celery.concurrency.prefork")


class Takeover:
    """The channel through which a forked child claims the functions of its parent."""

    def __init__(self) -> None:
        self._parent, self._child = native_socketpair()

    async def serve(self, client: Client) -> None:
        """Stop the client's workers once a child has claimed them; runs in the parent."""
        with self._parent, self._child:
            await asyncio.get_running_loop().sock_recv(self._parent, 1)
        _log.warning(
            "a forked worker has called connect(), and takes over the handlers and schedules; to "
            "keep them in this process, call connect() before it forks"
        )
        await client._stop_taking_work(None)

    def claim(self) -> bool:
        """Tell the parent that this process runs the functions; False unless it is a worker."""
        if is_multiprocessing_child() or sys.modules.keys().isdisjoint(_SERVER_MODULES):
            return False
        with contextlib.suppress(OSError):  # An earlier child has told it.
            self._child.send(b"!")
        return True


def is_multiprocessing_child() -> bool:
    """Return whether `multiprocessing` has started this process."""
    processes: Any = sys.modules.get("multiprocessing.process")
    return processes is not None and processes.parent_process() is not None
