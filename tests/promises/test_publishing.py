"""Promises about publishing."""

from __future__ import annotations

import random

import pytest

from coordinator.domains.topics import model
from coordinator.domains.topics.delayed.commands import DelayedMessagesPublish
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.topics import TopicPublish
from tests.promises.members import AnyMembers


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("message-deduplication")
def test_a_message_with_an_id_is_published_once(member: AnyMembers, seed: int):
    """Programs republish their own and each other's messages, at once or for later, and the cluster
    restarts: each message is stored once, with the sequence that all callers got, and none
    early."""
    rng = random.Random(seed)
    planned_ms: dict[bytes, int] = {}
    sequences: dict[bytes, int] = {}
    for step in range(300):
        payload = b"%d" % rng.randrange(60)
        delay_ms = rng.choice((0, 0, 500, 5000))
        body = TopicPublish("default", "orders", payload, id=payload.decode(), delay_ms=delay_ms)
        result = member.execute(body)
        assert result.changed == (payload not in planned_ms)
        planned_ms.setdefault(payload, result.at_ms)
        if result.sequence:
            assert sequences.setdefault(payload, result.sequence) == result.sequence
        member.advance(rng.randrange(300))
        member.execute(DelayedMessagesPublish(member.wall_ms))
        if step % 50 == 49:
            member.restart(saves=step % 100 == 99)
    member.advance(5000)
    member.execute(DelayedMessagesPublish(member.wall_ms))
    start, end = model.messages("default", "orders")
    store = member.machine.keyspace.stores[SYSTEM]
    messages = {
        model.sequence_of(key): model.decode_message(store.live[key].value)
        for key in store.keys.keys(start, end)
    }
    assert sorted(message.payload for message in messages.values()) == sorted(planned_ms)
    for sequence, message in messages.items():
        assert sequences.get(message.payload, sequence) == sequence
        assert message.timestamp_ms >= planned_ms[message.payload]
    assert len(messages) > 50
