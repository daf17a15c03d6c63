"""Promises about consumer groups."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from coordinator_sdk.errors import NotHeld
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    MessageComplete,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Put, Range, RangeResult
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.topics import TopicPublish
from tests.promises.members import AnyMembers

GROUP = ("default", "billing")


@pytest.mark.medium
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("consumer-group-delivery")
def test_a_message_is_held_by_one_member(member: AnyMembers, seed: int):
    """While members join and die and the cluster restarts, each message is handled by one member at
    a time, and its writes are applied once."""
    rng = random.Random(seed)
    member.execute(ConsumerGroupSet(*GROUP, "orders"))
    sessions = {number: member.open_session(number, 600_000) for number in (1, 2)}
    batches: dict[int, tuple[int, list[int]]] = {}
    handled: Counter[int] = Counter()
    for step in range(200):
        session = rng.choice(list(sessions))
        if step < 100:
            member.execute(TopicPublish("default", "orders", b"%d" % step))
        if rng.random() < 0.1:
            member.execute(SessionClose(session))
            del sessions[session]
            sessions[step + 10] = member.open_session(step + 10, 600_000)
        elif rng.random() < 0.5:
            taken = member.execute(MessageTake(*GROUP, session, 3))
            if taken.token:
                numbers = [each.message.sequence for each in taken.deliveries]
                living = [each for owner, each in batches.values() if owner in sessions]
                assert not set(numbers) & {number for each in living for number in each}
                batches[taken.token] = session, numbers
        elif batches:
            token = rng.choice(list(batches))
            owner, numbers = batches.pop(token)
            for number, sequence in enumerate(numbers):
                bill = Put(b"bill/%d" % sequence, b"%d" % token)
                done = MessageComplete(*GROUP, owner, token, number, [bill])
                if owner in sessions:
                    member.execute(done)
                    handled[sequence] += 1
                else:
                    with pytest.raises(NotHeld):
                        member.execute(done)
        if step % 50 == 49:
            member.restart(saves=step % 100 == 99)
    bills = member.machine.keyspace.range(Range(b"bill/", b"bill0"))
    assert isinstance(bills, RangeResult)
    assert {record.version for record in bills.kvs} == {1}
    assert handled == Counter(dict.fromkeys((int(r.key[5:]) for r in bills.kvs), 1))
    assert len(handled) > 20
