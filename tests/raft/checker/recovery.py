"""The end of a random run: without faults, the group must serve again."""

from __future__ import annotations

from tests.raft.checker.group import Group
from tests.raft.checker.model import Violation, is_majority
from tests.raft.checker.released import ExactReleasedCore

TIMEOUTS_MAX = 30
"""The election timeouts within which the group must recover."""


def recover(group: Group) -> bool:
    """Require that every member applies a new command, and has a new read answered.

    Returns:
        False for a deadlock of two voters that the specification lists.

    Raises:
        Violation: The group has not recovered, although it could.
    """
    for each in group.members:
        group.do(each, "bar", False)
    reads: dict[int, bytes] = {}
    for _ in range(TIMEOUTS_MAX * group.limits.election_ticks):
        for each, member in group.members.items():
            group.do(each, "tick")
            group.settle()
            if member.status.is_leader and each in member.state.removed:
                group.do(each, "restart")  # The engine stops it. It may still be needed as a voter.
                group.do(each, "bar", True)
        if group.leader() and _serves(group, reads):
            return True
    if _is_known_deadlock(group):
        return False
    statuses = {each: member.status for each, member in group.members.items()}
    raise Violation("progress", f"the group has not recovered: {statuses}")


def _serves(group: Group, reads: dict[int, bytes]) -> bool:
    leader, history = group.members[group.leader()], group.history
    before = history.commit
    group.propose(leader.id)
    group.settle()
    members = leader.state.voters + leader.state.learners
    if history.commit == before or any(
        group.members[each].state.applied < history.commit for each in members
    ):
        return False
    reads.update({each: group.read(each) for each in members})
    group.settle()
    return history.answered.issuperset(reads[each] for each in members)


def _is_known_deadlock(group: Group) -> bool:
    """Return whether one of two voters has the better log, but does not consider itself a voter."""
    members = group.members
    others = [
        members[voter]
        for each in members.values()
        if len(each.state.voters) == 2
        for voter in each.state.voters
        if voter not in members[voter].state.voters
    ]
    # Today's cores tell each other of a promotion (S30), but not of a removal.
    has_released = any(isinstance(each.core, ExactReleasedCore) for each in members.values())
    is_known = any(has_released or each.id in each.state.removed for each in others)
    return is_known and not _is_electable(group)


def _is_electable(group: Group) -> bool:
    """Return whether some member votes in its own configuration, and would win there."""
    members = group.members
    for each, member in members.items():
        voters = member.state.voters
        supporters = {other for other in voters if members[other].log.end <= member.log.end}
        if each in voters and is_majority(supporters, voters):
            return True
    return False
