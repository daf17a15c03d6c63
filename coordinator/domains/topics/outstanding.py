"""Counts the backlog of subscriptions, without walking all topics for each of them. Pure.

A live subscription lacks only this turn's messages, which the fan-out knows. For the others, the
topics of a pattern are scanned once into a table, ordered by their last messages. The table serves
every subscription with that pattern, at a cost proportional to its number of positions.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from coordinator.domains.topics import model

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from coordinator.domains.topics.model import TopicRecord
    from coordinator.state.domain import ListableRecords

TOPICS_PER_STEP = 50
TOPICS_KEPT_MAX = 100_000
"""Most topics in all tables together; above that, the oldest tables are dropped."""


class _Ends(NamedTuple):
    """Where a topic's retained messages begin and end."""

    revision: int
    """The revision of the last message."""
    before: int
    """The sequence before the first one."""
    last: int
    record: TopicRecord

    def count(self, sequence: int) -> int:
        """Count the messages up to a sequence."""
        return self.record.distance(self.before, min(sequence, self.last))


class _Table(NamedTuple):
    """The topics of a pattern that have messages, ordered by the revision of their last one."""

    revisions: list[int]
    counts: list[int]
    """For each topic, its messages plus those of all later topics; then a zero."""
    ends: dict[str, _Ends]


class Outstanding:
    """The tables of one listing of a namespace's subscriptions."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._tables: dict[str, _Table] = {}

    def scan(self, records: ListableRecords, pattern: str) -> Iterator[None]:
        """Build the table of a pattern unless it exists; yield after every few topics."""
        if pattern in self._tables:
            return
        namespace = self._namespace
        ends_by_topic: list[tuple[str, _Ends]] = []
        topics = chain.from_iterable(model.live_topics(records, namespace, pattern))
        for number, (topic, record) in enumerate(topics):
            if number % TOPICS_PER_STEP == TOPICS_PER_STEP - 1:
                yield
            first = model.first_message(records, namespace, topic, record.first_sequence)
            last = model.last_message(records, namespace, topic, record.first_sequence)
            if first is not None and last is not None:
                before = model.sequence_of(first.key) - 1
                ends = _Ends(last.mod_revision, before, model.sequence_of(last.key), record)
                ends_by_topic.append((topic, ends))
        ends_by_topic.sort(key=lambda pair: pair[1].revision)
        counts = [0]
        for _, ends in reversed(ends_by_topic):
            counts.append(counts[-1] + ends.count(ends.last))
        while self._tables and sum(len(t.ends) for t in self._tables.values()) > TOPICS_KEPT_MAX:
            del self._tables[next(iter(self._tables))]
        revisions = [ends.revision for _, ends in ends_by_topic]
        self._tables[pattern] = _Table(revisions, counts[::-1], dict(ends_by_topic))

    def count(self, pattern: str, revision: int, positions: Mapping[str, int]) -> int:
        """Count the messages after ``positions``, in topics with a message after ``revision``."""
        table = self._tables[pattern]
        total = table.counts[bisect_right(table.revisions, revision)]
        if not total:
            return 0
        for topic, position in positions.items():
            ends = table.ends.get(topic)
            if ends is not None and ends.revision > revision and position > ends.before:
                total -= ends.count(position)
        return total
