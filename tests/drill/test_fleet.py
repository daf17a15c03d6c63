"""The fleet drill: its verdict detects each missed goal, and its clients work."""

import pytest

from tests.drill.fleet import overload
from tests.drill.fleet.harness import running_fleet
from tests.drill.fleet.scenario import check

QUIET = {"sessions_lost": 0, "locks_taken_away": 0}
IDLE = {"members_us_per_s": 50.0, "baseline": {"members_us_per_s": 180.0}}


@pytest.mark.parametrize(
    ("name", "met", "missed"),
    [
        ("kill-leader", {}, {"sessions_lost": 1}),
        ("kill-leader", {}, {"locks_taken_away": 1}),
        ("freeze-busiest", {"settled_s": 20.0}, {"settled_s": None}),
        ("rolling", {"unevenness": 1.2}, {"unevenness": 1.21}),
        ("outage", {"sessions_lost": 2000, "cold_starts": 2.0}, {"cold_starts": 2.1}),
        ("idle", IDLE, {"members_us_per_s": 61.0}),
    ],
)
def test_each_missed_goal_is_a_violation(name, met, missed):
    """A result that meets the goals has no violation, and one that misses a goal has one."""
    assert check(name, QUIET | met) == []
    assert len(check(name, QUIET | met | missed)) == 1


@pytest.mark.parametrize(
    ("pause", "overloaded"),
    [
        ({"registered_s": None}, {}),
        ({"sessions_lost": 299}, {}),
        ({"sessions_lost": 301}, {}),
        ({}, {"registered": [40, 40, 90]}),
        ({}, {"registered_after_lifting_s": None}),
    ],
)
def test_each_missed_goal_of_the_overload_drill_is_a_violation(pause, overloaded):
    recovered = {"registered_s": 20.0, "sessions_lost": 300}
    rising = {"registered": [40, 300, 300], "registered_after_lifting_s": 0.0}
    assert overload.check({"clients": 300, "busy": [recovered], "overloaded": rising}) == []
    missed = {"clients": 300, "busy": [recovered | pause], "overloaded": rising | overloaded}
    assert len(overload.check(missed)) == 1


@pytest.mark.slow
@pytest.mark.process
async def test_a_small_fleet_registers_and_renews(tmp_path):
    """The clients join with TLS and passwords, and the drill sees their instances and renewals."""
    async with running_fleet(tmp_path, 4, light=False) as fleet:
        await fleet.grow(4)
        assert await fleet.instances() == sum(fleet.connections(await fleet.clients.status())) == 4
        assert await fleet.leader() in fleet.cluster.members
        await fleet.clients.ask("mark")
        assert await fleet.clients.until_all("renewed", 30)
