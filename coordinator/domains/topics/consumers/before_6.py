"""Consumer groups before cluster format 6: one pattern, and no order across topics. Pure."""

from msgspec import Struct, structs

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import holding, records
from coordinator.domains.topics.consumers.open_batch import OpenBatch, start_batch
from coordinator.domains.topics.consumers.open_group import DEAD_MAX, OpenGroup
from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, Item
from coordinator.domains.topics.selection import FILTER_SCAN_MAX, is_selected
from coordinator.state.domain import DomainTxn
from coordinator_sdk.protocol import consumers
from coordinator_sdk.protocol.consumers import (
    TOPICS_PER_TAKE,
    ConsumerGroupResult,
    ConsumerGroupSetResult,
)

_ITEM_FIELDS = 10


class _Gap(Struct, array_like=True, tag="truncated"):
    topic: str
    first_sequence: int
    after_sequence: int


class Taken(Struct, array_like=True):
    """`MessagesTaken` without its later fields: the size of a stored result is replicated state."""

    token: int
    deliveries: list[consumers.Delivery]
    gaps: list[_Gap]
    has_more: bool
    ack_within_ms: int


class OpenGroupBefore6(OpenGroup):
    """An `OpenGroup` that selects and stores messages as the older formats do."""

    def encode(self, items: list[Item]) -> bytes:
        """Encode messages without their later fields."""
        return records.encode([structs.astuple(item)[:_ITEM_FIELDS] for item in items])

    def select(self, command: consumers.MessageTake, gaps: list[_Gap]) -> list[Item]:
        """Take redeliveries, and then new messages topic by topic."""
        taken = self._take_redeliveries(command.limit)
        last = self.record.looked_up_to
        for topic in command.topics or self._next_topics():
            room = command.limit - len(taken) - self.parked
            if room <= 0:
                self.has_more = True
                if not command.topics:
                    self.record.looked_up_to = last
                break
            taken += self._take_new(topic, room, gaps)
            last = topic
        if not command.topics and self.record.looked_up_to:
            self.record.has_left |= self.has_more
            self.has_more = True
        elif not command.topics:  # The scan has reached the last topic.
            self.has_more |= self.record.has_left
            self.record.has_left = False
        return taken

    def _take_redeliveries(self, limit: int) -> list[Item]:
        """Take messages for redelivery, in the order in which they came back."""
        txn, taken = self.txn, list[Item]()
        for stored in txn.scan(*self.all_of("again"), limit=limit):
            items = records.decode_items(stored.value)
            room = limit - len(taken)
            taken += items[:room]
            if len(items) > room:
                txn.put(stored.key, self.encode(items[room:]))
                break
            txn.delete(stored.key)
        self.record.waiting -= len(taken)
        return taken

    def _take_new(self, topic: str, limit: int, gaps: list[_Gap]) -> list[Item]:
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
            gaps.append(_Gap(topic, kept_from, first - 1))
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
            if self.claim_order(item.order):
                self.hold(item)
                taken.append(item)
            elif self.may_park(item.order):
                self.hold(item)
                self.park(item)
            else:
                break  # Asking again helps only once a parked message is settled.
            next_sequence = sequence + 1
        else:
            self.has_more |= len(messages) == scan_limit
        if next_sequence > first or is_gone:
            self.txn.put(self.key("cursor", topic), records.encode(next_sequence))
        return taken

    def _next_topics(self) -> list[str]:
        """Return the next page of topics to scan for messages, and advance ``looked_up_to``."""
        pattern = self.record.pattern
        if not topics.is_wildcard(pattern):
            self.record.looked_up_to = ""
            return [pattern]
        start, end = topics.topics(self.namespace, pattern, self.record.looked_up_to)
        page = self.txn.scan(start, end, limit=TOPICS_PER_TAKE)
        names = [topics.topic_of(stored.key) for stored in page]
        self.record.looked_up_to = names[-1] if len(names) == TOPICS_PER_TAKE else ""
        return names

    def _add_dead_letter(self, item: Item) -> None:
        txn, record = self.txn, self.record
        message = self.message_of(item)
        if message is not None:
            dead = structs.astuple(item)[:_ITEM_FIELDS], txn.meta.clock_ms, message.value
            txn.put(self.new_key("dead"), records.encode(dead))
            record.dead += 1
            if record.dead > DEAD_MAX:
                (oldest,) = txn.scan(*self.all_of("dead"), limit=1)
                txn.delete(oldest.key)
                record.dead -= 1
        self.settle([item])


def set_group(
    txn: DomainTxn,
    command: consumers.ConsumerGroupSet,
    old: ConsumerGroupRecord | None,
    group: ConsumerGroupRecord,
) -> ConsumerGroupSetResult:
    """Store a new or changed group."""
    namespace, name, within_ms = command.namespace, command.name, group.ack_within_ms
    if group == old:
        return ConsumerGroupSetResult(txn.revision - 1, False, within_ms, tries=group.tries)
    holding.update_index(txn, namespace, name, group)
    txn.put(records.key("group", namespace, name), records.encode_group(group))
    differences = [] if old is None else records.differences(old, group)
    return ConsumerGroupSetResult(txn.revision, True, within_ms, differences, group.tries)


def take(group: OpenGroupBefore6, command: consumers.MessageTake) -> Taken:
    """Hand the next messages to a consumer, as a new batch."""
    gaps: list[_Gap] = []
    taken = group.select(command, gaps)
    group.save()
    if not taken:
        return Taken(0, [], gaps, group.has_more, 0)
    deliveries = start_batch(group, command, taken)
    has_more = group.has_more or len(taken) == command.limit
    return Taken(group.txn.revision, deliveries, gaps, has_more, group.record.ack_within_ms)


def finish_settle(batch: OpenBatch, command: consumers.MessageSettle) -> ConsumerGroupResult:
    """Take back the messages that a consumer returns, and save its batch."""
    group = batch.group
    for back in command.back:
        items = batch.pop([back.number])
        for item in items:
            item.is_begun = not back.is_unused
        group.give_back(items, back.reason, back.delay_ms, back.is_dead)
    batch.save(command.extend)
    group.save()
    return ConsumerGroupResult(group.txn.revision, ack_within_ms=group.record.ack_within_ms)
