"""The checker passes the released core, finds bugs patched into it, and shows its deviations."""

from __future__ import annotations

import random

import pytest
from msgspec.structs import replace

from coordinator.wire.raft import MessageType, decode_message, encode_message
from tests.raft.checker import schedules
from tests.raft.checker.adapter import Limits, Start
from tests.raft.checker.bounds import SMALL
from tests.raft.checker.current import CurrentCore
from tests.raft.checker.exhaustive import Search
from tests.raft.checker.group import Group
from tests.raft.checker.model import Disk, Violation
from tests.raft.checker.random_runs import RandomRun
from tests.raft.checker.recovery import recover
from tests.raft.checker.released import ExactReleasedCore, ReleasedCore


def misreading(kind: MessageType, **fields: object) -> Start:
    """Return a core that takes some fields of one type of message to have fixed values."""

    class Misreading(ReleasedCore):
        def receive(self, data: bytes) -> None:
            message = decode_message(data)
            super().receive(
                encode_message(replace(message, **fields)) if message.type is kind else data
            )

    return Misreading


def forgetting_its_log(
    member: int, disk: Disk, limits: Limits, draw: random.Random
) -> ReleasedCore:
    """Start a core that has lost its last entry, unless it knows that entry to be committed."""
    if disk.commit < disk.log.last:
        disk = disk._replace(log=disk.log._replace(records=disk.log.records[:-1]))
    return ReleasedCore(member, disk, limits, draw)


BUGS = {
    "counts refusals as votes": misreading(MessageType.MSG_VOTE_RESP, reject=False),
    "counts rejections as acknowledgments": misreading(MessageType.MSG_APP_RESP, reject=False),
    "commits whatever it receives": misreading(MessageType.MSG_APP, commit=1000),
    "reads at an old index": misreading(MessageType.MSG_READ_INDEX_RESP, index=2),
    "never sees a rejection": misreading(MessageType.MSG_APP_RESP, index=0, reject=False),
    "loses an entry in a restart": forgetting_its_log,
}


@pytest.mark.parametrize("seed", range(3))
def test_the_released_core_passes_a_random_run(seed: int) -> None:
    RandomRun(seed, [ReleasedCore]).run()


@pytest.mark.parametrize("schedule", schedules.SCHEDULES)
def test_the_released_core_passes_a_directed_schedule(schedule: schedules.Schedule) -> None:
    is_deadlock = schedule is schedules.learner_misses_its_promotion
    assert recover(schedule(ReleasedCore)) is not is_deadlock


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize("name", SMALL)
def test_the_released_core_passes_the_small_searches(name: str) -> None:
    assert Search(SMALL[name], [ReleasedCore]).run() > 100


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
def test_random_runs_find_a_bug(bug: str) -> None:
    with pytest.raises(Violation):  # noqa: PT012
        for seed in range(200):
            RandomRun(seed, [BUGS[bug]]).run()


def test_the_exhaustive_search_finds_a_bug_with_a_trace_that_repeats_it() -> None:
    bounds, start = SMALL["writes"], BUGS["commits whatever it receives"]
    search = Search(bounds, [start])
    with pytest.raises(Violation) as found:
        search.run()
    group = Group(dict.fromkeys(bounds.voters, start), bounds.voters)
    for event in search.trace[:-1]:
        group.run(event)
    with pytest.raises(Violation) as repeated:
        group.run(search.trace[-1])
    assert str(repeated.value) == str(found.value)


@pytest.mark.parametrize(
    ("schedule", "check"),
    [
        (schedules.restart_two_changes_behind, "one change at a time"),
        (schedules.learner_reads_from_a_restarted_sole_voter, "linearizable reads"),
        (schedules.snapshot_that_is_reported_as_failed, "progress"),
    ],
)
def test_the_released_core_deviates_as_specified(schedule: schedules.Schedule, check: str) -> None:
    with pytest.raises(Violation, match=check):
        recover(schedule(ExactReleasedCore))


def test_a_released_follower_applies_before_its_term_is_durable() -> None:
    """Only a leader of a later release announces a commit that early."""

    def mixed(released: Start) -> Start:
        return lambda member, *rest: (released if member == 5 else CurrentCore)(member, *rest)

    assert recover(schedules.state_is_saved_before_the_term(mixed(ReleasedCore)))
    with pytest.raises(Violation, match="true acknowledgment"):
        schedules.state_is_saved_before_the_term(mixed(ExactReleasedCore))
