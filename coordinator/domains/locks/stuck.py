"""Finds locks that are held for far longer than usual while others wait for them.

What is usual follows from the kept history of the lock: how long the holders before had it.
"""

from __future__ import annotations

from shlex import quote
from statistics import median
from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.words import span, who
from coordinator.api.reading import NowView
from coordinator.domains.locks.model import LOCKS
from coordinator.keyspace.records import SYSTEM
from coordinator.replica.grant_records import decode_holder, decode_waiter
from coordinator.wire import systemkey
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.keyspace.records import Version
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

LOCKS_PER_LOOK: Final = 200
"""Queues, and namespaces, that are looked at in one go; the next look goes on behind them."""
FOUND_MAX: Final = 50
SHORTEST_MS: Final = 30_000
"""Nobody who has held a lock for a shorter time is called stuck."""
UNUSUAL: Final = 10
"""How many times as long as usual is too long."""
UNKNOWN_MS: Final = 900_000
"""What is too long for a lock of which nothing is known."""
KNOWN_HOLDERS: Final = 3
"""From so many holders before on it is known what is usual."""
VERSIONS_MAX: Final = 100


class StuckLocks:
    """Looks at the queues of all locks, some of them each time.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._at = b""
        self._stuck: dict[bytes, ClusterFinding] = {}

    def find(self, now_ms: int) -> list[ClusterFinding]:
        """Give the locks that are stuck, as far as they have been looked at."""
        view = NowView(self._node.keyspace)
        for key in list(self._stuck):
            self._judge(view, key, now_ms)
        for key in self._next_queues(view):
            self._judge(view, key, now_ms)
        return list(self._stuck.values())

    def _next_queues(self, view: NowView) -> Iterator[bytes]:
        """Give the first waiter's key of some queues, from where the last look ended."""
        for _ in range(LOCKS_PER_LOOK):
            first = view.scan(self._at, b"\xff", limit=1)
            if not first:
                self._at = b""
                return
            key = first[0].key
            namespace, domain, kind, *name = systemkey.unpack(key)
            start, end = systemkey.children(namespace, LOCKS.domain, "waiter")
            if start <= key < end:
                yield key
                self._at = systemkey.children(namespace, domain, kind, name[0])[1]
            elif key < start:
                self._at = start
            else:
                self._at = systemkey.children(namespace)[1]

    def _judge(self, view: NowView, key: bytes, now_ms: int) -> None:
        """Take a lock among the stuck ones, or out of them, by the key of a waiter."""
        namespace, _, _, name, *_ = map(str, systemkey.unpack(key))
        queue = systemkey.children(namespace, LOCKS.domain, "waiter", name)
        self._stuck.pop(queue[0], None)
        waiting = view.scan(*queue, limit=1)
        holders = systemkey.children(namespace, LOCKS.domain, "holder", name)
        held = [record for record in view.scan(*holders, limit=2) if record.lease]
        if not waiting or not held or len(self._stuck) >= FOUND_MAX:
            return
        holder = decode_holder(held[0].value)
        held_ms = now_ms - holder.since_ms
        if min(held_ms, now_ms - decode_waiter(waiting[0].value).since_ms) < SHORTEST_MS:
            return
        usual_ms = self._usual_ms(held[0])
        if held_ms < (UNKNOWN_MS if usual_ms is None else UNUSUAL * usual_ms):
            return
        usually = "" if usual_ms is None else f", usually {span(usual_ms)}"
        count = view.count(*queue)
        wait = "1 waits" if count == 1 else f"{count} wait"
        self._stuck[queue[0]] = ClusterFinding(
            "lock_stuck",
            WARNING,
            f"Lock {name} is stuck: {who(holder)} has held it for {span(held_ms)}{usually}; {wait}",
            f"See whether {who(holder)} still works on it. If not, end it, or release the lock by "
            f"force: coordctl lock release {quote(name)} --reason stuck",
            since_ms=holder.since_ms,
            domain=LOCKS.domain,
            namespace=namespace,
            name=name,
        )

    def _usual_ms(self, held: KeyValue) -> int | None:
        """Give how long the holders before had the lock; None if there were too few."""
        keyspace = self._node.keyspace
        spans: list[int] = []
        began = 0
        clock_of = keyspace.times.clock_of
        versions = keyspace.stores[SYSTEM].history.get(held.key, [])[-VERSIONS_MAX:]
        grants: list[Version | KeyValue] = [*versions, held]
        for version in grants:
            # A grant ends with a tombstone, or in the very revision that begins the next one.
            if began and version.create_revision != began:
                spans.append(max(0, clock_of(version.mod_revision) - clock_of(began)))
                began = 0
            if version.version:
                began = version.create_revision
        return round(median(spans)) if len(spans) >= KNOWN_HOLDERS else None
