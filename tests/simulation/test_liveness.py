"""A healthy majority serves during and after long faults of the other members."""

import pytest

from tests.simulation.hunting import hunt, last_seeds
from tests.simulation.liveness.run import LivenessRun
from tests.simulation.liveness.scenario import Scenario


@pytest.mark.slow
@pytest.mark.parametrize("is_shared", [False, True], ids=["raft", "shared log"])
@pytest.mark.parametrize("seed", [7, 10, 13])
def test_the_majority_serves(seed: int, is_shared: bool):
    """Requests finish in time, elections stop, sessions survive, and the load returns to normal."""
    assert LivenessRun(seed, is_shared=is_shared).play().violations == []


@pytest.mark.medium
@pytest.mark.parametrize(("round_trip", "seconds_max"), [(0.002, 0.15), (0.08, 0.5), (0.3, 1.5)])
def test_a_killed_leader_is_replaced_in_one_term(round_trip: float, seconds_max: float):
    """Campaigns do not interrupt each other, so a failover takes only a few round trips."""
    scenario = Scenario(
        round_trip=round_trip, fault="kill", seconds=0, hits_leader=True, heals=False
    )
    run = LivenessRun(1, scenario)
    result = run.play()
    assert result.violations == []
    assert result.counts["terms"] == 1
    assert run.failover_seconds <= seconds_max


@pytest.mark.medium
@pytest.mark.parametrize("size", [3, 5])
def test_a_leader_is_elected_although_every_sync_outlasts_the_election_timeout(size: int):
    """The majority replaces a killed leader, and serves while its disks are still slow."""
    scenario = Scenario(size, fault="slow election", seconds=20, hits_leader=True, heals=False)
    result = LivenessRun(1, scenario).play()
    assert result.violations == []
    assert result.counts["awaited grants"] == size // 2


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "answer replies",
        "discard slow reads",
        "serve without applying",
        "resign when slow",
        "hurry slow elections",
        "take over only when idle",
    ],
)
def test_the_general_checks_detect_a_loss_of_availability(name: str):
    """No check knows about these mutations."""
    assert hunt(name, [last_seeds()[name]])
