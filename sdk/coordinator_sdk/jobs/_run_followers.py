"""Notifies the runs of jobs that the cluster has ended them, with a bounded number of streams."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .._parts.callback_stream import CallbackStream
from .._parts.reopening import Reopener
from .._parts.timeouts import NO_TIMEOUT
from ..errors import PermissionDenied
from ..protocol.jobs import JobFollow, JobInfo

if TYPE_CHECKING:
    from .._connection.connection import ClusterConnection

STREAMS_MAX = 32
"""Number of runs that are followed at a time."""


@dataclass(frozen=True, eq=False)
class FollowedRun:
    """A run, and what to call if it ends while its session lasts."""

    request: JobFollow
    token: int
    on_end: Callable[[], None]


class RunFollowers:
    """Follows the oldest runs of one namespace, so that jobs leave the streams to watches.

    A removal of the namespace ends all its runs, and each one that ends makes way for the next.

    Attributes:
        connection: The connection that has the streams.
    """

    def __init__(self, connection: ClusterConnection) -> None:
        self.connection = connection
        self._reopener = Reopener(connection, "a running job notices only the loss of its session")
        self._streams: dict[FollowedRun, CallbackStream[JobInfo]] = {}
        self._waiting: OrderedDict[FollowedRun, None] = OrderedDict()
        self._is_ending = False
        """Whether the cluster has ended a run since the last one was added."""

    def add(self, run: FollowedRun) -> None:
        """Follow a run, now or as soon as a stream is free."""
        self._is_ending = False
        self._waiting[run] = None
        self._open_next()

    def remove(self, run: FollowedRun) -> None:
        """Stop following a run; an unknown one is ignored."""
        self._waiting.pop(run, None)
        stream = self._streams.pop(run, None)
        if stream is not None:
            self.connection.close_stream(stream)
            self._open_next()

    def _open_next(self) -> None:
        if not self._waiting or len(self._streams) >= STREAMS_MAX or self.connection.closed:
            return
        run, _ = self._waiting.popitem(last=False)

        def on_state(job: JobInfo) -> None:
            if job.runner is None or job.runner.token != run.token:
                self._end(run)

        def on_error(error: Exception) -> None:
            # A removal deletes the team's roles, perhaps before the turn of its last runs.
            if self._is_ending and isinstance(error, PermissionDenied):
                self._end(run)
            else:
                self._reopener.reopen_later(stream)

        stream = self._streams[run] = CallbackStream(run.request, on_state, on_error)
        self.connection.open(stream, NO_TIMEOUT)

    def _end(self, run: FollowedRun) -> None:
        self._is_ending = True
        self.remove(run)
        run.on_end()
