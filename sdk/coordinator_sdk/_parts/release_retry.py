"""Send a release, and keep retrying while the cluster is unreachable or refuses it temporarily.

Cancellations and deregistrations are releases too. Their session keeps being renewed, so nothing
else would free what they name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._connection.calls import LEAVE_SECONDS, Sink
from .._connection.clock import now
from ..errors import ClientClosed, CoordinatorError, Exhausted, OutcomeUnknown, Unauthenticated
from .backoff import Backoff
from .timeouts import NO_TIMEOUT

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from .._connection.connection import ClusterConnection
    from ..protocol.requests import BaseRequest

RETRY_SECONDS = 0.5
"""The longest pause between attempts while a caller waits."""


async def send_release(
    connection: ClusterConnection,
    request: BaseRequest[Any],
    is_wanted: Callable[[], bool],
    on_end: Callable[[], None] | None = None,
) -> bool:
    """Send a release, and wait up to `LEAVE_SECONDS` for its confirmation.

    After that time, or if the caller is cancelled, it continues like `release_in_background`.

    Returns:
        Whether the cluster confirmed it.

    Raises:
        CoordinatorError: The cluster refused it. Only after `Unauthenticated` is it still retried.
    """
    try:
        connection = connection.here()
        answer: asyncio.Future[Any] = connection.own_loop.create_future()
        connection.measure(request, answer)
        connection.send_if_open(
            request, _Release(connection, request, is_wanted, answer, on_end), LEAVE_SECONDS
        )
        await answer
    except CoordinatorError as error:
        # A client that belongs to another event loop has sent nothing, and will not retry.
        if not _is_transient(error) or (isinstance(error, ClientClosed) and not connection.closed):
            raise
        return False
    return True


def release_in_background(
    connection: ClusterConnection,
    request: BaseRequest[Any],
    is_wanted: Callable[[], bool] = lambda: True,
    on_end: Callable[[], None] | None = None,
) -> None:
    """Send a release, and retry until it has a final answer or ``is_wanted`` returns False.

    ``on_end`` is called once no further attempt will be made.
    """
    connection.send_if_open(
        request, _Release(connection, request, is_wanted, None, on_end), NO_TIMEOUT
    )


def _is_transient(error: BaseException) -> bool:
    """Whether a release that failed with this error may succeed later."""
    if isinstance(error, OutcomeUnknown | ClientClosed | Exhausted):
        return True
    return isinstance(error, CoordinatorError) and error.retryable


class _Release(Sink):
    """Resends a release after each transient error, and notifies a caller who waits for it."""

    def __init__(
        self,
        connection: ClusterConnection,
        request: BaseRequest[Any],
        is_wanted: Callable[[], bool],
        answer: asyncio.Future[Any] | None,
        on_end: Callable[[], None] | None,
    ) -> None:
        self._connection = connection
        self._request = request
        self._is_wanted = is_wanted
        self._answer = answer
        self._on_end = on_end
        self._awaited_until = now() + LEAVE_SECONDS
        self._backoff: Backoff | None = None

    @property
    def _waiter(self) -> asyncio.Future[Any] | None:
        """The caller's future, while the caller waits."""
        return None if self._answer is None or self._answer.done() else self._answer

    def set_result(self, result: Any, /) -> None:
        if (waiter := self._waiter) is not None:
            waiter.set_result(result)
        if self._on_end is not None:
            self._end()

    def set_exception(self, exception: BaseException, /) -> None:
        # After any other error it may have been applied, and a retry's `NotHeld` would mislead.
        if not isinstance(exception, Exhausted) or now() + RETRY_SECONDS >= self._awaited_until:
            self._end_wait(exception)
        if self._needs_retry(exception) and not self._connection.closed:
            self._backoff = self._backoff or Backoff(self._connection.policy)
            pause = self._backoff.next_pause()
            if self._waiter is not None:
                pause = min(pause, RETRY_SECONDS)
            self._connection.own_loop.call_later(pause, self._resend, exception)
        else:
            self._end()

    def _needs_retry(self, error: BaseException) -> bool:
        if isinstance(error, Unauthenticated):
            # A new secret may still arrive in time to keep the session, and what it holds.
            return bool(self._connection.renewals.by_lease)
        return _is_transient(error)

    def _resend(self, last_error: BaseException) -> None:
        if self._connection.closed or not self._is_wanted():
            self._end_wait(last_error)
            self._end()
            return
        limit = NO_TIMEOUT if self._waiter is None else self._awaited_until - now()
        self._connection.send_if_open(self._request, self, limit)

    def _end(self) -> None:
        on_end, self._on_end = self._on_end, None
        if on_end is not None:
            on_end()

    def _end_wait(self, error: BaseException) -> None:
        if (waiter := self._waiter) is not None:
            waiter.set_exception(error)
