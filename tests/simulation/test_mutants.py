"""The simulator detects each mutation."""

import inspect
import itertools

import pytest

from tests.simulation.hunting import Found, hunt, last_seeds, seeds_for
from tests.simulation.mutants import MUTANTS, mutated
from tests.simulation.record import Record, recording
from tests.simulation.run import small_scale

SEEDS_MAX = 60
CPU_SECONDS_MAX = 200.0


def found_by(name: str) -> Found | None:
    """Play the seed that has shown a mistake the last time, and if it does not, some more."""
    seeds = itertools.islice(seeds_for(name, last_seeds()[name]), SEEDS_MAX)
    return hunt(name, seeds, CPU_SECONDS_MAX)


@pytest.mark.slow
def test_lost_acknowledgement_is_found():
    """Acknowledging before the sync is found."""
    assert found_by("acknowledge before sync")


@pytest.mark.slow
def test_lost_vote_is_found():
    """A vote that is not made durable is found."""
    assert found_by("vote not persisted")


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.nightly
@pytest.mark.parametrize("name", MUTANTS)
def test_mutation_is_found(name: str):
    """Each classic mistake is found within a few dozen seeds."""
    assert found_by(name)


def test_every_mistake_is_on_the_page():
    """The page on testing lists, for every mutation, the seed that shows it."""
    assert list(last_seeds()) == list(MUTANTS)


@pytest.mark.parametrize("name", MUTANTS)
def test_mutation_matches_the_signature_and_is_undone(name: str):
    """A mutant accepts the original's arguments and is removed afterwards. It is never applied to a
    protocol, whose methods are not called."""
    mutant = MUTANTS[name]
    assert not getattr(mutant.owner, "_is_protocol", False)
    right = getattr(mutant.owner, mutant.name)
    with mutated(name):
        wrong = getattr(mutant.owner, mutant.name)
        assert wrong is not right
        assert isinstance(wrong, property) == isinstance(right, property)
        parameters = inspect.signature(getattr(right, "fget", right)).parameters.values()
        by_name = [each.name for each in parameters if each.kind is each.KEYWORD_ONLY]
        by_place = [each for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
        inspect.signature(getattr(wrong, "fget", wrong)).bind(*by_place, **dict.fromkeys(by_name))
    assert getattr(mutant.owner, mutant.name) is right


def test_instrumentation_is_removed_afterwards():
    """Everything that the simulation patches in the product exists, and is restored afterwards."""
    from coordinator.engines.raft.sequencer import RaftSequencer
    from coordinator.node import node, persistence
    from coordinator.node.peers.outbox import Outbox
    from coordinator.replica.replica import Replica

    def replaced() -> list[object]:
        of_replica = [Replica._applied, Replica._applied_batch, Replica.set_leading, Replica.turn]
        of_replica.append(Replica._in_slices)
        of_order = [RaftSequencer.persisted, RaftSequencer.__init__]
        of_node = [node.Node._report_fault, persistence.CUT_CHECK_ENTRIES]
        return [*of_replica, *of_order, Outbox.add, *of_node]

    before = replaced()
    with recording(Record()), small_scale():
        assert all(one is not other for one, other in zip(before, replaced(), strict=True))
    assert replaced() == before
