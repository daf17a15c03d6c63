"""Monitoring events of instances: one is gone, has become critical, or has recovered."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.monitoring.domain_events import EXPIRY, DomainEvents, EventDescription
from coordinator.domains.services.model import instance_view
from coordinator_sdk.protocol.kv import EventType
from coordinator_sdk.protocol.monitoring import INFO, WARNING
from coordinator_sdk.protocol.services import CRITICAL

if TYPE_CHECKING:
    from coordinator.wire.systemkey import Part
    from coordinator_sdk.protocol.kv import Event


def _describe(operation: str, event: Event, name: tuple[Part, ...]) -> EventDescription | None:
    service, instance = str(name[0]), str(name[1])
    if event.type == EventType.DELETE:
        if operation == EXPIRY:
            what = f"{service} lost instance {instance}: its session expired"
            return EventDescription("instance_gone", WARNING, service, what)
        return EventDescription(
            "instance_left", INFO, service, f"Instance {instance} of {service} has left"
        )
    after = instance_view(event.kv)
    before = None if event.prev_kv is None else instance_view(event.prev_kv).status
    if after.status == before:
        return None
    if after.status == CRITICAL:
        reason = f": {after.status_reason}" if after.status_reason else ""
        what = f"Instance {instance} of {service} is critical{reason}"
        return EventDescription("instance_critical", WARNING, service, what)
    if before == CRITICAL:
        what = f"Instance {instance} of {service} is {after.status} again"
        return EventDescription("instance_well", INFO, service, what)
    return None


EVENTS = DomainEvents(
    frozenset(("services.deregister", "services.probed", "services.set_status")),
    {"instance": _describe},
)
