"""Selects the messages of a new batch, from format 6 on. Pure.

A message gets its ordering value when it is first taken. A change of ``ordered_by`` therefore
applies to the messages that the group has not fetched yet.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import group_patterns, records, suspects
from coordinator.domains.topics.consumers.backlog import Backlog
from coordinator.domains.topics.consumers.open_group import WAITING_MAX
from coordinator.domains.topics.consumers.records import Item
from coordinator.domains.topics.selection import FILTER_SCAN_MAX, is_selected
from coordinator.wire import features

if TYPE_CHECKING:
    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator.domains.topics.consumers.records import GroupPattern
    from coordinator_sdk.protocol.consumers import MessageTake

PASSED_OVER_MAX: Final = 100
"""Most redeliveries that one take keeps for other patterns, or finds removed."""
PARKED_PER_TAKE: Final = 100
"""Most messages that one take parks, however few it asks for."""
_SUSPECTS: Final = 1 << 62
"""Sorts the waiting suspects after the other messages that are kept for a pattern."""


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
        self._passed_over = self._id = 0
        self._is_reading_suspects = False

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
        self._id = pattern.id
        if record.overflow:
            group.drain_overflow()
        if not self._take_redeliveries():
            return
        patterns = [pattern]
        if record.ordered_by and group.txn.format >= features.ORDER_ACROSS_PATTERNS:
            patterns += [one for one in record.patterns if not (one is pattern or one.is_dormant)]
        if not all(each.is_surveyed for each in patterns):
            group_patterns.continue_changes(group)
        if not all(each.is_surveyed for each in patterns):
            group.has_more = True
        elif not records.is_stopped(record) and not (refusal and (record.alone or record.waiting)):
            self._take_new(patterns)
            self.is_rationed = refusal is not None and bool(self.items)

    # ------------------------------------------------------------- redeliveries

    def _take_redeliveries(self) -> bool:
        """Take a suspect or other redeliveries; return whether the batch has room for more."""
        group = self._group
        if not group.record.waiting:
            return True
        start, end = group.all_of("aside", self._id)
        middle, self._is_reading_suspects = group.key("aside", self._id, _SUSPECTS), True
        self._redeliver((middle, end))
        self._is_reading_suspects = False
        return self._redeliver((start, middle)) and self._redeliver(group.all_of("again"))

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
        if suspects.is_suspect(item, group.record.tries):
            return self._accept_suspect(item)
        if self.items and len(message.value) > self._bytes_left:
            group.has_more = True
            return False
        self._bytes_left -= len(message.value)
        return self._add(item)

    def _accept_suspect(self, item: Item) -> bool:
        """Take a suspect as a batch of its own, or keep it where it holds up no other message."""
        group = self._group
        is_last = item.tries + 1 >= group.record.tries
        if not self.items and suspects.admit(group, self._command.session, is_last):
            self.is_alone = True
            return self._add(item)
        if self._is_reading_suspects:
            return False
        group.txn.put(group.new_key("aside", self._id, _SUSPECTS + is_last), group.encode([item]))
        self._passed_over += 1
        group.has_more = True
        return True

    def _add(self, item: Item) -> bool:
        self._group.record.waiting -= 1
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

    # ------------------------------------------------------------- new messages

    def _take_new(self, patterns: list[GroupPattern]) -> None:
        """Take messages of the first pattern, and queue earlier ones of the others."""
        group, items, record = self._group, self.items, self._group.record
        room, bytes_left = self._command.limit - len(items), self._bytes_left
        headers, ordered_by, hold = record.headers, record.ordered_by, record.hold
        holds_by_batch = group.txn.format >= features.SAFE_GROUPS
        backlog = Backlog(group, patterns, room)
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
            is_own = len(patterns) == 1 or topics.matches(self.pattern, reader.topic)
            if not is_own and record.waiting >= WAITING_MAX:
                break
            order = (
                topics.decode_message(message.value).headers.get(ordered_by) if ordered_by else ""
            )
            is_free = not order or group.claim_order(order)
            if order and not is_free and not group.may_park(order):
                break  # Any later message could overtake one behind this, so the pattern waits.
            item = Item(reader.topic, reader.advance(), order=order or "")
            if hold and not (is_free and is_own and holds_by_batch):
                group.hold(item)
            if not is_free:
                group.park(item)
            elif is_own:
                items.append(item)
                room -= 1
                bytes_left -= size
            else:
                self._keep_for_other_pattern(item)
                record.waiting += 1
                group.parked += 1
        backlog.save()
