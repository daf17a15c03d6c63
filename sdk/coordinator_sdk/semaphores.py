"""Inspect and administer semaphores; permits are acquired with `Locks.semaphore`.

A semaphore and a lock can have the same name without blocking each other.

A request for more permits than its own ``limit`` is rejected over HTTP, even after a resize. The
SDK looks up the resized limit for such a request, which requires the ``lock:read`` permission.
"""

from __future__ import annotations

from ._parts.listing import Grants
from .errors import NotFound
from .protocol.semaphores import (
    SemaphoreCancel,
    SemaphoreGet,
    SemaphoreInfo,
    SemaphoreList,
    SemaphoreRemove,
    SemaphoreResize,
    SemaphoreResult,
)

__all__ = ["Semaphores"]


class Semaphores(Grants[SemaphoreInfo]):
    """Inspect, resize, remove and force-release semaphores; `Client.semaphores`.

    Permits are acquired with `Locks.semaphore`.
    """

    _kind = "semaphores"
    _get_request = SemaphoreGet
    _list_request = SemaphoreList

    async def resize(self, name: str, limit: int) -> SemaphoreResult:
        """Change the number of permits of a semaphore, even while programs use it.

        Added permits are granted at once. A lower limit takes effect as permits are released; no
        holder loses any. From then on the ``limit`` that programs pass is ignored, and the new
        limit stays until the next resize, or `remove`.

        Args:
            name: Name of the semaphore; it need not be in use.
            limit: The new total number of permits.

        Raises:
            InvalidRequest: The limit is out of range.
        """
        return await self._connection.call(SemaphoreResize(self._namespace, name, limit))

    async def remove(self, name: str) -> SemaphoreResult:
        """Remove a resized semaphore; the next request for permits sets its limit again.

        Returns:
            The result; ``changed`` is False if there was no such semaphore.

        Raises:
            Conflict: It has holders or waiters.
        """
        return await self._connection.call(SemaphoreRemove(self._namespace, name))

    async def force_release(self, name: str, ticket: str, reason: str) -> SemaphoreResult:
        """Revoke a holder's permits and notify it immediately, or remove a waiter.

        Args:
            name: Name of the semaphore.
            ticket: The holder's or waiter's ticket, as returned by `get`.
            reason: Explanation for the holder and for the history.

        Raises:
            NotFound: The ticket neither holds permits nor waits for any.
        """
        change = await self._connection.call(SemaphoreCancel(self._namespace, name, ticket, reason))
        if not change.changed:
            raise NotFound(f"ticket {ticket!r} holds no permits of semaphore {name!r}", name=name)
        return change
