"""Decides whether a message may enter a quota that is three quarters full. Pure.

This reads only the message's own topic, and the marks and groups whose patterns can match it.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import backlog, holding
from coordinator.domains.topics.consumers import records as groups
from coordinator.domains.topics.quotas import before_11, records
from coordinator.domains.topics.quotas.commands import cut
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.state.quotas.kinds import CLUSTER, Gauge
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.consumers import MessageComplete

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.domain import DomainCommand, DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicPublish

GROUPS_ASKED_MAX: Final = 16
"""How many groups of its topic a publish asks while the leader is late."""
BURST_SHARE: Final = 32
"""A burst overdraws by at most the quota divided by this, so that keys keep their room."""
BATCH_WRITES_MIN: Final = 8
"""After this many writes, an entry that turns to another topic counts as a batch for many."""
EXAMINED_MIN: Final = 16
"""How many messages a small publish examines to make room, since some may be in progress."""


class Activity(Struct, frozen=True):
    """A note that messages were published or settled under a quota that they must share."""

    scope: str


class Forwarding(Struct, frozen=True):
    """A note that a group publishes with its acknowledgments to the backlog of a marked one."""

    namespace: str
    source: str
    target: str


def admit(txn: DomainTxn, command: TopicPublish, record: model.TopicRecord | None) -> None:
    """Check a message before anything is written, and make room in its topic if necessary.

    Raises:
        NoSpace: It would add to a backlog that has filled its share of a quota.
    """
    namespace, topic = command.namespace, command.topic
    size = model.stored_bytes(model.message_bytes(command.payload, command.headers), 1, topic)
    if not (records.is_tight_at(txn.live_bytes + size, txn.quota_bytes) or txn.gauges(namespace)):
        return  # The cluster has room, and the namespace has no quota.
    added = {"bytes": size, "objects": 1, "overhead_bytes": 0}
    is_tight, is_burst, unsurveyed = False, False, list[tuple[str, Gauge]]()
    for scope in (namespace, CLUSTER):
        gauges = txn.gauges(scope)
        if any(records.is_tight(gauge, added[gauge.unit]) for gauge in gauges):
            is_tight = True
            txn.note(Activity(scope))
            levels = records.surveyed_levels(txn, scope, gauges)
            for gauge, level in zip(gauges, levels, strict=True):
                # A level lies halfway to the limit, so this admits one large message that fits.
                if gauge.used + added[gauge.unit] // 2 > level:
                    unsurveyed.append((scope, gauge))
                    is_burst |= gauge.used > max(level, gauge.limit) + gauge.limit // BURST_SHARE
    if not is_tight:
        return
    if not txn.is_finishing and (mark := next(_marks(txn, command), None)):
        group, _, scope = groups.parse_mark(mark.key)
        raise _refusal(txn, scope, group)
    if record is not None and not records.yields(txn, namespace, topic, record):
        record = None
    is_replacing = (
        record is not None
        and not (command.delay_ms or command.at_ms)
        and model.last_message(txn, namespace, topic, record.first_sequence) is not None
    )
    if unsurveyed and record and _make_room(txn, command, record, unsurveyed[0][1], size):
        is_burst, unsurveyed = False, []
    txn.allow_overdraft(txn.is_finishing or (is_replacing and not is_burst))
    if unsurveyed and not txn.is_finishing:
        for name in islice(holding.holders(txn, namespace, topic), GROUPS_ASKED_MAX):
            if _has_backlog(txn, namespace, name) and _would_hold(txn, command, name):
                for scope, gauge in unsurveyed:
                    if _may_lag(txn, command, name, gauge, size):
                        raise _refusal(txn, scope, name)


def acknowledging(acknowledge: DomainCommand) -> DomainCommand:
    """Subject a command that settles messages to the rule for quotas."""

    def apply(txn: DomainTxn, command: Any) -> Any:
        namespace, txn.is_finishing = command.namespace, True
        result = acknowledge.apply(txn, command)
        if txn.format < features.SHARED_QUOTAS:
            before_11.after_acknowledgement(txn, namespace, command.name)
            return result
        for scope in (namespace, CLUSTER):
            if txn.get(records.levels_key(scope)) is not None:
                txn.note(Activity(scope))
        for publish in command.publishes if type(command) is MessageComplete else ():
            for mark in _marks(txn, publish):
                group, _, scope = groups.parse_mark(mark.key)
                txn.note(Forwarding(namespace, command.name, group))
                is_closed = mark.value == records.CLOSED and group != command.name
                if is_closed and any(map(records.is_tight, txn.gauges(scope))):
                    raise _refusal(txn, scope, group)
        return result

    return replace(acknowledge, apply=apply)


def _marks(txn: DomainTxn, command: TopicPublish) -> Iterator[KeyValue]:
    """Yield the marks that concern a message; delete those of groups that have caught up."""
    namespace = command.namespace
    for mark in groups.patterns_near(txn, groups.MARK, namespace, command.topic):
        name, pattern, scope = groups.parse_mark(mark.key)
        if not model.matches(pattern, command.topic):
            continue
        if not (_has_backlog(txn, namespace, name) and txn.gauges(scope)):
            txn.delete(mark.key)
        elif _would_hold(txn, command, name):
            yield mark


def _has_backlog(txn: DomainTxn, namespace: str, name: str) -> bool:
    """Return whether a group holds any message from before this entry."""
    group = groups.group_record(txn, namespace, name)
    if group is None or not group.hold:
        return False
    place = namespace, name, group.created_revision
    if group.waiting or not group.patterns or txn.scan(*groups.all_of("batch", *place), limit=1):
        return True
    for pattern in group.patterns:
        if pattern.is_indexed:
            ready = txn.scan(*groups.all_of("ready", *place, pattern.id), limit=1)
            revisions = [int(systemkey.unpack(each.key)[-3]) for each in ready]
            revisions += (backlog.first_deferred(txn, namespace) or ())[:1]
            if not pattern.is_surveyed or min(revisions, default=txn.revision) < txn.revision:
                return True
        elif record := model.read_topic(txn, namespace, pattern.pattern):
            cursor, _ = groups.read_cursor(txn, groups.key("cursor", *place, pattern.pattern))
            first = max(cursor, record.first_sequence)
            unread = model.first_message(txn, namespace, pattern.pattern, first)
            if unread is not None and unread.mod_revision < txn.revision:
                return True
    return False


def _would_hold(txn: DomainTxn, command: TopicPublish, name: str) -> bool:
    """Return whether a group wants a message, or keeps it in its topic behind one that it wants."""
    namespace, topic = command.namespace, command.topic
    group = groups.group_record(txn, namespace, name)
    assert group is not None, "it has a backlog"
    if not any(model.matches(pattern, topic) for pattern in groups.patterns_of(group)):
        return False
    if group.headers.items() <= command.headers.items():
        return True
    last = model.last_message(txn, namespace, topic, 0)
    return last is not None and holding.HoldingGroup(txn, namespace, name, topic).holds_any(
        last, is_indexed=True
    )


def _make_room(
    txn: DomainTxn, command: TopicPublish, record: model.TopicRecord, gauge: Gauge, size: int
) -> bool:
    """Delete old messages of the topic, unless it is small; return whether any has gone.

    A topic is not small if it exceeds the floor or the free room, if the leader is cutting it, or
    if it is one of many in a batch that overdraws the quota.
    """
    namespace, topic = command.namespace, command.topic
    stored, messages = _measure(txn, command, record)
    used = {"bytes": stored, "objects": messages, "overhead_bytes": 0}[gauge.unit]
    floor = gauge.limit // records.FLOOR_SHARE
    spare, oldest = stored * (used - floor) // used if used > floor else 0, []
    is_being_cut = record.removed_by_quota and record.first_sequence > record.aged + 1
    is_one_of_many = (
        gauge.used >= gauge.limit and txn.writes >= BATCH_WRITES_MIN and _is_first(txn, command)
    )
    small = max(gauge.limit - gauge.used, gauge.limit // records.SMALL_SHARE)
    if used > (0 if is_being_cut or is_one_of_many else small):
        spare = max(spare, size + OVERHEAD_BYTES)  # The message takes the place of an equal one.
    if not spare:
        return False
    start, end = model.messages(namespace, topic, record.first_sequence)
    for message in txn.scan(start, end, limit=EXAMINED_MIN + size // OVERHEAD_BYTES):
        if (spare := spare - model.stored_size(message)) < 0:
            break
        oldest.append(message)
    return cut(txn, namespace, topic, record, oldest, size if gauge.unit == "bytes" else 0)


def _is_first(txn: DomainTxn, command: TopicPublish) -> bool:
    """Return whether a message is the first of this entry for its topic."""
    last = model.last_message(txn, command.namespace, command.topic, 0)
    return last is None or last.mod_revision < txn.revision


def _measure(txn: DomainTxn, command: TopicPublish, record: model.TopicRecord) -> tuple[int, int]:
    """Return the bytes and the number of a topic's messages, from the record's first one on."""
    info = model.topic_view(txn, command.namespace, command.topic, record)
    return model.stored_bytes(info.bytes, info.messages, command.topic), info.messages


def _may_lag(txn: DomainTxn, command: TopicPublish, name: str, gauge: Gauge, size: int) -> bool:
    """Return whether a group's backlog is large, if each of its topics has as much as this one."""
    namespace, topic = command.namespace, command.topic
    group, stored, messages = groups.group_record(txn, namespace, name), 0, 0
    assert group is not None, "it holds"
    if (record := model.read_topic(txn, namespace, topic)) is not None:
        bounds = model.bounds(txn, namespace, topic, record)
        needed = holding.HoldingGroup(txn, namespace, name, topic).first_needed(*bounds)
        record.first_sequence = max(record.first_sequence, needed)
        stored, messages = _measure(txn, command, record)
    index = groups.all_of("ready", namespace, name, group.created_revision)
    topics = max(1, txn.count(*index, limit=1 << 30))
    amount = {
        "bytes": max(stored, size) * topics + size * group.waiting,
        "objects": max(messages, 1) * topics + group.waiting,
        "overhead_bytes": records.INDEX_BYTES * (topics + group.waiting),
    }[gauge.unit]
    return amount > gauge.limit // records.IN_FLIGHT_SHARE


def _refusal(txn: DomainTxn, scope: str, group: str) -> NoSpace:
    """Return the error for a backlog, which names the fullest limit but no usage."""
    gauge = max(txn.gauges(scope), key=lambda each: (each.used << 20) // each.limit)
    owner, details = "the cluster", dict[str, Any](limit="quota")
    if scope != CLUSTER:
        owner = f"namespace {scope!r}"
        details = {"limit": "namespace", "namespace": scope, "kind": "messages"}
        details[f"max_{gauge.unit}"] = gauge.limit
    return NoSpace(
        f"unhandled messages have filled their share of the quota of {owner}; consumer group "
        f"{group!r} has not yet processed its backlog. Start or repair its consumers, or remove "
        "the group if it is obsolete",
        group=group,
        **details,
    )
