"""The agent's copy of all instances, and the index of each service's last change.

An index follows from the revision of the change. Where that would not grow, as after the cluster
was emptied, it is one more than the last index, because clients block on it.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.compat.consul_agent.indexes import index_at
from coordinator.compat.consul_agent.instances import NODE, node_address_of, node_of

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterable

    from coordinator.compat.consul_agent.waiting import Waiters
    from coordinator_sdk.protocol.services import Instance, ServiceChange

T = TypeVar("T")
InstanceKey = tuple[str, str]
"""The name of a service and the id of an instance."""

EVERYTHING: Final = ("catalog",)
"""The topic of queries that any change of an instance concerns."""
NAMES: Final = ("names",)
"""The topic of the list of services with their tags."""
CARRY_SECONDS: Final = 30.0
"""How long the instances of a replaced cluster stay listed, so that they can register again."""
DELETED_MAX: Final = 10_000
"""How many services without instances keep an index of their own."""
ANSWER_BYTES_MAX: Final = 16 << 20
"""The size of all encoded answers that are kept."""
_ANSWER_OVERHEAD_BYTES: Final = 512
logger = logging.getLogger("coordinator.agent")


def topic_of(service: str) -> tuple[str, str]:
    """Return the topic of queries for one service, whose name matches in any case."""
    return "service", service.lower()


def _key_of(instance: Instance) -> InstanceKey:
    return instance.service, instance.instance


def _add(counters: dict[str, Counter[T]], name: str, values: Iterable[T], number: int) -> None:
    """Add a number to some counts of one counter, and drop whatever reaches 0."""
    counter = counters.get(name) or counters.setdefault(name, Counter())
    for value in values:
        counter[value] += number
        if not counter[value]:
            del counter[value]
    if not counter:
        del counters[name]


class Catalog:
    """The instances of a namespace, as last seen.

    Args:
        waiters: The queries that a change wakes.
        node: The name of this host.

    Attributes:
        cluster: The id of the cluster that they come from.
        revision: The revision of the copy; 0 while there is none.
        index: The highest index.
        listed: The instances that the cluster has.
        on_change: Called after each update with the instances that changed; None if any may have.
    """

    def __init__(self, waiters: Waiters, node: str) -> None:
        self.cluster = self.revision = self.index = 0
        self.listed: dict[InstanceKey, Instance] = {}
        self.on_change: Callable[[list[InstanceKey] | None], None] = lambda keys: None
        self._waiters, self._node = waiters, node
        self._carried: dict[InstanceKey, Instance] = {}
        self._carry_timer: asyncio.TimerHandle | None = None
        self._services: dict[Hashable, dict[InstanceKey, Instance]] = {}
        self._tags: dict[str, Counter[str | None]] = {}
        """For each service, how many instances of other hosts have each tag; None counts all."""
        self._addresses: dict[str, Counter[str]] = {}
        """For each other node's lowercase name, how many of its instances report each address."""
        self._indexes: dict[Hashable, int] = {}
        self._floor = 1
        """The index of every topic without one of its own."""
        self._answers: dict[Hashable, dict[Hashable, bytes]] = {}
        self._answer_bytes = 0
        self._updated = asyncio.Event()

    def instances(self, service: str | None = None) -> list[Instance]:
        """Return the instances of a service, or of all services."""
        if service is None:
            return [*self.listed.values(), *self._carried.values()]
        return list(self._services.get(topic_of(service), {}).values())

    def tags(self) -> dict[str, set[str]]:
        """Return the services that other hosts have, with the tags of their instances."""
        return {
            service: {tag for tag in tags if tag is not None}
            for service, tags in self._tags.items()
        }

    def node_address(self, name: str) -> str | None:
        """Return the address of another node, by its lowercase name; None if there is none."""
        return next(iter(self._addresses.get(name, ())), None)

    def index_of(self, topic: Hashable) -> int:
        """Return the index of a topic's last change, deletions included."""
        return self._indexes.get(topic, self._floor)

    def answer(self, topic: Hashable, query: Hashable, encode: Callable[[], bytes]) -> bytes:
        """Return an encoded answer; it is encoded only once until its topic changes."""
        body = self._answers.get(topic, {}).get(query)
        if body is None:
            body = encode()
            # Dropped answers are not subtracted, which errs on the side of less memory.
            self._answer_bytes += len(body) + len(repr(query)) + _ANSWER_OVERHEAD_BYTES
            if self._answer_bytes > ANSWER_BYTES_MAX:
                self._answers, self._answer_bytes = {}, len(body)
            self._answers.setdefault(topic, {})[query] = body
        return body

    async def reached(self, revision: int) -> None:
        """Wait until the copy includes a revision."""
        while self.revision < revision:
            await self._updated.wait()

    def replace(self, cluster: int, revision: int, instances: Iterable[Instance]) -> None:
        """Replace the copy; an earlier revision or another id means that the cluster is new."""
        listed = {_key_of(instance): instance for instance in instances}
        before, is_first = self.listed, not self.revision
        if not is_first and (cluster != self.cluster or revision < self.revision):
            self._carry(before)
        changed = [key for key, new in listed.items() if before.get(key) != new]
        changed += before.keys() - listed.keys()
        for key in self._carried.keys() & listed.keys():
            del self._carried[key]
        self.cluster, self.revision, self.listed = cluster, revision, listed
        if is_first:
            self._floor = max(index_at(revision), self.index + 1)
        if changed or is_first:
            self._apply(changed, max(index_at(revision), self.index + 1))
        self._notify(None)

    def update(self, change: ServiceChange) -> None:
        """Apply the changes of one revision."""
        changed = {_key_of(instance): instance for instance in change.changed}
        removed = [_key_of(instance) for instance in change.removed]
        self.listed |= changed
        for key in changed:
            self._carried.pop(key, None)
        for key in removed:
            self.listed.pop(key, None)
        self.revision, keys = change.revision, [*changed, *removed]
        self._apply(keys, max(index_at(change.revision), self.index + 1))
        self._notify(keys)

    def _notify(self, keys: list[InstanceKey] | None) -> None:
        self._updated.set()
        self._updated = asyncio.Event()
        self.on_change(keys)

    def drop_carried(self, keys: Iterable[InstanceKey] | None = None) -> None:
        """Stop listing some or all of the instances that only a replaced cluster had."""
        dropped = [key for key in (self._carried if keys is None else keys) if key in self._carried]
        for key in dropped:
            del self._carried[key]
        if dropped:
            self._apply(dropped, self.index + 1)

    def refresh(self, service: str) -> None:
        """Drop the encoded answers about a service, because it has changed on this host."""
        for topic in (topic_of(service), EVERYTHING, NAMES):
            self._answers.pop(topic, None)

    def announce(self, service: str) -> None:
        """Wake the queries for a service after a local change that the cluster has not seen."""
        if self.revision:
            self._advance({topic_of(service), EVERYTHING, NAMES}, self.index + 1)

    def _carry(self, instances: dict[InstanceKey, Instance]) -> None:
        logger.warning(
            "the cluster was emptied or restored: its former instances stay listed for %g s",
            CARRY_SECONDS,
        )
        self._carried |= instances
        if self._carry_timer is not None:
            self._carry_timer.cancel()
        self._carry_timer = asyncio.get_running_loop().call_later(CARRY_SECONDS, self.drop_carried)

    def _apply(self, changed: Iterable[InstanceKey], index: int) -> None:
        topics: set[Hashable] = {EVERYTHING}
        for key in changed:
            topic = topic_of(key[0])
            topics.add(topic)
            instances = self._services.setdefault(topic, {})
            old, new = instances.pop(key, None), self.listed.get(key) or self._carried.get(key)
            if old is not None:
                self._count(old, -1)
            if new is not None:
                instances[key] = new
                self._count(new, 1)
            elif not instances:
                del self._services[topic]
            if old is None or new is None or (old.tags, node_of(old)) != (new.tags, node_of(new)):
                topics.add(NAMES)
        self._advance(topics, index)
        if len(self._indexes) > len(self._services) + DELETED_MAX:
            self._indexes = {topic: self.index_of(topic) for topic in self._services}
            self._floor = index

    def _count(self, instance: Instance, number: int) -> None:
        if instance.metadata.get(NODE) != self._node:
            _add(self._tags, instance.service, {None, *instance.tags}, number)
            _add(self._addresses, node_of(instance).lower(), [node_address_of(instance)], number)

    def _advance(self, topics: Iterable[Hashable], index: int) -> None:
        self.index = index
        for topic in topics:
            self._indexes[topic] = index
            self._answers.pop(topic, None)
            self._waiters.wake(topic)
