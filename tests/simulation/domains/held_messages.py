"""A consumer group that holds retention: its topics are small, and still it misses no message."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics.consumers import holding, open_group
from coordinator.domains.topics.consumers.records import decode_items
from coordinator.domains.topics.model import decode_message
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import TopicFull
from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessageTake
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.simulation.client import Client, Refused, Session
from tests.simulation.clients.consumers import settle
from tests.simulation.domains import SimulatedDomain
from tests.simulation.sessions import turns

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

GROUP: Final = "keeper"
TOPICS: Final = ("held.near", "held.far")
WANTED: Final = {"wanted": "yes"}
KEPT_MAX: Final = 6
Message = tuple[str, int]


async def use_held_messages(work: Workload, client: Client) -> None:
    """Publish more than the topics keep, and be a member of the group that holds it."""
    rng = client.rng
    while not work.is_ending:
        session = Session(client, rng.choice((600, 1500)))
        try:
            for topic in TOPICS:
                await client.change(TopicCreate("default", topic, Retention(8000, KEPT_MAX, 0)))
            group = ConsumerGroupSet(
                "default", GROUP, "held.*", ack_within_ms=1000, tries=50, headers=WANTED
            )
            if await client.read(lambda node: node.machine.format) < features.SAFE_GROUPS:
                group.hold = True
            await client.change(group)
            await session.open()
        except Refused:
            await work.pause()
            continue
        work.sessions.append(session)
        for _ in turns(work, session, 12):
            try:
                await _take_part(work, client, session)
            except Refused as refused:
                is_full = isinstance(refused.error, TopicFull)
                work.counts["full topics" if is_full else "refusals"] += 1
            await work.pause()
        session.stop_renewing()


async def _take_part(work: Workload, client: Client, session: Session) -> None:
    rng = client.rng
    taken = await client.change(
        MessageTake("default", GROUP, session.id, rng.randrange(1, 4), list(TOPICS), 1)
    )
    if taken.gaps:
        work.record.violate(f"consumer group {GROUP!r} holds retention, and misses {taken.gaps}")
    for delivery in taken.deliveries if rng.random() < 0.8 else ():
        await settle(work, client, session, GROUP, taken.token, delivery)
    for _ in range(rng.randrange(5)):
        headers = {"wanted": rng.choice(("yes", "no"))}
        payload = b"held %d" % rng.getrandbits(60)
        await client.change(TopicPublish("default", rng.choice(TOPICS), payload, headers))


def check_held_messages(record: Record) -> list[str]:
    """No message goes that the group wants and has not handled, unless it has a copy."""
    violations: list[str] = []
    is_holding = False
    wanted: set[Message] = set()
    contents: dict[bytes, list[Message]] = {}
    places: Counter[Message] = Counter()
    handled: set[Message] = set()
    copies: set[Message] = set()
    for revision in record.revisions:
        gone: list[Message] = []
        touched: list[Message] = []
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] != ("topics",) or len(parts) < 4:
                continue
            kind, name = parts[2], str(parts[3])
            if kind == "message" and name in TOPICS:
                message = name, int(parts[4])
                if not event.kv.version:
                    gone.append(message)
                elif decode_message(event.kv.value).headers == WANTED:
                    wanted.add(message)
            elif name == GROUP and kind == "kept":
                message = str(parts[-2]), int(parts[-1])
                if event.kv.version:
                    copies.add(message)
                else:
                    copies.discard(message)
                    gone.append(message)
            elif name == GROUP and kind == "group":
                is_holding = event.kv.version > 0
            elif name == GROUP and kind in ("batch", "again", "later", "parked"):
                before, now = contents.pop(event.kv.key, []), _messages(event.kv)
                contents[event.kv.key] = now
                places.subtract(before)
                places.update(now)
                touched += before
        handled.update(message for message in touched if not places[message])
        if is_holding:
            violations += [
                f"revision {revision.number}: {message} went, which {GROUP!r} has to handle"
                for message in gone
                if message in wanted and message not in handled and message not in copies
            ]
    return violations


def _messages(stored: KeyValue) -> list[Message]:
    if not stored.version:
        return []
    return [(item.topic, item.sequence) for item in decode_items(stored.value)]


def hold_nothing(holds: Any) -> Any:
    """Retention asks no group."""
    return lambda group, message: False


def hold_what_is_new(hold: Any) -> Any:
    """Retention leaves only what nobody has taken yet."""
    return lambda *arguments: None


DOMAIN = SimulatedDomain(
    use_held_messages,
    check_held_messages,
    mistakes={
        "retention overlooks a group": (holding.HoldingGroup, "holds", hold_nothing),
        "let go of what is taken": (open_group.OpenGroup, "hold", hold_what_is_new),
    },
)
