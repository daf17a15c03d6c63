"""What a subscription has not had yet, read from the live messages in the order of revisions.

Pure. A replay goes in rounds. A round takes the published revision as its horizon, finds for
each matching topic where to go on, and merges their messages up to the horizon; messages
above it are left to the next round. Once a round has ended and its horizon is still the
published revision, nothing is missing, and what comes next comes live.

Nothing is read from history, so compaction does not matter. What retention removed first is
told as a gap, in the place where it would have come.

Of a subscription that selects messages, those that are left out are read here and not sent. It is
told now and then how far it has come, so that it need not go through them again.
"""

from __future__ import annotations

import heapq
from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from typing import Protocol

from coordinator.domains.topics import model, selection
from coordinator.domains.topics.model import TopicRecord
from coordinator.replica.domain import ListableRecords
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import (
    EARLIEST,
    LAST,
    LATEST,
    REVISION,
    SEQUENCE,
    TIME,
    TopicGap,
    TopicMessage,
    TopicMessages,
    TopicSubscribe,
)

READ_AHEAD = 256
"""Messages that a topic's cursor reads at once, if it is alone."""
READ_AHEAD_TOTAL = 4096
"""Messages that all cursors together hold, as long as each has one."""

Item = TopicMessages | TopicGap


class PublishedRecords(ListableRecords, Protocol):
    """The system keyspace at the published revision."""

    revision: int


@dataclass(slots=True, eq=False)
class _Cursor:
    """One topic's place in a round."""

    topic: str
    record: TopicRecord
    next: int
    gap: TopicGap | None
    buffer: deque[KeyValue] = field(default_factory=deque)


class Replay:
    """The state of one subscription's reading.

    Attributes:
        ready_revision: The published revision when it began.
        positions: Per topic, the last sequence that was given or told as gone.
        revision: Every message up to here has been given, if no round is under way.
    """

    def __init__(self, request: TopicSubscribe, revision: int) -> None:
        self._namespace = request.namespace
        self._pattern = request.pattern
        self._start = REVISION if request.start == LATEST else request.start
        self._after = revision if request.start == LATEST else request.position
        """Of topics without a position: the last revision, or sequence, that is not wanted."""
        if request.start == SEQUENCE:
            self._after -= 1
        elif request.start == LAST:
            self._after = self._after or revision
        self._headers = request.headers
        self._least = self._after if request.start == SEQUENCE else 0
        """No topic without a position begins before the message behind this one."""
        self._has_left_out = request.seen_revision > 0
        """Whether messages behind the positions may have been left out, up to ``_after``."""
        if self._has_left_out:
            self._start, self._after = REVISION, request.seen_revision
        self._left_out = 0
        """Messages that were left out since the client was told how far it has come."""
        self.positions: dict[str, int] = dict(request.after)
        self._unchecked: dict[str, None] = dict.fromkeys(request.after)
        """Topics whose position came from the client and may be beyond their end."""
        self.ready_revision = revision
        has_seen = bool(request.after or request.seen_revision)
        self.revision = revision if request.start == LATEST and not has_seen else 0
        self._horizon = 0
        self._placed: str | None = None
        """The last topic that has its place in this round; None if none is under way."""
        self._is_placing = False
        self._heap: list[tuple[int, str, _Cursor]] = []
        self._topic_count = 0

    def resume(self, revision: int, positions: dict[str, int]) -> None:
        """Go on from where the live messages have come to.

        Args:
            revision: Every message up to here has been given.
            positions: The last sequence of each topic that had messages meanwhile.
        """
        self.revision = max(revision, self.revision)
        self.positions = self.positions_with(positions)
        self._close_round()

    def positions_with(self, later: dict[str, int], limit: int | None = None) -> dict[str, int]:
        """Give the positions, or some of them, with those that live messages have come to."""
        if limit is not None:
            merged = dict(islice(self.positions.items(), limit))
            more = islice((topic for topic in later if topic not in merged), limit - len(merged))
            merged.update(dict.fromkeys(more, 0))
            return {topic: max(at, later.get(topic, 0)) for topic, at in merged.items()}
        merged = dict(self.positions)
        for topic, sequence in later.items():
            if sequence > merged.get(topic, 0):
                merged[topic] = sequence
        return merged

    def is_current(self, records: PublishedRecords) -> bool:
        """Tell whether nothing is left to read."""
        return self._placed is None and self.revision == records.revision

    def read(
        self, records: PublishedRecords, count: int, size: int, credit: int | None = None
    ) -> list[Item]:
        """Read the next messages, or do a part of the work that comes before them.

        Args:
            records: The state now.
            count: Messages to give, and those of the last one's revision: whoever goes on behind
                that must have had all of them.
            size: Payload bytes to give, roughly.
            credit: Messages to give at most; None for any number.

        Returns:
            Batches of messages and gaps, in order; possibly none although more will come.
        """
        if self._placed is None:
            self._horizon = records.revision
            self._placed, self._is_placing = "", True
            self._topic_count = records.count(*model.topics(self._namespace, self._pattern))
        items: list[Item] = []
        if not self._prepare(records, items):
            return items
        batch: list[TopicMessage] = []
        given = looked_at = last_revision = 0
        while self._heap and given != credit:
            revision, _, cursor = self._heap[0]
            is_full = given >= count or size <= 0 or looked_at >= selection.LOOKED_AT_MAX
            if is_full and revision != last_revision:
                break
            looked_at += 1
            last_revision = revision
            message = self._take(records, cursor, items, batch)
            if message is None:
                self._left_out += 1
                continue
            batch.append(message)
            given += 1
            size -= len(message.payload)
        if batch:
            items.append(TopicMessages(batch, batch[-1].revision))
        if self._left_out >= (selection.LOOKED_AT_MAX if self._heap else 1):
            self._left_out = 0
            items.append(TopicMessages([], self._heap[0][0] - 1 if self._heap else self._horizon))
        if not self._heap:
            self.revision = self._horizon
            self._close_round()
        return items

    def _close_round(self) -> None:
        self._placed = None
        self._heap = []
        self._unchecked = {}
        self._has_left_out = bool(self._headers)
        if (self._start != SEQUENCE or self._headers) and self.revision:
            # Topics that appear from now on have no message up to here.
            after = self._after if self._start == REVISION else 0
            self._start, self._after = REVISION, max(self.revision, after)

    # ------------------------------------------------------------ the beginning of a round

    def _prepare(self, records: PublishedRecords, items: list[Item]) -> bool:
        """Find the place of some more topics; True once all have theirs."""
        if self._is_placing:
            assert self._placed is not None
            # One that came after the horizon does no harm: its messages are left to the next round.
            topics, self._placed = model.next_topics(
                records, self._namespace, self._pattern, self._placed
            )
            for topic, record in topics:
                self._place(records, topic, record, items)
            self._is_placing = bool(self._placed)
        return not self._is_placing

    def _place(
        self, records: PublishedRecords, topic: str, record: TopicRecord, items: list[Item]
    ) -> None:
        position = self.positions.get(topic)
        gap = None
        if position is None:
            position, gap = self._begin(records, topic, record)
            position = max(position, self._least)
        elif topic in self._unchecked:
            position, gap = self._check_position(records, topic, record, position)
        if self._has_left_out and gap is None:
            position, gap = self._pass_over(records, topic, record, position)
        following = record.after(position)
        if gap is None and following < record.first_sequence:
            gap = TopicGap(topic, record.first_sequence, position)
        position = max(position, record.first_sequence - 1)
        self.positions[topic] = position
        cursor = _Cursor(topic, record, max(following, record.first_sequence), gap)
        self._fill(records, cursor)
        if cursor.gap is not None and not cursor.buffer:
            items.append(cursor.gap)

    def _begin(
        self, records: PublishedRecords, topic: str, record: TopicRecord
    ) -> tuple[int, TopicGap | None]:
        """Find where a topic without a position begins, and what the client misses before that."""
        first = model.first_message(records, self._namespace, topic, record.first_sequence)
        if first is None:
            sequence, revision_before = record.first_sequence, record.last_revision
        else:
            sequence = model.sequence_of(first.key)
            revision_before = model.decode_head(first.value).revision_before
        if self._start == EARLIEST:
            return sequence - 1, None
        if self._start == SEQUENCE:
            if sequence <= self._after + 1:
                return self._after, None
            missed = revision_before > 0
            return sequence - 1, TopicGap(topic, sequence, self._after) if missed else None
        if self._start == TIME:
            is_wanted = selection.is_since(self._after)
            begin = selection.first_where(records, self._namespace, topic, sequence, is_wanted)
            return begin - 1, None
        if self._start == LAST:
            last = selection.last_up_to(records, self._namespace, topic, sequence, self._after)
            if last:
                return last - 1, None
        if revision_before > self._after:
            return sequence - 1, TopicGap(topic, sequence, 0)
        if first is None or first.mod_revision > self._after:
            return sequence - 1, None
        return selection.last_up_to(records, self._namespace, topic, sequence, self._after), None

    def _pass_over(
        self, records: PublishedRecords, topic: str, record: TopicRecord, position: int
    ) -> tuple[int, TopicGap | None]:
        """Go on behind what was left out, whether it is still there or not."""
        begin, gap = self._begin(records, topic, record)
        if begin <= position:
            return position, None
        return begin, None if gap is None else TopicGap(topic, gap.first_sequence, position)

    def _check_position(
        self, records: PublishedRecords, topic: str, record: TopicRecord, position: int
    ) -> tuple[int, TopicGap | None]:
        """Check a position that a client sent: beyond the end, the topic began anew."""
        _, last = model.bounds(records, self._namespace, topic, record)
        if position <= last:
            return position, None
        return last, TopicGap(topic, last + 1, position)

    # ------------------------------------------------------------ the messages of a round

    def _fill(self, records: PublishedRecords, cursor: _Cursor) -> None:
        """Read ahead, and put the cursor into its place among the others."""
        limit = max(1, min(READ_AHEAD, READ_AHEAD_TOTAL // max(1, self._topic_count)))
        stored = records.scan(
            *model.messages(self._namespace, cursor.topic, cursor.next), limit=limit
        )
        for record in stored:
            if record.mod_revision > self._horizon:
                break
            cursor.buffer.append(record)
        if cursor.buffer:
            first = model.sequence_of(cursor.buffer[0].key)
            if first > max(cursor.next, cursor.record.after(cursor.next - 1)):
                after = cursor.next - 1 if cursor.gap is None else cursor.gap.after_sequence
                cursor.gap = TopicGap(cursor.topic, first, after)
            heapq.heappush(self._heap, (cursor.buffer[0].mod_revision, cursor.topic, cursor))

    def _take(
        self,
        records: PublishedRecords,
        cursor: _Cursor,
        items: list[Item],
        batch: list[TopicMessage],
    ) -> TopicMessage | None:
        """Take the message with the lowest revision, and tell of a gap before it.

        Gives None for one that is left out.
        """
        heapq.heappop(self._heap)
        if cursor.gap is not None:
            if batch:
                items.append(TopicMessages(batch[:], batch[-1].revision))
                batch.clear()
            items.append(cursor.gap)
            cursor.gap = None
        stored = cursor.buffer.popleft()
        sequence = model.sequence_of(stored.key)
        self.positions[cursor.topic] = sequence
        cursor.next = sequence + 1
        if cursor.buffer:
            entry = (cursor.buffer[0].mod_revision, cursor.topic, cursor)
            heapq.heappush(self._heap, entry)
        else:
            self._fill(records, cursor)
        if not selection.is_selected(stored, self._headers):
            return None
        return model.message_view(cursor.topic, stored)
