"""Remember the services and elections that vanished because their last process crashed.

Such an object leaves no record. A member notices the expiry when it applies it, and reads those
that it has missed from the history.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, defaultdict
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.departures import LISTED_MS, departures
from coordinator.api.monitoring.domain_events import CHANGES_MAX, EXPIRY, Resolution
from coordinator.api.monitoring.formatting import in_namespace, span
from coordinator.api.monitoring.object_scan import Name, ObjectScan, in_rotation
from coordinator.api.monitoring.processes import past_process_of, process_of
from coordinator.api.monitoring.thresholds import RECENT_MS, UNAVAILABLE_MS
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine.namespaces.records import removal_key
from coordinator.wire import systemkey
from coordinator_sdk.protocol.monitoring import ClusterFinding, FindingProcess, VanishedObject

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.node.node import Node
    from coordinator.state.keyspace.records import Events
    from coordinator_sdk.protocol.kv import KeyValue

RECOVERED_MAX: Final = 1000
"""Most departures of a namespace that are read from the history."""
REMEMBERED_MAX: Final = 20_000
"""Most vanished objects of one domain; the oldest are forgotten first."""
SEARCHED_MAX: Final = 2000
"""Most of them that one request examines, since its caller may be allowed to read none of them."""


class Vanishing(NamedTuple):
    """The loss of an object's last record, which ``last`` describes."""

    last: str
    since_ms: int
    revision: int
    process: FindingProcess | None
    failure: str
    """What its process reported before it left; empty if its session expired."""


class VanishingScan(ObjectScan):
    """A scan of objects that exist only as long as they have `records`.

    Its `operations` must include the expiry, and the operation that creates such a record.

    Attributes:
        vanished_kind: The kind of the finding about a vanished object.
        departure: The operation with which a process that has failed deletes its record, if any.
    """

    vanished_kind: str
    departure = ""

    def __init__(self, node: Node) -> None:
        self._vanishings = OrderedDict[Name, Vanishing]()
        self._record_kind = systemkey.kind_of(systemkey.pack("", *self.records, ""))
        self._recovery: asyncio.Task[None] | None = None
        self._has_missed_changes = True
        super().__init__(node)
        node.on_machine.append(self._on_missed_changes)

    # ------------------------------------------------------------- for subclasses

    def describe_last(self, value: bytes) -> str | None:
        """Describe an expired record to the object's readers; None if its end is no problem."""
        raise NotImplementedError

    def failure_of(self, operation: str, value: bytes) -> str:
        """Return the failure that a record reported before an operation deleted it, if any."""
        return ""

    def reportable_vanishing(self, name: Name) -> Vanishing | None:
        """Return how an object vanished, if that is recent and has outlasted a restart."""
        vanishing = self._vanishings.get(name)
        if vanishing is not None and self._is_over(name, vanishing):
            del self._vanishings[name]
            return None
        if vanishing is None or self.now_ms - vanishing.since_ms >= RECENT_MS:
            return None
        self.watch(*name)
        return vanishing if self.now_ms - vanishing.since_ms >= UNAVAILABLE_MS else None

    # ------------------------------------------------------------- for the monitor

    def observe(self, operation: str, events: Events) -> None:
        """Remember the objects that a crash has emptied, and forget those that have returned."""
        self._has_missed_changes |= len(events) > CHANGES_MAX
        if operation not in (EXPIRY, self.departure) and not self._vanishings:
            return
        deleted: dict[Name, KeyValue] = {}
        for space, event in events[:CHANGES_MAX]:
            if space != SYSTEM or systemkey.kind_of(event.kv.key) != self._record_kind:
                continue
            parts = systemkey.unpack(event.kv.key)
            name = str(parts[0]), str(parts[3])
            self._vanishings.pop(name, None)
            if event.prev_kv is not None and not event.kv.version:
                deleted[name] = event.prev_kv
        for name, record in deleted.items():
            failure = self.failure_of(operation, record.value)
            if (failure or operation == EXPIRY) and (last := self.describe_last(record.value)):
                process = process_of(self.node, record.lease)
                when = self.node.machine.clock_ms, self.node.revision
                self._remember(name, Vanishing(last, *when, process, failure))

    def step(self) -> None:
        """Do a slice of the work; after missed changes, also search the history for expiries."""
        if self._has_missed_changes and (self._recovery is None or self._recovery.done()):
            self._has_missed_changes = False
            if self.node.keyspace.stores[SYSTEM].deleted_keys:
                self._recovery = asyncio.create_task(self._recover())
        while self._vanishings and not self._is_listed(next(iter(self._vanishings.values()))):
            self._vanishings.popitem(last=False)
        super().step()

    def vanished(self, may_read: Callable[[str, str, str], bool]) -> Iterator[VanishedObject]:
        """Yield the vanished objects whose domain, namespace and name pass a test.

        The namespaces take turns, so that none displaces another. Each begins with its latest.
        """
        by_namespace = defaultdict[str, list[Name]](list)
        for name in reversed(self._vanishings):
            by_namespace[name[0]].append(name)
        for name in islice(in_rotation(by_namespace.values()), SEARCHED_MAX):
            vanishing = self._vanishings[name]
            is_visible = may_read(self.domain, *name) and self._is_listed(vanishing)
            if is_visible and not self._is_over(name, vanishing):
                yield VanishedObject(self.domain, *name, vanishing.last, vanishing.since_ms)

    # ------------------------------------------------------------- vanished objects

    def _is_over(self, name: Name, vanishing: Vanishing) -> bool:
        """Return whether an object has returned, or its namespace has since been removed."""
        removals = self.node.keyspace.stores[SYSTEM].history.get(removal_key(name[0]))
        if removals and removals[-1].mod_revision > vanishing.revision:
            return True
        keys = systemkey.children(name[0], *self.records, name[1])
        return bool(self.view.scan(*keys, limit=1))

    def _is_listed(self, vanishing: Vanishing) -> bool:
        return self.now_ms - vanishing.since_ms < LISTED_MS

    def _remember(self, name: Name, vanishing: Vanishing) -> None:
        if self._is_over(name, vanishing):
            return
        self._vanishings[name] = vanishing
        self.watch(*name)
        if len(self._vanishings) > REMEMBERED_MAX:
            self._vanishings.popitem(last=False)

    def _on_missed_changes(self) -> None:
        self._has_missed_changes = True

    async def _recover(self) -> None:
        node, cursor = self.node, b""
        try:
            while first := node.keyspace.stores[SYSTEM].deleted_keys.first(cursor, None, 1):
                namespace = str(systemkey.unpack(first[0][: first[0].index(0) + 1])[0])
                cursor = systemkey.children(namespace)[1]
                await self._recover_namespace(namespace)
                await node.turns.next()
        except Exception as error:
            if not node.is_stopping:
                node.containment.report(f"Looking for {self.noun}s that have vanished", error)

    async def _recover_namespace(self, namespace: str) -> None:
        keys = systemkey.children(namespace, *self.records)
        for each in reversed(await departures(self.node, keys, RECOVERED_MAX)):
            name = namespace, each.name
            if name in self._vanishings and self._vanishings[name].since_ms >= each.time_ms:
                continue
            self._vanishings.pop(name, None)
            failure = self.failure_of(each.operation, each.value)
            if (failure or each.operation == EXPIRY) and (last := self.describe_last(each.value)):
                process = await past_process_of(self.node, each.session)
                self._remember(name, Vanishing(last, each.time_ms, each.revision, process, failure))


def vanished_resolution(noun: str, missing: str) -> Resolution:
    """Describe the end of a finding about an object that had no ``missing``, such as no leader."""

    def describe(finding: ClusterFinding, lasted_ms: int) -> str:
        name = f"{finding.name!r}{in_namespace(finding.namespace)}"
        lack = f"no {missing} for {span(lasted_ms)}"
        if lasted_ms >= RECENT_MS:
            return f"{noun.capitalize()} {name} has had {lack}, and is no longer reported"
        return f"Resolved: {noun} {name} had {lack}"

    return describe
