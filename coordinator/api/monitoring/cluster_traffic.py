"""Add up the request counters of all members, for charts."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from coordinator_sdk.protocol.cluster import ClusterStatusResult

    Statuses = Callable[[], Iterable[ClusterStatusResult]]


def traffic_counters(statuses: Statuses) -> dict[str, Callable[[], float | None]]:
    """Return the functions that read the cluster's counters, by metric name."""
    total = partial(ClusterCounter, statuses)
    return {
        "cluster.reads": total(lambda status: status.reads),
        "cluster.writes": total(lambda status: status.writes),
        "cluster.errors": total(lambda status: status.errors),
        "cluster.timed_writes": total(lambda status: status.timed_writes),
        "cluster.timed_write_ms": total(lambda status: status.timed_write_us / 1000),
    }


class ClusterCounter:
    """The sum of a counter's increases on all members.

    A plain sum would jump when a member first reports, and drop when a member restarts.
    """

    def __init__(self, statuses: Statuses, read: Callable[[ClusterStatusResult], float]) -> None:
        self._statuses = statuses
        self._read = read
        self._last: dict[int, float] = {}
        self._total = 0.0

    def __call__(self) -> float:
        """Return the current total."""
        current = {status.member: self._read(status) for status in self._statuses()}
        for member, value in current.items():
            before = self._last.get(member, value)
            self._total += value - before if value >= before else value
        self._last = current
        return self._total
