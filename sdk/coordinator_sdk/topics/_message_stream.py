"""The stream of a topic subscription: its resume point, its gaps and the bound on its buffer."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

import msgspec

from .._connection.calls import log_crash
from .._connection.client_stream import CREDIT_ITEMS, ClientStream
from ..errors import CoordinatorError, FutureRevision, TopicTruncated
from ..protocol import topics

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection

    from msgspec import Raw

    from ..protocol.requests import BaseRequest

    _ListTopics = Callable[[topics.TopicList], Awaitable[topics.TopicListResult]]

BUFFER_BYTES_MAX: Final = 16 << 20
"""The size of the unread messages above which the server is told to stop sending."""
POSITIONS_BYTES_MAX: Final = 16 << 10
"""The size of the positions above which a subscription resumes by revision."""
POSITIONS_UNCHECKED_MAX: Final = 500
"""The number of positions above which those of deleted topics are dropped from time to time."""
_POSITION_BYTES: Final = 12
"""The encoded size of a position without the name of its topic."""
_VISITOR_POSITIONS_MAX: Final = 8192
_VISITOR_POSITIONS_BYTES_MAX: Final = 448 << 10
"""What a member accepts from a user who has only ``topic:read``, less some room for a filter."""


class MessageStream(ClientStream[topics.TopicMessage]):
    """The messages of the topics that match a pattern.

    Attributes:
        positions: The last sequence received, by topic; the most recently active topic is last.
        seen_revision: The revision up to which all matching messages were received; 0 while that
            revision cannot replace the start of the subscription.
        gaps: Whether to continue after retention has removed messages, instead of failing.
        on_gap: Called with each gap that is skipped.
        fatal_gap: The gap that ended the stream, if any.
        member_features: Returns the features of the connected member.
        reopen: Cancels the request and sends it again, which withdraws the server's credit.
        list_topics: Requests a page of the topics that exist.
    """

    def __init__(
        self,
        body: topics.TopicSubscribe,
        gaps: bool = False,
        credit: int = CREDIT_ITEMS,
        on_gap: Callable[[topics.TopicGap], None] | None = None,
    ) -> None:
        super().__init__()
        self.body = body
        self.credit = self._credit_max = max(1, credit)
        self.gaps = gaps
        self.on_gap = on_gap
        self.fatal_gap: topics.TopicGap | None = None
        self.member_features: Callable[[], Collection[str]] = tuple
        self.reopen: Callable[[], None] | None = None
        self.list_topics: _ListTopics | None = None
        self.positions: dict[str, int] = dict(body.after)
        self._positions_max = POSITIONS_UNCHECKED_MAX
        self._pruning: asyncio.Task[None] | None = None
        self._is_ahead_of_positions = False
        """Whether `seen_revision` says more than the positions do, so that it must be sent."""
        self.seen_revision: int = body.seen_revision
        self._start, self._position = body.start, body.position
        self._ready_revision = body.ready_revision
        self._revision_key = f"revision of {body.pattern}"
        self._pruned_revision = self.positions.pop(self._revision_key, 0)
        """A revision that covers the positions that were dropped; 0 if none were."""
        if self._pruned_revision and body.start not in (topics.SEQUENCE, topics.REVISION):
            self._start, self._position = topics.REVISION, self._pruned_revision
        self._buffered_bytes = 0
        """An upper bound: messages that were read are subtracted only when it reaches the limit."""

    # ------------------------------------------------------------- resuming

    def positions_to_save(self) -> dict[str, int]:
        """Return the positions, with a revision in place of those that were dropped."""
        positions = dict(self.positions)
        if self._pruned_revision:
            positions[self._revision_key] = max(self._pruned_revision, self.seen_revision)
        return positions

    def request(self) -> BaseRequest[Any]:
        after = self._positions_to_send()
        is_partial = self._is_ahead_of_positions or len(after) < len(self.positions)
        is_revision_needed = bool(self.body.headers) or is_partial
        return msgspec.structs.replace(
            self.body,
            start=self._start,
            position=self._position,
            after=after,
            credit=self.room(),
            seen_revision=self.seen_revision if is_revision_needed else self.body.seen_revision,
            ready_revision=self._ready_revision,
        )

    def _positions_to_send(self) -> dict[str, int]:
        """Return all positions, or only a bounded number if the rest follow from a revision.

        Those that the caller passed are always sent, because they override the start. The most
        recent ones let the server detect that a restore has rolled back messages. They never make
        a request too large for a visitor: messages that are sent again for lack of one are dropped.
        """
        # Until `LAST` has a `seen_revision`, its initial messages are sent again and dropped here.
        has_revision = self.seen_revision or self._start == topics.LAST
        if topics.RESUMING not in self.member_features():
            return dict(self.positions)
        after = {topic: at for topic, at in self.positions.items() if topic in self.body.after}
        may_be_visitor = len(after) <= _VISITOR_POSITIONS_MAX
        room = _VISITOR_POSITIONS_BYTES_MAX - sum(map(_position_size, after))
        size = 0
        for topic, sequence in reversed(self.positions.items()):
            size += _position_size(topic)
            if has_revision and size > POSITIONS_BYTES_MAX:
                break
            if may_be_visitor and (size > room or len(after) == _VISITOR_POSITIONS_MAX):
                break
            after[topic] = sequence
        return after

    def _on_ready(self, ready: topics.TopicReady) -> None:
        """Pin the start to a revision, so that a reconnect misses nothing."""
        self._ready_revision = self._ready_revision or ready.revision
        is_in_future = self._start == topics.TIME and self._position > ready.clock_ms
        if self._start == topics.LATEST or is_in_future:
            self._start, self._position = topics.REVISION, ready.revision
        elif self._start == topics.LAST and not self._position:
            self._position = ready.revision

    def _advance_seen(self, item: topics.TopicMessages) -> None:
        """Advance `seen_revision`; more messages of the item's own revision may still follow."""
        seen = item.revision - 1 if item.messages else item.revision
        # Resuming from a revision before the start would deliver messages that were not requested.
        if self._start in (topics.REVISION, topics.LAST):
            start_revision = self._position
        elif self._start == topics.TIME and self.body.after:
            start_revision = self._ready_revision
        else:
            start_revision = 0
        if seen >= start_revision and seen > self.seen_revision:
            if self._start == topics.LAST and not self.seen_revision:
                # The initial messages have just shown that their topics exist.
                self._positions_max = max(2 * len(self.positions), self._positions_max)
            self.seen_revision = seen
            if len(self.positions) > self._positions_max:
                self._start_pruning()

    def _start_pruning(self) -> None:
        """Look for deleted topics among the positions, all of which `seen_revision` covers now."""
        if self._pruning or not self.list_topics or topics.RESUMING not in self.member_features():
            return
        self._pruning = asyncio.create_task(self._prune(self.list_topics, dict(self.positions)))
        self._pruning.add_done_callback(log_crash)

    async def _find_deleted(self, list_topics: _ListTopics, names: Collection[str]) -> set[str]:
        """Return the topics among ``names`` that are gone; none if more topics than that exist.

        A longer list would cost more than the positions that it could save.
        """
        request = topics.TopicList(
            self.body.namespace, self.body.pattern, limit=POSITIONS_UNCHECKED_MAX
        )
        existing: set[str] = set()
        while len(existing) < len(names):
            page = await list_topics(request)
            existing.update(each.topic for each in page.topics)
            if not page.next:
                return set(names) - existing
            request = msgspec.structs.replace(request, page=page.next)
        return set()

    async def _prune(self, list_topics: _ListTopics, covered: dict[str, int]) -> None:
        """Drop the ``covered`` positions whose topics are gone, which no item announces."""
        try:
            deleted = await self._find_deleted(list_topics, covered)
        except CoordinatorError:
            deleted = set()
        for topic in deleted:
            if self.positions.get(topic) == covered[topic]:
                del self.positions[topic]
                self._pruned_revision = self.seen_revision
                self._is_ahead_of_positions = True
        # Waiting until they have doubled keeps the cost per topic constant.
        self._positions_max = max(2 * len(self.positions), POSITIONS_UNCHECKED_MAX)
        self._pruning = None

    # ------------------------------------------------------------- receiving

    def deliver(self, raw: Raw) -> None:
        item = topics.TopicSubscribe.decode_item(raw)
        if type(item) is topics.TopicMessages:
            self._advance_seen(item)  # First, because it does not cover the item's own messages.
            self._buffer(item.messages)
            if item.messages:
                self._adjust_credit(len(raw), len(item.messages))
            else:
                self._is_ahead_of_positions = True
            self._notify()
        elif type(item) is topics.TopicGap:
            self._on_gap(item)
        else:
            self._on_ready(item)
        self._establish()

    def _buffer(self, messages: list[topics.TopicMessage]) -> None:
        """Buffer the messages that are new and match the header filter."""
        positions, items, headers = self.positions, self.items, self.body.headers
        for message in messages:
            position = positions.pop(message.topic, 0)
            if message.sequence <= position:
                positions[message.topic] = position
                self.owed += 1
                continue
            positions[message.topic] = message.sequence
            if headers and not headers.items() <= message.headers.items():
                self.owed += 1  # An older member does not filter.
            else:
                items.append(message)

    # ------------------------------------------------------------- flow control

    def room(self) -> int:
        free = self.credit - len(self.items)
        room = max(1, free)
        self.owed = free - room  # Messages in excess of the credit earn none when they are read.
        return room

    def _adjust_credit(self, size: int, count: int) -> None:
        """Fit the credit, which counts messages, to the size of the ones that just arrived."""
        self._buffered_bytes += size
        if self._buffered_bytes > BUFFER_BYTES_MAX:
            self._buffered_bytes = sum(map(_size_of, self.items))
        if self._buffered_bytes > BUFFER_BYTES_MAX:
            server_credit = self.credit - len(self.items) - self.owed
            self.credit = min(self.credit, max(1, len(self.items) // 2))
            if server_credit > 0 and self.reopen is not None:
                self.reopen()
            else:
                self.owed = self.credit - len(self.items) - server_credit
        elif self.credit < self._credit_max and 4 * self.credit * size <= BUFFER_BYTES_MAX * count:
            extra = min(self.credit, self._credit_max - self.credit)
            self.credit += extra
            self.owed += extra

    # ------------------------------------------------------------- gaps

    def _on_gap(self, gap: topics.TopicGap) -> None:
        """Check a gap against the positions that the server was not sent."""
        seen = gap.after_sequence
        if seen < gap.first_sequence:
            position = self.positions.get(gap.topic)
            if position is None and self._start == topics.SEQUENCE:
                position = self._position - 1
            if position is None:
                if gap.predates_start:
                    return
            elif gap.first_sequence - 1 <= position:
                return
            else:
                seen = max(seen, position)
        self._handle_gap(topics.TopicGap(gap.topic, gap.first_sequence, seen))

    def _handle_gap(self, gap: topics.TopicGap) -> None:
        # The position may move backwards: a recreated topic can restart below what was seen.
        self.positions[gap.topic] = gap.first_sequence - 1
        if not self.gaps:
            self.fatal_gap = gap
            self.set_exception(
                TopicTruncated(
                    _describe_gap(gap),
                    topic=gap.topic,
                    first_sequence=gap.first_sequence,
                    after_sequence=gap.after_sequence,
                )
            )
        elif self.on_gap is not None:
            self.on_gap(gap)

    def survives(self, error: CoordinatorError) -> bool:
        is_at_saved_revision = self._pruned_revision and not self._ready_revision
        if self.gaps and is_at_saved_revision and isinstance(error, FutureRevision):
            # The cluster was restored or emptied after the positions were saved.
            self._pruned_revision = 0
            self._start, self._position = self.body.start, self.body.position
            self._handle_gap(topics.TopicGap(self.body.pattern, 1, 0))
            return True
        if not (self.gaps and isinstance(error, TopicTruncated)):
            return False
        topic, first = error.details.get("topic"), error.details.get("first_sequence")
        if not isinstance(topic, str) or not isinstance(first, int):
            return False
        seen = self.positions.get(topic, 0)
        if first - 1 <= seen:
            return False
        self._handle_gap(topics.TopicGap(topic, first, seen))
        return True


def _position_size(topic: str) -> int:
    return len(topic.encode()) + _POSITION_BYTES


def _size_of(message: topics.TopicMessage) -> int:
    headers = sum(len(name) + len(value) for name, value in message.headers.items())
    return len(message.payload) + headers


def _describe_gap(gap: topics.TopicGap) -> str:
    last, seen = gap.first_sequence - 1, gap.after_sequence
    if "*" in gap.topic or ">" in gap.topic:
        return (
            f"messages may have been missed: topics that match {gap.topic!r} may have been "
            "deleted, and the cluster no longer knows their last messages"
        )
    if seen > last:
        return (
            f"topic {gap.topic!r} ends with message {last}, but message {seen} was already "
            "received: the topic was restored or recreated, a failover lost messages, or `after` "
            "is wrong"
        )
    return (
        f"messages {seen + 1} to {last} of topic {gap.topic!r} were removed by retention or a "
        "restore, or may have been deleted with the topic"
    )
