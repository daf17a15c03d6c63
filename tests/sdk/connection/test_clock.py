"""The clock by which the client times its leases."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from coordinator_sdk._connection import clock

BOOTTIME, MONOTONIC = 7, 6


def system(slept: float, **clocks: int) -> Any:
    """A system that slept for so many seconds, of which `time.monotonic` knows nothing."""
    counts = {BOOTTIME: 100 + slept, MONOTONIC: 100 + slept if len(clocks) == 1 else 100.0}
    return SimpleNamespace(monotonic=lambda: 100.0, clock_gettime=counts.__getitem__, **clocks)


@pytest.mark.parametrize(
    "clocks",
    [
        {"CLOCK_BOOTTIME": BOOTTIME, "CLOCK_MONOTONIC": MONOTONIC},  # as on Linux
        {"CLOCK_MONOTONIC": MONOTONIC},  # as on macOS
    ],
)
def test_system_sleep_counts_against_leases(clocks: dict[str, int]) -> None:
    """A machine that slept for an hour has lost an hour of its leases."""
    assert clock.suspend_aware_clock(system(3600, **clocks))() == 3700


def test_the_clock_falls_back_to_monotonic() -> None:
    """Where there is nothing but `time.monotonic`, as on Windows, that is the clock."""
    assert clock.suspend_aware_clock(SimpleNamespace(monotonic=lambda: 5.0))() == 5
    assert clock.now() <= clock.now()
