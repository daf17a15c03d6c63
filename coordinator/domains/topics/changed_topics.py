"""Finds the topics of a pattern that have changed after a revision, in bounded steps. Pure.

The history in memory names them, at a cost that follows the number of writes since. If it does not
reach back far enough, as after a restart, the revisions of the stored records are compared, which
decodes nothing. Either way a removal of messages counts as a change, because it comes with a
publish or with a write of the topic's record.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.state.keyspace.records import SYSTEM, Events
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.state.domain import ListableRecords

STEP_COST_MAX: Final = 10_000
"""The work of one step, in records or events that are compared."""
NAME_COST: Final = 10
"""The cost of matching a key against the pattern."""
TOPIC_COST: Final = 30
"""The cost of the caller's work on a topic that was found."""
SCAN_RECORDS: Final = 64
"""Records that are read at a time. The rest of a longer topic is skipped."""

History = Callable[[int], Events | None]
"""Returns the events of a revision; None if they are not in memory."""
Names = Iterator[str | None]
"""Names of topics, each at most once. At a None the caller pauses, and the state may change."""


class TopicSearch:
    """One search among the topics that match a pattern, including deleted ones."""

    def __init__(
        self, records: Callable[[], ListableRecords], history: History, namespace: str, pattern: str
    ) -> None:
        self._records = records
        self._history = history
        self._namespace = namespace
        self._pattern = pattern
        self._topics = model.topics(namespace, pattern)
        self._found: set[str] = set()
        self._cost = 0

    def every(self, also: Iterable[str] = ()) -> Names:
        """Yield all topics, and then those of ``also`` that do not exist."""
        yield from self._in_topic_records(0)
        for topic in also:
            yield from self._offer(topic)

    def changed(self, since: int, until: int, also: list[str]) -> Names:
        """Yield ``also``, and at least the topics that changed after ``since``, up to ``until``."""
        for topic in also:
            yield from self._offer(topic)
        prefix = pattern_prefix(self._pattern) or ""
        messages = systemkey.text_prefix(self._namespace, model.DOMAIN, "message", prefix=prefix)
        is_recent = until - since <= max(STEP_COST_MAX, self._records().count(*self._topics))
        if is_recent and (yield from self._in_history(since, until, *messages)):
            return
        # In this order, a topic that is emptied between two steps is still found.
        yield from self._in_messages(since, *messages)
        yield from self._in_topic_records(since)

    def _in_history(
        self, since: int, until: int, start: bytes, end: bytes
    ) -> Generator[str | None, None, bool]:
        """Search the events of these revisions; return whether all were in memory."""
        topics_start, topics_end = self._topics
        for revision in range(since + 1, until + 1):
            events = self._history(revision)
            if events is None:
                return False
            for space, event in events:
                key = event.kv.key
                if space == SYSTEM and (start <= key < end or topics_start <= key < topics_end):
                    yield from self._offer(model.topic_of(key))
                elif self._ends_step(1):
                    yield None
        return True

    def _in_messages(self, since: int, start: bytes, end: bytes) -> Names:
        while stored := self._records().scan(start, end, limit=SCAN_RECORDS):
            _, start = model.messages(self._namespace, model.topic_of(stored[-1].key))
            newest = self._records().scan(stored[-1].key, start, limit=1, reverse=True)
            for message in (*stored, *newest):
                if message.mod_revision > since:
                    yield from self._offer(model.topic_of(message.key))
            if self._ends_step(len(stored) + NAME_COST):
                yield None

    def _in_topic_records(self, since: int) -> Names:
        start, end = self._topics
        while stored := self._records().scan(start, end, limit=SCAN_RECORDS):
            start = stored[-1].key + b"\0"
            for record in stored:
                if record.mod_revision > since:
                    yield from self._offer(model.topic_of(record.key))
            if self._ends_step(len(stored)):
                yield None

    def _offer(self, topic: str) -> Names:
        """Yield a topic if it matches and is new to this search."""
        if topic not in self._found and model.matches(self._pattern, topic):
            self._found.add(topic)
            self._cost += TOPIC_COST
            yield topic
        if self._ends_step(NAME_COST):
            yield None

    def _ends_step(self, cost: int) -> bool:
        """Count some work; return whether it completes a step."""
        self._cost += cost
        if self._cost < STEP_COST_MAX:
            return False
        self._cost = 0
        return True
