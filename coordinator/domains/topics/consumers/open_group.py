"""A consumer group and a batch while an entry changes them: taking, settling, redelivery. Pure.

A message is settled once it is acknowledged, or has become a dead letter.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, DeadRecord, Item
from coordinator.domains.topics.selection import FILTER_SCAN_MAX, is_selected
from coordinator.wire import systemkey
from coordinator_sdk.errors import NotFound, NotHeld
from coordinator_sdk.protocol.topics import TopicGap

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.state.domain import DomainTxn

TOPICS_PER_TAKE: Final = 100
"""Most topics that one request scans for new messages."""
PARKED_MAX: Final = 1000
"""Most messages that may be parked, i.e. wait behind an unsettled one with the same value of the
ordering header; at that limit the group continues with the topic only when one is settled."""
DEAD_MAX: Final = 10_000
"""Most dead letters that a group keeps; the oldest are dropped first."""
DELAY_STEP_MS: Final = 1_800_000
"""Longest timer of a delayed redelivery, and so the most that a change of leader adds to it."""


class OpenGroup:
    """A consumer group while one entry changes it; `save` writes the changes.

    Raises:
        NotFound: There is no such group.
    """

    def __init__(self, txn: DomainTxn, namespace: str, name: str) -> None:
        group = records.group_record(txn, namespace, name)
        if group is None:
            raise NotFound(
                f"there is no consumer group {name!r}: make it first, as `consume` does", name=name
            )
        self.txn, self.namespace, self.name = txn, namespace, name
        self.record: ConsumerGroupRecord = group
        self._stored = records.encode(group)
        self.has_more = False
        """Whether there may be more messages than were taken."""
        self.parked = 0
        """How many messages this entry has parked."""

    def save(self) -> None:
        """Write the group if it has changed."""
        value = records.encode(self.record)
        if value != self._stored:
            self.txn.put(records.key("group", self.namespace, self.name), value)

    def key(self, kind: str, *rest: str | int) -> bytes:
        """Return the key of one of its records."""
        return records.key(kind, self.namespace, self.name, self.record.created_revision, *rest)

    def all_of(self, kind: str, *rest: str | int) -> tuple[bytes, bytes]:
        """Return the range of its records of a kind."""
        return records.all_of(kind, self.namespace, self.name, self.record.created_revision, *rest)

    def new_key(self, kind: str, *rest: str | int) -> bytes:
        """Return a key that sorts after all keys of its kind, including this entry's."""
        of_entry = (*rest, self.txn.revision)
        last = self.txn.scan(*self.all_of(kind, *of_entry), limit=1, reverse=True)
        number = int(systemkey.unpack(last[0].key)[-1]) + 1 if last else 0
        return self.key(kind, *of_entry, number)

    # ------------------------------------------------------------- taking

    def take_redeliveries(self, limit: int) -> list[Item]:
        """Take messages for redelivery, in the order in which they came back."""
        txn, taken = self.txn, list[Item]()
        for stored in txn.scan(*self.all_of("again"), limit=limit):
            items = records.decode_items(stored.value)
            room = limit - len(taken)
            taken += items[:room]
            if len(items) > room:
                txn.put(stored.key, records.encode(items[room:]))
                break
            txn.delete(stored.key)
        self.record.waiting -= len(taken)
        return taken

    def take_new(self, topic: str, limit: int, gaps: list[TopicGap]) -> list[Item]:
        """Take the next messages of a topic that the group has not had yet."""
        txn, namespace = self.txn, self.namespace
        record = topics.read_topic(txn, namespace, topic)
        if record is None or not topics.matches(self.record.pattern, topic):
            return []
        kept_from, _ = topics.bounds(txn, namespace, topic, record)
        first = records.unread_from(txn, namespace, self.name, self.record, topic, kept_from)
        is_gone = first < kept_from
        # A group that holds retention and filters can only have lost messages it does not want.
        may_have_missed = not (self.record.hold and self.record.headers)
        if is_gone and may_have_missed and record.distance(first - 1, kept_from - 1):
            gaps.append(TopicGap(topic, kept_from, first - 1))
        next_sequence = first = max(first, kept_from)
        taken: list[Item] = []
        scan_limit = FILTER_SCAN_MAX if self.record.headers else limit
        messages = txn.scan(*topics.messages(namespace, topic, first), limit=scan_limit)
        for message in messages:
            sequence = topics.sequence_of(message.key)
            if not is_selected(message, self.record.headers):
                next_sequence = sequence + 1
                continue
            if not limit:
                self.has_more = True
                break
            limit -= 1
            item = Item(topic, sequence)
            if self.record.ordered_by:
                headers = topics.decode_message(message.value).headers
                item.order = headers.get(self.record.ordered_by, "")
            if self._claim_order(item):
                self._hold(item)
                taken.append(item)
            elif self._may_park(item):
                self._hold(item)
                self._park(item)
            else:
                break  # Asking again helps only once a parked message is settled.
            next_sequence = sequence + 1
        else:
            self.has_more |= len(messages) == scan_limit
        if next_sequence > first or is_gone:
            self.txn.put(self.key("cursor", topic), records.encode(next_sequence))
        return taken

    def _hold(self, item: Item) -> None:
        """Protect a message from retention until it is settled, if the group holds retention."""
        if self.record.hold and not item.is_held and not item.is_kept:
            item.is_held = True
            self.txn.put(self.key("held", item.topic, item.sequence), b"")

    def _claim_order(self, item: Item) -> bool:
        """Claim a message's ordering value; False if an unsettled message has it."""
        if not item.order:
            return True
        key = self.key("busy", item.order)
        if self.txn.get(key) is not None:
            return False
        self.txn.put(key, b"")
        return True

    def _may_park(self, item: Item) -> bool:
        """Return whether there is room to park one more message with this ordering value."""
        parked = self.all_of("parked", item.order)
        return self.txn.count(*parked, limit=PARKED_MAX) < PARKED_MAX

    def _park(self, item: Item) -> None:
        """Queue a message behind the unsettled ones with the same ordering value."""
        self.txn.put(self.new_key("parked", item.order), records.encode([item]))
        self.record.waiting += 1
        self.parked += 1

    def replay(self, letter: DeadRecord) -> None:
        """Redeliver a dead letter, even if its topic no longer has the message."""
        item = letter.item
        item.tries, item.reason, item.is_kept, item.is_held = 0, "", True, False
        self.txn.put(self.key("kept", item.topic, item.sequence), letter.message)
        if self._claim_order(item):
            self.redeliver([item])
        else:
            self._park(item)

    def next_topics(self) -> list[str]:
        """Return the next page of topics to scan for messages, and advance ``looked_up_to``."""
        pattern = self.record.pattern
        if not topics.is_wildcard(pattern):
            self.record.looked_up_to = ""
            return [pattern]
        page = topics.topics(self.namespace, pattern, self.record.looked_up_to)
        names = [
            topics.topic_of(stored.key) for stored in self.txn.scan(*page, limit=TOPICS_PER_TAKE)
        ]
        self.record.looked_up_to = names[-1] if len(names) == TOPICS_PER_TAKE else ""
        return names

    def end_scan(self) -> None:
        """After scanning `next_topics`, set `has_more` for all the group's topics."""
        record = self.record
        if record.looked_up_to:
            record.has_left |= self.has_more
            self.has_more = True
        else:
            self.has_more |= record.has_left
            record.has_left = False

    # ------------------------------------------------------------- settling

    def settle(self, items: Iterable[Item]) -> None:
        """Delete the records of settled messages, and unpark the next one behind each."""
        for item in items:
            if item.is_kept:
                self.txn.delete(self.key("kept", item.topic, item.sequence))
            if item.is_held:
                self.txn.delete(self.key("held", item.topic, item.sequence))
            if not item.order:
                continue
            parked = self.txn.scan(*self.all_of("parked", item.order), limit=1)
            if parked:
                self.txn.delete(parked[0].key)
                self.record.waiting -= 1
                self.redeliver(records.decode_items(parked[0].value))
            else:
                self.txn.delete(self.key("busy", item.order))

    def redeliver(self, items: list[Item], delay_ms: int = 0) -> None:
        """Queue messages for redelivery, at once or after a delay."""
        if not items:
            return
        self.record.waiting += len(items)
        if delay_ms:
            delay_redelivery(self.txn, self.new_key("later"), items, delay_ms)
        else:
            self.txn.put(self.new_key("again"), records.encode(items))

    def give_back(
        self, items: list[Item], reason: str, delay_ms: int = 0, is_dead: bool = False
    ) -> None:
        """Take back unsettled messages: each is redelivered, or becomes a dead letter."""
        again: list[Item] = []
        for item in items:
            if item.is_begun:
                item.tries += 1
                item.reason = reason
            item.number, item.is_begun = 0, False
            if is_dead or item.tries >= self.record.tries:
                self._add_dead_letter(item)
            else:
                self._hold(item)  # In case ``hold`` was switched on since it was taken.
                again.append(item)
        self.redeliver(again, delay_ms)

    def _add_dead_letter(self, item: Item) -> None:
        """Keep a message as a dead letter, unless retention has removed it."""
        txn, record = self.txn, self.record
        message = records.find_message(
            txn, self.namespace, self.name, record, item.topic, item.sequence
        )
        if message is not None:
            dead = DeadRecord(item, txn.meta.clock_ms, message.value)
            txn.put(self.new_key("dead"), records.encode(dead))
            record.dead += 1
            if record.dead > DEAD_MAX:
                (oldest,) = txn.scan(*self.all_of("dead"), limit=1)
                txn.delete(oldest.key)
                record.dead -= 1
        self.settle([item])


def delay_redelivery(txn: DomainTxn, key: bytes, items: list[Item], delay_ms: int) -> None:
    """Delay a redelivery, in steps: a new leader restarts only the running step."""
    step_ms = min(delay_ms, DELAY_STEP_MS)
    for item in items:
        item.later_ms = delay_ms - step_ms
    txn.put(key, records.encode(items))
    txn.set_timer(key, step_ms)


class OpenBatch:
    """The messages that a member has taken, while one entry changes them.

    Raises:
        NotHeld: The batch has gone back to the group, or is settled.
    """

    def __init__(self, group: OpenGroup, session: int, token: int) -> None:
        self.group = group
        self.key = group.key("batch", token)
        self.timer = group.key("within", token)
        stored = group.txn.get(self.key)
        if stored is None or stored.lease != session:
            raise NotHeld(
                f"these messages of consumer group {group.name!r} are not this member's any more: "
                "all are settled, the session has ended, or too much time passed without a sign",
                name=group.name,
                token=token,
            )
        self.session = session
        self.items = {item.number: item for item in records.decode_items(stored.value)}

    def pop(self, numbers: Iterable[int]) -> list[Item]:
        """Remove messages from the batch and return them; skip those already settled."""
        return [item for number in numbers if (item := self.items.pop(number, None)) is not None]

    def save(self) -> None:
        """Write the remaining messages and restart the timer; delete an empty batch."""
        txn = self.group.txn
        if self.items:
            value = records.encode(list(self.items.values()))
            txn.put(self.key, value, lease=self.session)
            txn.set_timer(self.timer, self.group.record.ack_within_ms)
        else:
            txn.delete(self.key)
            txn.cancel_timer(self.timer)
