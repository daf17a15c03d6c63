"""Send a release, and keep retrying in the background while the cluster is unreachable."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._connection.calls import LEAVE_SECONDS, Sink, call_for
from ..errors import ClientClosed, CoordinatorError, OutcomeUnknown
from .timeouts import NO_TIMEOUT

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._connection.connection import ClusterConnection
    from ..protocol.requests import ChangeRequest

RETRY_SECONDS = 0.5


async def send_release(
    link: ClusterConnection, request: ChangeRequest[Any], is_wanted: Callable[[], bool]
) -> bool:
    """Send a release, and wait briefly for its answer.

    Without an answer within `LEAVE_SECONDS`, the request is retried in the background until it is
    answered or ``is_wanted`` returns False.

    Returns:
        Whether the cluster confirmed it.

    Raises:
        CoordinatorError: The cluster refused it, and a retry would not help.
    """
    try:
        await link.call_uncancellable(request, LEAVE_SECONDS)
    except CoordinatorError as error:
        if not _is_transient(error):
            raise
        ReleaseRetry(link, request, is_wanted).send()
        return False
    return True


def _is_transient(error: BaseException) -> bool:
    if isinstance(error, OutcomeUnknown | ClientClosed):
        return True
    return isinstance(error, CoordinatorError) and error.retryable


class ReleaseRetry(Sink):
    """Resends a release until it is answered or no longer wanted."""

    def __init__(
        self, link: ClusterConnection, request: ChangeRequest[Any], is_wanted: Callable[[], bool]
    ) -> None:
        self._link, self._request, self._is_wanted = link, request, is_wanted

    def send(self) -> None:
        """Send the release, unless it is no longer wanted."""
        if self._is_wanted() and not self._link.closed:
            self._link.submit(call_for(self._request, self, NO_TIMEOUT))

    def set_exception(self, exception: BaseException, /) -> None:
        if _is_transient(exception) and not self._link.closed:
            self._link.loop.call_later(RETRY_SECONDS, self.send)
