"""Deletes the topics that have been idle for the time that their rule allows. Pure.

Idle time is measured without a clock, and costs a publish nothing. While a rule has topics, its
timer ``idle`` ticks `retention.AGE_TICKS` times per idle time, and each tick records the revision.
A topic is idle if its last message is no newer than the revision recorded that many ticks ago.

Each tick starts a pass over the rule's topics, unless one is running. The pass has its own timer,
so that a long pass does not delay the ticks. It also forgets the topics that were deleted an idle
time ago.

Subscribers do not keep a topic, but its own maximum age does. SDKs before 0.8 send an age of 24
hours in place of ``None``, so that age counts as the topic's own only if it was set while a rule
matched the topic.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.domains.topics import deletion, message_ids, model, retention
from coordinator.domains.topics.consumers import backlog, deleted_topics
from coordinator.domains.topics.consumers.holding import HoldingGroup, holding_groups
from coordinator.domains.topics.delayed import records as delayed
from coordinator.domains.topics.retention_rules import records
from coordinator.wire import features, systemkey

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import RetentionRule

KIND: Final = "idle"
"""The kind of a rule's `_Progress` record, and of the timer that ticks."""
PASS: Final = "idle_pass"
"""The kind of the timer that continues a pass."""
SCANNED_MAX: Final = 1000
"""Most topics that one entry scans."""
WORK_MAX: Final = 750
"""An entry takes no further topic after this many writes, and visits to topics and groups."""


class _Progress(Struct, array_like=True):
    """The measurement of idle time for one rule.

    Attributes:
        marks: The revision at each of the latest ticks.
        cutoff: The newest revision that is known to be older than the idle time.
        after: The last topic that the running pass has visited; None between passes.
    """

    marks: list[int]
    cutoff: int = 0
    after: str | None = None


_decode = msgspec.msgpack.Decoder(_Progress).decode


def start(txn: DomainTxn, namespace: str, rule: RetentionRule) -> None:
    """Start measuring idle time, if the rule limits it and the measurement is not running."""
    key = model.key_of(KIND, namespace, rule.pattern)
    if rule.max_idle_ms and txn.get(key) is None:
        txn.put(key, model.encode(_Progress([txn.revision])))
        txn.set_timer(key, retention.age_tick_ms(rule.max_idle_ms))


def stop(txn: DomainTxn, namespace: str, pattern: str) -> None:
    """Stop measuring idle time for a rule, and end its pass."""
    txn.delete(model.key_of(KIND, namespace, pattern))
    cancel_timers(txn, namespace, pattern)


def cancel_timers(txn: DomainTxn, namespace: str, pattern: str) -> None:
    """Cancel the timers of a rule."""
    for kind in (KIND, PASS):
        txn.cancel_timer(model.key_of(kind, namespace, pattern))


def on_return(txn: DomainTxn, namespace: str) -> None:
    """Restart the timers of the rules that a restore has brought back."""
    for pattern, rule in records.read(txn, namespace).items():
        if rule.max_idle_ms:
            key = model.key_of(KIND, namespace, pattern)
            txn.set_timer(key, retention.age_tick_ms(rule.max_idle_ms))


def on_timer(txn: DomainTxn, timer: bytes) -> None:
    """Record a tick, or continue a pass."""
    namespace, _, kind, pattern = map(str, systemkey.unpack(timer))
    key = model.key_of(KIND, namespace, pattern)
    stored, rule = txn.get(key), records.read(txn, namespace).get(pattern)
    if stored is None or rule is None or not txn.scan(*model.topics(namespace, pattern), limit=1):
        stop(txn, namespace, pattern)
        return
    progress = _decode(stored.value)
    if kind == KIND:
        tick_ms = retention.age_tick_ms(rule.max_idle_ms)
        txn.set_timer(key, tick_ms)
        if len(progress.marks) * tick_ms >= rule.max_idle_ms:
            progress.cutoff = progress.marks.pop(0)
            progress.after = progress.after or ""
        progress.marks.append(txn.revision)
    if progress.after is not None:
        progress.after = _visit_slice(txn, namespace, pattern, progress.after, progress.cutoff)
    if progress.after is not None:
        txn.set_timer(model.key_of(PASS, namespace, pattern), model.SLICE_PAUSE_MS)
    txn.put(key, model.encode(progress))


def _visit_slice(
    txn: DomainTxn, namespace: str, pattern: str, after: str, cutoff: int
) -> str | None:
    """Visit the next topics; return the last one, or None at the end of the pass."""
    scanned = txn.scan(*model.topics(namespace, pattern, after), limit=SCANNED_MAX)
    all_groups = systemkey.children(namespace, model.DOMAIN, "group")
    groups = txn.count(*all_groups, limit=deleted_topics.GROUPS_PER_ENTRY)
    is_indexed = backlog.first_deferred(txn, namespace) is None
    visits = 0
    for stored in scanned:
        if stored.create_revision > cutoff:
            continue
        record = model.decode_topic(stored.value)
        if record.has_own_age or (record.is_deleted and stored.mod_revision > cutoff):
            continue
        topic = model.topic_of(stored.key)
        rule = records.rule_for(txn, namespace, topic)
        if rule is None or rule.pattern != pattern:
            continue
        if not record.is_deleted:
            last = model.last_message(txn, namespace, topic, record.first_sequence)
            if (last or stored).mod_revision <= cutoff and not _has_ids(txn, namespace, topic):
                holders = holding_groups(txn, namespace, topic)
                visits += len(holders)
                if not (_has_delayed(txn, namespace, topic) or _is_held(holders, last, is_indexed)):
                    deletion.delete(txn, namespace, topic, record)
        elif not record.is_trimming and is_indexed:
            txn.cancel_timer(model.key_of("forget", namespace, topic))
            deletion.forget(txn, namespace, topic, record)
            visits += groups
        visits += 1
        if visits + txn.writes >= WORK_MAX:
            return topic
    return model.topic_of(scanned[-1].key) if len(scanned) == SCANNED_MAX else None


def _has_ids(txn: DomainTxn, namespace: str, topic: str) -> bool:
    return txn.format >= features.IDS_KEEP_TOPICS and message_ids.has_any(txn, namespace, topic)


def _has_delayed(txn: DomainTxn, namespace: str, topic: str) -> bool:
    messages = systemkey.children(namespace, model.DOMAIN, delayed.KIND, topic)
    return bool(txn.scan(*messages, limit=1))


def _is_held(holders: list[HoldingGroup], last: KeyValue | None, is_indexed: bool) -> bool:
    return last is not None and any(group.holds_any(last, is_indexed) for group in holders)
