"""A subscription that resumes with positions whose messages a database failover has lost."""

import itertools

import pytest

from coordinator_sdk.protocol import topics
from tests.domains.topics.bench import NS, Bench
from tests.domains.topics.subscriber import Subscriber

pytestmark = pytest.mark.medium


def fail_over(counts, meanwhile=lambda bench: None):
    """Return a resumed subscriber; each topic has so many kept, lost and new messages."""

    def publish(bench, column):
        for topic, row in counts.items():
            for _ in range(row[column]):
                bench.publish(topic)

    primary, standby = Bench(), Bench()
    publish(primary, 0)
    publish(primary, 1)
    subscriber = Subscriber(primary, start="earliest")
    subscriber.receive()
    subscriber.stream.items.clear()
    publish(standby, 0)
    kept_revision = standby.fanout.records().revision
    publish(standby, 2)
    meanwhile(standby)
    subscriber.bench = standby
    subscriber.served = standby.fanout.subscribe(subscriber.stream.request(), subscriber.outlet, 1)
    subscriber.served.replay.rewind(kept_revision)
    subscriber.served.start()
    subscriber.receive()
    return subscriber


def test_each_lost_position_gets_one_gap_and_every_new_message_follows():
    """There are more positions than one step compares."""
    counts = {f"t{n}": row for n, row in enumerate(itertools.product(range(5), repeat=3))}
    subscriber = fail_over(counts)
    for topic, (kept, lost, new) in counts.items():
        gaps = [gap for gap in subscriber.gaps if gap.topic == topic]
        assert gaps == ([topics.TopicGap(topic, kept + 1, kept + lost)] if lost else [])
        sequences = [each.sequence for each in subscriber.messages if each.topic == topic]
        assert sequences == list(range(kept + 1, kept + new + 1))


@pytest.mark.parametrize(("lost", "new"), [(0, 1), (1, 1), (1, 2), (2, 3)])
def test_retention_does_not_hide_a_loss(lost, new):
    keep_one = topics.TopicCreate(NS, "t", topics.Retention(0, 1, 0))
    subscriber = fail_over({"t": (2, lost, new)}, lambda bench: bench.machine.apply(keep_one))
    assert bool(subscriber.gaps) == bool(lost)
    assert [each.sequence for each in subscriber.messages] == [2 + new]
