"""Limits how long a background pass keeps the event loop from serving requests.

A count of items can't do that if their cost depends on what users have stored. A pass checks its
budget after each item, so it advances however slow the member is.
"""

from __future__ import annotations

from time import perf_counter
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

BUDGET_SECONDS: Final = 0.02


def time_budget() -> Callable[[], bool]:
    """Start a budget of `BUDGET_SECONDS`; return a function that says whether it is spent."""
    deadline = perf_counter() + BUDGET_SECONDS
    return lambda: perf_counter() >= deadline
