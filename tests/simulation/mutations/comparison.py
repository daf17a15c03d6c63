"""Mutations of mixed-release operation and divergence detection."""

from __future__ import annotations

from typing import Any

from coordinator.node.faults.comparison import Comparison
from coordinator.node.node import Node
from coordinator.state.machine.machine import Machine
from coordinator.wire.peer import ChainAt


def follow_the_newest(raised: Any) -> Any:
    """The cluster has the format of its newest member, not of its oldest."""

    def mutant(machine: Machine) -> int:
        newest = max((member.format for member in machine.members.values()), default=1)
        return max(machine.format, newest)

    return mutant


def offer_what_is_too_new(refusal: Any) -> Any:
    """What a member does not know yet is proposed all the same."""
    return lambda machine, body: None


def hear_nobody(take: Any) -> Any:
    """What the others tell of their state is not compared."""

    def mutant(self: Comparison, member: int, reported: ChainAt) -> None:
        return

    return mutant


def answer_all_the_same(refuse: Any) -> Any:
    """A member that knows its state to be wrong goes on serving."""

    def mutant(self: Node, error: Any) -> None:
        return

    return mutant
