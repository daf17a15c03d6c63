"""Reports the topics whose history a quota has recently shortened."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary, proxy

from coordinator.api.monitoring.formatting import counted, in_namespace, span
from coordinator.api.monitoring.thresholds import RECENT_MS
from coordinator.api.reading import NowView
from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import holding
from coordinator.domains.topics.quotas.commands import Shortened
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Iterator

    from coordinator.node.node import Node
    from coordinator_sdk.protocol.topics import TopicInfo

KIND: Final = "history_shortened"


class ShortestHistories:
    """For each namespace, the topic that has lost the youngest messages to a quota.

    A work queue is left out, because it is meant to lose what it has acknowledged.
    """

    def __init__(self, node: Node) -> None:
        self._shortest: dict[str, tuple[Shortened, int]] = {}
        """The note, and when it was made."""
        self._node: Node = proxy(node)
        node.on_notes.append(self._on_notes)

    def _on_notes(self, notes: Iterable[Hashable]) -> None:
        view, now_ms = NowView(self._node.keyspace), self._node.machine.clock_ms
        for note in notes:
            if type(note) is Shortened and not holding.is_work_queue(
                view, note.namespace, note.topic
            ):
                known, _ = self._shortest.get(note.namespace, (note, 0))
                if note.published_ms >= known.published_ms:
                    self._shortest[note.namespace] = note, now_ms

    def topics(self, now_ms: int) -> Iterator[tuple[TopicInfo, int]]:
        """Yield these topics, each with the age of its oldest message."""
        view = NowView(self._node.keyspace)
        for namespace, (note, noted_ms) in list(self._shortest.items()):
            record = model.read_topic(view, namespace, note.topic)
            # The entry that left the note may have been rolled back.
            is_cut = record is not None and record.removed_by_quota and not record.is_deleted
            if record is None or not is_cut or now_ms - noted_ms >= RECENT_MS:
                del self._shortest[namespace]
                continue
            info = model.topic_view(view, namespace, note.topic, record)
            yield info, max(0, now_ms - info.first_message_ms)

    def find(self, now_ms: int) -> Iterator[ClusterFinding]:
        """Return a finding for each of them."""
        for info, kept_ms in self.topics(now_ms):
            yield ClusterFinding(
                KIND,
                WARNING,
                f"Topic {info.topic!r}{in_namespace(info.namespace)} keeps only {span(kept_ms)} of "
                f"history: a quota has deleted {counted(info.removed_by_quota, 'message')} of it "
                "before their maximum age. Other large topics may have been shortened too",
                "If its subscribers need more, raise the quota or free some space. Otherwise, set "
                "the topic's retention to what they need.",
                domain=model.DOMAIN,
                namespace=info.namespace,
                name=info.topic,
            )


_OF_MEMBER: Final[WeakKeyDictionary[Node, ShortestHistories]] = WeakKeyDictionary()


def shortest_histories(node: Node) -> ShortestHistories:
    """Return what a member knows of shortened topics."""
    if node not in _OF_MEMBER:
        _OF_MEMBER[node] = ShortestHistories(node)
    return _OF_MEMBER[node]
