"""Refuses a change of a group that would take away what its consumers rely on. Pure.

A group has one filter, order, start, timeout and choice of ``hold`` for all its consumers. A join
may change the other settings, so that a rolling deployment can. Errors here are stored for retries.

A consumer that omits a setting accepts the group's if an operator has chosen it. The group's
``declared`` lists the settings that came from a consumer instead, and ``pattern`` once any
consumer has joined.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import backlog, deferred, former_messages, records
from coordinator_sdk.errors import Conflict
from coordinator_sdk.protocol.consumers import DEFAULT_ACK_WITHIN_MS
from coordinator_sdk.protocol.topics import EARLIEST, LATEST, TIME

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.domains.topics.consumers.open_group import OpenGroup
    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, GroupPattern
    from coordinator_sdk.protocol.consumers import ConsumerGroupSet

EXAMINED_MAX: Final = 1000
"""Most topics and messages that are examined before a pattern is removed."""
SAME_START_MS: Final = 60_000
"""Start times this close count as equal, because consumers with one ``since`` join in any order."""
UNTIMED_MS: Final = 86_400_000
"""What a group without ``ack_within`` counts as: the longest that a consumer can ask for."""
_OPERATORS_FILTER: Final = "operator's headers"
"""In ``declared``: an operator has set the filter, so a consumer that passes it only repeats it."""


def check_join(group: ConsumerGroupRecord, command: ConsumerGroupSet) -> None:
    """Check that a consumer gets what it declares, and leaves the others what they have.

    Raises:
        Conflict: It does not.
    """
    patterns = records.patterns_of(group)
    pattern = command.pattern or records.default_pattern(group)
    if command.headers is None and "headers" in group.declared:
        problem = "headers: {} has a filter, but this consumer has none; pass the same `headers`"
    elif group.ordered_by and command.ordered_by not in (None, group.ordered_by):
        problem = "ordered_by: {} is ordered by a different header; pass the same `ordered_by`"
    elif command.hold is False and group.hold and patterns != [pattern]:
        problem = "hold: {} holds the messages of other patterns; omit `hold=False`"
    elif command.hold is None and "hold" in group.declared and patterns != [pattern]:
        problem = "hold: {} has a consumer with `hold=False`, so it may lose messages; pass `hold`"
    elif _shortens_timeout(group, command) and not keeps_timeout(group, command):
        problem = "ack_within: {} gives its other patterns more time; pass `time_limit` instead"
    elif pattern not in patterns and _starts_earlier(group, command):
        problem = "start: {} began later than this consumer asks; pass the same `start`, rewind it"
    else:
        return
    raise Conflict(
        problem.format(f"consumer group {command.name!r}")
        + ", use a separate group, or change the group with `consumers.set` first",
        name=command.name,
    )


def _shortens_timeout(group: ConsumerGroupRecord, command: ConsumerGroupSet) -> bool:
    """Return whether a join leaves other patterns less time; by default they have no limit."""
    others = set(records.active_patterns(group)) - {
        command.pattern or records.default_pattern(group)
    }
    if command.ack_within_ms is None or "pattern" not in group.declared or not others:
        return False
    return command.ack_within_ms < (group.ack_within_ms if _is_timed(group) else UNTIMED_MS)


def _is_timed(group: ConsumerGroupRecord) -> bool:
    return group.is_timed or group.ack_within_ms != DEFAULT_ACK_WITHIN_MS


def keeps_timeout(group: ConsumerGroupRecord, command: ConsumerGroupSet) -> bool:
    """Return whether a join is accepted with the group's longer timeout in place of its own.

    That applies to a pattern that the group already has, because a restart must not fail.
    """
    is_known = not command.pattern or command.pattern in records.patterns_of(group)
    return is_known and _is_timed(group) and _shortens_timeout(group, command)


def _starts_earlier(group: ConsumerGroupRecord, command: ConsumerGroupSet) -> bool:
    """Return whether a join asks for messages from before a start that a consumer has chosen."""
    if command.start == LATEST or "start" not in group.declared:
        return False
    began_ms = group.since_ms - SAME_START_MS if group.start == TIME else group.created_ms
    return command.start == EARLIEST or command.since_ms < began_ms


def declared_after(old: ConsumerGroupRecord | None, command: ConsumerGroupSet) -> list[str]:
    """Return the settings that consumers have declared, once a request is applied."""
    declared = set() if old is None else set(old.declared)
    if command.joins:
        declared.add("pattern")
    if command.joins and old is None and command.start != EARLIEST:
        declared.add("start")
    if command.headers is not None and not command.joins:
        declared = (declared - {"headers"}) | {_OPERATORS_FILTER}
    elif command.headers and _OPERATORS_FILTER not in declared:
        declared.add("headers")
    if command.joins and command.hold is False:
        if not (old and old.is_lossy):
            declared.add("hold")
    elif command.joins or command.hold is not None:
        declared.discard("hold")
    return sorted(declared)


def check_replacement(group: OpenGroup, kept: str) -> None:
    """Check that no unhandled message is given up if ``kept`` becomes the group's only pattern.

    A pattern that the sender may not read is not checked, because the answer would reveal its
    messages. Removing one takes that permission if the group holds.

    Raises:
        Conflict: There are such messages, or too many others to rule that out.
    """
    removed = [
        each
        for each in group.record.patterns
        if not _covers(kept, each.pattern)
        and former_messages.is_allowed(group, each.pattern, "topic:subscribe")
    ]
    if not removed:
        return
    candidates = _unhandled_topics(group, removed)
    for topic in filter(None, islice(candidates, EXAMINED_MAX)):
        for each in removed:
            if topics.matches(each.pattern, topic) and not topics.matches(kept, topic):
                raise _unhandled(group, each, "has")
    for each in removed:
        if not each.is_surveyed or next(candidates, None) is not None:
            raise _unhandled(group, each, "may have")


def _covers(pattern: str, other: str) -> bool:
    """Return whether a pattern matches every topic that another one matches."""
    return topics.matches(pattern, other) and (pattern.endswith(">") or not other.endswith(">"))


def _unhandled_topics(group: OpenGroup, patterns: list[GroupPattern]) -> Iterator[str]:
    """Yield the topic of each unhandled message or backlog, and "" for other examined records."""
    txn, record, limit = group.txn, group.record, EXAMINED_MAX + 1
    place = txn, group.namespace, group.name, record
    for pattern in patterns:
        for topic in records.queued_topics(*place, pattern, limit):
            stored = topics.read_topic(txn, group.namespace, topic)
            yield topic if stored and records.position(*place, topic, stored)[1] else ""
    for kind in ("batch", *records.WAITING_KINDS):
        for items in txn.scan(*group.all_of(kind), limit=limit):
            yield from (item.topic for item in records.decode_items(items.value))
    for message in txn.scan(*backlog.all_deferred(group.namespace), limit=limit):
        published = deferred.decode(message.value)
        yield published.topic if record.headers.items() <= published.headers.items() else ""


def _unhandled(group: OpenGroup, pattern: GroupPattern, verb: str) -> Conflict:
    return Conflict(
        f"pattern: this would remove the pattern {pattern.pattern!r} from consumer group "
        f"{group.name!r}, which {verb} unhandled messages of it; let its consumers catch up, omit "
        "the pattern to change only settings, or pass `discard` to give those messages up",
        name=group.name,
    )
