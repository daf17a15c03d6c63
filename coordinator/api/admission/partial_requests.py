"""Limit the memory that requests take while only a part of them has arrived."""

from __future__ import annotations

from typing import Protocol

from coordinator.api.admission.large_changes import SMALL_BYTES, LargeChangeBudget, LargeSender
from coordinator_sdk.errors import Exhausted


class PartialRequestHolder(LargeSender, Protocol):
    """A connection that has received a part of a request."""

    def give_up(self, error: Exhausted) -> None:
        """Drop the partial request, and end the connection."""


class PartialRequests:
    """Counts the bytes of all partial requests, and evicts some when they exceed a limit.

    The victim is the oldest partial request of the address that holds the most bytes. So slow
    senders are evicted, and not quick ones.

    Args:
        bytes_max: The limit of all of them together.
        large_changes: The budget of large changes; while it is exceeded, large partial requests are
            paused.

    Attributes:
        held_bytes: The size of all partial requests.
        dropped: How many were evicted.
    """

    def __init__(self, bytes_max: int, large_changes: LargeChangeBudget) -> None:
        self.held_bytes = 0
        self.dropped = 0
        self._bytes_max = bytes_max
        self._large_changes = large_changes
        self._held: dict[PartialRequestHolder, tuple[str, int]] = {}
        self._by_address: dict[str, int] = {}

    def hold(self, connection: PartialRequestHolder, address: str, size: int) -> None:
        """Set the size of a connection's partial request; 0 if it has none.

        This may evict any partial request, including this one.

        Args:
            connection: The connection.
            address: The client's address, which never changes.
            size: In bytes.
        """
        previous = self._held.get(connection)
        before = previous[1] if previous else 0
        self.held_bytes += size - before
        of_address = self._by_address.get(address, 0) + size - before
        if of_address:
            self._by_address[address] = of_address
        else:
            self._by_address.pop(address, None)
        if size:
            self._held[connection] = (address, size)
            if size > SMALL_BYTES:
                self._large_changes.check(connection)
        elif previous:
            del self._held[connection]
        while self.held_bytes > self._bytes_max:
            self._evict()

    def _evict(self) -> None:
        largest = max(self._by_address, key=self._by_address.__getitem__)
        oldest = next(holder for holder, (address, _) in self._held.items() if address == largest)
        self.hold(oldest, largest, 0)
        self.dropped += 1
        oldest.give_up(
            Exhausted(
                "the request was dropped because partially received requests use too much memory; "
                "try again",
                limit="unfinished_bytes",
            )
        )
