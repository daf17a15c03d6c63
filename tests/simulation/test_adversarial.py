"""The code around the Raft core keeps its invariants under rapid, overlapping faults."""

import itertools
from functools import cache

import pytest

from coordinator.raft import RaftCore
from tests.simulation.faults import ADVERSARIAL
from tests.simulation.hunting import hunt, last_seeds, seeds_for
from tests.simulation.mutants import MUTANTS
from tests.simulation.run import simulate

SEARCHED_SEEDS_MAX = 300


@cache
def violations_of(seed: int) -> list[str]:
    """Return a seed's violations without any mutation, which several tests need."""
    return simulate(seed, ADVERSARIAL).violations


@pytest.mark.parametrize("seed", range(1, 5))
def test_a_seed_keeps_the_invariants(seed: int):
    assert violations_of(seed) == []


@pytest.mark.medium
def test_a_follower_that_misses_its_leaders_reboot_extends_no_deadline():
    """In this seed, the leader is reelected before one follower has heard from it again."""
    assert violations_of(29981474) == []


@pytest.mark.medium
def test_a_state_may_be_damaged_just_after_the_deciding_vote():
    assert violations_of(29982356) == []


@pytest.mark.medium
def test_membership_changes_leave_the_majority_that_a_rebuild_needs():
    """This seed adds two voters to three, and would otherwise remove both during a rebuild."""
    assert violations_of(29982961) == []


@pytest.mark.slow
def test_the_election_of_a_damaged_member_is_detected(monkeypatch):
    monkeypatch.setattr(RaftCore, "allow_campaigns", lambda core, is_allowed: None)
    runs = (simulate(seed, ADVERSARIAL) for seed in range(1, SEARCHED_SEEDS_MAX))
    assert any(
        "leads in term" in text and "is wrong" in text for run in runs for text in run.violations
    )


@pytest.mark.slow
@pytest.mark.parametrize("first", range(5, 105, 10))
def test_further_seeds_keep_the_invariants(first: int):
    for seed in range(first, first + 10):
        assert violations_of(seed) == [], f"seed {seed}"


@pytest.mark.medium
def test_a_seed_always_gives_the_same_run():
    first, second = (simulate(1, ADVERSARIAL) for _ in range(2))
    assert (first.digest, first.counts) == (second.digest, second.counts)


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", [name for name in MUTANTS if MUTANTS[name].profile.is_adversarial])
def test_the_general_checks_detect_a_mutation(name: str):
    """Other seeds are tried only if a change to the product has altered the recorded one's run."""
    found = hunt(name, itertools.islice(seeds_for(name, last_seeds()[name]), SEARCHED_SEEDS_MAX))
    assert found
    assert violations_of(found.seed) == []
