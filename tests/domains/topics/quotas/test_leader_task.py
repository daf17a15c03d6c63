"""The leader of three members surveys quotas by itself, in virtual time."""

import asyncio

import pytest

from coordinator.api.reading import NowView
from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import records as groups
from coordinator.domains.topics.quotas import policy, records
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import ConsumerGroupRemove, ConsumerGroupSet
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.support.virtual import play

pytestmark = pytest.mark.medium

NS, QUOTA = "shop", 100_000


async def publish(members, topic, count):
    """Return how many messages were accepted."""
    for accepted in range(count):
        try:
            await members.leader().execute(TopicPublish(NS, topic, bytes(1000)))
        except (NoSpace, TopicFull):
            return accepted
    return count


def stored(members, key):
    return members.leader().keyspace.get(SYSTEM, key)


def topic(members, name):
    return model.read_topic(NowView(members.leader().keyspace), NS, name)


def test_history_yields_to_keys_without_any_publish():
    async def scene(members):
        for command in (QuotaPut(NS, "", QUOTA), QuotaPut(NS, "shop/")):
            await members.leader().execute(command)
        await publish(members, "logs", 60)
        await members.leader().execute(Put(b"shop/large", bytes(QUOTA // 2)))
        await members.until(lambda: topic(members, "logs").removed_by_quota >= 25)

    play(scene)


def test_the_leader_surveys_again_before_the_usage_reaches_the_surveyed_level():
    async def scene(members):
        for command in (QuotaPut(NS, "", QUOTA), QuotaPut(NS, "shop/")):
            await members.leader().execute(command)
        await members.leader().execute(Put(b"shop/large", bytes(QUOTA * 7 // 10)))
        for _ in range(30):
            await publish(members, "logs", 1)
            node = members.leader()
            gauges = node.machine.gauges(NS)
            assert gauges[0].used <= records.surveyed_levels(NowView(node.keyspace), NS, gauges)[0]

    play(scene)


def test_a_survey_that_publishers_have_outrun_is_repeated_without_a_pause(monkeypatch):
    starts, run = [], policy.run

    async def scene(members):
        node = members.leader()

        def long_survey(*arguments):
            starts.append(node.replica.now_ms)
            triggers = yield from run(*arguments)
            if len(starts) == 1:
                yield from [None] * 40_000
            return triggers

        for command in (QuotaPut(NS, "", QUOTA), QuotaPut(NS, "shop/")):
            await node.execute(command)
        monkeypatch.setattr(policy, "run", long_survey)
        await node.execute(Put(b"shop/large", bytes(QUOTA * 8 // 10)))
        await members.until(lambda: starts)
        assert await publish(members, "logs", 3) == 3
        await members.until(lambda: len(starts) > 1)
        assert starts[1] - starts[0] < 5000

    play(scene)


def test_a_new_leader_removes_the_marks_that_its_predecessor_left():
    async def scene(members):
        for command in (QuotaPut(NS, "", QUOTA), ConsumerGroupSet(NS, "slow", "clicks")):
            await members.leader().execute(command)
        assert 60 < await publish(members, "clicks", 100) < 70
        mark = groups.mark_key(NS, "slow", "clicks", NS)
        assert stored(members, mark) is not None
        former = members.cluster.leader
        await members.leader().execute(ConsumerGroupRemove(NS, "slow"))
        former.kill()
        await members.until(lambda: members.cluster.leader not in (None, former))
        await members.until(lambda: stored(members, mark) is None)
        await members.leader().execute(QuotaPut(NS, "", 10 * QUOTA))
        await members.until(lambda: stored(members, records.levels_key(NS)) is None)

    play(scene)


def test_a_full_quota_in_which_nothing_happens_costs_no_entries():
    async def scene(members):
        for command in (QuotaPut(NS, "", QUOTA), ConsumerGroupSet(NS, "slow", "clicks")):
            await members.leader().execute(command)
        await publish(members, "logs", 100)
        await publish(members, "clicks", 100)
        await asyncio.sleep(3)
        revision = members.leader().revision
        await asyncio.sleep(5)
        assert members.leader().revision == revision

    play(scene)


def test_a_full_topic_learns_which_of_its_groups_to_ask_first():
    async def scene(members):
        await members.leader().execute(TopicCreate(NS, "full", Retention(max_messages=1)))
        await publish(members, "full", 1)
        for number in range(20):
            start = "earliest" if number == 19 else "latest"
            await members.leader().execute(ConsumerGroupSet(NS, f"g{number:02}", "full", start))
        assert await publish(members, "full", 1) == 0
        await members.until(lambda: topic(members, "full").slowest_group == "g19")

    play(scene)
