"""Where a subscription stands, so that it can resume after a reconnect or in a later run.

A member decides for each topic where to resume, by the first of these that it is sent:

==================  =======================================================================
A position          The last sequence received in that topic.
The seen revision   All matching messages up to it were received. It is sent only if it says
                    more than the positions that are sent with it.
The start           What the caller asked for. The first ``ready`` item turns a start that
                    means "now" into a revision.
==================  =======================================================================

A program saves one dictionary, so two revisions are stored among its positions, under names that
no topic can have:

========================  =================================================================
``revision of PATTERN``   Becomes the start, in place of the positions that were pruned.
``progress of PATTERN``   Goes to the member, which then suspects no gap in topics that it has
                          forgotten up to there, nor in messages that a filter left out. It never
                          causes a message to be skipped, so it stays harmless if the program
                          edits or merges its positions.
========================  =================================================================

Programs iterate over their positions, so these entries appear only after topics were deleted.
A filter causes progress reports all the time, so its progress is saved only if ``after`` has it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from ..protocol import topics
from ..protocol._positions import LAST_REPEATED_MAX, progress_key
from ._checkpoint import Checkpoint

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

POSITIONS_BYTES_MAX: Final = 16 << 10
"""The size of the positions above which a subscription resumes by revision."""
_POSITION_BYTES: Final = 12
"""The encoded size of a position without the name of its topic."""
_VISITOR_POSITIONS_MAX: Final = 8192
_VISITOR_POSITIONS_BYTES_MAX: Final = 448 << 10
"""What a member accepts from a user who has only ``topic:read``, less some room for a filter."""


class ResumePoint:
    """What a subscription has received.

    Attributes:
        positions: The last sequence received, by topic; the most recently active topic is last.
        seen_revision: The revision up to which all matching messages were received; 0 while that
            revision cannot replace the start.
        message_revision: The revision of the last message received; 0 before the first.
    """

    def __init__(self, body: topics.TopicSubscribe) -> None:
        self.positions = dict(body.after)
        self.seen_revision = body.seen_revision
        self.message_revision = body.message_revision
        self._body = body
        self._start, self._position = body.start, body.position
        self._ready_revision = body.ready_revision
        """The revision of the first ``ready`` item; 0 before it."""
        self._pruned_key = f"revision of {body.pattern}"
        self._pruned_revision = self.positions.pop(self._pruned_key, 0)
        """A revision that covers the positions that were pruned; 0 if none were."""
        self._progress_key = progress_key(body.pattern)
        self._saves_progress = self._progress_key in self.positions
        """Whether the positions to save include the progress."""
        self._saved_progress = self.positions.pop(self._progress_key, 0)
        """The seen revision of an earlier run; 0 if it saved none."""
        self._is_ahead_of_positions = False
        """Whether this run was sent a progress report, or has pruned positions."""
        if self._pruned_revision and body.start not in (topics.SEQUENCE, topics.REVISION):
            self._start, self._position = topics.REVISION, self._pruned_revision

    # ------------------------------------------------------------- advancing

    def pin_start(self, ready: topics.TopicReady) -> None:
        """Pin the start to a revision, so that a reconnect misses nothing."""
        self._ready_revision = self._ready_revision or ready.revision
        is_in_future = self._start == topics.TIME and self._position > ready.clock_ms
        if self._start == topics.LATEST or is_in_future:
            self._start, self._position = topics.REVISION, ready.revision
        elif self._start == topics.LAST and not self._position:
            self._position = ready.revision
        if self._saved_progress > ready.revision:  # The cluster was restored or emptied.
            self._saved_progress = 0

    def advance(self, item: topics.TopicMessages) -> bool:
        """Advance `seen_revision` to before an item's messages; return whether it has moved."""
        if item.messages:
            self.message_revision = max(self.message_revision, item.messages[-1].revision)
            seen = item.revision - 1  # More messages of the item's own revision may follow.
        else:
            seen = item.revision
            self._is_ahead_of_positions = True
            ends_last = self.awaits_last_messages and len(self.positions) > LAST_REPEATED_MAX
            are_topics_forgotten = not (self._body.headers or ends_last)
            self._saves_progress |= are_topics_forgotten
        if seen <= self.seen_revision or seen < self._start_revision():
            return False
        self.seen_revision = seen
        return True

    def _start_revision(self) -> int:
        """Return the revision before which resuming would deliver messages that are not wanted."""
        if self._start in (topics.REVISION, topics.LAST):
            return self._position
        if self._start == topics.TIME and self._body.after:
            return self._ready_revision
        return 0

    @property
    def awaits_last_messages(self) -> bool:
        """Whether it starts with the last message of each topic, and may not have all of them."""
        return self._start == topics.LAST and not self.seen_revision

    def position_in(self, topic: str) -> int | None:
        """Return the sequence after which a topic's messages are wanted; None if it is unknown."""
        default = self._position - 1 if self._start == topics.SEQUENCE else None
        return self.positions.get(topic, default)

    def prune(self, deleted: Iterable[str]) -> None:
        """Drop the positions of deleted topics, which `seen_revision` must cover."""
        for topic in deleted:
            del self.positions[topic]
            self._pruned_revision = self.seen_revision
            self._is_ahead_of_positions = True

    def abandon_saved_revision(self) -> bool:
        """Return to the caller's start, if no member has accepted the saved revision yet."""
        if not self._pruned_revision or self._ready_revision:
            return False
        self._pruned_revision = 0
        self._start, self._position = self._body.start, self._body.position
        return True

    # ------------------------------------------------------------- resuming

    def first_checkpoint(self, cluster: str = "") -> Checkpoint:
        """Return the checkpoint of a subscription that has read nothing yet."""
        body = self._body
        return Checkpoint(
            cluster=cluster,
            namespace=body.namespace,
            pattern=body.pattern,
            headers=body.headers,
            start=self._start,
            position=self._position,
            ready_revision=self._ready_revision,
            revision=0,
            after={name: at for name, at in body.after.items() if name != self._pruned_key},
            recent={},
        )

    @property
    def can_skip_quiet_topics(self) -> bool:
        """Whether a matching topic may have no position, and would then start at its end."""
        pattern = self._body.pattern
        is_covered = pattern in self.positions and not {"*", ">"} & set(pattern)
        return self._start == topics.LATEST and not is_covered

    def to_save(
        self, unread: Sequence[topics.TopicMessage] = (), unread_gap: topics.TopicGap | None = None
    ) -> dict[str, int]:
        """Return what a later run passes as ``after``, to get what this one has not read."""
        saved = dict(self.positions)
        if unread_gap is not None:
            saved[unread_gap.topic] = unread_gap.after_sequence
        for message in reversed(unread):
            saved[message.topic] = message.sequence - 1
        if self._pruned_revision:
            saved[self._pruned_key] = max(self._pruned_revision, self.seen_revision)
        if self._saves_progress or self._pruned_revision:
            progress = max(self._saved_progress, self.seen_revision)
            saved[self._progress_key] = (
                min(progress, unread[0].revision - 1) if unread else progress
            )
        return saved

    def request(self, credit: int, *, may_use_revision: bool) -> topics.TopicSubscribe:
        """Build the request for what has not been received yet.

        Args:
            credit: How many messages the member may send.
            may_use_revision: Whether the member can do without positions that a revision covers.
        """
        body = self._body
        after = self._positions_to_send() if may_use_revision else dict(self.positions)
        is_partial = self._is_ahead_of_positions or len(after) < len(self.positions)
        seen_revision = self.seen_revision if is_partial or body.headers else body.seen_revision
        # The entry must not be the one that makes a visitor's request too large.
        if self._saved_progress > seen_revision and len(after) != _VISITOR_POSITIONS_MAX:
            after[self._progress_key] = self._saved_progress
        return msgspec.structs.replace(
            body,
            start=self._start,
            position=self._position,
            after=after,
            credit=credit,
            seen_revision=seen_revision,
            message_revision=self.message_revision,
            ready_revision=self._ready_revision,
        )

    def _positions_to_send(self) -> dict[str, int]:
        """Return all positions, or only a bounded number if the rest follow from a revision.

        Those that the caller passed are always sent, because they override the start. The most
        recent ones let the server detect that a restore has rolled back messages. They never make
        a request too large for a visitor: messages that are sent again for lack of one are dropped.
        """
        # Until `LAST` has a `seen_revision`, its initial messages are sent again and dropped.
        has_revision = self.seen_revision or self._start == topics.LAST
        after = {topic: at for topic, at in self.positions.items() if topic in self._body.after}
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


def may_be_refused(positions: dict[str, int], request_bytes_max: int) -> bool:
    """Return whether positions are too large for a request, at least for that of a visitor."""
    size = len("".join(positions).encode()) + len(positions) * _POSITION_BYTES
    size_max = min(request_bytes_max, _VISITOR_POSITIONS_BYTES_MAX)
    return len(positions) > _VISITOR_POSITIONS_MAX or size > size_max


def _position_size(topic: str) -> int:
    return len(topic.encode()) + _POSITION_BYTES
