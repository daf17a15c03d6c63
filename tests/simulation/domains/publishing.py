"""Clients that use deduplicated, conditional, delayed and batched publishing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.reading import NowView
from coordinator.domains.topics import batches, commands, message_ids, model
from coordinator.domains.topics.delayed import commands as planned_commands
from coordinator.domains.topics.delayed import records
from coordinator.domains.topics.delayed.due_messages import DueMessages
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.errors import NotApplied, SequenceDiffers
from coordinator_sdk.protocol.publishing import (
    MessageDraft,
    PlannedMessageCancel,
    TopicPublishMany,
)
from coordinator_sdk.protocol.topics import TopicPublish, TopicPublishResult
from tests.simulation.client import Client, Refused
from tests.simulation.domains import SimulatedDomain

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.record import Record, Revision
    from tests.simulation.workload import Workload

IDS = 40
"""So few that clients often publish what another one has published."""
NEVER = 1 << 40
"""A sequence that no topic reaches."""


class Publisher:
    """One client that publishes.

    Args:
        work: The clients of the run, and their notes.
        client: This one.
    """

    def __init__(self, work: Workload, client: Client) -> None:
        self.work = work
        self.client = client
        self.rng = client.rng
        self.last = 0
        """The last message of the log that it knows of."""

    async def publish(self) -> None:
        """Publish until the run ends, and see that what was planned has come by then."""
        ways = (self._once, self._append, self._later, self._together)
        while not self.work.is_ending:
            try:
                await self.rng.choice(ways)()
                self.work.counts["messages in other ways"] += 1
            except Refused as refused:
                self.work.counts["refusals"] += 1
                if isinstance(refused.error, SequenceDiffers):
                    self.last = refused.error.details["last_sequence"]
            await self.work.pause()
        while await self.client.read(has_planned):
            await self.work.pause()

    async def _once(self) -> None:
        id = f"{self.rng.randrange(IDS)}"
        delay_ms = self.rng.choice((0, 0, 300))
        await self.client.change(
            TopicPublish("default", "once", b"once " + id.encode(), id=id, delay_ms=delay_ms)
        )

    async def _append(self) -> None:
        payload = b"%d by %d" % (self.last, self.rng.getrandbits(60))
        body = TopicPublish("default", "log", payload, expected_sequence=self.last)
        self.last = (await self.client.change(body)).sequence

    async def _later(self) -> None:
        payload, delay_ms = b"later %d" % self.rng.getrandbits(60), self.rng.choice((50, 500, 2000))
        later = await self.client.change(
            TopicPublish("default", "later", payload, delay_ms=delay_ms)
        )
        if self.rng.random() < 0.3:
            await self.work.pause()
            await self.client.change(PlannedMessageCancel("default", "later", later.id))

    async def _together(self) -> None:
        name, count = self.rng.getrandbits(60), self.rng.randrange(2, 6)
        drafts = [
            MessageDraft(f"together.{number % 2}", b"%d %d of %d" % (name, number, count))
            for number in range(count)
        ]
        if self.rng.random() < 0.3:
            drafts[self.rng.randrange(count)].expected_sequence = NEVER
        await self.client.change(TopicPublishMany("default", drafts))


def has_planned(node: Node) -> bool:
    """Tell whether messages are still to be published."""
    return bool(NowView(node.keyspace).scan(*records.due_at(), limit=1))


async def publish(work: Workload, client: Client) -> None:
    """Publish in all ways that there are."""
    await Publisher(work, client).publish()


# ---------------------------------------------------------------- what must hold


def check_publishing(record: Record) -> list[str]:
    """Planned messages come once and not early; expected sequences hold; a batch is whole."""
    cancelled = {
        (ack.body.topic, ack.body.id): ack.revision
        for ack in record.answered
        if type(ack.body) is PlannedMessageCancel
    }
    found: list[str] = []
    planned: dict[tuple[str, str], records.DelayedRecord] = {}
    for revision in record.revisions:
        messages = _messages_of(revision)
        at = f"revision {revision.number}"
        found += [f"{at}: {text}" for text in _check_batches(messages)]
        for place, message in _planned_of(revision).items():
            if message is not None:
                planned[place] = message
                continue
            due = planned.pop(place)
            published = messages.get((place[0], due.payload))
            if published is None and cancelled.get(place) != revision.number:
                found.append(f"{at}: planned message {place} is lost")
            elif published is not None and published[1].timestamp_ms < due.at_ms:
                found.append(f"{at}: planned message {place} comes before its time")
        for (topic, payload), (sequence, _) in messages.items():
            if topic == "log" and int(payload.split()[0]) != sequence - 1:
                found.append(f"{at}: {payload!r} became message {sequence} of the log")
    return found


def _messages_of(revision: Revision) -> dict[tuple[str, bytes], tuple[int, model.MessageRecord]]:
    """Return the messages of a revision by topic and payload, with their sequences."""
    messages = {}
    for space, event in revision.events:
        parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
        if parts[1:3] == (model.DOMAIN, "message") and event.kv.version == 1:
            message = model.decode_message(event.kv.value)
            messages[str(parts[3]), message.payload] = int(parts[4]), message
    return messages


def _planned_of(revision: Revision) -> dict[tuple[str, str], records.DelayedRecord | None]:
    """Return what a revision did to planned messages, by topic and id; None for those that went."""
    changes = {}
    for space, event in revision.events:
        parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
        if parts[1:3] == (model.DOMAIN, records.KIND):
            message = records.decode(event.kv.value) if event.kv.version else None
            changes[str(parts[3]), str(parts[4])] = message
    return changes


def _check_batches(messages: dict[tuple[str, bytes], Any]) -> list[str]:
    counts: dict[bytes, list[int]] = {}
    for topic, payload in messages:
        if topic.startswith("together."):
            name, _, _, count = payload.split()
            counts.setdefault(name, []).append(int(count))
    return [
        f"{len(there)} messages of {there[0]} are there that were published together"
        for there in counts.values()
        if len(there) != there[0]
    ]


# ---------------------------------------------------------------- mistakes


def hurry(propose_due: Any) -> Any:
    """The leader publishes what is due within the next second."""
    return lambda self, now_ms, wall_ms: propose_due(self, now_ms, wall_ms + 1000)


def publish_twice(publish_one: Any) -> Any:
    """A planned message is published by two leaders."""

    def mutant(txn: Any, place: records.Due) -> int:
        planned = records.decode(txn.get(records.delayed_key(*place[3:])).value)
        txn.perform(TopicPublish(place.namespace, place.topic, planned.payload))
        size: int = publish_one(txn, place)
        return size

    return mutant


def trust_every_clock(check_next: Any) -> Any:
    """A delay that a clock has measured which was ahead stays as long as that makes it."""
    return lambda self, start, wall_ms: None


def forget_ids(published: Any) -> Any:
    """Whoever publishes a message again publishes another one."""
    return lambda txn, command: None


def append_behind_anything(check_expected: Any) -> Any:
    """A message is appended whatever its publisher knows."""
    return lambda txn, command, record: None


def publish_the_rest(publish_one: Any) -> Any:
    """If one message of several is refused, the others are published."""

    def mutant(*args: Any) -> Any:
        try:
            return publish_one(*args)
        except NotApplied:
            return TopicPublishResult(0, 0)

    return mutant


DOMAIN = SimulatedDomain(
    publish,
    check_publishing,
    mistakes={
        "publish before the time": (DueMessages, "_propose_due", hurry),
        "planned for two leaders": (planned_commands, "_publish_or_queue", publish_twice),
        "forget ids of messages": (message_ids, "earlier_publish", forget_ids),
        "append behind anything": (commands, "_check_expected", append_behind_anything),
        "publish the rest": (batches, "_publish", publish_the_rest),
    },
)
