"""The simulation: its seeds keep every promise, are reproducible, and cover enough events."""

import os
import subprocess
import sys
from functools import cache

import pytest

from tests.simulation.__main__ import floors, main
from tests.simulation.faults import Profile
from tests.simulation.run import simulate, size_of

SMOKE_SEEDS = [1, 2, 4, 7]
MORE_SEEDS = [seed for seed in range(1, 13) if seed not in SMOKE_SEEDS]

simulate_once = cache(simulate)


@pytest.mark.medium
@pytest.mark.parametrize(
    "seed", [*SMOKE_SEEDS, *(pytest.param(seed, marks=pytest.mark.slow) for seed in MORE_SEEDS)]
)
def test_seed_keeps_every_promise(seed: int):
    """Under crashes, torn writes, failing, full and slow disks, pauses, jumping clocks, cut, slow
    and lossy networks, and membership changes, every acknowledged change survives and happens once,
    there is one leader per term, logs and states agree, locks are fair and fenced, no lease ends
    early, watches deliver the whole history, reads are linearizable, and all members converge."""
    result = simulate_once(seed)
    assert result.violations == []
    # What is published in one moment is applied at once.
    assert result.counts["runs of messages"] > 100 or not result.counts["messages"]


@pytest.mark.slow
def test_runs_of_puts_keep_every_promise():
    """Puts that members apply at once keep every promise, with retries and faults meanwhile."""
    result = simulate_once(3)
    assert result.violations == []
    assert result.counts["runs of puts"] > 100
    assert result.counts["batches with grants"] > 10


@pytest.mark.slow
def test_logouts_keep_every_promise():
    """No member accepts a token after its logout, whatever fails meanwhile."""
    result = simulate(1, Profile(more=("logouts",)))
    assert result.violations == []
    assert result.counts["logouts"] > 10


@pytest.mark.slow
def test_removals_of_namespaces_keep_every_promise():
    """A removal ends and leaves nothing of its team, whatever fails meanwhile."""
    result = simulate(1, Profile(more=("namespaces",)))
    assert result.violations == []
    assert result.counts["removed namespaces"] > 3


@pytest.mark.slow
def test_role_rules_keep_every_promise():
    """Every member follows the acknowledged role rules, whatever fails meanwhile."""
    result = simulate(1, Profile(more=("role_rules",)))
    assert result.violations == []
    assert result.counts["role rules"] > 10
    assert result.counts["user topics"] > 0


@pytest.mark.slow
def test_retention_rules_keep_every_promise():
    """Idle topics are deleted, never early, and reuse no sequence, whatever fails meanwhile."""
    result = simulate(1, Profile(more=("retention_rules",)))
    assert result.violations == []
    assert result.counts["idle topics"] > 3


def test_smoke_covers_every_size():
    """The seeds of every test run have clusters of one, three and five members among them."""
    assert {size_of(seed) for seed in SMOKE_SEEDS} == {1, 3, 5}


@pytest.mark.slow
def test_seed_is_reproducible():
    """A seed gives the same run, to the last bit, whatever the hash seed of the process is."""
    outputs = [
        subprocess.run(
            [sys.executable, "-m", "tests.simulation", "--seed", "3"],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "4242")
    ]
    assert outputs[0] == outputs[1]
    assert "seed 3: ok" in outputs[0]


@pytest.mark.slow
def test_seeds_differ():
    """Two seeds give two different runs."""
    assert simulate(14).digest != simulate(31).digest


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.nightly
def test_enough_happens_in_a_few_dozen_seeds(capsys: pytest.CaptureFixture[str]):
    """A few dozen seeds cover as many events as the page on testing demands, and nothing breaks."""
    assert floors()["crashes"] > 0
    assert main(["--seeds", "40", "--from", "1000"]) == 0, capsys.readouterr().out
