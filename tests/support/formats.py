"""Raises the cluster format of a stepped member."""

from __future__ import annotations

from coordinator.wire.command import FORMAT, MemberPublish
from tests.support.stepped import MEMBER, SteppedMember


def upgraded(member: SteppedMember | None = None) -> SteppedMember:
    """Give a member whose cluster lets the clock come back."""
    member = member or SteppedMember()
    member.execute(MemberPublish(MEMBER, "m", [], 1, FORMAT, ["http://127.0.0.1:2380"]))
    return member


def publish(member: SteppedMember, id: int, format: int) -> int:
    """Have a member make itself known; gives the cluster's format behind it."""
    member.execute(MemberPublish(id, f"m{id}", [], id, format, [f"http://127.0.0.1:{id}"]))
    return member.machine.format
