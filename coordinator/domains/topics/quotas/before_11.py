"""How formats 7 to 10 make room for messages under a quota, inside ``apply``. Pure.

From format 7, a work queue deletes its acknowledged messages when a quota runs out, unless another
group holds them.

In format 10, the topics with the default retention together keep at most `KEPT_PER_FREE` times what
the quota has left, and the largest lose their oldest messages first. Each publish or
acknowledgement measures one page of topics, besides its own topic and the largest one seen so far,
and estimates the rest from that.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.domains.topics import model, retention
from coordinator.domains.topics.consumers import holding
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.wire import features

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicPublish

KEPT_PER_FREE: Final = 3
START_PERCENT: Final = 100 * KEPT_PER_FREE // (KEPT_PER_FREE + 1)
"""Below this share of a quota, no topic has to shrink."""
PAGE_TOPICS: Final = 100
PAUSE_MAX: Final = 256 << 10
"""Publishes pause the work until the free room has changed by a sixteenth, or by this much."""
EXAMINED_MIN: Final = 1000
"""How many messages of a queue an entry may examine, if it publishes nothing large."""
NEARLY_FULL_PERCENT: Final = 90
"""Acknowledgements leave the rest of a quota to other writes, such as the results of tasks."""
REMEDY: Final = (
    "Start or repair its consumers (see `coordctl consumer show {0}`), or remove the group if it "
    "is obsolete"
)
"""This text is stored for retries, and is reworded for clients."""


class _Survey(Struct, array_like=True):
    """The progress through the topics of a namespace.

    Attributes:
        after: The topic after which the next page begins.
        largest: The largest topic seen so far.
        paused_at: The free room when nothing was left to do; 0 if the work continues.
        is_stuck: Whether the quota was full and nothing could be deleted. The other messages of
            the same entry then do not try again.
    """

    after: str = ""
    largest: str = ""
    paused_at: int = 0
    is_stuck: bool = False


_decode = msgspec.msgpack.Decoder(_Survey).decode


def after_publish(txn: DomainTxn, command: TopicPublish) -> None:
    """Make room for a message, at the cost of default retention first and then of work queues."""
    namespace, topic, size = command.namespace, command.topic, len(command.payload)
    if txn.format >= features.SHARED_QUOTAS or not txn.uses_quota(namespace, START_PERCENT):
        return
    make_room(txn, namespace, topic, size)
    if txn.uses_quota(namespace, 100) and topic in (queues := holding.work_queues(txn, namespace)):
        for queue in dict.fromkeys([topic, *queues[: holding.HOLDERS_MAX]]):
            _trim(txn, namespace, queue, 100, EXAMINED_MIN + size // OVERHEAD_BYTES)


def after_acknowledgement(txn: DomainTxn, namespace: str, group: str) -> None:
    """Trim a group's topic if it is a work queue, and then others, if a quota is nearly full."""
    is_nearly_full = txn.uses_quota(namespace, NEARLY_FULL_PERCENT)
    if is_nearly_full and group in holding.work_queues(txn, namespace):
        _trim(txn, namespace, group, NEARLY_FULL_PERCENT, EXAMINED_MIN)
    if txn.uses_quota(namespace, NEARLY_FULL_PERCENT):
        make_room(txn, namespace)


def make_room(txn: DomainTxn, namespace: str, published: str = "", size: int = 0) -> None:
    """Delete the next surplus messages, after a publish of some size or an acknowledgement."""
    if txn.format < features.RETENTION_FITS_QUOTA:
        return
    key = model.key_of("survey", namespace, "")
    old = _decode(stored.value) if (stored := txn.get(key)) else _Survey()
    if stored and old.is_stuck and stored.mod_revision == txn.revision:
        return
    free, in_objects = txn.quota_room(namespace)
    if published and abs(free - old.paused_at) < min(old.paused_at // 16, PAUSE_MAX):
        return
    page = txn.scan(*model.topics(namespace, after=old.after), limit=PAGE_TOPICS)
    pages = -(-txn.count(*model.topics(namespace), limit=1 << 30) // PAGE_TOPICS)
    if free <= 0 and pages > 1:  # A refused entry saves no progress, so the clock picks the page.
        end = (txn.meta.clock_ms % pages + 1) * PAGE_TOPICS
        page = txn.scan(*model.topics(namespace), limit=end)[end - PAGE_TOPICS :]
    weights = {model.topic_of(each.key): pages for each in page}
    weights |= {topic: 1 for topic in (published, old.largest) if topic}
    sizes = {topic: _size(txn, namespace, topic, in_objects) for topic in weights}
    new = _Survey(largest=max(sizes, key=sizes.__getitem__, default=""))
    if pages > 1 and len(page) == PAGE_TOPICS:
        new.after = model.topic_of(page[-1].key)
    holder, writes_max = "", txn.writes + retention.SLICE_MAX + size // OVERHEAD_BYTES
    while txn.writes < writes_max:
        total = sum(each * weights[topic] for topic, each in sizes.items())
        surplus = (total - KEPT_PER_FREE * free) // (KEPT_PER_FREE + 1)
        if surplus <= 0 or not total:
            new.paused_at = 0 if new.after else max(0, free)
            new.is_stuck = free <= 0 and (bool(holder) or not new.after)
            break
        topic = max(sizes, key=sizes.__getitem__)
        held_by = _shrink(txn, namespace, topic, min(surplus, sizes[topic] // 2), in_objects)
        left = 0 if held_by else _size(txn, namespace, topic, in_objects)
        sizes[topic], holder = left if left < sizes[topic] else 0, holder or held_by
        free, _ = txn.quota_room(namespace)
    if holder:
        text = f"consumer group {holder!r} has not yet processed its backlog. "
        txn.explain_no_space(text + REMEDY.format(repr(holder)), group=holder)
    if new != old or (new.is_stuck and published):
        txn.put(key, model.encode(new))


def _size(txn: DomainTxn, namespace: str, topic: str, in_objects: bool) -> int:
    """Return the size of a topic's messages, roughly; 0 if it has none that may be deleted."""
    record = model.read_topic(txn, namespace, topic)
    if record is None or not record.has_default_retention:
        return 0
    info = model.topic_view(txn, namespace, topic, record)
    if info.messages < 2:
        return 0
    return info.messages if in_objects else model.stored_bytes(info.bytes, info.messages, topic)


def _shrink(txn: DomainTxn, namespace: str, topic: str, amount: int, in_objects: bool) -> str:
    """Delete up to a slice of a topic's oldest messages, or return a group that holds them."""
    record = model.read_topic(txn, namespace, topic)
    assert record is not None, "it has a size"
    oldest = model.first_message(txn, namespace, topic, record.first_sequence)
    assert oldest is not None, "it has a size"
    sequence = model.sequence_of(oldest.key)
    for group in list(holding.groups_behind(txn, namespace, topic, record, sequence)):
        if group.blocks(record, oldest):
            return group.name
    for message in txn.scan(*model.messages(namespace, topic), limit=retention.SLICE_MAX):
        amount -= 1 if in_objects else len(message.key) + len(message.value) + OVERHEAD_BYTES
        if amount <= 0:
            break
    retention.trim(txn, namespace, topic, record, model.sequence_of(message.key))
    model.write_topic(txn, namespace, topic, record)
    return ""


def _trim(txn: DomainTxn, namespace: str, topic: str, percent: int, limit: int) -> None:
    record = model.read_topic(txn, namespace, topic)
    if record is None or not txn.uses_quota(namespace, percent):
        return
    groups = holding.holding_groups(txn, namespace, topic)
    leaving: list[KeyValue] = []
    for message in txn.scan(*model.messages(namespace, topic, record.first_sequence), limit)[:-1]:
        holders = [group for group in groups if group.holds(message)]
        if not all(each.may_keep(message) or not each.blocks(record, message) for each in holders):
            break
        leaving.append(message)
        if holders:
            continue
        holding.skip_removed(txn, namespace, topic, record, leaving)
        for each in leaving:
            for group in groups:
                group.keep(each)
            txn.delete(each.key)
        leaving, record.first_sequence = [], model.sequence_of(message.key) + 1
        record.removal = model.removal_up_to(message, txn.revision)
        if not txn.uses_quota(namespace, percent):
            break
    model.write_topic(txn, namespace, topic, record)
