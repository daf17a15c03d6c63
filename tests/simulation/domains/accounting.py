"""A group with two patterns whose topics are too small: every message is accounted for."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import backlog, open_group, records, taking
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    DeadLetterReplay,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.simulation.checkers.consumers import LOSSY, items_in
from tests.simulation.client import Client, Refused, Session
from tests.simulation.domains import SimulatedDomain
from tests.simulation.sessions import turns

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

GROUP: Final = "default", LOSSY
NEAR: Final = ("books.near.a", "books.near.b")
TOPICS: Final = (*NEAR, "books.far")
PATTERNS: Final = ("books.>", "books.near.*")
Message = tuple[str, int]


async def use_lossy_group(work: Workload, client: Client) -> None:
    """Publish more than the topics keep, and consume one of the group's patterns."""
    rng = client.rng
    while not work.is_ending:
        session, pattern = Session(client, rng.choice((600, 1500))), rng.choice(PATTERNS)
        settings: dict[str, Any] = {"ack_within_ms": 1000, "tries": 3, "ordered_by": "customer"}
        try:
            await client.change(
                ConsumerGroupSet(*GROUP, pattern, joins=True, hold=False, **settings)
            )
            for topic in TOPICS:
                await client.change(TopicCreate("default", topic, Retention(0, 3, 0)))
            await session.open()
        except Refused:
            await work.pause()
            continue
        work.sessions.append(session)
        for _ in turns(work, session, 12):
            try:
                await _take_part(work, client, session, pattern)
            except Refused:
                work.counts["refusals"] += 1
            await work.pause()
        session.stop_renewing()


async def _take_part(work: Workload, client: Client, session: Session, pattern: str) -> None:
    rng = client.rng
    for _ in range(rng.randrange(5)):
        headers = {"customer": rng.choice("abcdef")}
        payload = b"book %d" % rng.getrandbits(60)
        await client.change(TopicPublish("default", rng.choice(TOPICS), payload, headers))
    if rng.random() < 0.1:
        await client.change(DeadLetterReplay(*GROUP))
    limit = rng.randrange(1, 5)
    taken = await client.change(MessageTake(*GROUP, session.id, limit, begin=2, pattern=pattern))
    for delivery in taken.deliveries if rng.random() < 0.9 else ():
        settle = MessageSettle(*GROUP, session.id, taken.token, extend=[])
        if rng.random() < 0.4:
            settle.back = [GivenBack(delivery.number, "no", is_dead=rng.random() < 0.3)]
            settle.at_once = [delivery.number] * rng.randrange(2)
        else:
            settle.done = [delivery.number]
            work.record.acknowledged.add((LOSSY, delivery.message.topic, delivery.message.sequence))
        await client.change(settle)
        await work.pause()


class _Ledger:
    """What the history says about the group's messages, up to some revision."""

    def __init__(self) -> None:
        self.group: records.ConsumerGroupRecord | None = None
        self.unread: dict[str, dict[int, int]] = defaultdict(dict)
        """For each topic, the revisions of the messages from the cursor on, by sequence."""
        self.retained: set[Message] = set()
        self.early: set[Message] = set()
        """Published before format 6, which counts no gaps, or removed before a pattern matched."""
        self.places: Counter[Message] = Counter()
        self.ready: Counter[str] = Counter()
        self._contents: dict[bytes, list[Message]] = {}

    @property
    def counted(self) -> int:
        return 0 if self.group is None else self.group.missed + self.group.dropped

    def apply(self, stored: KeyValue, touched: set[Message], passed: dict[Message, int]) -> None:
        """Follow one write; note the messages that it moves, and those that a cursor passes."""
        parts = systemkey.unpack(stored.key)
        if parts[1:2] != ("topics",) or len(parts) < 4:
            return
        kind, name = str(parts[2]), str(parts[3])
        if kind == "message" and name in TOPICS:
            self._on_message((name, int(parts[4])), stored)
        elif name != LOSSY:
            return
        elif kind == "group":
            self.group = records.decode_group(stored.value)
        elif kind == "ready":
            self.ready[str(parts[-1])] += {0: -1, 1: 1}.get(stored.version, 0)
        elif kind == "cursor":
            topic, (first, _) = str(parts[-1]), records.decode_cursor(stored.value)
            for sequence in [each for each in self.unread[topic] if each < first]:
                passed[topic, sequence] = self.unread[topic].pop(sequence)
        else:
            now = [(item.topic, item.sequence) for item in items_in(kind, stored)]
            before = self._contents.get(stored.key, [])
            self._contents[stored.key] = now
            self.places.subtract(before)
            self.places.update(now)
            touched.update(before, now)

    def _on_message(self, message: Message, stored: KeyValue) -> None:
        if not stored.version:
            self.retained.discard(message)
            patterns = () if self.group is None else self.group.patterns
            if not any(model.matches(each.pattern, message[0]) for each in patterns):
                self.early.add(message)
            return
        self.retained.add(message)
        self.unread[message[0]][message[1]] = stored.mod_revision
        if self.group is None or not self.group.patterns:
            self.early.add(message)

    def disorder(self, passed: dict[Message, int]) -> list[str]:
        """Name the unread messages that were overtaken, or that no take would find."""
        assert self.group is not None
        newest = max(
            (at for message, at in passed.items() if message[0] in NEAR and self.places[message]),
            default=0,
        )
        overtaken = [
            f"{topic, sequence} was overtaken"
            for topic in NEAR
            for sequence, revision in self.unread[topic].items()
            if revision < newest and (topic, sequence) in self.retained
        ]
        return overtaken + [
            f"{topic} has unread messages and is not in the index"
            for topic, unread in self.unread.items()
            if unread and not self.ready[topic] and records.is_surveyed(self.group, topic)
        ]


def check_accounting(record: Record) -> list[str]:
    """Check that each message is acknowledged, in flight, waiting, dead, or counted in a gap."""
    ledger, violations = _Ledger(), list[str]()
    for revision in record.revisions:
        touched, passed, counted = set[Message](), dict[Message, int](), ledger.counted
        for space, event in revision.events:
            if space == SYSTEM:
                ledger.apply(event.kv, touched, passed)
        if ledger.group is None or not ledger.group.patterns:
            continue
        counted, moved = ledger.counted - counted, sorted({*touched, *passed})
        left = [message for message in moved if not ledger.places[message]]
        lost = [
            message
            for message in left
            if (LOSSY, *message) not in record.acknowledged and message not in ledger.early
        ]
        found = [f"{each} is in two places" for each in moved if ledger.places[each] > 1]
        if not len(lost) <= counted <= len(left):
            found.append(f"{left} left the group, {lost} unacknowledged; {counted} were counted")
        violations += [
            f"revision {revision.number}: {text}" for text in found + ledger.disorder(passed)
        ]
    return violations


def count_no_gap(report_missed: Any) -> Any:
    """What retention removes is not counted."""
    return lambda group, gap, count: None


def drop_removed_messages(miss: Any) -> Any:
    """A message that was removed after it was taken is settled without a gap."""
    return lambda group, item: group.settle([item])


def drop_foreign_messages(set_aside: Any) -> Any:
    """A redelivery for another pattern is discarded."""
    return lambda selection, item: True


def queue_no_topic(queue_for_groups: Any) -> Any:
    """A publish leaves the index as it is."""
    return lambda *arguments: None


def order_by_topic(place_of: Any) -> Any:
    """Topics are delivered by name."""
    return lambda message: (0, 0)


DOMAIN = SimulatedDomain(
    use_lossy_group,
    check_accounting,
    mistakes={
        "count no gap": (open_group.OpenGroup, "report_missed", count_no_gap),
        "drop a removed message silently": (open_group.OpenGroup, "miss", drop_removed_messages),
        "drop messages of other patterns": (
            taking.Selection,
            "_keep_for_other_pattern",
            drop_foreign_messages,
        ),
        "queue no topic": (backlog, "queue_for_groups", queue_no_topic),
        "deliver topics by name": (model, "place_of", order_by_topic),
    },
    clients=3,
)
