"""Replays the stored messages that a subscription has not had yet, in revision order. Pure.

A replay works in rounds. A round takes the published revision as its horizon, finds the position in
each matching topic that has changed since the subscription was last complete, and merges those
topics' messages up to the horizon; later messages are left to the next round. Rounds therefore
shrink while writes continue, until one fits into a single step. Its horizon is then still the
published revision, so the subscription has caught up and can go live.

No message is read from history, so compaction does not matter. Messages that retention deleted
first are reported as a gap, in the place where the last of them would have come. A client that
resumes by revision has therefore been sent every gap up to that revision. A topic can be
forgotten at any time, so each step first reports the gaps in such topics.

With a header filter, messages that don't match are read here and not sent. Now and then the client
is sent its progress, so that a reconnect need not scan them again, and their removal is not a gap.

Messages are sent in the order of their revisions, and within a revision by topic. A revision and a
topic therefore say where a replay stands, which lets it drop its positions to save memory.
"""

from __future__ import annotations

import heapq
from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Protocol

from msgspec.structs import replace

from coordinator.domains.topics import model, selection
from coordinator.domains.topics.forgotten_gaps import ForgottenGaps
from coordinator.domains.topics.lost_messages import LostMessages
from coordinator.domains.topics.model import TopicRecord
from coordinator.state.domain import ListableRecords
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

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.domains.topics.changed_topics import Names, TopicSearch

READ_AHEAD = 256
"""Most messages that one topic's cursor reads ahead."""
READ_AHEAD_TOTAL = 4096
"""Most messages that all cursors together read ahead, but each reads at least one."""
FEW_TOPICS_MAX = 10
"""Most topics that a round opens without first searching for those that have changed."""
LAST_REPEATED_MAX = 50
"""Most topics of a start with the last messages, above which their end is announced. A client that
sends only some of its positions would otherwise get the rest again after a reconnect."""

Item = TopicMessages | TopicGap


class PublishedRecords(ListableRecords, Protocol):
    """The system keyspace at the published revision: the newest one that clients may see."""

    revision: int


@dataclass(slots=True, eq=False)
class _Cursor:
    """One topic's position and read-ahead buffer in a round."""

    topic: str
    record: TopicRecord
    next: int
    gap: TopicGap | None
    buffer: deque[KeyValue] = field(default_factory=deque)


def _split_progress(request: TopicSubscribe, revision: int) -> tuple[TopicSubscribe, int]:
    """Separate the progress that a client has saved from its positions; 0 if it has none."""
    key = f"progress of {request.pattern}"
    if key not in request.after:
        return request, 0
    after = dict(request.after)
    progress = after.pop(key)
    is_of_this_cluster = progress <= revision  # A restored cluster may not have reached it.
    return replace(request, after=after), progress if is_of_this_cluster else 0


class Replay:
    """The replay of one subscription.

    Attributes:
        ready_revision: The published revision when it began.
        positions: For each topic, the last sequence that was delivered or reported as gone.
        revision: Every message up to here has been delivered, if no round is under way.
        skipped_to: Topics that have not changed after this revision may lack a position.
        is_preparing: Whether a round has begun, and some of its topics have no position yet.
    """

    def __init__(
        self, request: TopicSubscribe, revision: int, search: Callable[[], TopicSearch]
    ) -> None:
        self._search = search
        request, progress = _split_progress(request, revision)
        self._namespace = request.namespace
        self._pattern = request.pattern
        self._start = REVISION if request.start == LATEST else request.start
        self._after = revision if request.start == LATEST else request.position
        """For topics without a position: the revision or sequence to start after, or the time."""
        if request.start == SEQUENCE:
            self._after -= 1
        elif request.start == LAST:
            self._after = self._after or revision
        self._headers = request.headers
        self._filtered_to = progress if request.headers else 0
        """The saved progress: an earlier run has had every matching message up to here."""
        self._retained_at = 0
        """For a start with whatever is retained: the revision at which the subscription began."""
        if request.start in (EARLIEST, TIME):
            self._retained_at = request.ready_revision or (0 if request.seen_revision else revision)
        self._is_resumed = bool(self._retained_at and request.ready_revision)
        self._since_ms = request.position if request.start == TIME else 0
        self._position_min = self._after if request.start == SEQUENCE else 0
        """The lowest start for a topic that is not in `positions` yet."""
        self._may_have_filtered = request.seen_revision > 0
        """Whether messages after the positions, up to ``_after``, may have been filtered out."""
        if self._may_have_filtered:
            self._start, self._after = REVISION, request.seen_revision
        self._filtered_out = 0
        """Messages filtered out since the client was last sent its progress."""
        self.positions: dict[str, int] = dict(request.after)
        self._given = request.after
        self._suspended_at = (0, "")
        """The revision and topic of the next message at the last `suspend`; 0 before that."""
        self._unchecked: dict[str, None] = dict.fromkeys(request.after)
        """Topics whose position came from the client and may be beyond their end."""
        self.ready_revision = revision
        has_seen = bool(request.after or request.seen_revision)
        self.revision = revision if request.start == LATEST and not has_seen else 0
        self._horizon = 0
        self.skipped_to = 0
        self._to_open: Names | None = None
        """The topics whose position this round has yet to find; None between rounds."""
        self.is_preparing = False
        self._heap: list[tuple[int, str, _Cursor]] = []
        """The cursors that have messages, by the revision of their gap or else their next one."""
        self._topic_count = 0
        self._sent_to = 0
        """Every message up to here has been delivered, even if a round is under way."""
        self._forgotten_gaps = ForgottenGaps(request, revision, progress)
        self._lost_messages: LostMessages | None = None
        self._forgotten: set[str] = set()
        """Forgotten topics whose positions are needed until the next step."""

    def rewind(self, kept_revision: int) -> None:
        """Begin with a gap for each position whose message a database failover has lost.

        Args:
            kept_revision: The last revision that the failover kept. The client has received nothing
                since the failover.
        """
        self._lost_messages = LostMessages(
            self._namespace, self._pattern, self._given, kept_revision
        )

    def forget_later(self, topic: str) -> None:
        """Drop the position in a forgotten topic, once it has been checked for a gap."""
        if topic in self.positions:
            self._forgotten.add(topic)

    def resume(self, revision: int, positions: dict[str, int]) -> None:
        """Continue from where live delivery has stopped.

        Args:
            revision: Every message up to here has been delivered.
            positions: The last sequence of each topic that had messages meanwhile.
        """
        self.revision = max(revision, self.revision)
        for topic, sequence in positions.items():
            if sequence > self.positions.get(topic, self._position_min):
                self.positions[topic] = sequence
        self._close_round()

    def suspend(self) -> None:
        """Free the cursors and all positions that can be found again; the next read does that."""
        next_at = (self.revision + 1, "") if self.revision else (0, "")
        if self._heap and not self.is_preparing:
            next_at = self._heap[0][:2]
            self._is_resumed = bool(self._retained_at)  # What is removed from now on was missed.
        revision, topic = self._suspended_at = max(self._suspended_at, next_at)
        for _, _, cursor in self._heap:
            if cursor.gap is not None:  # Its position has already passed the gap.
                self.positions[cursor.topic] = cursor.gap.after_sequence
        kept = [name for name in (*self._given, topic) if name in self.positions]
        self.positions = {name: self.positions[name] for name in kept}
        self._forgotten = self._forgotten.intersection(kept)
        self.skipped_to = max(self.skipped_to, revision - 1)
        self._to_open, self.is_preparing, self._heap = None, False, []

    @property
    def is_in_round(self) -> bool:
        """Whether a round is under way."""
        return self._to_open is not None

    @property
    def own_positions(self) -> int:
        """The number of positions beyond those of the request."""
        return max(0, len(self.positions) - len(self._given))

    @property
    def cursors(self) -> int:
        """The number of topics in which this round still has messages."""
        return len(self._heap)

    def discard(self) -> None:
        """Free the positions and cursors of a subscription that has ended."""
        self._close_round()
        self.positions = {}
        self._forgotten = set()

    def positions_with(self, later: dict[str, int], limit: int) -> dict[str, int]:
        """Return the positions merged with ``later`` ones, of at most ``limit`` topics."""
        merged = dict(islice(self.positions.items(), limit))
        more = islice((topic for topic in later if topic not in merged), limit - len(merged))
        merged.update(dict.fromkeys(more, 0))
        return {topic: max(at, later.get(topic, 0)) for topic, at in merged.items()}

    def is_current(self, records: PublishedRecords) -> bool:
        """Return whether nothing is left to read."""
        return self._to_open is None and self.revision == records.revision

    def read(
        self, records: PublishedRecords, count: int, size: int, credit: int | None = None
    ) -> list[Item]:
        """Read the next messages, or do a part of the preparation of a round.

        Args:
            records: The state now.
            count: Messages to return; more if that completes a revision, since a client resumes
                after whole revisions.
            size: Payload bytes to return, roughly.
            credit: Hard limit on the messages to return; None for any number.

        Returns:
            Batches of messages and gaps, in order; possibly none although more will come.
        """
        items: list[Item] = []
        if not (self._report_lost(records, items) and self._forgotten_gaps.prepare(records)):
            return items
        self._report_forgotten(records, items)
        if not self._prepare(records, items):
            return items
        batch: list[TopicMessage] = []
        delivered = scanned = last_revision = 0
        while self._heap and delivered != credit:
            revision, _, cursor = self._heap[0]
            is_full = delivered >= count or size <= 0 or scanned >= selection.FILTER_SCAN_MAX
            if is_full and revision != last_revision:
                break
            if cursor.gap is not None:
                self._report_gap(cursor, items, batch)
                continue
            scanned += 1
            last_revision = revision
            message = self._take(records, cursor)
            if message is None:
                self._filtered_out += 1
                continue
            batch.append(message)
            delivered += 1
            size -= len(message.payload)
        if batch:
            items.append(TopicMessages(batch, batch[-1].revision))
        ends_many_last = (
            self._start == LAST and not self._heap and len(self.positions) > LAST_REPEATED_MAX
        )
        self._sent_to = max(self._sent_to, self._heap[0][0] - 1 if self._heap else self._horizon)
        ends_forgotten = self._forgotten_gaps.is_progress_due and not self._heap
        if ends_forgotten:
            self._forgotten_gaps.is_progress_due = False
        has_filtered = self._filtered_out >= (selection.FILTER_SCAN_MAX if self._heap else 1)
        if ends_many_last or ends_forgotten or has_filtered:
            self._filtered_out = 0
            items.append(TopicMessages([], self._heap[0][0] - 1 if self._heap else self._horizon))
        if not self._heap:
            self.revision = self._horizon
            self._close_round()
        return items

    def _report_lost(self, records: PublishedRecords, items: list[Item]) -> bool:
        """Add some more of the gaps that a failover has caused; True once none is left."""
        if self._lost_messages is None:
            return True
        for gap in self._lost_messages.find(records):
            items.append(gap)
            self.positions[gap.topic] = gap.first_sequence - 1
        return self._lost_messages.is_done

    def _report_forgotten(self, records: PublishedRecords, items: list[Item]) -> None:
        """Add the gaps in forgotten topics, which replace the cursors in those topics."""
        sent_to = max(self.revision, self._sent_to)
        found = self._forgotten_gaps.find(records, records.revision, sent_to, self.positions)
        if gaps := {gap.topic: gap for gap in found}:
            for _, topic, cursor in self._heap:
                if topic in gaps and cursor.gap is not None:
                    gaps[topic].after_sequence = cursor.gap.after_sequence
            self._heap = [entry for entry in self._heap if entry[1] not in gaps]
            heapq.heapify(self._heap)
        for gap in found:
            items.append(gap)
            if gap.topic in self.positions:
                self.positions[gap.topic] = gap.first_sequence - 1
        while self._forgotten:
            topic = self._forgotten.pop()
            if records.get(model.topic_key(self._namespace, topic)) is None:
                self.positions.pop(topic, None)

    def _close_round(self) -> None:
        self._to_open = None
        self.is_preparing = False
        self._heap = []
        self._unchecked = {}
        self._may_have_filtered = bool(self._headers)
        if (self._start != SEQUENCE or self._headers) and self.revision:
            # Topics that appear from now on have no message up to here.
            after = self._after if self._start == REVISION else 0
            self._start, self._after = REVISION, max(self.revision, after)

    # ------------------------------------------------------------ the beginning of a round

    def _prepare(self, records: PublishedRecords, items: list[Item]) -> bool:
        """Find the positions of some more topics; True once all have one."""
        if self._to_open is None:
            self._to_open = self._begin_round(records)
            self.is_preparing = True
        for topic in self._to_open:
            if topic is None:
                return False
            # A topic created after the horizon is harmless: its messages wait for the next round.
            record = model.read_topic(records, self._namespace, topic)
            if record is not None:
                self._open_cursor(records, topic, record, items)
            elif topic in self._unchecked and not model.is_wildcard(topic):
                self._check_absent(records, topic, items)
        self._topic_count = len(self._heap)
        self.is_preparing = False
        return True

    def _begin_round(self, records: PublishedRecords) -> Names:
        """Set the horizon, and return the topics that may have a message or a gap up to it."""
        self._horizon = records.revision
        if not model.is_wildcard(self._pattern):
            return iter([self._pattern])
        self._topic_count = records.count(*model.topics(self._namespace, self._pattern))
        since = self.revision or (self._after if self._start == REVISION else 0)
        if not since or self._topic_count <= FEW_TOPICS_MAX:
            return self._search().every(also=list(self._unchecked))
        self.skipped_to = since
        return self._search().changed(since, self._horizon, also=list(self._unchecked))

    def _open_cursor(
        self, records: PublishedRecords, topic: str, record: TopicRecord, items: list[Item]
    ) -> None:
        position = self.positions.get(topic)
        gap = None
        if position is None:
            position, gap = self._start_position(records, topic, record)
            position = max(position, self._position_min)
        elif topic in self._unchecked:
            position, gap = self._check_position(records, topic, record, position)
        if self._may_have_filtered and gap is None:
            position, gap = self._skip_filtered(records, topic, record, position)
        if self._filtered_to:
            position, gap = self._skip_removed(records, topic, record, position, gap)
        if self._suspended_at[0] and topic not in self._given:
            position, gap = self._skip_sent(records, topic, record, position, gap)
        following = record.after(position)
        if gap is None and following < record.first_sequence:
            gap = TopicGap(topic, record.first_sequence, position)
        if gap is not None and gap.after_sequence < record.origin < gap.first_sequence:
            is_from_origin = record.skips_to_origin or not gap.after_sequence
            if is_from_origin:  # The topic never had the sequences below its origin.
                gap.after_sequence = record.origin - 1
        position = max(position, record.first_sequence - 1)
        self.positions[topic] = position
        cursor = _Cursor(topic, record, max(following, record.first_sequence), gap)
        self._fill(records, cursor)
        if cursor.gap is not None and not cursor.buffer:
            items.append(cursor.gap)

    def _start_position(
        self, records: PublishedRecords, topic: str, record: TopicRecord
    ) -> tuple[int, TopicGap | None]:
        """Find where a topic without a position begins, and what the client misses before that."""
        first, sequence, revision_before = self._first_retained(records, topic, record)
        predates_start = revision_before <= self._retained_at and not (
            revision_before and self._has_missed_removal(records, topic, record)
        )
        if self._start in (EARLIEST, TIME) and self._retained_at and not predates_start:
            return sequence - 1, TopicGap(topic, sequence, 0)
        if self._start == EARLIEST:
            return sequence - 1, None
        if self._start == SEQUENCE:
            if sequence <= self._after + 1:
                return self._after, None
            missed = revision_before > 0
            return sequence - 1, TopicGap(topic, sequence, self._after) if missed else None
        if self._start == TIME:
            if selection.has_lost_since(records, self._namespace, topic, record, self._after):
                return sequence - 1, TopicGap(topic, sequence, 0)
            is_wanted = selection.is_since(self._after)
            begin = selection.first_where(records, self._namespace, topic, sequence, is_wanted)
            return begin - 1, None
        if self._start == LAST:
            last = selection.last_up_to(records, self._namespace, topic, sequence, self._after)
            if last:
                return last - 1, None
            removal = model.latest_removal(records, self._namespace, topic, record)
            if removal is not None and 0 < revision_before <= self._after < removal.revision:
                return sequence - 1, TopicGap(topic, sequence, sequence - 2)
        if revision_before > self._after:
            return sequence - 1, TopicGap(topic, sequence, 0, predates_start)
        if first is None or first.mod_revision > self._after:
            return sequence - 1, None
        return selection.last_up_to(records, self._namespace, topic, sequence, self._after), None

    def _first_retained(
        self, records: PublishedRecords, topic: str, record: TopicRecord
    ) -> tuple[KeyValue | None, int, int]:
        """Return a topic's first message, its sequence, and the revision of the one before it."""
        first = model.first_message(records, self._namespace, topic, record.first_sequence)
        if first is None:
            return None, record.first_sequence, record.last_revision
        return first, model.sequence_of(first.key), model.decode_head(first.value).revision_before

    def _skip_sent(
        self,
        records: PublishedRecords,
        topic: str,
        record: TopicRecord,
        position: int,
        gap: TopicGap | None,
    ) -> tuple[int, TopicGap | None]:
        """Skip the messages and gaps that were sent before the replay was suspended."""
        revision, next_topic = self._suspended_at
        sent_to = revision if topic < next_topic else revision - 1
        position = max(position, self._position_min)
        _, first, revision_before = self._first_retained(records, topic, record)
        if revision_before > sent_to:  # All that was sent is gone, and so is a later message.
            return position, gap
        last_sent = selection.last_up_to(records, self._namespace, topic, first, sent_to)
        return max(position, first - 1, last_sent), None

    def _has_missed_removal(
        self, records: PublishedRecords, topic: str, record: TopicRecord
    ) -> bool:
        """Return whether wanted messages were removed since a resumed subscription first began.

        A new subscription is exempt, or it could rarely start on a topic that is full and busy.
        """
        if not self._is_resumed:
            return False
        removal = model.latest_removal(records, self._namespace, topic, record)
        return (
            removal is not None
            and removal.revision > self._retained_at
            and removal.published_ms >= self._since_ms
        )

    def _skip_filtered(
        self, records: PublishedRecords, topic: str, record: TopicRecord, position: int
    ) -> tuple[int, TopicGap | None]:
        """Skip the messages that were filtered out, whether or not they still exist."""
        begin, gap = self._start_position(records, topic, record)
        if begin <= position:
            return position, None
        return begin, None if gap is None else TopicGap(topic, gap.first_sequence, position)

    def _skip_removed(
        self,
        records: PublishedRecords,
        topic: str,
        record: TopicRecord,
        position: int,
        gap: TopicGap | None,
    ) -> tuple[int, TopicGap | None]:
        """Skip the removed messages, if the saved progress shows that none of them was missed."""
        has_started_over = gap is not None and gap.after_sequence >= gap.first_sequence
        _, first, revision_before = self._first_retained(records, topic, record)
        if has_started_over or not 0 < revision_before <= self._filtered_to:
            return position, gap
        return max(position, first - 1), None

    def _check_position(
        self, records: PublishedRecords, topic: str, record: TopicRecord, position: int
    ) -> tuple[int, TopicGap | None]:
        """Check a client's position; one beyond the end means that the topic started over."""
        _, last = model.bounds(records, self._namespace, topic, record)
        if position <= last:
            return position, None
        return last, TopicGap(topic, last + 1, position)

    def _check_absent(self, records: PublishedRecords, topic: str, items: list[Item]) -> None:
        """Report a position that would skip the first messages of a topic that does not exist."""
        floor = model.read_floor(records, self._namespace)
        if (position := self.positions.get(topic, 0)) > floor:
            items.append(TopicGap(topic, floor + 1, position))
            self.positions[topic] = floor

    # ------------------------------------------------------------ the messages of a round

    def _fill(self, records: PublishedRecords, cursor: _Cursor) -> None:
        """Read ahead, and push the cursor onto the heap if it has messages."""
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
            revision = cursor.buffer[0].mod_revision
            if cursor.gap is not None:
                revision = model.decode_head(cursor.buffer[0].value).revision_before or revision
            heapq.heappush(self._heap, (revision, cursor.topic, cursor))

    def _report_gap(self, cursor: _Cursor, items: list[Item], batch: list[TopicMessage]) -> None:
        """End the batch with the gap of the first cursor, and queue that cursor's next message."""
        assert cursor.gap is not None
        if batch:
            items.append(TopicMessages(batch[:], batch[-1].revision))
            batch.clear()
        items.append(cursor.gap)
        self.positions[cursor.topic] = cursor.gap.first_sequence - 1
        cursor.gap = None
        heapq.heappop(self._heap)
        if cursor.buffer:
            heapq.heappush(self._heap, (cursor.buffer[0].mod_revision, cursor.topic, cursor))

    def _check_end(self, records: PublishedRecords, cursor: _Cursor, revision: int) -> None:
        """Queue a gap at ``revision`` if a cursor has ended because its messages were removed."""
        record = model.read_topic(records, self._namespace, cursor.topic)
        if record is None:
            return
        first, _ = model.bounds(records, self._namespace, cursor.topic, record)
        if first > record.after(cursor.next - 1):
            cursor.gap = TopicGap(cursor.topic, first, cursor.next - 1)
            heapq.heappush(self._heap, (revision, cursor.topic, cursor))

    def _take(self, records: PublishedRecords, cursor: _Cursor) -> TopicMessage | None:
        """Pop the message with the lowest revision; return None if it is filtered out."""
        heapq.heappop(self._heap)
        stored = cursor.buffer.popleft()
        sequence = model.sequence_of(stored.key)
        self.positions[cursor.topic] = sequence
        cursor.next = sequence + 1
        if cursor.buffer:
            entry = (cursor.buffer[0].mod_revision, cursor.topic, cursor)
            heapq.heappush(self._heap, entry)
        else:
            self._fill(records, cursor)
            if not cursor.buffer and records.revision != self._horizon:
                self._check_end(records, cursor, stored.mod_revision)
        if not selection.is_selected(stored, self._headers):
            return None
        return model.message_view(cursor.topic, stored)
