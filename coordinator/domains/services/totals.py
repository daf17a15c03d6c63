"""Counts instances by status, and services that nobody serves."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from coordinator.api.totals.grants import name_of
from coordinator.api.totals.tally import Named, NamedTally
from coordinator.domains.services.model import DEFAULT_STATUSES, DOMAIN
from coordinator.metrics import by_label
from coordinator_sdk.protocol.services import CRITICAL, STATUSES, Instance

if TYPE_CHECKING:
    from coordinator.metrics import Metrics
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue


class _Head(Struct, array_like=True, gc=False):
    """The leading fields of an instance's record, up to its status."""

    namespace: str
    service: str
    instance: str
    session: int
    address: str
    port: int
    tags: list[str]
    metadata: dict[str, str]
    zone: str
    version: str
    weight: int
    status: str


assert _Head.__struct_fields__ == Instance.__struct_fields__[: len(_Head.__struct_fields__)]
_decode = msgspec.msgpack.Decoder(_Head).decode


class ServiceTally(NamedTally):
    """Counts instances by status.

    Attributes:
        statuses: How many instances have each status.
        unserved: How many services have instances of which none takes traffic.
        unavailable: How many of those have a critical instance, and so were not taken out of
            service on purpose.
    """

    domain = DOMAIN
    kinds = ("instance",)
    unit = "instances out of service"

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Reset the counts."""
        self.statuses: dict[str, int] = dict.fromkeys(STATUSES, 0)
        self.unserved = self.unavailable = 0
        self._instances: Counter[bytes] = Counter()
        """The number of instances of each service, by the prefix of their keys."""
        self._idle: Counter[bytes] = Counter()
        """The same for instances that take no traffic."""
        self._critical: Counter[bytes] = Counter()

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metrics of services."""
        metrics.gauge(
            "coordinator_instances",
            "Service instances by status.",
            lambda: by_label("status", self.statuses),
            ("status",),
        )
        metrics.gauge(
            "coordinator_services", "Services that have instances.", lambda: len(self._instances)
        )
        metrics.gauge(
            "coordinator_services_unserved",
            "Services whose instances are all unavailable.",
            lambda: self.unserved,
        )
        metrics.gauge(
            "coordinator_services_unavailable",
            "Services that have a critical instance and no instance that accepts traffic.",
            lambda: self.unavailable,
        )

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count an instance that was added, changed or removed."""
        if before is not None:
            self._count(before, -1)
        if after is not None:
            self._count(after, 1)

    def _count(self, record: KeyValue, number: int) -> None:
        status = _decode(record.value).status
        self.statuses[status] = self.statuses.get(status, 0) + number
        service = record.key[: record.key.rindex(b"\0", 0, -1) + 1]  # Without the instance id.
        was_unserved = self._is_unserved(service)
        was_unavailable = was_unserved and service in self._critical
        for counts, counted in (
            (self._instances, True),
            (self._idle, status not in DEFAULT_STATUSES),
            (self._critical, status == CRITICAL),
        ):
            if counted:
                counts[service] += number
                if not counts[service]:
                    del counts[service]
        is_unserved = self._is_unserved(service)
        self.unserved += is_unserved - was_unserved
        self.unavailable += (is_unserved and service in self._critical) - was_unavailable

    def _is_unserved(self, service: bytes) -> bool:
        idle = self._idle.get(service, 0)
        return idle > 0 and idle == self._instances[service]

    def largest(self, count: int) -> list[Named]:
        """Return the services with the most instances that take no traffic."""
        return [(*name_of(service), idle) for service, idle in self._idle.most_common(count)]
