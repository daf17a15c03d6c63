"""A command costs the same with thousands of topics and groups as with ten, in executed lines."""

from contextlib import suppress
from functools import partial

import pytest

from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import Retention, TopicCreate
from tests.domains.topics.billing import GROUP, NS
from tests.domains.topics.quotas.shop import Shop
from tests.support.steps import steps_of

QUOTA = 16 << 20
SIZES = [
    pytest.param(1000, 100, marks=pytest.mark.medium),
    pytest.param(20_000, 1000, marks=pytest.mark.slow),
]


def refuse(shop, topic, error):
    with pytest.raises(error):
        shop.publish(topic, 100_000)


def costs(quota, topics, groups):
    """Return the cost of each command, in a namespace whose backlog has filled its share."""
    shop = Shop()
    shop.is_leader_prompt = False
    shop.set_quota(quota, 4 * QUOTA)
    shop.apply(TopicCreate(NS, "full", Retention(max_messages=3)))
    shop.fill(3, "full")
    for number in range(groups):
        # Only the last group of this topic has anything to handle.
        start = "earliest" if number == groups - 1 else "latest"
        shop.apply(ConsumerGroupSet(NS, f"full-{number:04}", "full", start=start))
        shop.apply(ConsumerGroupSet(NS, f"stopped-{number}", "clicks"))
        shop.apply(ConsumerGroupSet(NS, f"device-{number}", f"devices.{number}"))
    shop.apply(ConsumerGroupSet(NS, "archive", "readings.>"))
    shop.set("mail")
    for first in range(0, topics, 250):
        names = range(first, min(topics, first + 250))
        shop.apply(TopicPublishMany(NS, [MessageDraft(f"readings.{n}", b"") for n in names]))
    shop.fill(80, "logs", 100_000)
    shop.fill(50, "clicks", 100_000)
    shop.fill(1000, "readings.0", 100_000)
    refuse(shop, "clicks", NoSpace)
    found = {"refusal before the survey": steps_of(partial(refuse, shop, "clicks", NoSpace))}
    found["publish that makes room"] = steps_of(partial(shop.publish, "logs", 100_000))
    shop.lead()
    shop.fill(1000, "readings.0", 100_000)  # The leader's cuts may have made room for more.
    with suppress(TopicFull):
        shop.publish("full")
    shop.lead()
    shop.fill(2, "mail")
    taken = shop.take(limit=1)
    return found | {
        "publish": steps_of(partial(shop.publish, "logs")),
        "publish for a group": steps_of(partial(shop.publish, "mail")),
        "refusal for a pattern": steps_of(partial(refuse, shop, "readings.new", NoSpace)),
        "refusal for many groups": steps_of(partial(refuse, shop, "clicks", NoSpace)),
        "full topic": steps_of(partial(refuse, shop, "full", TopicFull)),
        "acknowledgment": steps_of(partial(shop.settle, taken, done=[0])),
        "forwarding": steps_of(partial(shop.forward, GROUP, "readings.1")),
    }


@pytest.mark.parametrize(("topics", "groups"), SIZES)
@pytest.mark.parametrize("quota", ["namespace", "cluster"])
def test_the_cost_does_not_grow_with_the_neighbors(quota, topics, groups):
    few, many = costs(quota, 10, 10), costs(quota, topics, groups)
    assert {name: cost for name, cost in many.items() if cost > 1.5 * few[name]} == {}


def test_a_full_topic_stops_at_the_first_group_that_holds_its_oldest_message():
    found = []
    for groups in (10, 200):
        shop = Shop()
        shop.limit(3)
        for number in range(groups):
            shop.apply(ConsumerGroupSet(NS, f"stopped-{number}", "orders.a"))
        shop.fill(4)
        found.append(steps_of(partial(refuse, shop, "orders.a", TopicFull)))
    assert found[1] < 1.5 * found[0]
