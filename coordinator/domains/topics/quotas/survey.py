"""Measures the backlogs and histories under a quota, in slices. Pure.

The state changes between two slices, so the result is an estimate. It costs one step for each
topic, and one for each pair of a group and a topic in which that group has something to handle.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import records as groups
from coordinator.domains.topics.quotas import records
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
    from coordinator.state.domain import Records
    from coordinator.state.keyspace.ranges import Steps
    from coordinator_sdk.protocol.kv import KeyValue

PAGE_RECORDS: Final = 100

Topic = tuple[str, str]
"""A namespace and a topic."""
OnFault = Callable[[Exception, bytes], None]
"""Reports an exception, and the key of the record that has caused it."""


class Amount(NamedTuple):
    """Stored data, in the units of a quota."""

    bytes: int = 0
    objects: int = 0
    overhead_bytes: int = 0

    def plus(self, other: Amount) -> Amount:
        """Return the sum of two amounts."""
        return Amount(self[0] + other[0], self[1] + other[1], self[2] + other[2])


class Backlog(NamedTuple):
    """What the groups with one pattern and filter have yet to handle, and the slowest of them.

    ``is_working`` says whether a consumer of that group has a batch.
    """

    namespace: str
    group: str
    pattern: str
    amount: Amount
    is_working: bool


@dataclass
class Survey:
    """The measurements of a scope.

    Attributes:
        backlogs: The backlogs, by namespace, pattern and filter.
        held: Their sum, in which a message that several groups hold counts once.
        needed: For each topic with a backlog, the first sequence that some group needs.
        histories: What each topic may lose to the quota, if anything.
        total_history: Their sum.
        topics: How many topics were measured.
    """

    backlogs: dict[tuple[str, str, bytes], Backlog] = field(default_factory=dict)
    held: Amount = field(default_factory=Amount)
    needed: dict[Topic, int] = field(default_factory=dict)
    histories: dict[Topic, Amount] = field(default_factory=dict)
    total_history: Amount = field(default_factory=Amount)
    topics: int = 0


def measure(view: Records, namespaces: Iterable[str], on_fault: OnFault) -> Steps[Survey]:
    """Measure the groups and then the topics of some namespaces, apart from faulty records."""
    survey = Survey()
    for namespace in namespaces:
        for kind, measure_one in (("group", _measure_group), ("topic", _measure_topic)):
            for stored in paged(view, *systemkey.children(namespace, model.DOMAIN, kind)):
                try:
                    yield from measure_one(view, survey, namespace, stored)
                except Exception as error:
                    on_fault(error, stored.key)
        yield
    return survey


def _measure_topic(view: Records, survey: Survey, namespace: str, stored: KeyValue) -> Steps[None]:
    topic, record = model.topic_of(stored.key), model.decode_topic(stored.value)
    needed = survey.needed.get((namespace, topic))
    if needed is not None:
        survey.held = survey.held.plus(_amount(view, namespace, topic, record, needed))
    if history := history_of(view, namespace, topic, record, needed):
        survey.histories[namespace, topic] = history
        survey.total_history = survey.total_history.plus(history)
    survey.topics += 1
    yield


def paged(view: Records, start: bytes, end: bytes) -> Iterator[KeyValue]:
    """Yield the records of a range, which may change meanwhile."""
    while page := view.scan(start, end, limit=PAGE_RECORDS):
        yield from page
        start = page[-1].key + b"\0"


def history_of(
    view: Records, namespace: str, topic: str, record: model.TopicRecord, needed: int | None
) -> Amount | None:
    """Measure the messages that a topic may lose: all before ``needed``, except the newest."""
    first = model.first_message(view, namespace, topic, record.first_sequence)
    end = None if needed is None else model.first_message(view, namespace, topic, needed)
    end = end or model.last_message(view, namespace, topic, record.first_sequence)
    if not (
        first and end and first.key < end.key and records.yields(view, namespace, topic, record)
    ):
        return None
    count = record.distance(model.sequence_of(first.key), model.sequence_of(end.key))
    size = model.decode_head(end.value).bytes_before - model.decode_head(first.value).bytes_before
    return Amount(model.stored_bytes(size, count, topic), count)


def _amount(
    view: Records, namespace: str, topic: str, record: model.TopicRecord, sequence: int
) -> Amount:
    """Measure the messages of a topic from a sequence on."""
    first = model.first_message(view, namespace, topic, max(sequence, record.first_sequence))
    if first is None:
        return Amount()
    last = model.last_message(view, namespace, topic, record.first_sequence)
    assert last is not None
    count = record.distance(model.sequence_of(first.key), model.sequence_of(last.key)) + 1
    size = model.decode_head(last.value).cumulative - model.decode_head(first.value).bytes_before
    return Amount(model.stored_bytes(size, count, topic), count)


def _measure_group(view: Records, survey: Survey, namespace: str, stored: KeyValue) -> Steps[None]:
    name, group = str(systemkey.unpack(stored.key)[3]), groups.decode_group(stored.value)
    yield
    if not group.hold:
        return
    unsettled = yield from _count_unsettled(view, namespace, name, group)
    batches = groups.all_of("batch", namespace, name, group.created_revision)
    for pattern in groups.patterns_of(group):
        total = Amount()
        for topic, is_queued in _pending_topics(view, namespace, name, group, pattern, unsettled):
            record = model.matches(pattern, topic) and model.read_topic(view, namespace, topic)
            if record:
                first = _first_needed(view, namespace, name, group, topic, record, unsettled[topic])
                amount = _amount(view, namespace, topic, record, first)
                if amount.objects:
                    known = survey.needed.get((namespace, topic), sys.maxsize)
                    survey.needed[namespace, topic] = min(known, first)
                    total = total.plus(
                        amount._replace(overhead_bytes=records.INDEX_BYTES * is_queued)
                    )
            yield
        if total.objects:
            survey.held = survey.held.plus(Amount(overhead_bytes=total.overhead_bytes))
            kin = namespace, pattern, model.encode(sorted(group.headers.items()))
            backlog = Backlog(namespace, name, pattern, total, bool(view.scan(*batches, limit=1)))
            if (other := survey.backlogs.get(kin)) is not None:
                overhead = total.overhead_bytes + other.amount.overhead_bytes
                backlog = max(other, backlog, key=lambda each: each.amount.bytes)
                backlog = backlog._replace(amount=backlog.amount._replace(overhead_bytes=overhead))
            survey.backlogs[kin] = backlog


def _count_unsettled(
    view: Records, namespace: str, name: str, group: ConsumerGroupRecord
) -> Steps[Counter[str]]:
    """Count the messages of each topic that a group has taken, and not yet settled."""
    counts, place = Counter[str](), (namespace, name, group.created_revision)
    for batch in paged(view, *groups.all_of("batch", *place)):
        items = groups.decode_items(batch.value)
        counts.update(item.topic for item in items if not (item.is_held or item.is_kept))
        yield
    start, end = groups.all_of("held", *place)
    while markers := view.scan(start, end, limit=1):
        topic = str(systemkey.unpack(markers[0].key)[-2])
        _, start = groups.all_of("held", *place, topic)
        counts[topic] += view.count(markers[0].key, start)
        yield
    return counts


def _pending_topics(
    view: Records,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    pattern: str,
    unsettled: Iterable[str],
) -> Iterator[tuple[str, bool]]:
    """Yield the topics in which a pattern may have a backlog, each with whether it is indexed."""
    found, others = groups.find_pattern(group, pattern), dict.fromkeys(unsettled)
    if found is None or not (found.is_indexed and found.is_surveyed):
        for stored in paged(view, *model.topics(namespace, pattern)):
            yield model.topic_of(stored.key), False
        return
    start, end = groups.all_of("ready", namespace, name, group.created_revision, found.id)
    seen = set[str]()  # A topic moves back in the index while its messages are taken.
    for last in view.scan(start, end, limit=1, reverse=True):
        for stored in paged(view, start, last.key + b"\0"):
            if (topic := str(systemkey.unpack(stored.key)[-1])) not in seen:
                seen.add(topic)
                yield topic, True
    yield from ((topic, False) for topic in others if topic not in seen)


def _first_needed(
    view: Records,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    topic: str,
    record: model.TopicRecord,
    unsettled: int,
) -> int:
    """Return the sequence from which a group's backlog counts in a topic.

    A few slow messages do not make the handled ones behind them count, because the group can keep
    copies of them; see `HoldingGroup.blocks`.
    """
    unread, left = groups.position(view, namespace, name, group, topic, record)
    place = namespace, name, group.created_revision, topic
    start, end = groups.key("held", *place, record.first_sequence), groups.all_of("held", *place)[1]
    for marker in view.scan(start, end, limit=1) if unsettled else ():
        oldest = model.sequence_of(marker.key)
        is_pinned = record.distance(oldest, unread) <= left and not groups.is_work_queue(
            name, group
        )
        return oldest if is_pinned else max(oldest, unread - unsettled)
    return unread
