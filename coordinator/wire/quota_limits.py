"""The three limits of a quota, for everything that reports how full one is. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator_sdk.protocol.quotas import Usage

ALLOWANCE_BYTES_MIN: Final = 1 << 20
"""A namespace may have as much overhead as its quota has bytes, but at least this much."""


def allowance_of(max_bytes: int) -> int:
    """Return the limit on overhead that a limit on bytes implies; 0 for none."""
    return max_bytes and max(max_bytes, ALLOWANCE_BYTES_MIN)


def limits_of(usage: Usage) -> list[tuple[int, int, str]]:
    """Return the used amount, the limit and the field of `Usage` for each limit that is set."""
    limits = (
        (usage.bytes, usage.max_bytes, "bytes"),
        (usage.objects, usage.max_objects, "objects"),
        (usage.overhead_bytes, allowance_of(usage.max_bytes), "overhead_bytes"),
    )
    return [(used, limit, field) for used, limit, field in limits if limit]
