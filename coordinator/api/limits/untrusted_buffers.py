"""Limit the unserved input and the unread output of untrusted callers."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Protocol

from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from coordinator.api.limits.settings import Limits


class BufferHolder(Protocol):
    """A connection that buffers data."""

    def evict(self, error: Exhausted) -> None:
        """Drop the data, and end the connection soon; another one may be in mid-delivery."""


class UntrustedBuffers:
    """Counts buffered bytes by account, and evicts the largest holder when they exceed a limit.

    Attributes:
        total: The bytes of all accounts.
    """

    def __init__(self, limits: Limits) -> None:
        self.total = 0
        self._limits = limits
        self._held: dict[BufferHolder, tuple[str, int]] = {}
        self._by_account: Counter[str] = Counter()

    def hold(self, holder: BufferHolder, account: str, size: int) -> None:
        """Set what a connection buffers; this may evict any connection, including this one.

        An empty account is that of a trusted caller, for which nothing is counted.
        """
        self.release(holder)
        if not (account and size):
            return
        self._held[holder] = account, size
        self._by_account[account] += size
        self.total += size
        while self._by_account[account] > (most := self._limits.visitor_buffer_bytes_per_user):
            self._evict(account, "visitor_buffer_bytes_per_user", most)
        while self.total > (most := self._limits.visitor_buffer_bytes):
            self._evict(self._by_account.most_common(1)[0][0], "visitor_buffer_bytes", most)

    def release(self, holder: BufferHolder) -> None:
        """Stop counting a connection."""
        if holder in self._held:
            account, size = self._held.pop(holder)
            self.total -= size
            self._by_account[account] -= size
            if not self._by_account[account]:
                del self._by_account[account]

    def _evict(self, account: str, limit: str, most: int) -> None:
        sizes = {holder: size for holder, (payer, size) in self._held.items() if payer == account}
        largest = max(sizes, key=sizes.__getitem__)
        self.release(largest)
        message = f"unserved requests and unread responses exceed the limit of {most} bytes"
        largest.evict(Exhausted(message, limit=limit))
