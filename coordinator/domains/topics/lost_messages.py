"""Finds the positions of a subscription whose messages a database failover has lost. Pure.

New messages reuse the sequences of the lost ones, so a subscription would skip them if it resumed
from such a position. Each gap moves one position back to the last message that was kept.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from coordinator.domains.topics import model, selection, traces
from coordinator.domains.topics.forgotten_gaps import POSITIONS_PER_STEP
from coordinator_sdk.protocol.topics import TopicGap

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.state.domain import Records


class LostMessages:
    """Compares a client's positions with the topics as they were at the last kept revision.

    Attributes:
        is_done: Whether every position has been compared.
    """

    def __init__(
        self, namespace: str, pattern: str, positions: Mapping[str, int], kept_revision: int
    ) -> None:
        self.is_done = False
        self._namespace = namespace
        self._pattern = pattern
        self._positions = iter(positions.items())
        self._kept_revision = kept_revision

    def find(self, records: Records) -> list[TopicGap]:
        """Compare some more positions, and return the gaps among them."""
        positions = list(islice(self._positions, POSITIONS_PER_STEP))
        self.is_done = len(positions) < POSITIONS_PER_STEP
        gaps = []
        for topic, position in positions:
            if model.is_wildcard(topic) or not model.matches(self._pattern, topic):
                continue
            kept = self._last_kept(records, topic)
            if kept < position:
                gaps.append(TopicGap(topic, kept + 1, position))
        return gaps

    def _last_kept(self, records: Records, topic: str) -> int:
        """Return the last sequence that the failover kept; 0 if there is none, or it is unknown."""
        namespace, revision = self._namespace, self._kept_revision
        record = model.read_topic(records, namespace, topic)
        if record is None:
            trace = traces.read(records, namespace, topic)
            return trace.sequence if trace is not None and trace.revision <= revision else 0
        first = model.first_message(records, namespace, topic, record.first_sequence)
        if first is None:
            return record.first_sequence - 1 if record.last_revision <= revision else 0
        sequence = model.sequence_of(first.key)
        if first.mod_revision <= revision:
            return selection.last_up_to(records, namespace, topic, sequence, revision)
        return sequence - 1 if model.decode_head(first.value).revision_before <= revision else 0
