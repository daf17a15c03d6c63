"""A copy of keys and services at one revision, fed by several watches.

Pure, except for the lock that lets threads read it. Each watch knows up to which revision it is
complete. The copy is at the lowest of these revisions; later events stay buffered in their watches.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from .._green import native_lock
from ..kv._events import EventStream
from ..protocol.kv import KeyValue, Range, RangeResult, Watch
from ..protocol.services import Instance, ServiceDiscover, ServiceDiscoverResult
from ._service_stream import ServiceStream

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

Instances = dict[str, Instance]
"""The instances of a service, by their ids."""
InstanceChanges = dict[str, Instance | None]
"""The new state of some instances, by their ids; None for one that has left."""


class CopyScope(NamedTuple):
    """What a copy covers: key ranges, and services of one namespace."""

    ranges: tuple[tuple[bytes, bytes], ...]
    namespace: str
    services: tuple[str, ...]

    def reads(self, revision: int, *, serializable: bool) -> list[Range | ServiceDiscover]:
        """Return the requests that read the whole scope at a revision; 0 for the latest."""
        return [
            *(
                Range(*bounds, revision=revision, serializable=serializable)
                for bounds in self.ranges
            ),
            *(
                ServiceDiscover(
                    self.namespace,
                    service,
                    statuses=["*"],
                    revision=revision,
                    serializable=serializable,
                )
                for service in self.services
            ),
        ]

    def streams(self, revision: int) -> list[EventStream | ServiceStream]:
        """Return the watches for all changes after a revision."""
        return [
            *(EventStream(Watch(*bounds, revision + 1)) for bounds in self.ranges),
            *(ServiceStream(self.namespace, service, revision) for service in self.services),
        ]


class LocalCopy:
    """Keys and instances, all as they were at ``revision``.

    Attributes:
        revision: The revision; 0 while the copy is empty.
        keys: The records, by key.
        services: The instances, by service.
        retained: Ids of the instances that only a previous cluster listed, by service.
        lock: Held during changes, and for reads of more than one item.
        streams: The watches that feed it.
        edits: Grows after each change of the contents, unlike the revision, which also counts
            changes elsewhere.
        on_change: Called after each replacement or advance.
        on_instances: Called with the instances of a service that have changed.
    """

    def __init__(self) -> None:
        self.revision = 0
        self.keys: dict[bytes, KeyValue] = {}
        self.services: dict[str, Instances] = {}
        self.retained: dict[str, set[str]] = {}
        self.lock = native_lock()
        self.streams: Sequence[EventStream | ServiceStream] = ()
        self.edits = 0
        self.on_change: Callable[[], object] | None = None
        self.on_instances: Callable[[InstanceChanges], object] | None = None
        self._service_edits: dict[str, int] = {}
        """For each service, the value of `edits` after its last change."""
        self._frozen: dict[str, tuple[int, Instances]] = {}

    def frozen_instances(self, service: str) -> Mapping[str, Instance]:
        """Return the instances of a service as a mapping that never changes.

        The mapping is built on demand, so that changes between two calls cost nothing extra. This
        takes no lock, because a picker calls it with its own. A call during a change may get both
        the new instances and the departing ones, and the next call corrects that.
        """
        edits, frozen = self._service_edits.get(service, 0), self._frozen.get(service)
        if frozen is None or frozen[0] != edits:
            frozen = self._frozen[service] = edits, self.services.get(service, {}).copy()
        return frozen[1]

    def replace(
        self, revision: int, records: Iterable[KeyValue], instances: dict[str, list[Instance]]
    ) -> None:
        """Replace all contents, except for retained instances."""
        keys = {record.key: record for record in records}
        services = {
            service: {instance.instance: instance for instance in listed}
            for service, listed in instances.items()
        }
        with self.lock:
            for service, listed in instances.items():
                self._supersede(service, listed)
                for id in self.retained.get(service, ()):
                    services[service][id] = self.services[service][id]
            before = self.services
            self.revision, self.keys, self.services = revision, keys, services
        self.edits += 1
        self._notify(
            {name: {**dict.fromkeys(before.get(name, ())), **new} for name, new in services.items()}
        )

    def retain(self) -> None:
        """Keep each current instance until it registers again, or until `drop_retained`."""
        self.retained = {service: set(by_id) for service, by_id in self.services.items() if by_id}

    def drop_retained(self) -> None:
        """Remove the retained instances that have not registered again."""
        with self.lock:
            dropped, self.retained = self.retained, {}
            for service, ids in dropped.items():
                for id in ids:
                    del self.services[service][id]
        self._notify({service: dict.fromkeys(ids) for service, ids in dropped.items()})

    def _supersede(self, service: str, listed: Sequence[Instance]) -> list[str]:
        """Stop retaining the instances that are ``listed`` again, by id or by address."""
        retained = self.retained.get(service)
        if retained is None:
            return []
        known, ids = self.services[service], {instance.instance for instance in listed}
        addresses = {(instance.address, instance.port) for instance in listed if instance.port}
        superseded = [
            id for id in retained if id in ids or (known[id].address, known[id].port) in addresses
        ]
        retained.difference_update(superseded)
        if not retained:
            del self.retained[service]
        return superseded

    def take(
        self,
        revision: int,
        scope: CopyScope,
        results: Sequence[RangeResult | ServiceDiscoverResult],
    ) -> None:
        """Replace all contents by the results of `CopyScope.reads`."""
        records: list[KeyValue] = []
        lists: list[list[Instance]] = []
        for result in results:
            if isinstance(result, RangeResult):
                records += result.kvs
            else:
                lists.append(result.instances)
        self.replace(revision, records, dict(zip(scope.services, lists, strict=True)))

    def advance(self) -> bool:
        """Advance to the last revision that all watches have; return whether some are ahead."""
        revision_max = min((stream.next_revision for stream in self.streams), default=0) - 1
        if revision_max > self.revision:
            changes: dict[str, InstanceChanges] = {}
            with self.lock:
                for stream in self.streams:
                    if isinstance(stream, EventStream):
                        self._apply_keys(stream, revision_max)
                    elif changed := self._apply_instances(stream, revision_max):
                        changes[stream.service] = changed
                self.revision = revision_max
            self._notify(changes)
        return any(stream.items for stream in self.streams)

    def _notify(self, changes: Mapping[str, InstanceChanges]) -> None:
        for service, changed in changes.items():
            self.edits += 1
            self._service_edits[service] = self.edits
            if self.on_instances is not None:
                self.on_instances(changed)
        if self.on_change is not None:
            self.on_change()

    def _apply_keys(self, stream: EventStream, revision_max: int) -> None:
        while stream.items and stream.items[0].revision <= revision_max:
            event = stream.take()
            self.edits += 1
            if event.is_put:
                self.keys[event.key] = event.kv
            else:
                self.keys.pop(event.key, None)

    def _apply_instances(self, stream: ServiceStream, revision_max: int) -> InstanceChanges:
        changes: InstanceChanges = {}
        while stream.items and stream.items[0].revision <= revision_max:
            change = stream.take()
            superseded = self._supersede(stream.service, [*change.changed, *change.removed])
            changes |= dict.fromkeys(superseded)
            changes |= {instance.instance: instance for instance in change.changed}
            changes |= {instance.instance: None for instance in change.removed}
        # Removals come last, so that `frozen_instances` never finds a served service empty.
        instances = self.services.setdefault(stream.service, {})
        instances |= {id: new for id, new in changes.items() if new is not None}
        for id, new in changes.items():
            if new is None:
                instances.pop(id, None)
        return changes
