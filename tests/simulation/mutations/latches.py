"""Mutations of latches."""

from __future__ import annotations

from typing import Any

from coordinator.recipes.latches.model import LatchRecord


def count_every_arrival(has_arrived: Any) -> Any:
    """Whoever arrives again counts twice."""
    return lambda records, namespace, name, party: False


def forget_the_opening(after_reset: Any) -> Any:
    """A reset hides the opening from those who have not heard of it yet."""
    return lambda latch: LatchRecord()
