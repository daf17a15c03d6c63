"""The three limits of a quota, for everything that reports how full one is. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from coordinator_sdk.protocol.quotas import Usage

ALLOWANCE_BYTES_MIN: Final = 1 << 20
"""A namespace may have as much overhead as its quota has bytes, but at least this much."""


class LimitUsage(NamedTuple):
    """The usage of one limit; ``field`` names the amount in `Usage` and `KindUsage`."""

    share: float
    used: int
    limit: int
    field: str


def allowance_of(max_bytes: int) -> int:
    """Return the limit on overhead that a limit on bytes implies; 0 for none."""
    return max_bytes and max(max_bytes, ALLOWANCE_BYTES_MIN)


def fullest_limit(usage: Usage) -> LimitUsage:
    """Return the limit that is closest to being reached; without limits, its share is 0."""
    return max(
        LimitUsage(used / limit if limit else 0.0, used, limit, field)
        for used, limit, field in (
            (usage.bytes, usage.max_bytes, "bytes"),
            (usage.objects, usage.max_objects, "objects"),
            (usage.overhead_bytes, allowance_of(usage.max_bytes), "overhead_bytes"),
        )
    )
