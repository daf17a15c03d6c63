"""Finds the reasons to notify the consumers of a pattern, from format 6 on. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, GroupPattern
    from coordinator.state.domain import Records

TOPICS_PER_NOTIFICATION: Final = 16
"""Most topics named in one notification."""


class Offer(NamedTuple):
    """A reason for consumers to take.

    Attributes:
        source: Where it comes from, such as the queue of redeliveries.
        state: Changes when a take has acted on it, or may succeed where an earlier one did not.
        consumers: How many consumers it has work for.
        topics: Some topics with new messages.
    """

    source: str
    state: object
    consumers: int
    topics: Sequence[str] = ()


def offers(
    view: Records, namespace: str, name: str, group: ConsumerGroupRecord, pattern: str, wanted: int
) -> Iterator[Offer]:
    """Yield the offers for a pattern; counting stops at ``wanted`` consumers."""
    own = records.find_pattern(group, pattern)
    if own is None or (len(group.patterns) > 1 and not own.has_consumer):
        # A take shows that the pattern still has a consumer.
        yield Offer(f"attendance {pattern}", group.last_pattern_id, 1)
    if own is None:
        return
    if gaps := [gap for gap in group.gaps if topics.matches(pattern, gap.topic)]:
        yield Offer(f"gaps {pattern}", gaps, 1)
    queues: list[tuple[str, tuple[int, ...]]] = [("again", ()), ("aside", (own.id,))]
    for kind, rest in queues if group.waiting else ():
        queue = records.all_of(kind, namespace, name, group.created_revision, *rest)
        for first in view.scan(*queue, limit=1):
            count = len(records.decode_items(first.value))
            yield Offer(f"{kind} {rest}", (first.key, first.mod_revision, group.alone), count)
    if group.overflow:
        yield Offer("overflow", (group.overflow, group.hold), 1)
    if own.is_surveyed and not records.is_stopped(group):
        yield from _unread(view, namespace, name, group, own, wanted)


def _unread(
    view: Records,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    pattern: GroupPattern,
    wanted: int,
) -> Iterator[Offer]:
    count, heads = 0, dict[str, int]()
    limit = min(wanted, TOPICS_PER_NOTIFICATION)
    for topic in records.queued_topics(view, namespace, name, group, pattern, limit):
        record = topics.read_topic(view, namespace, topic)
        if record is None:
            continue
        cursor = records.key("cursor", namespace, name, group.created_revision, topic)
        first = max(records.read_cursor(view, cursor)[0], record.origin)
        kept_from, last = topics.bounds(view, namespace, topic, record)
        if first <= last:
            heads[topic] = first
            # A gap needs one take, and so do messages of which a filter may pass only the first.
            count += 1 if group.headers else max(1, last - max(first, kept_from) + 1)
        if count >= wanted:
            break
    if heads:
        state = next(iter(heads.items())), group.alone
        yield Offer(f"unread {pattern.pattern}", state, count, list(heads))
