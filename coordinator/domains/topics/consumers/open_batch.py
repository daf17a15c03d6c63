"""A batch while an entry changes it, and the acknowledgement timeouts of its messages. Pure.

A batch has one timer. If its messages have their own timeouts, the timer runs for the earliest.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.domains.topics.consumers import records
from coordinator.wire import features
from coordinator_sdk.errors import NotHeld
from coordinator_sdk.protocol.consumers import Delivery, MessageTake
from coordinator_sdk.protocol.topics import TopicMessage

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator.domains.topics.consumers.records import Item


def start_batch(group: OpenGroup, command: MessageTake, taken: list[Item]) -> list[Delivery]:
    """Store messages as a new batch, whose token is this revision, and start its timer."""
    txn = group.txn
    for number, item in enumerate(taken):
        item.number = number
    for item in taken[: max(0, command.begin)]:
        item.is_begun, item.started_ms = True, txn.meta.clock_ms
    group.hold_batch(taken, group.key("batch", txn.revision))
    txn.put(group.key("batch", txn.revision), group.encode(taken), lease=command.session)
    txn.set_timer(group.key("within", txn.revision), group.record.ack_within_ms)
    return [
        Delivery(item.number, item.tries, TopicMessage(item.topic, item.sequence, 0, 0, b""))
        for item in taken
    ]


class OpenBatch:
    """The messages that a consumer has taken, while one entry changes them.

    Attributes:
        missing: The numbers that were asked for and are not in the batch.

    Raises:
        NotHeld: The batch has gone back to the group, or is settled.
    """

    def __init__(self, group: OpenGroup, session: int, token: int) -> None:
        self.group, self.session, self.token = group, session, token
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
        self.items = {item.number: item for item in records.decode_items(stored.value)}
        self.missing: list[int] = []

    def begin(self, numbers: Iterable[int]) -> None:
        """Record that the consumer has started on messages."""
        now_ms = self.group.txn.meta.clock_ms
        for number in numbers:
            item = self.items.get(number)
            if item is None:
                self.missing.append(number)
            elif not item.is_begun:
                item.is_begun, item.started_ms = True, now_ms

    def pop(self, numbers: list[int]) -> list[Item]:
        """Remove messages from the batch and return them; skip those already settled."""
        items = [item for number in numbers if (item := self.items.pop(number, None)) is not None]
        if len(items) < len(numbers):
            self.missing += sorted({*numbers} - {item.number for item in items})
        return items

    def pop_overdue(self) -> list[Item]:
        """Remove and return the messages whose time has run out with the batch's timer."""
        timed = [item for item in self.items.values() if item.renewed_ms]
        group = self.group
        # The timer has run for the earliest, whatever the clock says.
        earliest_ms = min((item.renewed_ms for item in timed), default=0)
        due_ms = max(earliest_ms, group.txn.meta.clock_ms - group.record.ack_within_ms)
        overdue = [item.number for item in timed if item.renewed_ms <= due_ms]
        return self.pop(overdue if len(overdue) < len(timed) else list(self.items))

    def save(self, extend: list[int] | None) -> None:
        """Write the remaining messages and restart the timer; delete an empty batch.

        Args:
            extend: The messages whose timeouts restart; None for all.
        """
        group, txn = self.group, self.group.txn
        if not self.items:
            self.missing += extend or ()
            txn.delete(self.key)
            txn.cancel_timer(self.timer)
            group.end_batch(self.token)
            return
        timer_ms = group.record.ack_within_ms
        if extend is not None and txn.format >= features.MESSAGE_TIMEOUTS:
            timer_ms = max(1, timer_ms - self._renew(extend))
        group.hold_batch(self.items.values(), self.key)
        txn.put(self.key, group.encode(list(self.items.values())), lease=self.session)
        txn.set_timer(self.timer, timer_ms)

    def _renew(self, numbers: list[int]) -> int:
        """Restart the timeouts of some messages; return how long the oldest has been running."""
        self.begin(numbers)
        earliest_ms = now_ms = self.group.txn.meta.clock_ms
        for number in numbers:
            if number in self.items:
                self.items[number].renewed_ms = now_ms
        for item in self.items.values():
            if item.is_begun:
                if not item.renewed_ms:
                    item.renewed_ms = item.started_ms or now_ms
                if item.renewed_ms < earliest_ms:
                    earliest_ms = item.renewed_ms
        return now_ms - earliest_ms
