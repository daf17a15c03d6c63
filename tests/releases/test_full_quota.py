"""A full quota across the upgrade from format 10, whose rule for messages was another one."""

import asyncio
import json
from contextlib import suppress

import pytest

from coordinator.wire import features
from coordinator.wire.command import FORMAT
from coordinator_sdk import Client, NoSpace
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import release_of, run, today
from tests.support.processes import START_SECONDS
from tests.support.waiting import poll

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(240)]

OLD_FORMAT = features.SHARED_QUOTAS - 1
REPLAY = """
import json, random, sys
from coordinator.domains.topics.model import key_of
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine.machine import Machine
from coordinator.testing import apis  # Both releases have it there.
from coordinator.wire.command import Envelope
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol import consumers, topics
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.sessions import SessionOpen

machine = Machine([api.domain for api in apis()])
rng, states, errors = random.Random(int(sys.argv[2])), [], set()
machine.format = int(sys.argv[1])

def apply(command):
    envelope = Envelope(machine.format, 0, 0, 0, "", "", "", "", 1000 + machine.index, command)
    entry = Entry(1, machine.index + 1, data=machine.codec.encode(envelope))
    outcome = machine.apply(entry).outcome
    states.append([machine.chain.hex(), outcome.error])
    errors.add(outcome.error and outcome.error[0])
    return outcome.result

apply(SessionOpen(10_000, 1))
apply(QuotaPut("shop", "", 400_000))
apply(topics.TopicCreate("shop", "short", topics.Retention(max_messages=3)))
groups = {"archive": "readings.>", "tasks": "tasks", "one": "short", "other": "short"}
for name, pattern in groups.items():
    apply(consumers.ConsumerGroupSet("shop", name, pattern, hold=True))
while True:
    topic = rng.choice((f"readings.{rng.randrange(150)}",) * 3 + ("logs", "tasks", "short"))
    apply(topics.TopicPublish("shop", topic, bytes(rng.randrange(2000))))
    name = rng.choice([*groups, "tasks", "tasks"])
    if rng.random() < 0.7 and (token := apply(consumers.MessageTake("shop", name, 1, 1)).token):
        publishes = [topics.TopicPublish("shop", "bills", bytes(500))]
        rejected = [consumers.GivenBack(0, is_dead=True)]
        apply(rng.choice((
            consumers.MessageSettle("shop", name, 1, token, done=[0]),
            consumers.MessageSettle("shop", name, 1, token, back=rejected),
            consumers.MessageComplete("shop", name, 1, token, 0, publishes=publishes),
        )))
    survey = machine.keyspace.get(SYSTEM, key_of("survey", "shop", ""))
    if len(states) > 3000 and survey and b"readings." in survey.value[:12]:
        break  # The survey has a page left.
print(json.dumps([states, sorted(filter(None, errors))]))
"""


def test_a_log_that_ends_in_the_middle_of_a_survey_replays_to_the_same_state():
    """Both releases apply the same entries, and have the same hash chain and error after each."""
    arguments = "-c", REPLAY, str(OLD_FORMAT), "1"
    old, new = release_of(OLD_FORMAT).run(*arguments), run(*arguments)
    assert (old.returncode, new.returncode) == (0, 0), old.stderr + new.stderr
    states, errors = json.loads(old.stdout)
    assert errors == ["no_space", "topic_full"]
    assert json.loads(new.stdout)[0] == states


async def test_a_rolling_upgrade_at_a_full_quota_loses_no_held_message(tmp_path):
    cluster = ClusterProcess(tmp_path)
    for member in cluster.members:
        release_of(OLD_FORMAT).take(member)
    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with Client(*cluster.urls, namespace="shop") as client:
            await client.quotas.set(max_bytes=1 << 20)
            await client.consumers.set("archive", "readings.>")
            published = []

            async def publish_until_refused():
                with pytest.raises(NoSpace) as refused:  # noqa: PT012
                    while True:
                        number = str(len(published))
                        await client.topics.publish(f"readings.{number}", number.ljust(8000))
                        published.append(number)
                return refused.value

            for member in cluster.members:
                await publish_until_refused()
                await asyncio.to_thread(member.stop)
                today(member)
                await asyncio.to_thread(member.start, START_SECONDS)
            await poll(lambda: has_format(client))
            assert (await publish_until_refused()).details["group"] == "archive"
            async with client.topics.consume("readings.>", group="archive") as consumer:
                for number in published:
                    async with await anext(consumer) as message:
                        assert message.payload.decode().strip() == number
            await poll(lambda: is_accepted(client))
        assert "differ" not in cluster.output()
    finally:
        cluster.kill()


async def has_format(client):
    return (await client.cluster.status()).format == FORMAT


async def is_accepted(client):
    with suppress(NoSpace):
        return await client.topics.publish("readings.0", b"")
    return None
