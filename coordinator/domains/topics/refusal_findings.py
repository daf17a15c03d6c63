"""Reports the topics whose publishers are being refused for lack of room.

Whether a message fits depends on its size and on several limits, so this reports the refusals that
the member has applied, instead of predicting them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.monitoring.formatting import coordctl, in_namespace, span
from coordinator.api.monitoring.object_scan import LISTED_MAX
from coordinator.api.monitoring.thresholds import RECENT_MS
from coordinator.api.reading import NowView
from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import records as groups
from coordinator.domains.topics.consumers.acknowledgements import acknowledgements_of
from coordinator.domains.topics.quotas.records import is_tight
from coordinator.domains.topics.refusals import Refused
from coordinator.state.quotas.kinds import CLUSTER
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Iterator

    from coordinator.node.node import Node

KIND: Final = "publishers_refused"
CURRENT_MS: Final = 10_000
"""A refusal is reported for this long. After that, it is reported only while nothing improves."""


class _Refusal(NamedTuple):
    """The latest refusal of a topic, and the `_circumstances` right after it."""

    note: Refused
    time_ms: int
    circumstances: object


class RefusedPublishers:
    """For each namespace, up to `LISTED_MAX` topics that have refused a message.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._latest: dict[str, dict[str, _Refusal]] = {}
        node.on_notes.append(self._on_notes)

    def _on_notes(self, notes: Iterable[Hashable]) -> None:
        for note in notes:
            if type(note) is Refused:
                topics = self._latest.setdefault(note.namespace, {})
                if note.topic in topics or len(topics) < LISTED_MAX:
                    now_ms = self._node.machine.clock_ms
                    topics[note.topic] = _Refusal(note, now_ms, self._circumstances(note))

    def _circumstances(self, note: Refused) -> object:
        """Return a value that changes when the same message may have become acceptable."""
        node, namespace = self._node, note.namespace
        view = NowView(node.keyspace)
        topic = model.read_topic(view, namespace, note.topic)
        stored = topic and (topic.retention, model.bounds(view, namespace, note.topic, topic))
        group = groups.group_record(view, namespace, note.group)
        scopes = (namespace, CLUSTER) if note.is_quota else ()
        gauges = [gauge for scope in scopes for gauge in node.machine.gauges(scope)]
        return stored, group, [(one.limit, is_tight(one), one.used >= one.limit) for one in gauges]

    def _is_stuck(self, refusal: _Refusal) -> bool:
        """Return whether the group is idle and nothing has changed, so that a retry would fail."""
        note, node = refusal.note, self._node
        if group := groups.group_record(NowView(node.keyspace), note.namespace, note.group):
            place = note.namespace, note.group, group.created_revision
            if acknowledgements_of(node).last_ms(*place) > refusal.time_ms - CURRENT_MS:
                return False
        return refusal.circumstances == self._circumstances(note)

    def find(self, now_ms: int) -> Iterator[ClusterFinding]:
        """Return a finding for each of them that has not recovered."""
        for namespace, topics in list(self._latest.items()):
            for topic, refusal in list(topics.items()):
                age_ms = now_ms - refusal.time_ms
                if age_ms < CURRENT_MS or (age_ms < RECENT_MS and self._is_stuck(refusal)):
                    yield _finding(refusal.note, age_ms)
                else:
                    del topics[topic]
            if not topics:
                del self._latest[namespace]


def _finding(note: Refused, age_ms: int) -> ClusterFinding:
    namespace = note.namespace
    if note.group:
        room = "their share of a quota" if note.is_quota else "the topic"
        cause = f"the unhandled messages of consumer group {note.group!r} fill {room}"
        limit = "the quota" if note.is_quota else "the topic's limits"
        advice = f"Start or repair its consumers, raise {limit}, or remove an obsolete group"
        command = coordctl("consumer show", namespace, note.group)
        advice += f". Show its backlog: {command}"
    else:
        cause, command = "a quota is used up", coordctl("namespace show", "default", namespace)
        advice = f"Delete data that is no longer needed, or raise the quota. Review it: {command}"
    latest = f". The latest attempt was {span(age_ms)} ago" if age_ms >= CURRENT_MS else ""
    return ClusterFinding(
        KIND,
        WARNING,
        f"Publishers to topic {note.topic!r}{in_namespace(namespace)} are being refused: "
        f"{cause}{latest}",
        advice,
        domain=model.DOMAIN,
        namespace=namespace,
        name=note.topic,
        command=command,
    )
