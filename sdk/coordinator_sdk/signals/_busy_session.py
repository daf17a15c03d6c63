"""A session that shows ``coordctl drain`` work of which the cluster keeps no record."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from .._connection.calls import log_crash
from ..errors import CoordinatorError, PermissionDenied
from ..sessions import DEFAULT_TTL

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from .._connection.connection import ClusterConnection
    from ..sessions import Session, Sessions

_log = logging.getLogger("coordinator_sdk")

LINGER_SECONDS = 3.0
"""How long the session outlasts the last item at least, so that items cause few writes."""


class BusySession:
    """Keeps a session with given metadata open while a worker has items; no item waits for it.

    Args:
        connection: The connection of the worker's client.
        sessions: The sessions of that client.
        metadata: What the session says about the work.
        is_busy: Returns whether an item is running.
    """

    def __init__(
        self,
        connection: ClusterConnection,
        sessions: Sessions,
        metadata: dict[str, str],
        is_busy: Callable[[], bool],
    ) -> None:
        self._connection = connection
        self._sessions = sessions
        self._metadata = metadata
        self._is_busy = is_busy
        self._is_used = False
        """Whether an item has begun since the last check."""
        self._is_denied = False
        self._session: Session | None = None
        self._opening: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    def use(self) -> None:
        """Note that an item begins."""
        self._is_used = True
        if self._timer is None and not self._is_denied:
            self._check()

    def close(self) -> None:
        """End the session in the background."""
        if self._timer is not None:
            self._timer.cancel()
        if self._opening is not None:
            self._opening.cancel()
        if self._session is not None and not (self._connection.closing or self._connection.closed):
            self._session._close_in_background()
        self._session = self._opening = self._timer = None

    def _check(self) -> None:
        connection = self._connection
        if connection.closing or connection.closed or not (self._is_used or self._is_busy()):
            self.close()
            return
        self._is_used = False
        self._timer = connection.loop.call_later(LINGER_SECONDS, self._check)
        is_opening = self._opening is not None and not self._opening.done()
        if not is_opening and (self._session is None or self._session.lost.is_set()):
            self._opening = connection.loop.create_task(self._open(), name="open-session")
            self._opening.add_done_callback(log_crash)

    async def _open(self) -> None:
        try:
            self._session = await self._sessions._open(DEFAULT_TTL, self._metadata)
        except PermissionDenied as error:
            _log.warning("`coordctl drain` cannot see the requests of this process: %s", error)
            self._is_denied, self._opening = True, None
            self.close()
        except CoordinatorError as error:  # The next check tries again.
            _log.debug(
                "`coordctl drain` cannot see this process's in-flight requests yet: %s", error
            )
