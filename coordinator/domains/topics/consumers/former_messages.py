"""The messages that a group keeps of its former patterns, and who may delete them. Pure.

A request for a group is authorized by its current patterns, which say nothing about these messages.
"""

from __future__ import annotations

from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import PERMISSION_DENIED

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator_sdk.protocol.kv import KeyValue

MESSAGES_MAX: Final = 1000
"""Most messages that one entry checks; a group with more counts as having forbidden ones.

A refused request can be repeated at will, and every member applies it, so it must be cheap.
"""
_RECORDS_PER_SCAN: Final = 100


def allowed_topics(group: OpenGroup, *actions: str) -> Callable[[str], bool]:
    """Return `is_allowed` for any topic or pattern, with its answers cached."""
    return cache(lambda topic: is_allowed(group, topic, *actions))


def is_allowed(group: OpenGroup, pattern: str, *actions: str) -> bool:
    """Return whether the sender is allowed one of some actions on all topics of a pattern."""
    txn, prefix = group.txn, pattern_prefix(pattern)
    if prefix is None:
        return any(txn.sender_may(action, group.namespace, pattern) for action in actions)
    return any(txn.sender_may_all(action, group.namespace, prefix) for action in actions)


def are_all_allowed(group: OpenGroup, may: Callable[[str], bool]) -> bool:
    """Return whether the former patterns alone show that every message is allowed."""
    return not group.is_current or all(map(may, records.former_patterns(group.record)))


def require_right_to_delete(group: OpenGroup, *actions: str) -> None:
    """Check that the sender is allowed one of some actions on each unsettled or dead message.

    Raises:
        PermissionDenied: It is not. The error reveals neither topics nor counts.
    """
    may = allowed_topics(group, *actions)
    if are_all_allowed(group, may):
        return
    topics = _message_topics(group)
    if not all(map(may, islice(topics, MESSAGES_MAX))) or next(topics, None) is not None:
        raise PermissionDenied(
            f"{PERMISSION_DENIED}: needs topic:operate on the former patterns of consumer group "
            f"{group.name!r}, whose messages would be lost",
            missing=[],
        )


def stored_records(group: OpenGroup, kind: str) -> Iterator[KeyValue]:
    """Yield a group's records of a kind, in the order of their keys."""
    start, end = group.all_of(kind)
    while chunk := group.txn.scan(start, end, limit=_RECORDS_PER_SCAN):
        yield from chunk
        start = chunk[-1].key + b"\0"


def _message_topics(group: OpenGroup) -> Iterator[str]:
    for stored in stored_records(group, "dead"):
        yield records.decode_dead_head(stored.value).item.topic
    for kind in ("batch", *records.WAITING_KINDS):
        for stored in stored_records(group, kind):
            yield from (item.topic for item in records.decode_items(stored.value))
