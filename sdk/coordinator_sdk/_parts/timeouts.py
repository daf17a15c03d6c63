"""Timeouts and deadlines that the parts of the client share."""

from __future__ import annotations

from .._connection.clock import now

NO_TIMEOUT = float("inf")
"""Time limit of a request that is retried however long the cluster is unreachable."""

GRACE_SECONDS = 10.0
"""How long a wait for a grant or a job lasts beyond its timeout if the cluster does not answer.

The cluster enforces the timeout, so this matters only when its answer is late. A free lock must not
be reported as unavailable because of a slow disk or an election. The value also leaves time to give
up on a silent member (``SILENT_CALL_SECONDS``) and to ask another. No safety property depends on
it: the client counts the TTL of a session separately.
"""


def deadline_after(timeout: float | None) -> float | None:
    """Return when a timeout that starts now expires; None for no timeout."""
    return None if timeout is None else now() + timeout


def seconds_until(deadline: float | None) -> float | None:
    """Return the time left until a deadline, at least 0; None for no deadline."""
    return None if deadline is None else max(0.0, deadline - now())
