"""A client that changes retention rules, and publishes to topics that the rules delete."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from coordinator.api.reading import NowView
from coordinator.domains.topics.model import read_topic
from coordinator_sdk.protocol.topics import RetentionRuleDelete, RetentionRuleSet, TopicPublish
from tests.simulation.checkers.topics import SHORT_LIVED
from tests.simulation.domains import SimulatedDomain

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.client import Client
    from tests.simulation.workload import Workload

PATTERN, IDLE_MS = "idle.>", 1000


async def publish_and_wait(work: Workload, client: Client) -> None:
    """Publish to a topic and wait for its deletion, until the run ends."""
    rng = client.rng
    while not work.is_ending:
        if rng.random() < 0.5:
            await client.change_plainly(RetentionRuleDelete(SHORT_LIVED, PATTERN))
        rule = RetentionRuleSet(SHORT_LIVED, PATTERN, max_idle_ms=IDLE_MS)
        topic, sent_at = f"idle.{rng.randrange(3)}", client.loop.now
        message = TopicPublish(SHORT_LIVED, topic, rng.randbytes(16))
        is_waiting = await client.change_plainly(rule) and await client.change_plainly(message)
        await work.pause()
        while is_waiting and not work.is_ending:
            if await client.read(partial(is_gone, topic)):
                work.counts["idle topics"] += 1
                if (client.loop.now - sent_at) * 1000 < 0.9 * IDLE_MS:  # Clocks drift.
                    client.record.violate("a topic was deleted before its idle time")
                break
            await work.pause()


def is_gone(topic: str, node: Node) -> bool:
    """Return whether a member has deleted a topic."""
    record = read_topic(NowView(node.keyspace), SHORT_LIVED, topic)
    return record is None or record.is_deleted


DOMAIN = SimulatedDomain(
    publish_and_wait,
    lambda record: [],  # `check_topics` checks that no sequence is reused.
    clients=1,
    share=0,  # Only on request, so that the seeds that detect mutations keep their runs.
)
