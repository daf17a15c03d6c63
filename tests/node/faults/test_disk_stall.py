"""A leader whose disk has stalled."""

from __future__ import annotations

from coordinator.node.faults.disk_stall import DiskStall
from coordinator.replica.effects import Append, Proposal
from coordinator.state.machine.requests import Outcome
from coordinator_sdk.protocol.kv import Put
from tests.node.replicas import TICK_MS, Replicas

LIMIT_MS = 2000


class Watched:
    """A watch over writes that are given by hand."""

    def __init__(self, *, leads: bool = True) -> None:
        self.now_ms = 0
        self.handed_over: list[int] = []
        self.disk_stall = DiskStall(
            limit_ms=LIMIT_MS,
            is_leader=lambda: leads,
            transfer_leadership=lambda: self.handed_over.append(self.now_ms),
        )

    def pass_time(self, ms: int, write: object | None) -> None:
        for _ in range(ms // TICK_MS):
            self.now_ms += TICK_MS
            self.disk_stall.tick(self.now_ms, write)


def test_a_stalled_write_triggers_a_leadership_transfer():
    """A write that stays the oldest pending one for too long makes the leader transfer leadership,
    repeatedly."""
    watched, write = Watched(), object()
    watched.pass_time(LIMIT_MS + TICK_MS, write)
    assert watched.handed_over == []
    watched.pass_time(LIMIT_MS, write)
    assert len(watched.handed_over) == 1
    watched.pass_time(LIMIT_MS, write)
    assert len(watched.handed_over) == 2


def test_a_busy_or_idle_disk_is_not_a_stall():
    """Neither any number of writes that each finish in time nor an idle disk counts as a stall."""
    watched = Watched()
    for _ in range(10):
        watched.pass_time(LIMIT_MS, object())
        watched.pass_time(LIMIT_MS * 2, None)
    assert watched.handed_over == []


def test_a_process_pause_is_not_a_disk_stall():
    """After a pause of the process, a pending write gets its full time limit again."""
    watched, write = Watched(), object()
    watched.pass_time(LIMIT_MS // 2, write)
    watched.now_ms += 10 * LIMIT_MS
    watched.pass_time(LIMIT_MS, write)
    assert watched.handed_over == []
    watched.pass_time(LIMIT_MS, write)
    assert len(watched.handed_over) == 1


def test_a_follower_ignores_a_disk_stall():
    """Only a leader reacts to a stalled disk."""
    watched = Watched(leads=False)
    watched.pass_time(10 * LIMIT_MS, object())
    assert watched.handed_over == []


def test_leadership_moves_away_from_a_stalled_disk():
    """Another member takes over although the former leader's disk never responds; nothing is lost,
    and the former leader sends nothing in the new term."""
    group = Replicas(3)
    former, outcomes = group.by_id[1], list[Outcome]()
    held: list[Append] = []
    former.order.persisted = held.append  # type: ignore[method-assign,assignment]
    former.propose(Proposal(Put(b"a", b"1"), outcomes.append))
    group.settle()
    assert held
    disk_stall = DiskStall(
        limit_ms=0,
        is_leader=lambda: former.is_leader,
        transfer_leadership=lambda: group.memberships[1].transfer(0, lambda answer: None),
    )
    disk_stall.tick(1, held[0])
    disk_stall.tick(2, held[0])
    group.settle()
    group.tick(2)
    assert group.leader.standing.id != 1
    assert not former.is_leader
    assert group.leader.machine.keyspace.revision == 2
    assert outcomes == []
