"""The streams of topics, services and elections."""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING, Any

import msgspec

from .._connection.client_stream import CREDIT_ITEMS, ClientStream
from ..errors import Compacted, CoordinatorError, TopicTruncated
from ..protocol import elections, services, topics

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from msgspec import Raw

    from ..protocol.requests import BaseRequest


class MessageStream(ClientStream[topics.TopicMessage]):
    """The messages of the topics that match a pattern.

    Attributes:
        positions: The last sequence received, by topic.
        seen_revision: With a header filter, the revision up to which all matching messages were
            received; the sequences alone do not show that.
        gaps: Whether to continue after retention has removed messages, instead of failing.
        on_gap: Called with each gap that is skipped.
    """

    def __init__(
        self,
        body: topics.TopicSubscribe,
        gaps: bool = False,
        credit: int = CREDIT_ITEMS,
        on_gap: Callable[[topics.TopicGap], None] | None = None,
    ) -> None:
        super().__init__()
        self.body = body
        self.credit = credit
        self.gaps = gaps
        self.on_gap = on_gap
        self.positions: dict[str, int] = dict(body.after)
        self.seen_revision: int = body.seen_revision
        self._start, self._position = body.start, body.position

    def request(self) -> BaseRequest[Any]:
        return msgspec.structs.replace(
            self.body,
            start=self._start,
            position=self._position,
            after=dict(self.positions),
            credit=self.room(),
            seen_revision=self.seen_revision,
        )

    def deliver(self, raw: Raw) -> None:
        item = topics.TopicSubscribe.decode_item(raw)
        if type(item) is topics.TopicMessages:
            positions, items, headers = self.positions, self.items, self.body.headers
            for message in item.messages:
                if message.sequence > positions.get(message.topic, 0):
                    positions[message.topic] = message.sequence
                    if headers and not headers.items() <= message.headers.items():
                        self.owed += 1  # An older member does not filter.
                        continue
                    items.append(message)
                else:
                    self.owed += 1
            if headers:
                self._advance_seen(item)
            self._notify()
        elif type(item) is topics.TopicGap:
            self._handle_gap(item)
        else:
            self._on_ready(item)
        self._establish()

    def _on_ready(self, ready: topics.TopicReady) -> None:
        """Pin a relative start to a revision, so that a reconnect misses nothing."""
        is_in_future = self._start == topics.TIME and self._position > ready.clock_ms
        if self._start == topics.LATEST or is_in_future:
            self._start, self._position = topics.REVISION, ready.revision
        elif self._start == topics.LAST and not self._position:
            self._position = ready.revision

    def _advance_seen(self, item: topics.TopicMessages) -> None:
        """Advance `seen_revision`; more messages of the item's own revision may still follow."""
        seen = item.revision - 1 if item.messages else item.revision
        # With `LAST`, the initial messages (one for each topic) are not in revision order.
        if self._start != topics.LAST or seen >= self._position:
            self.seen_revision = max(seen, self.seen_revision)

    def _handle_gap(self, gap: topics.TopicGap) -> None:
        # This may move backwards: a deleted and recreated topic can restart below what was seen.
        self.positions[gap.topic] = gap.first_sequence - 1
        if not self.gaps:
            self.set_exception(
                TopicTruncated(
                    _describe_gap(gap),
                    topic=gap.topic,
                    first_sequence=gap.first_sequence,
                    after_sequence=gap.after_sequence,
                )
            )
        elif self.on_gap is not None:
            self.on_gap(gap)

    def survives(self, error: CoordinatorError) -> bool:
        if not (self.gaps and isinstance(error, TopicTruncated)):
            return False
        topic, first = error.details.get("topic"), error.details.get("first_sequence")
        if not isinstance(topic, str) or not isinstance(first, int):
            return False
        seen = self.positions.get(topic, 0)
        if first - 1 <= seen:
            return False
        self._handle_gap(topics.TopicGap(topic, first, seen))
        return True


def _describe_gap(gap: topics.TopicGap) -> str:
    last, seen = gap.first_sequence - 1, gap.after_sequence
    if seen > last:
        return (
            f"topic {gap.topic!r} ends with message {last}, but {seen} was seen: it was restored "
            "or recreated, a failover lost messages, or `after` is wrong"
        )
    return (
        f"messages {seen + 1} to {last} of topic {gap.topic!r} were removed by retention or a "
        "restore"
    )


class InstancesStream(ClientStream[tuple[int, list[services.Instance]]]):
    """Yields the complete, sorted list of a service's instances after every change.

    After a broken connection it starts from the current state again, and yields that only if it
    differs from the last list.

    Args:
        namespace: Namespace of the service.
        service: Name of the service; empty for all services.
        statuses: The statuses to include; ``*`` for any.
    """

    credit = 64

    def __init__(self, namespace: str, service: str, statuses: Iterable[str] = "*") -> None:
        super().__init__()
        self._namespace, self._service = namespace, service
        self._statuses = frozenset(statuses)
        self._has_snapshot = False
        self._instances: list[services.Instance] = []
        """Sorted by service and instance name."""

    def request(self) -> BaseRequest[Any]:
        return services.ServiceWatch(self._namespace, self._service, credit=self.room())

    def deliver(self, raw: Raw) -> None:
        item = services.ServiceWatch.decode_item(raw)
        if type(item) is services.ServiceSnapshot:
            instances = sorted(filter(self._is_wanted, item.instances), key=_sort_key)
            is_changed = instances != self._instances or not self._has_snapshot
            self._instances, self._has_snapshot = instances, True
        else:
            changes = [self._upsert(instance) for instance in item.changed]
            changes += [self._remove((gone.service, gone.instance)) for gone in item.removed]
            is_changed = any(changes)
        if is_changed:
            self.items.append((item.revision, self._instances.copy()))
            self._notify()
        else:
            self.owed += 1
        self._establish()

    def _is_wanted(self, instance: services.Instance) -> bool:
        return instance.status in self._statuses or "*" in self._statuses

    def _upsert(self, instance: services.Instance) -> bool:
        """Apply the new state of an instance, and return whether the list changed."""
        key, instances = _sort_key(instance), self._instances
        if not self._is_wanted(instance):
            return self._remove(key)
        index = bisect_left(instances, key, key=_sort_key)
        if index == len(instances) or _sort_key(instances[index]) != key:
            instances.insert(index, instance)
        elif instances[index] == instance:
            return False
        else:
            instances[index] = instance
        return True

    def _remove(self, key: tuple[str, str]) -> bool:
        index = bisect_left(self._instances, key, key=_sort_key)
        if index == len(self._instances) or _sort_key(self._instances[index]) != key:
            return False
        del self._instances[index]
        return True


def _sort_key(instance: services.Instance) -> tuple[str, str]:
    return instance.service, instance.instance


class ServiceStream(ClientStream[services.ServiceChange]):
    """The changes of a service's instances after a revision.

    Attributes:
        service: Name of the service.
        next_revision: The first revision not yet received.
    """

    credit = 64

    def __init__(self, namespace: str, service: str, revision: int) -> None:
        super().__init__()
        self._namespace, self.service = namespace, service
        self.next_revision = revision + 1

    def request(self) -> BaseRequest[Any]:
        return services.ServiceWatch(
            self._namespace, self.service, self.next_revision - 1, self.room()
        )

    def deliver(self, raw: Raw) -> None:
        item = services.ServiceWatch.decode_item(raw)
        self.next_revision = max(self.next_revision, item.revision + 1)
        if isinstance(item, services.ServiceChange) and (item.changed or item.removed):
            self.items.append(item)
            self._notify()


class LeaderStream(ClientStream[elections.ElectionChange]):
    """Every change of the leadership of an election."""

    def __init__(self, namespace: str, name: str, start_revision: int = 0) -> None:
        super().__init__()
        self._namespace, self._name = namespace, name
        self._seen = start_revision

    def request(self) -> BaseRequest[Any]:
        return elections.ElectionObserve(
            self._namespace, self._name, start_revision=self._seen, credit=self.room()
        )

    def deliver(self, raw: Raw) -> None:
        change = elections.ElectionObserve.decode_item(raw)
        if change.revision > self._seen:
            self._seen = change.revision
            self.items.append(change)
            self._notify()
        else:
            self.owed += 1
        self._establish()

    def survives(self, error: CoordinatorError) -> bool:
        if isinstance(error, Compacted) and self._seen:
            self._seen = 0  # compacted: continue from the current state
            return True
        return False
