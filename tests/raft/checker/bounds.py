"""The exhaustive searches, in two sizes."""

from __future__ import annotations

from dataclasses import replace

from tests.raft.checker.adapter import Limits
from tests.raft.checker.exhaustive import Bounds
from tests.raft.checker.group import Group
from tests.raft.checker.model import ADD_LEARNER, ADD_VOTER, REMOVE, Change


def _led(group: Group) -> None:
    """Member 1 leads, and all is quiet."""
    group.elect(1, *list(group.members)[1:])
    group.settle()


def _behind(group: Group) -> None:
    """Member 3 has missed an entry, which the leader has trimmed."""
    _led(group)
    group.propose(1)
    group.settle(1, 2)
    group.network.clear()
    group.do(1, "trim")
    group.do(1, "tick")


def _diverged(group: Group) -> None:
    """Members 1 and 2 have each led a term, and stored entries that nobody else has."""
    _led(group)
    group.propose(1)
    group.settle(1)
    group.elect(2, 3)
    group.settle(2)
    group.network.clear()
    for each in (1, 2):
        group.do(each, "resign")


THREE = (1, 2, 3)
_CHANGES = (
    Change(ADD_VOTER, 4),
    Change(REMOVE, 1),
    Change(REMOVE, 3),
    Change(REMOVE, 2, is_allowed=False),
)

SMALL = {
    "elections": Bounds(THREE, {"election": 2, "restart": 1, "delay": 1}, total=2),
    "writes": Bounds(
        THREE, {"propose": 1, "election": 1, "restart": 1, "delay": 1, "repeat": 1}, 2, prepare=_led
    ),
    "divergence": Bounds(
        THREE,
        {"election": 2, "isolate": 1, "restart": 1, "delay": 1},
        total=2,
        prepare=_diverged,
        limits=Limits(message_bytes=1),
    ),
    "reads": Bounds(
        THREE, {"read": 1, "election": 1, "isolate": 1, "delay": 1}, total=3, prepare=_led
    ),
    "snapshots": Bounds(
        THREE, {"propose": 1, "election": 1, "restart": 1, "delay": 1}, total=2, prepare=_behind
    ),
    "transfers": Bounds(
        THREE, {"transfer": 1, "propose": 1, "read": 1, "delay": 1}, total=2, prepare=_led
    ),
    "changes": Bounds(
        THREE,
        {"change": 2, "election": 1, "restart": 1},
        total=2,
        joiners=(4,),
        changes=_CHANGES,
        prepare=_led,
    ),
    "growth": Bounds(
        (1,),
        {"change": 2, "election": 1, "restart": 1, "read": 1},
        total=2,
        learners=(2,),
        joiners=(3,),
        changes=(Change(ADD_VOTER, 2), Change(ADD_LEARNER, 3), Change(REMOVE, 1)),
        prepare=_led,
    ),
    "all-orders": Bounds(
        (1, 2),
        {"propose": 1, "read": 1, "restart": 1, "election": 1},
        total=2,
        is_unordered=True,
        prepare=_led,
    ),
}

LARGE = {name: replace(bounds, total=bounds.total + 1) for name, bounds in SMALL.items()}
