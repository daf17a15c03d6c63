"""Consumers that take messages, stall, and then release or settle them."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    Delivery,
    GivenBack,
    MessageComplete,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.topics import TopicPublish
from tests.simulation.checkers.consumers import HANDLED
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import turns

if TYPE_CHECKING:
    from tests.simulation.workload import Workload

GROUPS = {"any order": "", "in order": "customer"}
"""The groups, and the header by which each is ordered."""
TOPICS = ("tasks.near", "tasks.far")
TTLS_MS = (600, 1500)


async def share_messages(work: Workload, client: Client) -> None:
    """Publish messages, and be a member of the groups that have them."""
    rng = client.rng
    while not work.is_ending:
        session = Session(client, rng.choice(TTLS_MS))
        try:
            for name, header in GROUPS.items():
                group = ConsumerGroupSet(
                    "default", name, "tasks.>", ack_within_ms=1000, tries=50, ordered_by=header
                )
                await client.change(group)
            await session.open()
        except Refused:
            await work.pause()
            continue
        work.sessions.append(session)
        for _ in turns(work, session, 12):
            try:
                await _take_part(work, client, session)
            except Refused:
                work.counts["refusals"] += 1
            await work.pause()
        session.stop_renewing()


async def _take_part(work: Workload, client: Client, session: Session) -> None:
    rng = client.rng
    for _ in range(rng.randrange(4)):
        headers = {"customer": rng.choice("ab")}
        payload = b"task %d" % rng.getrandbits(60)
        await client.change(TopicPublish("default", rng.choice(TOPICS), payload, headers))
    name = rng.choice(list(GROUPS))
    taken = await client.change(
        MessageTake("default", name, session.id, rng.randrange(1, 5), list(TOPICS), 1)
    )
    if taken.token and rng.random() < 0.2:
        # The process stands still: others get its messages, and it does not know.
        session.stop_renewing()
        await asyncio.sleep(session.ttl_ms / 1000 * (0.5 + rng.random() * 2))
    for delivery in taken.deliveries:
        await settle(work, client, session, name, taken.token, delivery)
        await work.pause()


async def settle(
    work: Workload, client: Client, session: Session, name: str, token: int, delivery: Delivery
) -> None:
    """Acknowledge a message of a group, alone or with a write, or give it back."""
    rng, number = client.rng, delivery.number
    message = name, delivery.message.topic, delivery.message.sequence
    choice = rng.random()
    if choice < 0.3:
        back = [GivenBack(number, "again", rng.choice((0, 300)))]
        at_once = [number] if delivery.tries else []  # Longer backoffs would outlast the run.
        together = [number] if choice < 0.05 else []
        await client.change(
            MessageSettle(
                "default", name, session.id, token, back=back, at_once=at_once, together=together
            )
        )
        return
    work.record.acknowledged.add(message)
    if choice < 0.5:
        await client.change(MessageSettle("default", name, session.id, token, done=[number]))
    else:
        value = b"by %d" % rng.getrandbits(60)
        put = Put(HANDLED + "/".join(map(str, message)).encode(), value)
        await client.change(MessageComplete("default", name, session.id, token, number, [put]))
    work.counts["messages shared"] += 1
