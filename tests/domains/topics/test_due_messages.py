"""What the leader proposes for planned messages."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.api.leader_tasks import RETRY_MS
from coordinator.api.reading import NowView
from coordinator.domains.topics import model
from coordinator.domains.topics.delayed.commands import DUE_PER_ENTRY
from coordinator.domains.topics.delayed.due_messages import (
    CHECKED_PER_TICK,
    ENTRIES_MAX,
    DueMessages,
)
from coordinator.domains.topics.delayed.totals import DelayedTally
from coordinator.wire import systemkey
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import TopicPublish
from tests.domains.small_node import BEGIN_MS, SmallLeader

HOUR_MS = 3_600_000


class Leader(SmallLeader):
    """A leader whose topic has planned messages."""

    def __init__(self) -> None:
        super().__init__(DueMessages)

    def plan(self, **when: int) -> None:
        self.set_clock()
        self.execute(TopicPublish("default", "a", b"x", **when))  # type: ignore[arg-type]

    def plan_many(self, count: int, **when: int) -> None:
        self.set_clock()
        drafts = [MessageDraft("a", b"x", **when)] * count  # type: ignore[arg-type]
        while drafts:
            self.execute(TopicPublishMany("default", drafts[:250]))
            del drafts[:250]

    def set_clock(self) -> None:
        self.clock_ms = self.replica.wall_ms - 1  # It goes on with each entry.

    @property
    def published(self) -> int:
        return len(NowView(self.keyspace).scan(*model.messages("default", "a")))


@pytest.fixture
def leader() -> Leader:
    """Return a leader that has looked once."""
    made = Leader()
    made.tick()
    return made


def test_messages_are_published_at_their_time(leader: Leader) -> None:
    """Nothing is proposed before a message is due, and one entry then."""
    leader.plan(delay_ms=60_000)
    leader.plan(at_ms=BEGIN_MS + 120_000)
    for _ in range(599):
        leader.tick(100)
    assert (leader.proposed, leader.published) == (0, 0)
    leader.tick(100)
    assert (leader.proposed, leader.published) == (1, 1)
    leader.tick(60_000)
    assert (leader.proposed, leader.published) == (2, 2)


def test_another_leader_publishes_on_time(leader: Leader) -> None:
    """The planned time survives a leader change: the next leader does not restart the wait."""
    leader.plan(delay_ms=HOUR_MS)
    leader.tick(HOUR_MS - 1000)
    node: Any = leader
    leader.leader_task = DueMessages(node)
    leader.tick()
    leader.tick(999)
    assert leader.published == 0
    leader.tick(1)
    assert leader.published == 1


def test_many_due_messages_are_published_in_batches(leader: Leader) -> None:
    """A few entries are in flight at a time, with a bounded number of messages each."""
    leader.plan_many(5 * DUE_PER_ENTRY + 1, delay_ms=1000)
    leader.tick(1000)
    assert (leader.proposed, leader.published) == (ENTRIES_MAX, ENTRIES_MAX * DUE_PER_ENTRY)
    for _ in range(2):
        leader.tick(1)
    assert leader.published == 5 * DUE_PER_ENTRY + 1


def test_a_lost_proposal_is_repeated(leader: Leader) -> None:
    """A proposal that never arrives is made again after some seconds, not with every tick."""
    leader.plan(delay_ms=1000)
    leader.loses = True
    leader.tick(1000)
    leader.tick(RETRY_MS)
    assert leader.proposed == 1
    leader.loses = False
    leader.tick(1)
    assert leader.published == 1


def test_a_late_answer_does_not_end_the_wait_for_the_next_proposal(leader: Leader) -> None:
    """A slow log would otherwise get ever more of them."""
    answers: list[Any] = []
    leader.replica.propose_internal = lambda body, cause, done: answers.append(done)
    leader.plan(delay_ms=1000)
    leader.tick(1000)
    leader.tick(RETRY_MS + 1)
    for done, proposed in ((answers[0], 2), (answers[1], 3)):
        done(None)
        leader.tick(1)
        assert len(answers) == proposed


def test_only_a_caught_up_leader_publishes(leader: Leader) -> None:
    """A member that does not lead, or has not caught up with the previous leader, waits."""
    leader.plan(delay_ms=1000)
    leader.replica.is_leader = False
    leader.tick(1000)
    leader.replica.is_leader = True
    leader.term = 2
    leader.tick(1000)
    assert leader.proposed == 0


@pytest.mark.parametrize("is_new", [False, True])
def test_a_clock_that_was_ahead_delays_nothing(leader: Leader, is_new: bool) -> None:
    """Delays measured by that clock restart once it is right, or another member leads."""
    leader.plan_many(CHECKED_PER_TICK + 1, at_ms=BEGIN_MS + 1100 * HOUR_MS)
    leader.tick(jump_ms=1000 * HOUR_MS)
    leader.plan(delay_ms=200 * HOUR_MS)
    if is_new:
        node: Any = leader
        leader.leader_task = DueMessages(node)
    leader.tick(jump_ms=-1000 * HOUR_MS)
    leader.tick(1)
    leader.tick(200 * HOUR_MS - 1)
    assert leader.published == 0
    leader.tick(1)
    assert leader.published == 1


def test_a_stalled_cluster_clock_does_not_extend_a_delay(leader: Leader) -> None:
    """While the cluster's clock is ahead of the leader's, a delay is as long as it should be."""
    leader.machine.clock_ms = BEGIN_MS + HOUR_MS
    leader.execute(TopicPublish("default", "a", b"x", delay_ms=1000))
    leader.tick(1)
    leader.tick(999)
    leader.tick(1)
    assert leader.published == 1


def test_planned_messages_are_counted_until_they_are_published(leader: Leader) -> None:
    tally, before = DelayedTally(), leader.revision
    leader.plan_many(2, delay_ms=1000)
    leader.plan(delay_ms=HOUR_MS)
    leader.tick(2000)
    counts = []
    for revision in range(before + 1, leader.revision + 1):
        for _, event in leader.keyspace.log.events(revision) or []:
            if (kind := systemkey.unpack(event.kv.key)[2]) in tally.kinds:
                tally.change(str(kind), event.prev_kv, event.kv if event.kv.version else None)
        counts.append(tally.delayed)
    assert counts == [2, 3, 1]
