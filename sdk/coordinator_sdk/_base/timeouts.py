"""Timeouts and deadlines that the parts of the client share."""

from __future__ import annotations

from .._connection.clock import now

NO_TIMEOUT = float("inf")
"""Time limit of a request that is retried however long the cluster is unreachable."""


def deadline_after(timeout: float | None) -> float | None:
    """Return when a timeout that starts now expires; None for no timeout."""
    return None if timeout is None else now() + timeout


def seconds_until(deadline: float | None) -> float | None:
    """Return the time left until a deadline, at least 0; None for no deadline."""
    return None if deadline is None else max(0.0, deadline - now())
