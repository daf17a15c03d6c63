"""The messages that a group keeps of its former patterns, and who may delete them. Pure.

A request for a group is authorized by its current patterns, which say nothing about these messages.
Whether it is allowed never depends on the messages themselves, which its sender may not read.
"""

from __future__ import annotations

from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics.consumers import records
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import PERMISSION_DENIED

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator_sdk.protocol.kv import KeyValue

LETTERS_CHECKED_MAX: Final = 500
"""Most dead letters from before the last loss of a pattern that one entry checks, and from after.

A request that finds none can be repeated at will, and every member applies it, so it must be cheap.
"""
_RECORDS_PER_SCAN: Final = 100


def allowed_topics(group: OpenGroup, *actions: str) -> Callable[[str], bool]:
    """Return `is_allowed` for any topic or pattern, with its answers cached."""
    return cache(lambda topic: is_allowed(group, topic, *actions))


def is_allowed(group: OpenGroup, pattern: str, *actions: str) -> bool:
    """Return whether the sender is allowed one of some actions on all topics of a pattern."""
    txn, prefix = group.txn, records.covered_prefix(pattern)
    if prefix is None:
        return any(txn.sender_may(action, group.namespace, pattern) for action in actions)
    return any(txn.sender_may_all(action, group.namespace, prefix) for action in actions)


def are_all_allowed(group: OpenGroup, may: Callable[[str], bool]) -> bool:
    """Return whether the former patterns alone show that every message is allowed."""
    return not group.is_current or all(map(may, records.former_patterns(group.record)))


def require_right_to_delete(group: OpenGroup, *actions: str) -> None:
    """Check that the sender is allowed one of some actions on the recorded former patterns.

    Raises:
        PermissionDenied: It is not. The error does not name them.
    """
    if not all(is_allowed(group, each, *actions) for each in group.record.leftover):
        raise PermissionDenied(
            f"{PERMISSION_DENIED}: needs topic:operate on the former patterns of consumer group "
            f"{group.name!r}, until a user who has it rewinds the group",
            missing=[],
        )


def oldest_letters(group: OpenGroup) -> Iterator[KeyValue]:
    """Yield the oldest dead letters from before the last loss of a pattern, and from after it."""
    first, end = group.all_of("dead")
    middle = group.key("dead", group.record.narrowed_revision + 1)
    yield from islice(_scan(group, first, middle), LETTERS_CHECKED_MAX)
    yield from islice(_scan(group, middle, end), LETTERS_CHECKED_MAX)


def _scan(group: OpenGroup, start: bytes, end: bytes) -> Iterator[KeyValue]:
    while chunk := group.txn.scan(start, end, limit=_RECORDS_PER_SCAN):
        yield from chunk
        start = chunk[-1].key + b"\0"
