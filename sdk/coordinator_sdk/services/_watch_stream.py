"""The streams behind `ServiceWatch` and the agent's catalog."""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING, Any

from .._connection.client_stream import ClientStream
from ..protocol import services

if TYPE_CHECKING:
    from msgspec import Raw

    from ..protocol._filters import Filter
    from ..protocol.requests import BaseRequest


class InstancesStream(ClientStream[tuple[int, list[services.Instance]]]):
    """Yields the complete, sorted list of a service's instances after every change.

    After a broken connection it starts from the current state again, and yields that only if it
    differs from the last list.

    Args:
        namespace: Namespace of the service.
        service: Name of the service; empty for all services.
        is_wanted: Selects the instances to include.
    """

    credit = 64

    def __init__(self, namespace: str, service: str, is_wanted: Filter) -> None:
        super().__init__()
        self._namespace, self._service = namespace, service
        self._is_wanted = is_wanted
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
        elif item != services.ServiceChange(item.revision):  # A progress notice costs no credit.
            self.owed += 1
        self._establish()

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


class NamespaceStream(ClientStream[services.ServiceItem]):
    """Yields all instances of a namespace on each new connection, and then only their changes.

    Attributes:
        revision: The revision up to which every change has been received.
        changed_revision: The revision of the newest item.
    """

    credit = 64

    def __init__(self, namespace: str) -> None:
        super().__init__()
        self.revision = self.changed_revision = 0
        self._namespace = namespace

    def request(self) -> BaseRequest[Any]:
        return services.ServiceWatch(self._namespace, credit=self.room())

    def deliver(self, raw: Raw) -> None:
        item = services.ServiceWatch.decode_item(raw)
        self.revision = item.revision
        if item != services.ServiceChange(item.revision):  # Otherwise, it is a progress notice.
            self.changed_revision = item.revision
            self.items.append(item)
            self._notify()
        self._establish()


def _sort_key(instance: services.Instance) -> tuple[str, str]:
    return instance.service, instance.instance
