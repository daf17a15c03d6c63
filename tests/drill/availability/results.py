"""Compares the measurements of the two systems, and decides whether the drill has passed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

SYSTEMS = ("coordinator", "etcd")
ROUND_TRIPS_MS = (1, 80, 200)
COMPARED_FAULTS = ("follower-partition", "follower-pause", "leader-partition", "leader-pause")
HUNG_DISK = "follower-hung-disk"
SILENT_NAME_SERVER = "silent-name-server"
SLOW_DISKS = "slow-disks"
PAUSE_ON_SLOW_DISKS = "slow-disks-and-follower-pause"
FAULTS = (*COMPARED_FAULTS, HUNG_DISK, SILENT_NAME_SERVER, SLOW_DISKS, PAUSE_ON_SLOW_DISKS)
FAULT_SECONDS = 30.0
STANDBY = "standby"
"""The route of direct clients that have opened a standby connection."""
GOAL_ROUND_TRIP_MS = 80
GOALS = (
    ("Frozen follower: reads and writes resume", "follower-pause", "gap_s", 2.0),
    ("Frozen follower: a watch resumes", "follower-pause", "watcher_s", 2.0),
    ("Frozen leader: reads and writes resume", "leader-pause", "gap_s", 2.5),
    ("Hung follower disk: a waiter gets its lock", HUNG_DISK, "waiter_s", 3.0),
)
"""The title, fault, figure and limit of each goal for clients with a standby."""
ROW_KEYS = ("round_trip_ms", "fault", "route")

Row = dict[str, Any]


def title_of(row: Row) -> str:
    """Return the name of a row."""
    return f"{row['round_trip_ms']} ms, {row['fault']}, {row['route']}"


def is_behind_etcd(row: Row) -> bool:
    """Whether both systems were measured, and Coordinator's gap is the longer one."""
    is_compared = all(system in row for system in SYSTEMS)
    return is_compared and row["coordinator"]["gap_s"] > row["etcd"]["gap_s"]


def goals(rows: Sequence[Row]) -> list[Row]:
    """Judge each goal at each measured distance to which it applies."""
    judged = []
    for title, fault, figure, limit in GOALS:
        for row in rows:
            is_near = row["round_trip_ms"] <= GOAL_ROUND_TRIP_MS
            if is_near and (row["fault"], row["route"]) == (fault, STANDBY):
                seconds = row["coordinator"][figure]
                judged.append(
                    {
                        "goal": title,
                        "round_trip_ms": row["round_trip_ms"],
                        "limit_s": limit,
                        "measured_s": seconds,
                        "met": seconds is not None and seconds <= limit,
                    }
                )
    return judged


def verdict(measurements: Sequence[Row], errors: Sequence[str]) -> dict[str, Any]:
    """Pair the measurements in rows. A lost Coordinator lock or an invalid trial is a failure."""
    rows: dict[str, Row] = {}
    lost_locks: dict[str, int] = {}
    errors = list(errors)
    for measurement in sorted(measurements, key=lambda row: (row["round_trip_ms"], row["fault"])):
        figures = dict(measurement)
        system = figures.pop("system")
        title = title_of(measurement)
        lost_locks[system] = lost_locks.get(system, 0) + figures["lost_locks"]
        if not figures["fault_took_effect"]:
            errors.append(f"{system}, {title}: the fault had no visible effect")
            continue
        row = rows.setdefault(title, {key: figures.pop(key) for key in ROW_KEYS})
        row[system] = figures
    return {
        "rows": list(rows.values()),
        "link_lag_p99_ms": max((row["link_lag_p99_ms"] for row in measurements), default=None),
        "lost_locks": lost_locks,
        "goals": goals(list(rows.values())),
        "behind_etcd": [title for title, row in rows.items() if is_behind_etcd(row)],
        "errors": errors,
        "passed": not errors and lost_locks.get("coordinator") == 0,
    }
