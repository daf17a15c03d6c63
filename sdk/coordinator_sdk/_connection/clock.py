"""The client's clock."""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable


def suspend_aware_clock(system: Any) -> Callable[[], float]:
    """Return a monotonic clock that keeps running while the machine is suspended.

    On Linux that is CLOCK_BOOTTIME. macOS has none, but its CLOCK_MONOTONIC keeps running, although
    `time.monotonic` there does not. On Windows `time.monotonic` does.
    """
    clock = getattr(system, "CLOCK_BOOTTIME", getattr(system, "CLOCK_MONOTONIC", None))
    return system.monotonic if clock is None else partial(system.clock_gettime, clock)


_read = suspend_aware_clock(time)


def now() -> float:
    """Return the seconds on a monotonic clock that includes time spent suspended."""
    return _read()
