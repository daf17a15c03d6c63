"""Limit the memory that the streams of visitors keep, for each user and for all together."""

from __future__ import annotations

from collections import Counter
from sys import getsizeof
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.api.admission.settings import Limits

STREAM_BYTES: Final = 2048
TOKEN_BYTES: Final = 512
"""A pattern needs a node in an index for each of its tokens."""
ENTRY_BYTES: Final = 128
"""The memory of a position or a header, without its text."""
VISITOR_HINT: Final = "give a service another permission, such as session:open, to exempt it"


def stream_bytes(request: Struct) -> int:
    """Estimate the memory that a stream keeps because of its request."""
    size = STREAM_BYTES + TOKEN_BYTES * len(getattr(request, "pattern", "").split("."))
    for name in request.__struct_fields__:
        value = getattr(request, name)
        if isinstance(value, dict):
            size += ENTRY_BYTES * len(value)
            size += sum(map(getsizeof, value)) + sum(map(getsizeof, value.values()))
        elif isinstance(value, str):
            size += getsizeof(value)
    return size


class StreamMemory:
    """Counts the bytes that the streams of visitors keep.

    Attributes:
        total: The bytes of all visitors.
    """

    def __init__(self, limits: Limits) -> None:
        self.total = 0
        self._limits = limits
        self._by_user: Counter[str] = Counter()

    def add(self, user: str, size: int) -> None:
        """Add to a user's bytes; a negative size releases, and never fails.

        Raises:
            Exhausted: The limit of the user, or that of all visitors, would be exceeded.
        """
        user_max = self._limits.visitor_stream_bytes_per_user
        total_max = self._limits.visitor_stream_bytes
        if self._by_user[user] + size > user_max:
            raise Exhausted(
                f"streams: those of a user who has only topic:read may keep {user_max} bytes; "
                f"use fewer subscriptions or positions, or {VISITOR_HINT}",
                limit="visitor_stream_bytes_per_user",
            )
        if self.total + size > total_max:
            raise Exhausted(
                f"streams: those of all users who have only topic:read may keep {total_max} bytes",
                limit="visitor_stream_bytes",
            )
        self.total += size
        self._by_user[user] += size
        if not self._by_user[user]:
            del self._by_user[user]
