"""Compares the measurements of the two systems, and decides whether the drill has passed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

SYSTEMS = ("coordinator", "etcd")
ROUND_TRIPS_MS = (1, 80, 200)
FAULTS = ("follower-partition", "follower-pause", "leader-partition", "leader-pause")
FAULT_SECONDS = 60.0
ROW_KEYS = ("round_trip_ms", "fault", "route")

Row = dict[str, Any]


def title_of(row: Row) -> str:
    """Return the name of a row."""
    return f"{row['round_trip_ms']} ms, {row['fault']}, {row['route']}"


def misses_goal(row: Row) -> bool:
    """Whether both systems were measured, and Coordinator's gap is the longer one."""
    is_compared = all(system in row for system in SYSTEMS)
    return is_compared and row["coordinator"]["gap_s"] > row["etcd"]["gap_s"]


def verdict(measurements: Sequence[Row], errors: Sequence[str]) -> dict[str, Any]:
    """Pair the measurements in rows. A lost Coordinator lock or an invalid trial is a failure."""
    rows: dict[str, Row] = {}
    lost_locks: dict[str, int] = {}
    errors = list(errors)
    for measurement in sorted(measurements, key=lambda row: (row["round_trip_ms"], row["fault"])):
        figures = dict(measurement)
        system = figures.pop("system")
        title = title_of(measurement)
        row = rows.setdefault(title, {key: figures.pop(key) for key in ROW_KEYS})
        row[system] = figures
        lost_locks[system] = lost_locks.get(system, 0) + figures["lost_locks"]
        if not figures["fault_took_effect"]:
            errors.append(f"{system}, {title}: the faulty member stayed healthy")
    return {
        "rows": list(rows.values()),
        "link_lag_p99_ms": max((row["link_lag_p99_ms"] for row in measurements), default=None),
        "lost_locks": lost_locks,
        "missed_goals": [title for title, row in rows.items() if misses_goal(row)],
        "errors": errors,
        "passed": not errors and lost_locks.get("coordinator") == 0,
    }
