"""Topics of a restored cluster: consumers that resume from earlier positions miss nothing."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.topics import model
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicGap,
    TopicList,
)
from tests.domains.fake_txn import whole
from tests.domains.topics.bench import NS, Bench

LIFE, LATER_LIFE = 1 << 50, 1 << 51


@pytest.fixture
def bench() -> Bench:
    return backed_up()


def backed_up() -> Bench:
    """Return the state of the backup: a topic with ten messages."""
    bench = Bench()
    for _ in range(10):
        bench.publish("a")
    return bench


def begin(bench: Bench, life: int) -> None:
    """Go on as a restored cluster does."""
    bench.machine.state.restore_revision = bench.machine.revision = life
    bench.machine.state.keyspace.raise_revision(life)


def sequences(bench: Bench, **start: Any) -> tuple[list[int], list[TopicGap]]:
    subscription = bench.subscribe("a", **start)
    bench.settle()
    return [sequence for _, sequence in bench.seen(subscription)], bench.gaps(subscription)


@pytest.mark.parametrize("position", [11, 20, 25, 4000])
def test_a_position_from_before_a_restore_skips_no_new_message(bench: Bench, position: int):
    """A consumer that had read messages lost by the restore gets all new ones, and a gap."""
    begin(bench, LIFE)
    for _ in range(15):
        bench.publish("a")
    got, gaps = sequences(bench, after={"a": position})
    assert got == [LIFE + n for n in range(15)]
    assert gaps == [TopicGap("a", LIFE, position)]


@pytest.mark.parametrize("position", [0, 3, 9, 10])
def test_a_position_within_the_backup_resumes_without_a_gap(bench: Bench, position: int):
    """A consumer that had read only what the backup has gets the rest and all new messages, without
    a gap."""
    begin(bench, LIFE)
    for _ in range(5):
        bench.publish("a")
    expected = [*range(position + 1, 11), *(LIFE + n for n in range(5))]
    assert sequences(bench, after={"a": position}) == (expected, [])
    assert sequences(bench, start="sequence", position=position + 1) == (expected, [])


def test_two_lives_of_one_backup_share_no_sequence(bench: Bench):
    """What was read in one life of a backup hides nothing of another one."""
    begin(bench, LIFE)
    bench.publish("a")
    assert sequences(bench, start="earliest")[0][-1] == LIFE
    bench = backed_up()
    begin(bench, LATER_LIFE)
    bench.publish("a")
    bench.publish("a")
    assert sequences(bench, after={"a": LIFE}) == (
        [LATER_LIFE, LATER_LIFE + 1],
        [TopicGap("a", LATER_LIFE, LIFE)],
    )


def test_a_topic_missing_from_the_backup_reuses_no_sequence(bench: Bench):
    """A topic that was created after the backup, and is created again, uses no sequence twice."""
    begin(bench, LIFE)
    bench.machine.apply(TopicCreate(NS, "b", Retention()))
    bench.publish("b")
    subscription = bench.subscribe("b", after={"b": 7})
    bench.settle()
    assert bench.seen(subscription) == [("b", LIFE)]
    assert bench.gaps(subscription) == [TopicGap("b", LIFE, 7)]


def test_an_empty_or_deleted_topic_reuses_no_sequence(bench: Bench):
    """A topic without messages at the restore also continues above the sequences of its former
    life."""
    bench.machine.apply(TopicDelete(NS, "a"))
    begin(bench, LIFE)
    bench.publish("a")
    assert sequences(bench, after={"a": 10}) == ([LIFE], [])
    assert sequences(bench, after={"a": 12}) == ([LIFE], [TopicGap("a", LIFE, 12)])


def test_starting_at_a_revision_works_across_restores(bench: Bench):
    """After any revision the messages with a higher one are delivered, whichever life they are
    from."""
    for life in (LIFE, LATER_LIFE):
        begin(bench, life)
        for _ in range(7):
            bench.publish("a")
    subscription = bench.subscribe("a", start="earliest")
    bench.settle()
    revisions = [message.revision for message in bench.messages(subscription)]
    assert len(revisions) == 24
    for revision in revisions:
        behind = bench.subscribe("a", start="revision", position=revision)
        bench.settle()
        assert [one.revision for one in bench.messages(behind)] == [
            other for other in revisions if other > revision
        ]
        assert bench.gaps(behind) == []


def test_limits_count_messages_not_sequence_numbers(bench: Bench):
    """Retention and a subscription's lag count the messages that exist."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 12, 0)))
    begin(bench, LIFE)
    bench.publish("a")
    (shown,) = whole(model.topics_view(bench.machine, TopicList(NS, pattern="a")))
    assert (shown.messages, shown.first_sequence, shown.last_sequence) == (11, 1, LIFE)
    slow = bench.subscribe("a", start="earliest", credit=4)
    bench.settle()
    assert bench.info(slow).lag == 7
    for _ in range(5):
        bench.publish("a")
    (shown,) = whole(model.topics_view(bench.machine, TopicList(NS, pattern="a")))
    assert (shown.messages, shown.first_sequence) == (12, 5)


def test_topic_records_keep_their_encoding_without_a_restore(bench: Bench):
    """A cluster that was never restored stores topics in the bytes that older members write."""
    stored = bench.machine.get(model.topic_key(NS, "a"))
    assert stored is not None
    assert stored.value[0] == 0x97  # An array of seven.
    begin(bench, LIFE)
    bench.publish("a")
    stored = bench.machine.get(model.topic_key(NS, "a"))
    assert stored is not None
    assert model.decode_topic(stored.value).jumps == [(10, LIFE)]
