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
    from collections.abc import Callable, Iterable, Sequence

Instances = dict[str, Instance]
"""The instances of a service, by their ids."""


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
        on_change: Called after each replacement or advance.
    """

    def __init__(self) -> None:
        self.revision = 0
        self.keys: dict[bytes, KeyValue] = {}
        self.services: dict[str, Instances] = {}
        self.retained: dict[str, set[str]] = {}
        self.lock = native_lock()
        self.streams: Sequence[EventStream | ServiceStream] = ()
        self.on_change: Callable[[], object] | None = None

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
                retained = {id: self.services[service][id] for id in self.retained.get(service, ())}
                self._supersede(service, retained, listed)
                services[service].update(retained)
            self.revision, self.keys, self.services = revision, keys, services
        self._notify()

    def retain(self) -> None:
        """Keep each current instance until it registers again, or until `drop_retained`."""
        self.retained = {service: set(by_id) for service, by_id in self.services.items() if by_id}

    def drop_retained(self) -> None:
        """Remove the retained instances that have not registered again."""
        with self.lock:
            for service, ids in self.retained.items():
                self.services[service] = {
                    id: instance for id, instance in self.services[service].items() if id not in ids
                }
            self.retained = {}
        self._notify()

    def _supersede(self, service: str, instances: Instances, listed: Sequence[Instance]) -> None:
        """Remove the retained ``instances`` that are ``listed`` again, by id or by address."""
        retained = self.retained.get(service)
        if retained is None:
            return
        ids = {instance.instance for instance in listed}
        addresses = {(instance.address, instance.port) for instance in listed if instance.port}
        for id in list(retained):
            if id in ids or (instances[id].address, instances[id].port) in addresses:
                retained.remove(id)
                del instances[id]
        if not retained:
            del self.retained[service]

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
            with self.lock:
                for stream in self.streams:
                    if isinstance(stream, EventStream):
                        self._apply_keys(stream, revision_max)
                    else:
                        self._apply_instances(stream, revision_max)
                self.revision = revision_max
            self._notify()
        return any(stream.items for stream in self.streams)

    def _notify(self) -> None:
        if self.on_change is not None:
            self.on_change()

    def _apply_keys(self, stream: EventStream, revision_max: int) -> None:
        while stream.items and stream.items[0].revision <= revision_max:
            event = stream.take()
            if event.is_put:
                self.keys[event.key] = event.kv
            else:
                self.keys.pop(event.key, None)

    def _apply_instances(self, stream: ServiceStream, revision_max: int) -> None:
        if not stream.items or stream.items[0].revision > revision_max:
            return
        # Pickers detect a change by getting a new mapping. Threads read it without the lock, so it
        # must be complete before it is published.
        instances = {**self.services.get(stream.service, {})}
        while stream.items and stream.items[0].revision <= revision_max:
            change = stream.take()
            self._supersede(stream.service, instances, [*change.changed, *change.removed])
            for instance in change.changed:
                instances[instance.instance] = instance
            for instance in change.removed:
                instances.pop(instance.instance, None)
        self.services[stream.service] = instances
