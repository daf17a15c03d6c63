"""Monitoring events of locks: a holder that lost its lock, and a lock that is stuck."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.monitoring.domain_events import (
    EXPIRY,
    DomainEvents,
    EventDescription,
    resolved,
)
from coordinator.api.monitoring.formatting import who
from coordinator.domains.locks.stuck import StuckLocks
from coordinator.state.grants.grant_records import decode_holder
from coordinator_sdk.protocol.kv import EventType
from coordinator_sdk.protocol.monitoring import WARNING

if TYPE_CHECKING:
    from coordinator.wire.systemkey import Part
    from coordinator_sdk.protocol.kv import Event


def _describe(operation: str, event: Event, name: tuple[Part, ...]) -> EventDescription | None:
    if event.type == EventType.PUT or event.prev_kv is None or not event.prev_kv.lease:
        return None
    lock, holder = str(name[0]), decode_holder(event.prev_kv.value)
    others = f"Other holders lost lock {lock!r}"
    if operation == EXPIRY:
        what = f"{who(holder)} lost lock {lock!r} because its session expired"
        return EventDescription("lock_lost", WARNING, lock, what, who(holder), others)
    what = f"An operator released lock {lock!r}, which was held by {who(holder)}"
    return EventDescription("lock_lost", WARNING, lock, what, f"{who(holder)}, by force", others)


EVENTS = DomainEvents(
    frozenset(("locks.force_release",)),
    {"holder": _describe},
    lambda node: StuckLocks(node).find,
    resolutions={"lock_stuck": resolved("lock {name} was held for {duration}")},
)
