"""Limit the unserved input and the unread output of untrusted callers.

Output that can wait, such as the messages of a subscription, is produced only while unread output
takes less than half of a limit. Readers therefore take turns, and a connection is evicted only if
it stops reading while others wait, or if data that cannot wait exceeds a limit.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from coordinator.net.delivery import delivery_of
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.admission.settings import Limits

POLL_SECONDS: Final = 0.02
"""How often waiting output is tried again. A transport does not report that it has sent a part."""
RETRIES_PER_POLL: Final = 128
STALL_SECONDS: Final = 3.0
PROGRESS_BYTES: Final = 16_384
"""A client has stalled if it has read fewer bytes than this in `STALL_SECONDS`."""

_PER_USER: Final = "visitor_buffer_bytes_per_user"
_IN_TOTAL: Final = "visitor_buffer_bytes"


class BufferHolder(Protocol):
    """A connection that buffers data."""

    def evict(self, error: Exhausted) -> None:
        """Drop the data, and end the connection soon; another one may be in mid-delivery."""


@dataclass(slots=True)
class _Unread:
    """The unread output of one connection.

    Attributes:
        size: Its bytes.
        recount: Makes the connection call `UntrustedBuffers.hold` again.
        transport: The connection to the client, if it is known.
        progress_at: When the client last made progress, on the event loop's clock.
        read_since: The bytes that it has read since then.
        delivered: The kernel's count of delivered bytes when it last showed progress.
    """

    size: int
    recount: Callable[[], None] | None
    transport: asyncio.BaseTransport | None
    progress_at: float
    read_since: int = 0
    delivered: int = 0

    def update(self, size: int, now: float) -> None:
        self.read_since += max(0, self.size - size)
        self.size = size
        if self.read_since >= PROGRESS_BYTES:
            self.progress_at, self.read_since = now, 0

    def has_stalled(self, now: float) -> bool:
        if now - self.progress_at < STALL_SECONDS:
            return False
        delivery = delivery_of(self.transport)
        if delivery.total_bytes - self.delivered >= PROGRESS_BYTES:
            self.delivered = delivery.total_bytes
            self.progress_at = now - delivery.idle_ms / 1000
        return now - self.progress_at >= STALL_SECONDS


class UntrustedBuffers:
    """Counts buffered bytes by account, delays output, and evicts connections.

    Attributes:
        total: The bytes of all accounts.
    """

    def __init__(self, limits: Limits) -> None:
        self.total = 0
        self._limits = limits
        self._held: dict[BufferHolder, tuple[str, int]] = {}
        self._by_account: Counter[str] = Counter()
        self._unread: dict[BufferHolder, _Unread] = {}
        self._unread_by_account: Counter[str] = Counter()
        self._unread_total = 0
        self._waiting: deque[Callable[[], None]] = deque()
        self._is_polling = False

    def __contains__(self, holder: BufferHolder) -> bool:
        return holder in self._held

    def hold(
        self,
        holder: BufferHolder,
        account: str,
        size: int,
        unread: int = 0,
        recount: Callable[[], None] | None = None,
        transport: asyncio.BaseTransport | None = None,
    ) -> None:
        """Set what a connection buffers; this may evict any connection, including this one.

        Args:
            holder: The connection.
            account: Who pays; empty for a trusted caller, for which nothing is counted.
            size: All of its buffered bytes.
            unread: How many of them are output.
            recount: Calls this again, if the output can shrink without such a call.
            transport: The transport that carries the output.
        """
        output = self._unread.get(holder)
        self.release(holder)
        if not (account and size):
            return
        self._held[holder] = account, size
        self._by_account[account] += size
        self.total += size
        if unread:
            now = asyncio.get_running_loop().time()
            self._unread[holder] = output = output or _Unread(unread, recount, transport, now)
            output.update(unread, now)
            self._unread_by_account[account] += unread
            self._unread_total += unread
        while self._by_account[account] > self._limits.visitor_buffer_bytes_per_user:
            self._evict(self._largest_of(account), _PER_USER)
        while self.total > self._limits.visitor_buffer_bytes:
            self._evict(self._largest_of(self._by_account.most_common(1)[0][0]), _IN_TOTAL)

    def release(self, holder: BufferHolder) -> None:
        """Stop counting a connection."""
        if holder not in self._held:
            return
        account, size = self._held.pop(holder)
        self.total -= size
        _subtract(self._by_account, account, size)
        if (output := self._unread.pop(holder, None)) is not None:
            self._unread_total -= output.size
            _subtract(self._unread_by_account, account, output.size)

    def room(self, account: str) -> int:
        """Return how much more output an account may get; one item of any size if it is above 0."""
        return min(self._room_of_user(account), self._room_in_total(account))

    def fits_reserve(self, account: str, size: int) -> bool:
        """Return whether a connection that has read everything may get an item without `room`.

        An item takes at most half of the remaining reserve, so that smaller ones still fit.
        """
        limits = self._limits
        reserve = min(limits.visitor_buffer_bytes_per_user // 4, limits.visitor_buffer_bytes // 16)
        return 2 * size <= self.room(account) + reserve

    def _room_of_user(self, account: str) -> int:
        return self._limits.visitor_buffer_bytes_per_user // 2 - self._unread_by_account[account]

    def _room_in_total(self, account: str) -> int:
        # Users who have read everything get a larger part, so that slow ones cannot shut them out.
        quarters = 2 if account in self._unread_by_account else 3
        return self._limits.visitor_buffer_bytes * quarters // 4 - self._unread_total

    def defer(self, account: str, work: Callable[[], None]) -> bool:
        """Call ``work`` later, to ask again; False, without a call, if the account has room."""
        if self.room(account) > 0:
            return False
        self._waiting.append(work)
        self._poll_later()
        return True

    def _poll_later(self) -> None:
        if self._waiting and not self._is_polling:
            self._is_polling = True
            asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        try:
            for output in list(self._unread.values()):
                if output.recount is not None:
                    output.recount()
            self._evict_stalled()
            for _ in range(min(len(self._waiting), RETRIES_PER_POLL)):
                self._waiting.popleft()()
        finally:
            self._is_polling = False
            self._poll_later()

    def _evict_stalled(self) -> None:
        """Evict clients that do not read, the largest first, as far as others need the room."""
        now = asyncio.get_running_loop().time()
        sizes = {
            holder: output.size
            for holder, output in self._unread.items()
            if output.has_stalled(now)
        }
        for holder in sorted(sizes, key=sizes.__getitem__, reverse=True):
            account, _ = self._held[holder]
            if self._room_of_user(account) <= 0:
                self._evict(holder, _PER_USER)
            elif self._room_in_total(account) <= 0:
                self._evict(holder, _IN_TOTAL)

    def _largest_of(self, account: str) -> BufferHolder:
        sizes = {holder: size for holder, (payer, size) in self._held.items() if payer == account}
        return max(sizes, key=sizes.__getitem__)

    def _evict(self, holder: BufferHolder, limit: str) -> None:
        self.release(holder)
        most = getattr(self._limits, limit)
        message = f"unserved requests and unread responses use up the limit of {most} bytes"
        holder.evict(Exhausted(message, limit=limit))


def _subtract(sizes: Counter[str], account: str, size: int) -> None:
    sizes[account] -= size
    if not sizes[account]:
        del sizes[account]
