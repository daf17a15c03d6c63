"""The messages that a group keeps of its former patterns, and who may delete them. Pure.

A request for a group is authorized by its current patterns, which say nothing about these messages.
Whether it is allowed never depends on the messages themselves, which its sender may not read.

To transfer a group to another team, change its pattern to that team's topics, and then rewind the
group. After the rewind, the new team needs no permission on the old topics.
"""

from __future__ import annotations

from functools import cache
from itertools import islice, pairwise
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics.consumers import records
from coordinator.wire import features
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import PERMISSION_DENIED

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator_sdk.protocol.kv import KeyValue

LETTERS_CHECKED_MAX: Final = 1000
"""Most dead letters that one search checks.

A request that finds none can be repeated at will, and every member applies it, so it must be cheap.
The SDK and ``coordctl`` always name the letters by their ids, and need no search.
"""
PERIODS_MAX: Final = 10
"""Most periods among which those are divided; each still has enough for a full request."""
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
    is_unchecked = group.txn.format < features.CONSUMER_PATTERNS
    return is_unchecked or all(map(may, records.former_patterns(group.record)))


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


def end_period(group: OpenGroup) -> None:
    """Separate the present dead letters from later ones; periods without letters are forgotten."""
    ends = [*group.record.letter_periods, group.txn.revision]
    periods = zip(ends, _periods(group), strict=True)
    used = [end for end, keys in periods if group.txn.scan(*keys, limit=1)]
    # The oldest end stays: the letters of a group's first owner are the likeliest to be hidden.
    group.record.letter_periods = used[:1] + used[1:][2 - PERIODS_MAX :]


def oldest_letters(group: OpenGroup) -> Iterator[KeyValue]:
    """Yield the oldest dead letters of each period between changes of the group's patterns."""
    periods = _periods(group)
    for keys in periods:
        yield from islice(_scan(group, *keys), LETTERS_CHECKED_MAX // len(periods))


def _periods(group: OpenGroup) -> list[tuple[bytes, bytes]]:
    first, end = group.all_of("dead")
    between = (group.key("dead", revision + 1) for revision in group.record.letter_periods)
    return list(pairwise([first, *between, end]))


def _scan(group: OpenGroup, start: bytes, end: bytes) -> Iterator[KeyValue]:
    while chunk := group.txn.scan(start, end, limit=_RECORDS_PER_SCAN):
        yield from chunk
        start = chunk[-1].key + b"\0"
