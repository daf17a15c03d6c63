"""Finds locks that are held for far longer than usual while others ask for them.

The usual time is the median of the earlier holds that are still in the lock's history.
"""

from __future__ import annotations

from statistics import median
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.monitoring.formatting import coordctl, counted, in_namespace, span, who
from coordinator.api.monitoring.processes import process_of
from coordinator.api.monitoring.thresholds import RECENT_MS
from coordinator.api.reading import NowView
from coordinator.domains.locks.model import LOCKS
from coordinator.state.grants.contention import LONG_HOLD_MS
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.node.node import Node
    from coordinator.state.keyspace.records import Version
    from coordinator_sdk.protocol.kv import KeyValue

LOCKS_PER_SCAN: Final = 200
"""Most queues and namespaces that one scan visits; the next scan continues after them."""
FINDINGS_MAX: Final = 50
STUCK_FACTOR: Final = 10
"""A lock is stuck once it is held this many times as long as usual."""
STUCK_WITHOUT_HISTORY_MS: Final = 900_000
"""Threshold for a lock without enough history."""
HISTORY_MIN: Final = 3
"""Fewest earlier holds from which the usual time is computed."""
VERSIONS_MAX: Final = 100


class _Stuck(NamedTuple):
    finding: ClusterFinding
    requested_ms: int
    """When the lock was last requested or awaited."""


class StuckLocks:
    """Examines the locks that have a queue or refused a caller, a part of them in each call.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._cursor = b""
        self._stuck: dict[tuple[str, str], _Stuck] = {}

    def find(self, now_ms: int) -> list[ClusterFinding]:
        """Return the stuck locks among those scanned so far."""
        view = NowView(self._node.keyspace)
        requested = {lock: stuck.requested_ms for lock, stuck in self._stuck.items()}
        requested |= self._node.machine.contention.take(LOCKS_PER_SCAN)
        requested |= dict.fromkeys(self._next_queues(view), now_ms)
        for (namespace, name), requested_ms in requested.items():
            try:
                self._check_lock(view, namespace, name, requested_ms, now_ms)
            except Exception as error:
                key = LOCKS.holder_key(namespace, name)
                self._node.containment.report("Checking whether a lock is stuck", error, key)
        return [stuck.finding for stuck in self._stuck.values()]

    def _next_queues(self, view: NowView) -> Iterator[tuple[str, str]]:
        """Yield the namespace and name of the next locks with a queue, and advance the cursor."""
        for _ in range(LOCKS_PER_SCAN):
            first = view.scan(self._cursor, b"\xff", limit=1)
            if not first:
                self._cursor = b""
                return
            key = first[0].key
            namespace, domain, kind, *name = systemkey.unpack(key)
            start, end = systemkey.children(namespace, LOCKS.domain, "waiter")
            if start <= key < end:
                yield str(namespace), str(name[0])
                self._cursor = systemkey.children(namespace, domain, kind, name[0])[1]
            elif key < start:
                self._cursor = start
            else:
                self._cursor = systemkey.children(namespace)[1]

    def _check_lock(
        self, view: NowView, namespace: str, name: str, requested_ms: int, now_ms: int
    ) -> None:
        """Update the finding for one lock, given the time of its latest known request."""
        self._stuck.pop((namespace, name), None)
        queue = LOCKS.waiters(namespace, name)
        if view.scan(*queue, limit=1):
            requested_ms = now_ms
        # A shared lock begins with a marker record, which has no lease.
        records = view.scan(*LOCKS.holders(namespace, name), limit=2)
        held = [record for record in records if record.lease]
        if not held or now_ms - requested_ms > RECENT_MS or len(self._stuck) >= FINDINGS_MAX:
            return
        holder = decode_holder(held[0].value)
        held_ms = now_ms - holder.since_ms
        if requested_ms - holder.since_ms < LONG_HOLD_MS:
            return
        usual_ms = self._usual_ms(records[0])
        if held_ms < (STUCK_WITHOUT_HISTORY_MS if usual_ms is None else STUCK_FACTOR * usual_ms):
            return
        usually = "" if usual_ms is None else f" (usually {span(usual_ms)})"
        # The lock may have another holder by the time that the command is run.
        flags = "--reason", "stuck", f"--ticket={holder.ticket}"
        command = coordctl("lock release", namespace, name, flags=flags)
        if waiters := view.count(*queue):
            effect = f" and is blocking {counted(waiters, 'waiter')}"
        else:
            effect = ", and other callers have failed to acquire it"
        finding = ClusterFinding(
            "lock_stuck",
            WARNING,
            f"Lock {name!r}{in_namespace(namespace)} is stuck: {who(holder)} has held it for "
            f"{span(held_ms)}{usually}{effect}",
            "Check whether the holder is still working. If it is not, stop it or release the lock "
            f"by force: {command}",
            since_ms=holder.since_ms,
            domain=LOCKS.domain,
            namespace=namespace,
            name=name,
            command=command,
            process=process_of(self._node, held[0].lease),
        )
        self._stuck[namespace, name] = _Stuck(finding, requested_ms)

    def _usual_ms(self, held: KeyValue) -> int | None:
        """Return the median time of the earlier holds; None if there were too few."""
        keyspace = self._node.keyspace
        durations: list[int] = []
        began = 0
        clock_of = keyspace.times.clock_of
        versions = keyspace.stores[SYSTEM].history.get(held.key, [])[-VERSIONS_MAX:]
        grants: list[Version | KeyValue] = [*versions, held]
        for version in grants:
            # A grant ends with a tombstone, or in the very revision that begins the next one.
            if began and version.create_revision != began:
                durations.append(max(0, clock_of(version.mod_revision) - clock_of(began)))
                began = 0
            if version.version:
                began = version.create_revision
        return round(median(durations)) if len(durations) >= HISTORY_MIN else None
