"""The goals of the scenarios."""

from __future__ import annotations

from tests.bench.subscribers.scenarios import LIVE_SECONDS_MAX, PLANNED, STAGES, Result

TIMES_BEFORE_MAX = 1.2
TIMES_NATS_MAX = 1.5
TIMES_BASELINE_MAX = 0.75
"""The members' CPU use with idle users, compared with that of release 0.10.0."""
IDLE_PERCENT_MIN = 40
"""On a busier machine, latency measures the wait for a core."""
MEMBER_PERCENT_MAX = 50
"""The sizing page's condition for a restart, in percent of one core."""
SLOWEST_SECONDS_MAX = {"planned": 1.0, "planned-busy": 3.0}
GROWTH_MAX = 1.1
"""Usage has leveled off if its peak is at most this multiple of its peak up to the middle stage."""


def missed_goals(scenario: str, sides: dict[str, Result]) -> list[str]:
    """Return the goals that Coordinator has missed in a scenario."""
    ours = sides["ours"]
    if scenario == "idle":
        goals = {
            "memory that levels off": _levels_off(ours["memory_mb"]),
            "quota usage that levels off": _levels_off(ours["stored_mb"]),
        }
    else:
        goals = {"no lost or repeated message": not (ours["lost"] or ours["repeated"])}
        if scenario == "latency":
            goals |= _latency_goals(sides)
        elif scenario in PLANNED:
            goals |= _planned_goals(scenario, ours)
        elif scenario == "hurried":
            goals |= _hurried_goals(ours)
        else:
            goals |= _reconnect_goals(ours)
    return [goal for goal, is_met in goals.items() if not is_met]


def _levels_off(peaks: list[float]) -> bool:
    return max(peaks) <= GROWTH_MAX * max(peaks[: STAGES // 2 + 1])


def _latency_goals(sides: dict[str, Result]) -> dict[str, bool]:
    ours = sides["ours"]
    idle_percent = min(run["steady"]["idle_percent"] for run in sides.values())
    goals = {
        "a standby for every user": ours["had_standbys"],
        f"a machine that is at least {IDLE_PERCENT_MIN}% idle": idle_percent >= IDLE_PERCENT_MIN,
    }
    if nats := sides.get("nats"):
        times = ours["steady"]["p99_ms"] / nats["steady"]["p99_ms"]
        goals[f"a p99 within {TIMES_NATS_MAX} × that of NATS"] = times <= TIMES_NATS_MAX
    if baseline := sides.get("baseline"):
        times = ours["quiet"]["server_percent"] / baseline["quiet"]["server_percent"]
        goal = f"CPU use with idle users within {TIMES_BASELINE_MAX} × that of the baseline"
        goals[goal] = times <= TIMES_BASELINE_MAX
    return goals


def _planned_goals(scenario: str, ours: Result) -> dict[str, bool]:
    limit = SLOWEST_SECONDS_MAX[scenario]
    goals = {
        "no lost lock": not ours["locks_lost"],
        "a standby for every user": ours["had_standbys"],
        "no warning or error from coordctl": not any(one["problems"] for one in ours["pauses"]),
        f"no delivery slower than {limit:g} s": ours["slowest_s"] <= limit,
    }
    if scenario == "planned":
        has_spare_cpu = max(ours["steady"]["member_percents"]) <= MEMBER_PERCENT_MAX
        goals[f"members that use at most {MEMBER_PERCENT_MAX}% of a core"] = has_spare_cpu
    return goals


def _hurried_goals(ours: Result) -> dict[str, bool]:
    recoveries = [restart["recovery_s"] for restart in ours["restarts"]]
    return {
        "no lost lock": not ours["locks_lost"],
        "a recovery from each restart": None not in recoveries,
        "a standby for every user": ours["had_standbys"] and ours["regained_standbys"],
    }


def _reconnect_goals(ours: Result) -> dict[str, bool]:
    is_live = ours["live_s"] is not None and ours["live_s"] <= LIVE_SECONDS_MAX
    goals = {f"live delivery within {LIVE_SECONDS_MAX:g} s": is_live}
    for title, figure in (("median latency", "p50_ms"), ("CPU use", "server_percent")):
        is_met = ours["after"][figure] <= TIMES_BEFORE_MAX * ours["before"][figure]
        goals[f"{title} within {TIMES_BEFORE_MAX} × that before the outage"] = is_met
    return goals
