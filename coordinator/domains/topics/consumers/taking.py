"""Selects the messages of a new batch, from format 6 on. Pure."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import group_patterns, records
from coordinator.domains.topics.consumers.backlog import Backlog
from coordinator.domains.topics.consumers.records import Item
from coordinator.domains.topics.selection import FILTER_SCAN_MAX, is_selected

if TYPE_CHECKING:
    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator.domains.topics.consumers.records import GroupPattern
    from coordinator_sdk.protocol.consumers import MessageTake

PASSED_OVER_MAX: Final = 100
"""Most redeliveries that one take keeps for other patterns, or finds removed."""
PARKED_PER_TAKE: Final = 100
"""Most messages that one take parks, however few it asks for."""


class Selection:
    """The messages that one take hands to a consumer.

    Attributes:
        items: The messages.
        is_alone: Whether it is a single message that may have killed its earlier consumers.
        is_rationed: Whether they are the group's only new ones until they are settled, because the
            groups of the namespace have used up their allowance for overhead.
        pattern: The consumer's pattern.
    """

    def __init__(self, group: OpenGroup, command: MessageTake) -> None:
        self.items: list[Item] = []
        self.is_alone = self.is_rationed = False
        self.pattern = command.pattern or records.default_pattern(group.record)
        self._group, self._command = group, command
        self._bytes_left = command.max_bytes or sys.maxsize
        self._passed_over = 0

    def select(self) -> None:
        """Take redeliveries, and then new messages.

        Raises:
            NoSpace: The pattern is new, and the namespace has no room for its index.
        """
        group, record = self._group, self._group.record
        if not record.patterns:
            group_patterns.start(group)
            group_patterns.apply_changes(group)
            if self.pattern != record.pattern:
                # The request was authorized as in earlier formats, without its pattern.
                self.pattern, group.has_more = record.pattern, True
                return
        refusal = group.txn.quota_refusal(group.namespace, records.USAGE_KIND)
        if refusal is not None and records.find_pattern(record, self.pattern) is None:
            raise refusal
        pattern = group_patterns.find(group, self.pattern)
        if record.overflow:
            group.drain_overflow()
        if record.alone and any(session == self._command.session for session, _ in record.alone):
            return
        if len(record.patterns) > 1 and not self._redeliver(group.all_of("aside", pattern.id)):
            return
        if record.waiting and not self._redeliver(group.all_of("again")):
            return
        if not pattern.is_surveyed:
            group_patterns.continue_changes(group)
        if not pattern.is_surveyed:
            group.has_more = True
        elif not records.is_stopped(record) and not (refusal and (record.alone or record.waiting)):
            self._take_new(pattern)
            self.is_rationed = refusal is not None and bool(self.items)

    # ------------------------------------------------------------- redeliveries

    def _redeliver(self, queue: tuple[bytes, bytes]) -> bool:
        """Take from a queue of redeliveries; return whether the batch has room for more."""
        group, txn = self._group, self._group.txn
        for stored in txn.scan(*queue, limit=self._command.limit + PASSED_OVER_MAX + 1):
            items = records.decode_items(stored.value)
            for count, item in enumerate(items):
                if not self._accept(item):
                    if count:
                        txn.put(stored.key, group.encode(items[count:]))
                    return False
            txn.delete(stored.key)
        return not self.is_alone

    def _accept(self, item: Item) -> bool:
        """Take a redelivery or pass it over; return False if it must stay in its queue."""
        group = self._group
        if self.is_alone:
            return False
        if len(self.items) == self._command.limit or self._passed_over == PASSED_OVER_MAX:
            group.has_more = True
            return False
        if not topics.matches(self.pattern, item.topic) and self._keep_for_other_pattern(item):
            self._passed_over += 1
            return True
        message = group.message_of(item)
        if message is None:
            group.record.waiting -= 1
            group.miss(item)
            self._passed_over += 1
            group.has_more = True  # Settling the message may have unparked another.
            return True
        if is_suspect(item, group.record.tries):
            # The consumer gets nothing else meanwhile, so that it runs out of work.
            if self.items or self._has_batch():
                return False
            self.is_alone = True
        elif self.items and len(message.value) > self._bytes_left:
            group.has_more = True
            return False
        self._bytes_left -= len(message.value)
        group.record.waiting -= 1
        self.items.append(item)
        return True

    def _keep_for_other_pattern(self, item: Item) -> bool:
        """Keep a redelivery for the consumers of another pattern; False if this one may have it."""
        group = self._group
        owners = [
            each for each in group.record.patterns if topics.matches(each.pattern, item.topic)
        ]
        takes_any = not owners and not self._command.pattern
        if takes_any and group.txn.sender_may("topic:subscribe", group.namespace, item.topic):
            return False
        if active := [each for each in owners if not each.is_dormant]:
            group.txn.put(group.new_key("aside", active[-1].id), group.encode([item]))
        else:
            group.txn.put(group.new_key("stray"), group.encode([item]))
            group.release_order(item)
            group.has_more = True
        return True

    def _has_batch(self) -> bool:
        """Return whether the consumer's session has messages of this group."""
        group, session = self._group, self._command.session
        batches = group.txn.scan(*group.all_of("batch"), limit=records.BATCHES_COUNTED)
        return any(batch.lease == session for batch in batches)

    # ------------------------------------------------------------- new messages

    def _take_new(self, pattern: GroupPattern) -> None:
        group, items, record = self._group, self.items, self._group.record
        room, bytes_left = self._command.limit - len(items), self._bytes_left
        headers, ordered_by, hold = record.headers, record.ordered_by, record.hold
        backlog = Backlog(group, pattern, room)
        for reader, message in backlog:
            if headers and not is_selected(message, headers):
                if group.skipped >= FILTER_SCAN_MAX:
                    group.has_more = True
                    break
                group.skipped += 1
                reader.advance()
                continue
            size = len(message.value)
            if not room or (size > bytes_left and items) or group.parked >= PARKED_PER_TAKE:
                group.has_more = True
                break
            order = (
                topics.decode_message(message.value).headers.get(ordered_by) if ordered_by else ""
            )
            is_free = not order or group.claim_order(order)
            if order and not is_free and not group.may_park(order):
                break  # Any later message could overtake one behind this, so the pattern waits.
            item = Item(reader.topic, reader.advance(), order=order or "")
            if hold:
                group.hold(item)
            if is_free:
                items.append(item)
                room -= 1
                bytes_left -= size
            else:
                group.park(item)
        backlog.save()


def is_suspect(item: Item, tries: int) -> bool:
    """Return whether a message must be tried alone, so that it takes no others down with it.

    A single loss is usually not the message's fault, and trying a whole batch singly is slow.
    """
    return item.losses > 1 or (item.losses == 1 and item.tries + 1 >= tries)
