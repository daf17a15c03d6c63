"""The totals of a consumer group for a user who may not read all of its topics.

A group's stored totals cover all of its messages, including those of patterns that it no longer has
(former patterns) or that its consumers have abandoned (dormant patterns). The totals would reveal
activity on such topics to a user who may not read them, so that user's totals are counted from the
group's records instead.

`recount` updates the totals in place, and yields after each chunk of records so that the caller can
let other work run.
"""

from __future__ import annotations

from functools import cache, partial
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics.consumers import records, rules
from coordinator.domains.topics.consumers.open_group import DEAD_MAX

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.reading import View
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.protocol.consumers import ConsumerGroupInfo
    from coordinator_sdk.protocol.kv import KeyValue

RECORDS_MAX: Final = 2 * DEAD_MAX
"""The maximum number of records of one kind that are counted."""


def recount(
    view: View, requester: Requester, info: ConsumerGroupInfo, is_past: bool
) -> Iterator[None]:
    """Remove from a group's totals the messages that a requester may not read; yield per chunk.

    The view of a past revision has no waiting messages and dead letters, so those count as 0.
    """
    group = records.group_record(view, info.namespace, info.name)
    assert group is not None
    may_read_pattern = partial(rules.may_read_pattern, requester, info.namespace)
    patterns = records.patterns_of(group)
    if not any(map(may_read_pattern, patterns)):
        return  # The permission rule hides the whole group.
    if all(map(may_read_pattern, (*patterns, *records.former_patterns(group)))):
        return  # The requester may see the stored totals.

    readable_patterns = [each for each in group.patterns if may_read_pattern(each.pattern)]
    info.dropped = sum(each.dropped for each in readable_patterns)
    info.missed = sum(each.missed for each in readable_patterns)
    info.under_way = info.waiting = info.dead = info.dead_bytes = 0

    may_read_topic = cache(partial(requester.rights.may, "topic:subscribe", info.namespace))
    chunks_of = partial(_record_chunks, view, info, group.created_revision)

    def readable_messages(record: KeyValue) -> int:
        return sum(may_read_topic(item.topic) for item in records.decode_items(record.value))

    sessions = set()
    for chunk in chunks_of("batch"):
        for batch in chunk:
            if count := readable_messages(batch):
                info.under_way += count
                sessions.add(batch.lease)
        yield
    info.members = len(sessions)
    if is_past:
        return
    for kind in records.WAITING_KINDS:
        for chunk in chunks_of(kind):
            info.waiting += sum(map(readable_messages, chunk))
            yield
    for chunk in chunks_of("dead"):
        for record in chunk:
            letter = records.decode_dead_head(record.value)
            if may_read_topic(letter.item.topic):
                info.dead += 1
                info.dead_bytes += letter.size
        yield


def _record_chunks(
    view: View, info: ConsumerGroupInfo, created_revision: int, kind: str
) -> Iterator[list[KeyValue]]:
    """Yield a group's first `RECORDS_MAX` records of one kind, in chunks."""
    remaining = RECORDS_MAX
    for chunk in view.chunks(*records.all_of(kind, info.namespace, info.name, created_revision)):
        yield chunk[:remaining]
        remaining -= len(chunk)
        if remaining <= 0:
            return
