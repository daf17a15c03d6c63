"""A consumer group that is rewound repeatedly, and must get each message once per rewind."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from coordinator.domains.topics.consumers import commands
from coordinator.domains.topics.consumers.records import decode_items
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRewind,
    ConsumerGroupSet,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.topics import EARLIEST, LATEST, TopicPublish
from tests.simulation.checkers.consumers import REWOUND
from tests.simulation.client import Client, Refused, Session
from tests.simulation.domains import SimulatedDomain
from tests.simulation.sessions import turns

if TYPE_CHECKING:
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

GROUP: Final = "default", REWOUND
TOPIC: Final = "tasks-for-ever"
Message = tuple[int, int]
"""Since when the group goes on, and the sequence."""


async def use_rewound_group(work: Workload, client: Client) -> None:
    """Publish messages, be a member of the group that has them, and have it begin anew."""
    rng = client.rng
    while not work.is_ending:
        session = Session(client, rng.choice((600, 1500)))
        try:
            await client.change(ConsumerGroupSet(*GROUP, TOPIC, ack_within_ms=1000, tries=50))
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
    await client.change(TopicPublish("default", TOPIC, b"task %d" % rng.getrandbits(60)))
    if rng.random() < 0.2:
        await client.change(ConsumerGroupRewind(*GROUP, rng.choice((EARLIEST, LATEST))))
        work.counts["rewound groups"] += 1
    taken = await client.change(MessageTake(*GROUP, session.id, rng.randrange(1, 5), [TOPIC], 1))
    for delivery in taken.deliveries:
        done = [delivery.number]
        await client.change(MessageSettle(*GROUP, session.id, taken.token, done=done))
        await work.pause()


def check_rewound_group(record: Record) -> list[str]:
    """Until it begins anew, a message is in one place, and never comes again once it is settled."""
    violations: list[str] = []
    contents: dict[bytes, list[Message]] = {}
    places: Counter[Message] = Counter()
    settled: set[Message] = set()
    for revision in record.revisions:
        touched: list[Message] = []
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] != ("topics",) or parts[3:4] != (REWOUND,):
                continue
            if parts[2] not in ("batch", "again", "later", "parked"):
                continue
            items = decode_items(event.kv.value) if event.kv.version else []
            before = contents.pop(event.kv.key, [])
            contents[event.kv.key] = now = [(int(parts[4]), item.sequence) for item in items]
            places.subtract(before)
            places.update(now)
            touched += [*before, *now]
        for message in dict.fromkeys(touched):
            if places[message] > 1:
                violations.append(f"revision {revision.number}: {message} is in two places")
            elif places[message] and message in settled:
                violations.append(f"revision {revision.number}: {message} is settled, and comes")
            elif not places[message]:
                settled.add(message)
    return violations


def go_on_as_before(rewound_group: Any) -> Any:
    """What the group had counts for what it begins anew."""

    def mutant(group: Any, *facts: Any) -> Any:
        return replace(rewound_group(group, *facts), created_revision=group.created_revision)

    return mutant


DOMAIN = SimulatedDomain(
    use_rewound_group,
    check_rewound_group,
    mistakes={"begin anew as before": (commands, "rewound_group", go_on_as_before)},
    share=0.05,
)
