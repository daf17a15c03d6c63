"""Monitoring events of elections: a new leader, and a leader whose session expired."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.monitoring.domain_events import EXPIRY, DomainEvents, EventDescription
from coordinator.api.monitoring.formatting import who
from coordinator.state.grants.grant_records import decode_holder
from coordinator_sdk.protocol.kv import EventType
from coordinator_sdk.protocol.monitoring import INFO, WARNING

if TYPE_CHECKING:
    from coordinator.wire.systemkey import Part
    from coordinator_sdk.protocol.kv import Event


def _describe(operation: str, event: Event, name: tuple[Part, ...]) -> EventDescription | None:
    election = str(name[0])
    if event.type == EventType.PUT:
        if event.kv.version != 1:
            return None
        what = f"{who(decode_holder(event.kv.value))} leads {election}"
        return EventDescription("leadership", INFO, election, what)
    if operation != EXPIRY or event.prev_kv is None:
        return None
    what = f"{who(decode_holder(event.prev_kv.value))} lost {election}: its session expired"
    return EventDescription("leadership_lost", WARNING, election, what)


EVENTS = DomainEvents(
    frozenset(f"elections.{verb}" for verb in ("campaign", "resign", "cancel", "hand_over")),
    {"holder": _describe},
)
