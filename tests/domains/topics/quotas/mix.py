"""A random mix of topics, groups and keys under one quota, and the checker of its changes.

The model test and the simulator both run it.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Generator, Iterable
from typing import Any

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import records
from coordinator.wire import systemkey
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    GivenBack,
    MessageComplete,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Event, Put
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish

MESSAGE_BYTES = 1200
"""About what a message counts toward a quota."""
PATTERNS = {"slow": "readings.>", "gone": "clicks", "healthy": "orders"}
PROTECTED = ("archive", "small")
"""A topic whose retention was set, and a small one."""
_ESTIMATE_ERROR = 16
"""By how many bytes the size of a message may be overestimated."""

Commands = Generator[Any, Any, None]
"""Yields commands, and receives the result of each, or the `NoSpace` that has refused it."""


class Mix:
    """One client's commands, for a quota with room for about ``capacity`` messages.

    Attributes:
        violations: The refusals that the rule does not allow.
        acknowledged: The group, topic and sequence of each acknowledgment that it has sent.
        refusals: How often the backlog of each group has refused a message.
    """

    def __init__(self, rng: random.Random, namespace: str, session: int, capacity: int) -> None:
        self._rng, self._namespace, self._session = rng, namespace, session
        self._capacity = capacity
        self.violations: list[str] = []
        self.acknowledged: set[tuple[str, str, int]] = set()
        self.refusals: Counter[str] = Counter()

    def commands(self) -> Commands:
        """Prepare the namespace, and then go on without end."""
        rng, namespace, capacity = self._rng, self._namespace, self._capacity
        yield TopicCreate(namespace, "archive", Retention())
        for group, pattern in PATTERNS.items():
            yield ConsumerGroupSet(namespace, group, pattern, ack_within_ms=3_600_000)
        for topic in ("small", "small", "small", "logs.0", "logs.1", "bills", "orders"):
            yield self._message(topic, size=10)
        yield from self._handle("healthy", "bills")
        for _ in range(rng.randrange(2, capacity // 8)):
            yield self._message("archive")
        for number in range(rng.choice((0, capacity // 8))):
            yield Put(b"shop/%d" % number, (b"%04d " % number).ljust(1000))
        names, letters = rng.choice((1, 5, 1 << 30)), capacity // 32
        while True:
            kind = rng.choices(("backlog", "logs", "healthy", "catch up"), (10, 5, 1, 1))[0]
            if kind == "backlog":
                group = rng.choice(("slow", "slow", "gone"))
                topic = "clicks" if group == "gone" else f"readings.{rng.randrange(names)}"
                yield from self._send(self._message(topic), may_be_refused_for=group)
            elif kind == "logs":
                yield from self._send(self._message(f"logs.{rng.randrange(2)}"))
            elif kind == "healthy":
                yield from self._send(self._message("orders"))
                yield from self._handle("healthy", "bills")
            else:
                letters -= 1
                target = "" if letters >= 0 else rng.choice(("bills", "readings.0"))
                yield from self._handle("slow", target)

    def _message(self, topic: str, size: int = 1000) -> TopicPublish:
        payload = b"%s %d" % (topic.encode(), self._rng.getrandbits(60))
        return TopicPublish(self._namespace, topic, payload.ljust(size))

    def _send(self, command: Any, may_be_refused_for: str | None = None) -> Commands:
        if isinstance(error := (yield command), NoSpace):
            if may_be_refused_for and error.details.get("group") == may_be_refused_for:
                self.refusals[may_be_refused_for] += 1
            else:
                subject = getattr(command, "topic", "an acknowledgment")
                self.violations.append(f"{subject} was refused: {error}")

    def _handle(self, group: str, target: str) -> Commands:
        """Acknowledge a message with a publish to ``target``; without one, reject it."""
        place = self._namespace, group, self._session
        taken = yield MessageTake(*place, 1, begin=1)
        if (token := taken.token) and target:
            message = taken.deliveries[0].message
            self.acknowledged.add((group, message.topic, message.sequence))
            yield from self._send(
                MessageComplete(*place, token, 0, publishes=[self._message(target)])
            )
        elif token:
            yield MessageSettle(*place, token, back=[GivenBack(0, is_dead=True)])


class Checker:
    """Follows the changes of the mix's namespace, and names those that break the rule.

    Args:
        namespace: The namespace.
        limit: The size of the quota.
        in_objects: Whether that counts objects.
    """

    def __init__(self, namespace: str, limit: int, *, in_objects: bool = False) -> None:
        self._prefix = systemkey.pack(namespace, model.DOMAIN)
        self._limit, self._in_objects = limit, in_objects
        self._sizes: dict[str, dict[int, int]] = defaultdict(dict)
        self._unhandled: dict[tuple[str, int], int] = {}
        self.deleted = 0

    def check(self, events: Iterable[Event]) -> list[str]:
        """Return the violations in the events of one revision."""
        found, added, deleted, counted = [], set(), Counter(), Counter()
        for event in (each for each in events if each.kv.key.startswith(self._prefix)):
            new, old = event.kv, event.prev_kv
            kind, name, *rest = systemkey.unpack(new.key)[2:]
            if kind == "message" and new.version:
                added.add(name)
                size = 1 if self._in_objects else model.stored_size(new)
                self._sizes[name][rest[0]] = size
                if any(model.matches(pattern, name) for pattern in PATTERNS.values()):
                    self._unhandled[name, rest[0]] = size
            elif kind == "message":
                deleted[name] += 1
                del self._sizes[name][rest[0]]
                if name in PROTECTED or (name, rest[0]) in self._unhandled:
                    found.append(f"the quota has deleted message {rest[0]} of {name}")
            elif kind == "batch" and not new.version:
                for item in records.decode_items(old.value):
                    self._unhandled.pop((item.topic, item.sequence), None)
            elif kind == "topic" and old is not None:
                before, after = model.decode_topic(old.value), model.decode_topic(new.value)
                counted[name] += after.removed_by_quota - before.removed_by_quota
            elif kind == "overflow":
                found.append(f"a dead letter of {name} has no room")
        self.deleted += deleted.total()
        if +counted != deleted:
            found.append(f"the quota has deleted {dict(deleted)}, but counted {dict(counted)}")
        if added and deleted.keys() - added:
            found.append(f"a publish to {added} has touched {[*deleted]}")
        if 16 * sum(self._unhandled.values()) > 15 * self._limit:
            found.append("the backlogs have filled the quota")
        is_replaced = added and deleted.total() == 1  # One message has taken the place of another.
        if deleted and not is_replaced and 16 * self._history(added) < self._limit:
            found.append("the history was cut below a sixteenth of the quota")
        return found

    def _history(self, published: set[str]) -> int:
        """Return the size of the ``published`` topics, or else of all deletable messages."""
        error = 0 if self._in_objects else _ESTIMATE_ERROR
        if published:
            return sum(size + error for topic in published for size in self._sizes[topic].values())
        return sum(
            size + error
            for topic, sizes in self._sizes.items()
            for sequence, size in list(sizes.items())[:-1]
            if topic != "archive" and (topic, sequence) not in self._unhandled
        )
