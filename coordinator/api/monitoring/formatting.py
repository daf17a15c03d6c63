"""Format durations and holders for findings and events."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator.state.grants.grant_records import Holder

_UNITS: Final = ((86_400, "days"), (3_600, "h"), (60, "min"), (1, "s"))


def span(milliseconds: int) -> str:
    """Format a duration in the largest unit that fits twice, such as ``90 min``."""
    seconds = max(0, milliseconds) // 1000
    for size, unit in _UNITS:
        if seconds >= 2 * size:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"


def who(holder: Holder) -> str:
    """Describe a holder by its application, host, process and owner."""
    if not holder.application:
        return holder.owner
    place = f" on {holder.host}" if holder.host else ""
    process = f"pid {holder.pid}, " if holder.pid else ""
    return f"{holder.application}{place} ({process}{holder.owner})"
