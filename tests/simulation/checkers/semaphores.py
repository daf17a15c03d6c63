"""Checks that permits stay within the limit, are granted in order, and are freed on release.

This also covers the units of rate limits, which use the same records.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from coordinator.state.grants.grant_records import decode_limit, decode_permit_holder, decode_waiter
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.limits import LimitTake
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.tickets import GRANTED

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event
    from tests.simulation.record import Record, Revision

GUARDED = b"shared/"
"""What keys begin with that are written under a permit; the value begins with its ticket."""


@dataclass
class _Semaphore:
    """One semaphore as the history tells it."""

    limit: int = 0
    counted: int = 0
    """How many permits the cluster takes for taken."""
    holders: dict[bytes, tuple[str, int]] = field(default_factory=dict)
    """Ticket and permits by the key of the record."""
    queue: dict[int, str] = field(default_factory=dict)
    """Ticket by the revision of its enqueueing."""

    def taken(self) -> int:
        return sum(permits for _, permits in self.holders.values())


def check_semaphores(record: Record) -> list[str]:
    """Follow every semaphore through the history."""
    found: list[str] = []
    semaphores: dict[str, _Semaphore] = {}
    tokens: dict[str, int] = {}
    for revision in record.revisions:
        granted: dict[str, list[str]] = {}
        orders: dict[str, int] = {}
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] in (("semaphores",), ("limits",)):
                name = str(parts[3])
                semaphore = semaphores.setdefault(name, _Semaphore())
                for ticket in _follow(semaphore, parts, event, orders):
                    granted.setdefault(name, []).append(ticket)
                    tokens[ticket] = event.kv.create_revision
        for name, tickets in granted.items():
            found += _judge(semaphores[name], revision, name, tickets, orders)
        found += _guarded(semaphores, revision)
    for name, semaphore in semaphores.items():
        if semaphore.counted != semaphore.taken():
            found.append(
                f"{name}: {semaphore.counted} permits count as taken in the end, and "
                f"{semaphore.taken()} are"
            )
    for ack in record.answered:
        if type(ack.body) in (SemaphoreAcquire, LimitTake) and ack.result.state == GRANTED:
            if tokens.get(ack.body.ticket) != ack.result.token:
                found.append(f"ticket {ack.body.ticket} was told token {ack.result.token}")
    return found


def _follow(
    semaphore: _Semaphore, parts: tuple[str | int, ...], event: Event, orders: dict[str, int]
) -> list[str]:
    """Take in an event; gives the ticket that it grants, if any."""
    key, value, is_there = event.kv.key, event.kv.value, bool(event.kv.version)
    if parts[2] == "limit":
        limit = decode_limit(value) if is_there else None
        semaphore.counted = limit.taken if limit else 0
        semaphore.limit = limit.limit if limit else 0
    elif parts[2] == "waiter":
        order = int(parts[4])
        if is_there:
            semaphore.queue[order] = decode_waiter(value).ticket
        else:
            orders[semaphore.queue.pop(order)] = order
    elif parts[2] == "holder":
        if not is_there:
            semaphore.holders.pop(key, None)
        elif event.kv.version == 1:
            holder = decode_permit_holder(value)
            semaphore.holders[key] = holder.ticket, holder.permits
            return [holder.ticket]
    return []


def _judge(
    semaphore: _Semaphore,
    revision: Revision,
    name: str,
    tickets: list[str],
    orders: dict[str, int],
) -> list[str]:
    """Look at what a revision has granted."""
    found = []
    if semaphore.taken() > semaphore.limit:
        found.append(
            f"revision {revision.number} made {semaphore.taken()} holders' permits of {name}, "
            f"there are {semaphore.limit}"
        )
    for ticket in tickets:
        order = orders.get(ticket, revision.number)
        before = [other for place, other in semaphore.queue.items() if place < order]
        if before:
            found.append(f"{name}: {ticket} was granted before {before[0]}")
    return found


def _guarded(semaphores: dict[str, _Semaphore], revision: Revision) -> list[str]:
    """Look at what was written under a permit."""
    found = []
    for space, event in revision.events:
        if space != SYSTEM and event.kv.key.startswith(GUARDED) and event.kv.version:
            name = event.kv.key.removeprefix(GUARDED).decode()
            holders = semaphores.setdefault(name, _Semaphore()).holders.values()
            if event.kv.value.split()[0].decode() not in {ticket for ticket, _ in holders}:
                found.append(
                    f"revision {revision.number} wrote under a permit of {name} that nobody has"
                )
    return found
