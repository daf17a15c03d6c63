"""Monitoring events of instances: one is gone, has become critical, or has recovered."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.monitoring.domain_events import EXPIRY, DomainEvents, EventDescription
from coordinator.api.monitoring.formatting import because
from coordinator.domains.services import findings
from coordinator.domains.services.model import DEFAULT_STATUSES, instance_view
from coordinator_sdk.protocol.kv import EventType
from coordinator_sdk.protocol.monitoring import INFO, WARNING
from coordinator_sdk.protocol.services import CRITICAL

if TYPE_CHECKING:
    from coordinator.wire.systemkey import Part
    from coordinator_sdk.protocol.kv import Event


def _describe(operation: str, event: Event, name: tuple[Part, ...]) -> EventDescription | None:
    service, instance = str(name[0]), str(name[1])

    def described(kind: str, level: str, what: str, reason: str = "") -> EventDescription:
        own = f"Instance {instance!r} of service {service!r} {what}{because(reason)}"
        others = f"Other instances of service {service!r} {what}"
        return EventDescription(kind, level, service, own, instance, others)

    if event.type == EventType.DELETE:
        if operation == EXPIRY:
            return described("instance_gone", WARNING, "expired")
        return described("instance_left", INFO, "deregistered")
    after = instance_view(event.kv)
    before = None if event.prev_kv is None else instance_view(event.prev_kv).status
    if after.status == before:
        return None
    if after.status == CRITICAL:
        return described("instance_critical", WARNING, "became critical", after.status_reason)
    if before == CRITICAL and after.status in DEFAULT_STATUSES:
        return described("instance_well", INFO, "became healthy")
    return None


EVENTS = DomainEvents(
    findings.OPERATIONS,
    {"instance": _describe},
    scan=findings.ServiceScan,
    resolutions=findings.RESOLUTIONS,
)
