"""The totals of a consumer group for a user who may not read all of its topics.

A group's stored totals include the messages of its former and dormant patterns. For a user without
a right to one of those, the messages are counted one by one instead.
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
"""Most records of one kind that are counted."""


def recount(
    view: View, requester: Requester, info: ConsumerGroupInfo, is_past: bool
) -> Iterator[None]:
    """Remove from a group's totals the messages that a requester may not read; yield per chunk.

    The view of a past revision has no waiting messages and dead letters, so those count as 0.
    """
    namespace, name = info.namespace, info.name
    group = records.group_record(view, namespace, name)
    assert group is not None
    may_read_pattern = partial(rules.may_read_pattern, requester, namespace)
    patterns = records.patterns_of(group)
    if not any(map(may_read_pattern, patterns)):
        return  # The rule hides the whole group.
    if all(map(may_read_pattern, (*patterns, *records.former_patterns(group)))):
        return
    may_read = cache(partial(requester.rights.may, "topic:subscribe", namespace))

    def chunks(kind: str) -> Iterator[list[KeyValue]]:
        left = RECORDS_MAX
        for chunk in view.chunks(*records.all_of(kind, namespace, name, group.created_revision)):
            yield chunk[:left]
            if (left := left - len(chunk)) <= 0:
                return

    def readable(stored: KeyValue) -> int:
        return sum(may_read(item.topic) for item in records.decode_items(stored.value))

    own = [each for each in group.patterns if may_read_pattern(each.pattern)]
    info.dropped, info.missed = sum(each.dropped for each in own), sum(each.missed for each in own)
    info.under_way = info.waiting = info.dead = info.dead_bytes = 0
    sessions = set()
    for chunk in chunks("batch"):
        for batch in chunk:
            if count := readable(batch):
                info.under_way += count
                sessions.add(batch.lease)
        yield
    info.members = len(sessions)
    if is_past:
        return
    for kind in records.WAITING_KINDS:
        for chunk in chunks(kind):
            info.waiting += sum(map(readable, chunk))
            yield
    for chunk in chunks("dead"):
        for stored in chunk:
            letter = records.decode_dead_head(stored.value)
            if may_read(letter.item.topic):
                info.dead += 1
                info.dead_bytes += letter.size
        yield
