"""Checks mutual exclusion, queue order and fencing for exclusive locks, shared locks and sets."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from coordinator.state.grants.grant_records import decode_sole_holder, decode_waiter
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.locks import LockAcquire, LockShare
from coordinator_sdk.protocol.tickets import GRANTED

if TYPE_CHECKING:
    from coordinator.state.grants.grant_records import SetWaiter
    from coordinator_sdk.protocol.kv import Event
    from tests.simulation.record import Record, Revision

ALONE = 4
"""How many parts the key has of the record of who holds a lock alone."""


@dataclass
class _Lock:
    """One lock as the history tells it."""

    is_shared: bool = False
    last_token: int = 0
    holders: dict[tuple[str | int, ...], tuple[str, int]] = field(default_factory=dict)
    """Ticket and token by the key of the record."""
    queue: dict[int, SetWaiter] = field(default_factory=dict)
    """Who waits, by the revision of its enqueueing."""
    together: dict[str, list[str]] = field(default_factory=dict)
    """What was taken with it, by the ticket."""

    def tokens(self) -> set[int]:
        return {token for _, token in self.holders.values()}

    def tickets(self) -> set[str]:
        return {ticket for ticket, _ in self.holders.values()}

    def is_free_for(self, place: int, waiter: SetWaiter) -> bool:
        """Tell whether nobody is in the way of a waiter at this place."""
        return min(self.queue) == place and (not self.holders or (self.is_shared and waiter.shared))


def check_locks(record: Record) -> list[str]:
    """Follow every lock through the history."""
    found: list[str] = []
    locks: dict[str, _Lock] = {}
    tokens: set[tuple[str, int]] = set()
    for revision in record.revisions:
        granted: dict[str, list[tuple[str, int]]] = {}
        orders: dict[str, int] = {}
        changed: set[str] = set()
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] == ("locks",):
                name = str(parts[3])
                lock = locks.setdefault(name, _Lock())
                changed.add(name)
                for grant in _follow(lock, parts, event, orders):
                    granted.setdefault(name, []).append(grant)
                    tokens.add(grant)
        for name, grants in granted.items():
            found += _judge(locks[name], revision, name, grants, orders)
        found += _guarded(locks, revision)
        if changed:
            found += _torn(locks, revision)
        for name in sorted(changed):
            found += _left_waiting(name, locks, revision)
    for ack in record.answered:
        if type(ack.body) in (LockAcquire, LockShare) and ack.result.state == GRANTED:
            if (ack.result.ticket, ack.result.token) not in tokens:
                found.append(f"ticket {ack.result.ticket} was told token {ack.result.token}")
    return found


def _follow(
    lock: _Lock, parts: tuple[str | int, ...], event: Event, orders: dict[str, int]
) -> list[tuple[str, int]]:
    """Take in an event; gives ticket and token of who is granted, if anybody is."""
    is_there = bool(event.kv.version)
    if parts[2] == "waiter":
        order = int(parts[4])
        if is_there:
            lock.queue[order] = decode_waiter(event.kv.value)
        elif order in lock.queue:
            orders[lock.queue.pop(order).ticket] = order
    elif parts[2] == "holder":
        if len(parts) == ALONE and not (is_there and event.kv.lease):
            lock.is_shared = is_there
        if not is_there:
            if parts in lock.holders:
                orders[lock.holders.pop(parts)[0]] = 0  # Who goes on sharing it waits no more.
        elif event.kv.lease:
            holder = decode_sole_holder(event.kv.value)
            grant = holder.ticket, event.kv.create_revision
            lock.together[holder.ticket] = holder.also
            is_new = lock.holders.get(parts) != grant
            lock.holders[parts] = grant
            return [grant] if is_new else []
    return []


def _judge(
    lock: _Lock,
    revision: Revision,
    name: str,
    grants: list[tuple[str, int]],
    orders: dict[str, int],
) -> list[str]:
    """Look at what a revision has granted."""
    found = []
    alone = [ticket for parts, (ticket, _) in lock.holders.items() if len(parts) == ALONE]
    if len(lock.holders) > 1 and (alone or not lock.is_shared):
        found.append(f"revision {revision.number}: {name} is held alone by one of {lock.holders}")
    for ticket, token in grants:
        if token != revision.number or token <= lock.last_token:
            found.append(f"{name}: token {token} does not rise above {lock.last_token}")
        order = orders.get(ticket, revision.number + 1)
        before = [other.ticket for place, other in lock.queue.items() if place < order]
        if before:
            found.append(f"{name}: {ticket} was granted before {before[0]}")
    lock.last_token = revision.number
    return found


def _guarded(locks: dict[str, _Lock], revision: Revision) -> list[str]:
    """Look at what was written under a lock."""
    found = []
    for space, event in revision.events:
        if space != SYSTEM and event.kv.key.startswith(b"guarded/") and event.kv.version:
            name = event.kv.key.removeprefix(b"guarded/").decode()
            lock = locks.setdefault(name, _Lock())
            live, token = lock.tokens(), int(event.kv.value)
            if token == 0:  # Whoever wrote it said that nobody else has the lock.
                if lock.holders or lock.queue:
                    found.append(f"revision {revision.number} wrote as if {name} was free")
            elif token not in live:
                found.append(
                    f"revision {revision.number} wrote under token {event.kv.value!r} of {name}, "
                    f"live are {live or 'none'}"
                )
    return found


def _left_waiting(name: str, locks: dict[str, _Lock], revision: Revision) -> list[str]:
    """Look whether a revision leaves somebody waiting who could have all that it wants."""
    queue = locks[name].queue
    if not queue:
        return []
    place = min(queue)
    waiter = queue[place]
    if not all(locks[each].is_free_for(place, waiter) for each in (name, *waiter.also)):
        return []
    return [
        f"revision {revision.number} leaves {waiter.ticket} waiting for {name}, which it could have"
    ]


def _torn(locks: dict[str, _Lock], revision: Revision) -> list[str]:
    """Look whether a revision leaves somebody with a part of what it has taken at once."""
    return [
        f"revision {revision.number}: {ticket} has {name} without {other}"
        for name in list(locks)
        for ticket in sorted(locks[name].tickets())
        for other in locks[name].together[ticket]
        if ticket not in locks.setdefault(other, _Lock()).tickets()
    ]
