"""Building blocks for leader tasks: a domain's background work, done by the leader on each tick."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator.state.domain import Records
    from coordinator_sdk.protocol.kv import KeyValue

RETRY_MS: Final = 5000
"""Delay before a proposal is repeated that may have been dropped on its way into the log."""
SET_BACK_MS: Final = 1000
"""A wall clock that loses more than this against the monotonic clock has been set back."""


def is_current_leader(node: Node) -> bool:
    """Return whether a member leads, and has applied all entries of earlier leaders."""
    return node.replica.is_leader and node.machine.term == node.term


class RangeScan:
    """Scans a range of keys one page at a time, and starts over after the last page."""

    def __init__(self, page_size: int) -> None:
        self._page_size = page_size
        self._next_key = b""

    @property
    def is_complete(self) -> bool:
        """Whether the latest page was the last one of the range."""
        return not self._next_key

    def next_page(self, records: Records, start: bytes, end: bytes) -> list[KeyValue]:
        """Read the next page of the range."""
        page = records.scan(self._next_key or start, end, limit=self._page_size)
        self._next_key = page[-1].key + b"\0" if len(page) == self._page_size else b""
        return page


class WallClockMonitor:
    """Detects that the wall clock may have gone back: it was set back, or another member leads.

    Due times that were computed before then may lie too far in the future.
    """

    def __init__(self) -> None:
        self._offset_ms = 0
        """The largest lead of the wall clock over the monotonic one since it last went back."""

    def may_have_gone_back(self, now_ms: int, wall_ms: int, *, is_new_term: bool) -> bool:
        """Record the monotonic and the wall time; True in a new term, or after a set-back."""
        offset_ms = wall_ms - now_ms
        may_have_gone_back = is_new_term or offset_ms < self._offset_ms - SET_BACK_MS
        if may_have_gone_back or offset_ms > self._offset_ms:
            self._offset_ms = offset_ms
        return may_have_gone_back
