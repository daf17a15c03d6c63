"""Promises about planned hand-over."""

from __future__ import annotations

import random

import pytest

from coordinator_sdk.errors import GuardFailed
from coordinator_sdk.protocol.elections import (
    ElectionCampaign,
    ElectionHandOver,
    ElectionResign,
)
from coordinator_sdk.protocol.kv import Guard, Put
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.tickets import GRANTED, TicketState
from tests.promises.members import AnyMembers

NAME = ("default", "scheduler")
WITHIN_MS = 2_000


def stand(member: AnyMembers, session: int) -> TicketState:
    """Campaign, or read the state of the campaign."""
    state: TicketState = member.execute(ElectionCampaign(*NAME, session, "me", b"", f"t{session}"))
    return state


def passes(member: AnyMembers, session: int, token: int) -> bool:
    """Return whether a write guarded by a term is accepted."""
    guard = Guard("elections", *NAME, token, session, "me")
    try:
        member.execute(Put(b"k", b"v", guard=guard))
    except GuardFailed:
        return False
    return True


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("gapless-hand-over")
def test_a_hand_over_leaves_no_gap_in_leadership(member: AnyMembers, seed: int):
    """However a leader that was asked to leave ends, its successor has a live token from that
    revision on, and the old token is void."""
    rng = random.Random(seed)
    line = list(range(1, 12))
    for session in line:
        member.execute(SessionOpen(10_000_000, session, "app", f"host-{session}"))
        stand(member, session)
    while len(line) > 2:
        leader, successor = line[0], rng.choice(line[1:])
        token = stand(member, leader).token
        member.execute(ElectionHandOver(*NAME, f"host-{successor}", WITHIN_MS, "deploy"))
        line.remove(successor)
        line.insert(1, successor)
        if rng.random() < 0.3:
            member.execute(SessionClose(line.pop(1)))  # It is gone, so the next one follows.
        if rng.random() < 0.3:
            member.restart()
        assert stand(member, leader).reason == "deploy"
        assert passes(member, leader, token)
        before = member.machine.keyspace.revision
        match rng.choice(("resign", "end", "stay")):
            case "resign":
                member.execute(ElectionResign(*NAME, leader, "me", token))
            case "end":
                member.execute(SessionClose(leader))
            case "stay":
                member.advance(WITHIN_MS + 1_000)
        line.remove(leader)
        follows = stand(member, line[0])
        assert (follows.state, follows.token) == (GRANTED, before + 1)
        assert passes(member, line[0], follows.token)
        assert not passes(member, leader, token)
