"""The patterns of a consumer group, from format 6 on. Pure.

A consumer brings its pattern along, and gets only those topics. So several handlers can share a
group, and two versions of a program can run side by side.

While a group has several patterns, a timer checks which of them consumers still take from. An
abandoned one becomes *dormant*: its messages wait for it, but no longer block others with the same
ordering value. Unless the group holds, it is removed after a day, and its cursors stay.

Ordering covers a pattern from the time that its first consumer joins.

A pattern becomes dormant within 45 seconds after its last consumer has left.
"""

from __future__ import annotations

from itertools import pairwise, takewhile
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import backlog, former_messages, holding, records
from coordinator.domains.topics.consumers.records import GroupPattern
from coordinator.wire import features
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from coordinator.domains.topics.consumers.open_group import OpenGroup

PATTERNS_MAX: Final = 16
"""Most patterns of a group."""
ABSENCE_CHECK_MS: Final = 15_000
"""Interval between checks for abandoned patterns."""
ABSENCES_MAX: Final = 86_400_000 // ABSENCE_CHECK_MS
"""Number of checks without a consumer after which a pattern is removed."""
MOVED_PER_ENTRY: Final = 100
"""Most records that one entry moves or deletes after the patterns have changed."""


def start(group: OpenGroup) -> None:
    """Give a new group, or one of an earlier format, its first pattern."""
    record = group.record
    if record.waiting or record.dead or group.txn.scan(*group.all_of("batch"), limit=1):
        record.has_older_messages = True
    _add(group, record.pattern).is_default = True


def find(group: OpenGroup, pattern: str) -> GroupPattern:
    """Return a pattern of the group, which is added or woken up if necessary.

    Raises:
        Exhausted: The group has too many patterns.
    """
    found = records.find_pattern(group.record, pattern)
    if found is None:
        found = _add(group, pattern)
        apply_changes(group)
    elif not found.has_consumer:
        was_dormant, found.has_consumer, found.absences = found.is_dormant, True, 0
        if was_dormant:
            group.record.unmatched_before = group.txn.revision
            continue_changes(group)
    return found


def replace_all(group: OpenGroup, pattern: str) -> None:
    """Make a pattern the group's only one."""
    for other in [each for each in group.record.patterns if each.pattern != pattern]:
        _remove(group, other)
    find(group, pattern).is_default = True


def restart(group: OpenGroup) -> None:
    """Index all patterns afresh, after a rewind or a change of the header filter."""
    for old in list(group.record.patterns):
        _stop(group, old)
        new = _add(group, old.pattern)
        new.is_default, new.has_consumer = old.is_default, old.has_consumer
        new.absences, new.dropped, new.missed = old.absences, old.dropped, old.missed


def change_filter(group: OpenGroup) -> None:
    """Like `restart`, but the group stays caught up with the messages that are gone by now."""
    surveyed = {
        each.pattern
        for each in group.record.patterns
        if each.is_indexed and (each.is_surveyed or each.was_surveyed)
    }
    restart(group)
    for pattern in group.record.patterns:
        pattern.was_surveyed = pattern.pattern in surveyed
        if pattern.was_surveyed and not pattern.is_indexed:
            backlog.skip_rejected(group, pattern.pattern)


def _add(group: OpenGroup, pattern: str) -> GroupPattern:
    record = group.record
    if len(record.patterns) >= PATTERNS_MAX:
        displaceable = [each for each in record.patterns if _may_displace(group, each)]
        if not displaceable:
            raise Exhausted(
                f"pattern: a consumer group has at most {PATTERNS_MAX} patterns"
                + ("; remove the obsolete ones with `consumers.set`" if _keeps_all(group) else ""),
                limit="patterns",
            )
        _remove(group, max(displaceable, key=lambda each: each.absences))
    is_indexed = topics.is_wildcard(pattern) or bool(record.headers)
    record.last_pattern_id += 1
    added = GroupPattern(pattern, record.last_pattern_id, is_indexed, is_surveyed=not is_indexed)
    record.patterns.append(added)
    record.unmatched_before = group.txn.revision
    backlog.start_reading(group, added)
    return added


def _keeps_all(group: OpenGroup) -> bool:
    """Return whether only a request may remove a pattern, because that releases its messages."""
    return group.record.hold and group.txn.format >= features.SAFE_GROUPS


def _may_displace(group: OpenGroup, pattern: GroupPattern) -> bool:
    """Return whether a pattern is dormant, and holds no messages that the sender may not read."""
    if _keeps_all(group):
        return False
    return pattern.is_dormant and (
        not group.record.hold
        or former_messages.is_allowed(group, pattern.pattern, "topic:subscribe")
    )


def _remove(group: OpenGroup, pattern: GroupPattern) -> None:
    record = group.record
    record.former = _including(record.former, pattern.pattern)
    record.leftover = _including(record.leftover, pattern.pattern)
    _inherit_letters(group)
    record.narrowed_revision = group.txn.revision
    _stop(group, pattern)


def _inherit_letters(group: OpenGroup) -> None:
    """Keep the present dead letters from taking the room of later ones, and from hiding them."""
    former_messages.end_period(group)
    record = group.record
    record.inherited_dead, record.inherited_bytes = record.dead, record.dead_bytes


def _including(patterns: list[str], pattern: str) -> list[str]:
    """Add to a list of former patterns; in a full one, the two most similar are merged."""
    patterns = sorted({*patterns, pattern})
    if len(patterns) <= PATTERNS_MAX:
        return patterns
    pair = max(pairwise(patterns), key=lambda pair: len(_common_prefix(*pair)))
    return sorted({*patterns} - {*pair} | {_common_prefix(*pair) + records.ALL_TOPICS})


def _common_prefix(*patterns: str) -> str:
    """Return the text with which all topics of some patterns begin."""
    columns = zip(*patterns, strict=False)
    shared = takewhile(lambda each: len(set(each)) == 1 and each[0] not in "*>", columns)
    return "".join(each[0] for each in shared)


def _stop(group: OpenGroup, pattern: GroupPattern) -> None:
    group.record.patterns.remove(pattern)
    group.record.removed_patterns.append(pattern.id)
    release(group, pattern)


def release(group: OpenGroup, pattern: GroupPattern) -> None:
    """Stop queueing and holding the messages of a pattern."""
    backlog.stop_reading(group, pattern)
    holding.index_pattern(group.txn, group.namespace, group.name, pattern.pattern, is_held=False)


def apply_changes(group: OpenGroup) -> None:
    """Bring holds, indexes and timers in line with the group's patterns.

    Raises:
        Exhausted: Too many groups hold retention.
    """
    holding.update_index(group.txn, group.namespace, group.name, group.record)
    continue_changes(group)
    if len(group.record.patterns) > 1:
        group.txn.set_timer(group.key("attendance"), ABSENCE_CHECK_MS)
    else:
        group.txn.cancel_timer(group.key("attendance"))


def count_absences(group: OpenGroup) -> None:
    """Count an absence for each pattern that no consumer has taken from, if another has one."""
    record = group.record
    if present := [each.pattern for each in record.patterns if each.has_consumer]:
        if group.txn.format >= features.ORDER_ACROSS_PATTERNS:  # A busy consumer takes nothing.
            batches = group.txn.scan(*group.all_of("batch"), limit=records.BATCHES_COUNTED)
            busy = {item.topic for batch in batches for item in records.decode_items(batch.value)}
            busy -= {topic for topic in busy for each in present if topics.matches(each, topic)}
            for pattern in [each for each in record.patterns if not each.is_dormant]:
                pattern.has_consumer |= any(topics.matches(pattern.pattern, one) for one in busy)
        for pattern in list(record.patterns):
            pattern.absences = 0 if pattern.has_consumer else pattern.absences + 1
            pattern.has_consumer = False
            if pattern.absences == records.DORMANT_ABSENCES:
                _inherit_letters(group)
            elif pattern.absences >= ABSENCES_MAX and not _keeps_all(group):
                _remove(group, pattern)
        if record.pattern not in (active := records.active_patterns(record)):
            record.pattern = active[-1]
    apply_changes(group)


def continue_changes(group: OpenGroup) -> None:
    """Do a slice of the work that a change of the group leaves, and set the timer for the next."""
    unsurveyed = [each for each in group.record.patterns if not each.is_surveyed]
    if unsurveyed:
        backlog.survey(group, unsurveyed[0])
    is_done = _clear_abandoned(group) and _requeue_unmatched(group) and _unpark(group)
    if is_done and all(each.is_surveyed for each in unsurveyed):
        group.txn.cancel_timer(group.key("tidy"))
    else:
        group.txn.set_timer(group.key("tidy"), topics.SLICE_PAUSE_MS)


def _clear_abandoned(group: OpenGroup) -> bool:
    """Requeue what was kept for abandoned patterns, and delete the indexes of removed ones."""
    txn, record, room = group.txn, group.record, MOVED_PER_ENTRY
    for id in (*record.removed_patterns, *(each.id for each in record.patterns if each.is_dormant)):
        for stored in txn.scan(*group.all_of("aside", id), limit=room):
            txn.delete(stored.key)
            txn.put(group.new_key("again"), stored.value)
            room -= 1
        if room and id in record.removed_patterns:
            for stored in txn.scan(*group.all_of("ready", id), limit=room):
                txn.delete(stored.key)
                room -= 1
            if room:
                record.removed_patterns.remove(id)
        if not room:
            return False
    return True


def _unpark(group: OpenGroup) -> bool:
    """Requeue the parked messages of a group that is no longer ordered."""
    if group.record.ordered_by or not group.record.waiting:
        return True
    parked = group.txn.scan(*group.all_of("parked"), limit=MOVED_PER_ENTRY)
    for stored in parked:
        group.txn.delete(stored.key)
        group.record.waiting -= 1
        group.requeue(*records.decode_items(stored.value))
    return len(parked) < MOVED_PER_ENTRY


def _requeue_unmatched(group: OpenGroup) -> bool:
    """Requeue the messages that had no pattern, since a new one may match them."""
    record = group.record
    if not record.unmatched_before:
        return True
    start, end = group.all_of("stray")[0], group.key("stray", record.unmatched_before)
    unmatched = group.txn.scan(start, end, limit=MOVED_PER_ENTRY)
    for stored in unmatched:
        group.txn.delete(stored.key)
        record.waiting -= 1
        group.requeue(*records.decode_items(stored.value))
    if len(unmatched) < MOVED_PER_ENTRY:
        record.unmatched_before = 0
    return not record.unmatched_before
