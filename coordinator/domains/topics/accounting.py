"""How topics and consumer groups count against the quota of their namespace. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model, traces
from coordinator.domains.topics.consumers import records as consumers
from coordinator.domains.topics.delayed import records as delayed
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.state.quotas.kinds import Accounting, objects, overhead, parts, size_with
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    DeadLetterDrop,
    DeadLetterReplay,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.publishing import PlannedMessageCancel
from coordinator_sdk.protocol.topics import (
    RetentionRuleDelete,
    RetentionRuleSet,
    TopicCreate,
    TopicDelete,
)

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

MESSAGE_HEAD_BYTES_MAX: Final = 64
"""The most that a message, or one of the records of its id, stores beside names and content."""
_GROUP_STATE: Final = (
    *("cursor", "ready", "indexed", "queued", "deferred", "sweep", "holders", "dead_bytes"),
    *("batch", "again", "later", "aside", "stray", "overflow", "busy", "parked", "held"),
    *("suspects", "holding", "holds_changed", "lagging"),
)


def _topic_bytes(record: KeyValue) -> int:
    return 0 if model.decode_topic(record.value).is_deleted else size_with(record, 0)


def _delayed_bytes(record: KeyValue) -> int:
    """Count a delayed message with the most that publishing makes of it, which is never refused."""
    size = size_with(record, len(record.value) + MESSAGE_HEAD_BYTES_MAX)
    if delayed.decode(record.value).is_named:
        size += 2 * size_with(record, MESSAGE_HEAD_BYTES_MAX)
    return size


def _group_bytes(record: KeyValue) -> int:
    group = consumers.decode_group(record.value)
    return size_with(record, len(consumers.encode((group.ordered_by, group.headers))))


def _dead_bytes(record: KeyValue) -> int:
    return OVERHEAD_BYTES + len(consumers.decode_dead(record.value).message)


def _replayed_bytes(record: KeyValue) -> int:
    """Count a replayed letter like the dead one, so that either can become the other."""
    return OVERHEAD_BYTES + len(record.value)


ACCOUNTING: Final = Accounting(
    kinds={
        "topic": objects("topics", _topic_bytes),
        **dict.fromkeys(
            ("floor", "leftovers", "ids", "rules", "idle", "survey", "surveyed"), overhead("topics")
        ),
        **dict.fromkeys((traces.KIND, traces.SUMMARIES), overhead("topics")),
        "message": objects("messages"),
        **dict.fromkeys(("id", "recent"), parts("messages")),
        "planned": objects("planned messages", _delayed_bytes),
        "due": overhead("planned messages", namespace_at=6),
        "overdue": overhead("planned messages"),
        "group": objects(consumers.USAGE_KIND, _group_bytes),
        **dict.fromkeys(_GROUP_STATE, overhead(consumers.USAGE_KIND)),
        "dead": objects(consumers.DEAD_USAGE_KIND, _dead_bytes),
        "kept": objects(consumers.DEAD_USAGE_KIND, _replayed_bytes),
    },
    message_titles=("topics", "messages", "planned messages", consumers.DEAD_USAGE_KIND),
    progress_titles=(consumers.USAGE_KIND,),
    settings=(TopicCreate,),
    essential=(
        TopicDelete,
        RetentionRuleSet,
        RetentionRuleDelete,
        PlannedMessageCancel,
        ConsumerGroupRemove,
        MessageTake,
        MessageSettle,
        DeadLetterReplay,
        DeadLetterDrop,
    ),
)
