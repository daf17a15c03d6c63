"""Directed schedules for situations that random runs reach too rarely.

A schedule asserts nothing: it only leads a group to where a wrong core fails the general checks.
"""

from __future__ import annotations

from collections.abc import Callable

from tests.raft.checker.adapter import Limits, Start
from tests.raft.checker.group import Group
from tests.raft.checker.model import ADD_VOTER, Change
from tests.raft.checker.recovery import recover

Schedule = Callable[[Start], None]


def _led(start: Start, voters: int, learners: int = 0, joiners: int = 0, **limits: int) -> Group:
    """Return a quiet group that member 1 leads. The IDs go to voters, learners and joiners."""
    ids = tuple(range(1, voters + learners + joiners + 1))
    group = Group(
        dict.fromkeys(ids, start),
        ids[:voters],
        ids[voters : voters + learners],
        limits=Limits(**limits),
    )
    group.elect(*ids)
    group.settle()
    return group


def restart_two_changes_behind(start: Start) -> None:
    """Members 1 and 2 could be a majority of three voters, while 3, 4 and 5 are one of five."""
    group = _led(start, voters=3, learners=2)
    group.do(1, "change", Change(ADD_VOTER, 4))
    group.settle(1, 3, 4, 5)
    group.do(1, "change", Change(ADD_VOTER, 5))
    group.settle(1, 3, 4, 5)
    group.network.clear()
    group.do(1, "restart")
    group.elect(1, 2, applies=False)
    group.elect(3, 4, 5)
    recover(group)


def learner_reads_from_a_restarted_sole_voter(start: Start) -> None:
    """The voter has lost its commit index, and leads again."""
    group = _led(start, voters=1, learners=1)
    group.propose(1)
    group.settle()
    group.do(1, "restart")
    group.read(2)
    group.elect(1)
    for event in group.take(lambda each: each.member == 1):
        group.run(event)
    recover(group)


def snapshot_that_is_reported_as_failed(start: Start) -> None:
    """A follower that is needed for the majority installs a snapshot, but its answers are lost."""
    group = _led(start, voters=1, joiners=1)
    group.do(1, "change", Change(ADD_VOTER, 2))
    group.settle(1)
    group.do(1, "tick")
    group.settle(until=lambda: any(each.action == "snapshot_sent" for each in group.network))
    group.settle(2)
    for event in group.take(lambda each: True):
        group.lose(event)
    recover(group)
