"""Chooses the cluster format of a state machine or a stepped member."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.all_domains import DOMAINS
from coordinator.state.domain import Domain
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT, MemberPublish
from coordinator.wire.raft import ConfState
from tests.support.stepped import SteppedMember


def new_machine(
    domains: Sequence[Domain] = DOMAINS, *, format: int = FORMAT, voters: tuple[int, ...] = (1,)
) -> Machine:
    """Return the state machine of a new cluster; its next entry has the index 2.

    A bare `Machine` has format 1, which a real cluster leaves as soon as its members have started.
    """
    machine = Machine(domains)
    machine.begin(1, 1, ConfState(voters=voters))
    machine.format = format
    return machine


def publish(member: SteppedMember, id: int, format: int) -> int:
    """Publish the newest format that a member knows; return the cluster's format afterwards."""
    member.execute(MemberPublish(id, f"m{id}", [], id, format, [f"http://127.0.0.1:{id}"]))
    return member.machine.format
