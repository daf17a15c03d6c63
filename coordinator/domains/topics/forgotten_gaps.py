"""Finds what a subscription has missed in forgotten topics, by their `traces`. Pure.

A loss that a summary cannot rule out is reported too. For a wildcard subscription, that gap has the
pattern as its topic, and the revision of the summary as its last sequence. Clients of every release
store it like any other position, so a subscription that resumes is not told twice.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model, traces
from coordinator_sdk.protocol.topics import LAST, LATEST, REVISION, SEQUENCE, TIME, TopicGap

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.domains.topics.traces import Trace
    from coordinator.state.domain import Records
    from coordinator_sdk.protocol.topics import TopicSubscribe

POSITIONS_PER_STEP: Final = 100
"""Most positions of the client that one step looks up."""


class ForgottenGaps:
    """Compares one subscription with each trace and each change of a summary, once.

    Args:
        request: The request of the subscription.
        revision: The revision at which it was opened.
        progress: A revision up to which the client says that it has missed nothing; 0 for none.

    Attributes:
        is_progress_due: Whether the client should be sent its progress once it has caught up, so
            that the traces that were compared cannot cause a gap after a reconnect.
    """

    def __init__(self, request: TopicSubscribe, revision: int, progress: int) -> None:
        self.is_progress_due = False
        self._seen_revision = max(request.seen_revision, progress)
        self._request = request
        self._opened_at = revision
        self._began_at = request.ready_revision or revision
        self._checked_to = 0
        self._positions_to_locate = iter(request.after.items())
        self._located_revision = 0
        """The revision up to which the client's positions show that it has had every message."""
        self._has_doubtful_position = False
        """Whether a summary may cover messages after one of those positions."""

    def prepare(self, records: Records) -> bool:
        """Look up more of the client's positions, if that is needed; True once `find` can run."""
        namespace, pattern = self._request.namespace, self._request.pattern
        if not (model.is_wildcard(pattern) and traces.summaries(records, namespace, pattern)):
            return True
        positions = list(islice(self._positions_to_locate, POSITIONS_PER_STEP))
        for topic, position in positions:
            if topic != pattern and model.matches(pattern, topic):
                self._locate(records, topic, position)
        return len(positions) < POSITIONS_PER_STEP

    def _locate(self, records: Records, topic: str, position: int) -> None:
        namespace = self._request.namespace
        trace = traces.read(records, namespace, topic)
        if trace is None and not self._has_doubtful_position:
            bound = traces.upper_bound(records, namespace, topic)
            self._has_doubtful_position = bound is not None and position < bound.sequence
        if trace is not None and trace.sequence == position:
            revision = trace.revision
        else:
            revision = _revision_of(records, namespace, topic, position)
        # Delivery is in revision order, but more messages of the same revision may have followed.
        self._located_revision = max(self._located_revision, revision - 1)

    def find(
        self, records: Records, revision: int, sent_to: int, positions: Mapping[str, int]
    ) -> list[TopicGap]:
        """Return the gaps that have arisen since the last call.

        Args:
            records: The state now.
            revision: The revision of that state.
            sent_to: Every message up to this revision was sent, or reported as gone.
            positions: The last sequence that was sent, by topic.
        """
        namespace, pattern = self._request.namespace, self._request.pattern
        sent_to = max(sent_to, self._seen_revision)
        since, self._checked_to = max(self._checked_to, sent_to), revision

        def is_new(trace: Trace) -> bool:
            return trace.recorded_revision > since and trace.revision > sent_to

        known: dict[str, Trace] = {}
        bounds: list[Trace] = []
        if model.is_wildcard(pattern):
            known = traces.matching(records, namespace, pattern, since)
            bounds = list(traces.summaries(records, namespace, pattern).values())
        elif trace := traces.read(records, namespace, pattern):
            known = {pattern: trace}
        elif bound := traces.upper_bound(records, namespace, pattern):
            bounds = [bound]
        self.is_progress_due |= any(map(is_new, [*known.values(), *bounds]))
        gaps = [
            TopicGap(topic, trace.sequence + 1, positions.get(topic, 0))
            for topic, trace in known.items()
            if is_new(trace) and self._is_wanted(trace, positions.get(topic))
        ]
        position = positions.get(pattern)
        if doubts := [each for each in bounds if is_new(each) and self._is_doubt(each, position)]:
            doubt = traces.merge(doubts)
            last = doubt.recorded_revision if model.is_wildcard(pattern) else doubt.sequence
            gaps.append(TopicGap(pattern, last + 1, position or 0))
        return gaps

    def _is_wanted(self, trace: Trace, position: int | None) -> bool:
        """Return whether a trace's message is after a position, or else after the start."""
        start, at = self._request.start, self._request.position
        if position is not None:
            return trace.sequence > position
        if start == SEQUENCE:
            return trace.sequence >= at
        if start == REVISION:
            return trace.revision > at
        if start == LATEST:
            return trace.revision > self._opened_at
        if start == LAST:
            return trace.removed_revision > (at or self._opened_at)
        is_too_old = start == TIME and trace.published_ms < at
        return trace.removed_revision > self._began_at and not is_too_old

    def _is_doubt(self, summary: Trace, position: int | None) -> bool:
        """Return whether a summary may cover a wanted message, given the pattern's position."""
        request = self._request
        if model.is_wildcard(request.pattern):
            is_reported = summary.recorded_revision <= (position or 0)
            is_covered = not request.seen_revision and summary.revision <= self._located_revision
            if is_reported or is_covered:
                return False
            may_postdate_lookup = summary.recorded_revision > self._opened_at
            if self._has_doubtful_position or (request.after and may_postdate_lookup):
                return True
            position = None
        is_from_first = position is None and request.start == SEQUENCE and request.position == 1
        if is_from_first or position == 0:
            # This client has read nothing yet. It could otherwise never start on a new topic.
            return summary.removed_revision > self._began_at
        return self._is_wanted(summary, position)


def _revision_of(records: Records, namespace: str, topic: str, sequence: int) -> int:
    """Return the revision of a message that is retained or was the last to go; otherwise 0."""
    if message := records.get(model.message_key(namespace, topic, sequence)):
        return message.mod_revision
    if following := records.get(model.message_key(namespace, topic, sequence + 1)):
        return model.decode_head(following.value).revision_before
    record = model.read_topic(records, namespace, topic)
    if record is None or record.first_sequence != sequence + 1:
        return 0
    return record.last_revision
