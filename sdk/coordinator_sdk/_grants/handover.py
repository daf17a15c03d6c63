"""Planned hand-over: the holder is asked to leave, and hears of it while it works."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from .._arguments import to_milliseconds
from .grants import Grant, Grants, InfoT

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..protocol.requests import ChangeRequest
    from ..protocol.tickets import HandOverResult


class LeaveRequest(asyncio.Event):
    """Whether a holder is asked to leave: true once it is, and `wait` waits for that.

    Attributes:
        reason: Why; empty as long as nobody asks.
    """

    reason: str = ""

    def __bool__(self) -> bool:
        return self.is_set()

    def take(self, reason: str) -> None:
        """Take in what the cluster says; nobody asks any more if the reason is empty."""
        self.reason = reason
        if reason:
            self.set()
        else:
            self.clear()


class Replaceable(Grant):
    """A lock or leadership whose holder can be asked to leave."""

    @property
    def asked_to_leave(self) -> LeaveRequest:
        """Whether somebody wants it to be handed over: true once `hand_over` was called for it.

        End the body soon then, and the successor goes on in the same moment. Whoever stays is
        replaced when the time that was given has passed, as if it had been lost.
        """
        if self._leave_request is None:
            self._leave_request = LeaveRequest()
        return self._leave_request

    def _on_leave_request(self, reason: str) -> None:
        self.asked_to_leave.take(reason)


class HandsOver(Grants[InfoT]):
    """Locks or elections, as somebody sees them who wants another holder."""

    _hand_over_request: Callable[[str, str, str, int, str, int], ChangeRequest[HandOverResult]]

    async def hand_over(
        self, name: str, *, to: str = "", within: float = 30, reason: str = "", token: int = 0
    ) -> HandOverResult:
        """Ask the holder to leave, and settle who follows; returns once it is asked.

        The holder sees it in ``asked_to_leave`` and ends its work; the successor is granted in the
        same moment. Should the successor be gone by then, the next in the queue follows. A holder
        that is still there after ``within`` seconds is replaced, as if it had been lost. Asking
        again begins the time anew.

        Example::

            await client.elections.hand_over("scheduler", to="host-7", reason="deploy")

        Args:
            name: Name of the lock or election.
            to: Host of the waiter that is to follow; the next in the queue unless given.
            within: Seconds that the holder has to leave.
            reason: Why, for the holder and for the record.
            token: Only if it is still held with this token; 0 for whoever holds it.

        Returns:
            Who follows.

        Raises:
            NotFound: Nobody holds it, or nobody waits who could follow: then it stays as it is.
            NotHeld: Somebody holds it, but not with this token.
            Conflict: The queue has been reordered too often.
            UpgradeNeeded: A member of the cluster does not know this yet.
        """
        within_ms = to_milliseconds(within, "within")
        request = self._hand_over_request(self._namespace, name, to, within_ms, reason, token)
        return await self._link.call(request)
