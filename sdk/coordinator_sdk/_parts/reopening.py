"""Reopens a background stream after an error, because no reader would receive that error.

The connection retries only errors that are known to be temporary. Others can pass too: a secret
file is updated late, a permission is granted again, or a member's limit on streams has room again.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from .._connection.endpoints import RetryPolicy
from .._connection.process import generator
from ..errors import ClientClosed, ClusterMismatch
from .timeouts import NO_TIMEOUT

if TYPE_CHECKING:
    from .._connection.client_stream import ClientStream
    from .._connection.connection import ClusterConnection

_log = logging.getLogger("coordinator_sdk")

_PAUSES = RetryPolicy(base=1.0, cap=5.0)
"""The first pauses are longer than those of calls, because each attempt may cost a failed login."""


class Reopener:
    """Keeps the stream of one owner open until the owner closes it.

    Args:
        connection: The connection that has the stream.
        consequence: What the program misses without the stream; logged at its first error.
    """

    def __init__(self, connection: ClusterConnection, consequence: str) -> None:
        self._connection = connection
        self._consequence = consequence
        self._has_warned = False

    def reopen_later(self, stream: ClientStream[Any]) -> bool:
        """Reopen a failed stream after a pause; return False if it has ended for good."""
        if self._connection.closed or isinstance(stream.error, ClientClosed | ClusterMismatch):
            return False
        if not self._has_warned:
            self._has_warned = True
            _log.warning("%s until its stream is reopened: %s", self._consequence, stream.error)
        if stream.closed:  # The connection closes a stream whose items it cannot decode.
            return False
        stream.id = 0
        stream.attempts += 1
        pause = _PAUSES.pause(stream.attempts, generator.random)
        self._connection.own_loop.call_later(pause, self._reopen, stream)
        return True

    def _reopen(self, stream: ClientStream[Any]) -> None:
        if stream.error is not None and not (stream.closed or self._connection.closed):
            stream.error = None
            self._connection.open(stream, NO_TIMEOUT)
