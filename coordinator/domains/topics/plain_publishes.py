"""The fast path for a run of consecutive publishes that are plain appends. Pure.

Most are. A message that needs or causes more goes through `coordinator.domains.topics.commands`.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers.backlog import caught_up_groups, changes_index
from coordinator.domains.topics.consumers.deferred import must_defer
from coordinator.domains.topics.consumers.holding import is_anything_held, work_queues
from coordinator.domains.topics.model import MessageRecord, TopicRecord
from coordinator.wire import features, systemkey
from coordinator_sdk.protocol.topics import TopicPublish, TopicPublishResult

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.state.domain import PlainView, PlainWrite, PlainWriter
    from coordinator_sdk.protocol.kv import KeyValue

OLDEST_READ: Final = 64
"""How many of the oldest messages are read ahead when new ones push them out."""


class TopicEnd:
    """The end of a topic during a run, and the messages that the next ones push out.

    Attributes:
        prefix: The prefix of the keys of its messages.
        sequence: The sequence of the last message.
        revision: The revision of the last message.
        cumulative: The bytes of all messages up to the last one.
        removal: The latest removal by a publish, which the next message records.
        sequence_max: The highest sequence that pushes nothing out; -1 if the fast path can't be
            used.
        cumulative_max: The highest ``cumulative`` that pushes nothing out.
        caught_up: The consumer groups in whose indexes a message may have to queue the topic.
    """

    def __init__(self, view: PlainView, namespace: str, topic: str) -> None:
        self._view, self._namespace, self._topic = view, namespace, topic
        self.prefix, _ = model.messages(namespace, topic)
        self.sequence = self.revision = self.cumulative = 0
        self.sequence_max, self.cumulative_max = -1, 0
        self.removal: model.Removal | None = None
        self.caught_up = caught_up_groups(view, namespace, topic)
        stored = view.get(model.topic_key(namespace, topic))
        if stored is None or must_defer(view, namespace, topic):
            return
        if topic in work_queues(view, namespace):
            return  # A publish that reaches a quota deletes messages.
        self._record: TopicRecord = model.decode_topic(stored.value)
        first = self._record.first_sequence
        last = model.last_message(view, namespace, topic, first)
        if self._record.is_deleted or last is None:
            return
        self._oldest: list[KeyValue] = self._read_oldest(0, 1)
        self.sequence, self.revision = model.sequence_of(last.key), last.mod_revision
        self.cumulative = model.decode_head(last.value).cumulative
        self.removal = model.removal_in(last)
        if self._record.is_dormant(self.sequence):
            return
        is_past_restore = self.sequence + 1 >= view.restore_revision
        if model.sequence_of(self._oldest[0].key) >= first and is_past_restore:
            self._set_limits()

    def _read_oldest(self, first: int, limit: int) -> list[KeyValue]:
        messages = model.messages(self._namespace, self._topic, first)
        return self._view.scan(*messages, limit=limit)

    def _set_limits(self) -> None:
        record, oldest = self._record, self._oldest[0]
        retention = record.retention
        self.sequence_max = self.cumulative_max = sys.maxsize
        if retention.max_messages:
            kept = record.distance(model.sequence_of(oldest.key), self.sequence)
            self.sequence_max = self.sequence + retention.max_messages - 1 - kept
        if retention.max_bytes:
            self.cumulative_max = model.decode_head(oldest.value).bytes_before + retention.max_bytes

    def push_out(self, sequence: int, cumulative: int) -> list[KeyValue] | None:
        """Return the messages that a new one pushes out.

        Returns:
            None if they are too many, were published in this run, or may be held by a group.
        """
        pushed_out: list[KeyValue] = []
        if self.sequence_max < 0 or is_anything_held(self._view, self._namespace):
            return None
        while sequence > self.sequence_max or cumulative > self.cumulative_max:
            if len(self._oldest) == 1:
                following = model.sequence_of(self._oldest[0].key) + 1
                self._oldest += self._read_oldest(following, OLDEST_READ)
            if len(self._oldest) == 1 or len(pushed_out) == model.PUBLISH_TRIM_MAX:
                return None
            pushed_out.append(self._oldest.pop(0))
            self._set_limits()
        return pushed_out


def plain_publishes(view: PlainView) -> PlainWriter:
    """Begin a run of publishes; return the function that computes the write of each."""
    ends: dict[tuple[str, str], TopicEnd] = {}
    clock_ms = view.clock_ms

    def write(command: TopicPublish, revision: int) -> PlainWrite | None:
        if not model.is_only_appended(command):
            return None
        place = command.namespace, command.topic
        end = ends.get(place)
        if end is None:
            end = ends[place] = TopicEnd(view, *place)
        payload, headers = command.payload, command.headers
        if end.caught_up is not None and changes_index(end.caught_up, headers):
            return None
        sequence, before = end.sequence + 1, end.cumulative
        cumulative = before + model.message_bytes(payload, headers)
        pushed_out: Sequence[bytes] = ()
        if sequence > end.sequence_max or cumulative > end.cumulative_max:
            surplus = end.push_out(sequence, cumulative)
            if surplus is None:
                return None
            pushed_out = [old.key for old in surplus]
            if view.format >= features.MESSAGE_POSITIONS:
                end.removal = model.removal_up_to(surplus[-1], revision)
        message = MessageRecord(clock_ms, cumulative, before, end.revision, payload, headers)
        end.sequence, end.cumulative, end.revision = sequence, cumulative, revision
        key, result = (
            end.prefix + systemkey.number(sequence),
            TopicPublishResult(revision, sequence),
        )
        return key, model.encode_message(message, 0, end.removal), result, pushed_out

    return write
