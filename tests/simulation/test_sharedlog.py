"""The simulation of replicas on a log that another system keeps."""

import pytest

from tests.simulation.__main__ import SHARED_LOG_PAGE, floors, main
from tests.simulation.faults import SHARED_LOG
from tests.simulation.run import simulate

SMOKE_SEEDS = [1, 2]
MORE_SEEDS = range(3, 13)


@pytest.mark.medium
@pytest.mark.parametrize(
    "seed", [*SMOKE_SEEDS, *(pytest.param(seed, marks=pytest.mark.slow) for seed in MORE_SEEDS)]
)
def test_seed_keeps_every_promise(seed: int):
    """Whatever becomes of batches, answers, replicas and the log's system, acknowledged changes
    survive and happen once, all replicas apply the same, locks are fair and fenced, no lease ends
    early, and reads are linearizable."""
    assert simulate(seed, SHARED_LOG).violations == []


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.nightly
def test_enough_happens_in_seeds_and_they_are_reproducible(capsys: pytest.CaptureFixture[str]):
    """A few dozen seeds cover as many events as the page on testing demands, nothing breaks, and a
    seed gives the same run under any hash seed of the process."""
    assert floors(SHARED_LOG_PAGE)["snapshots"] > 0
    assert main(["--shared-log", "--seeds", "40", "--from", "1000"]) == 0, capsys.readouterr().out
