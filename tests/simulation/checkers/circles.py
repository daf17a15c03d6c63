"""Checks that exactly the requests that would deadlock are refused, and waits leak no records."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.grants.deadlocks import decode_blocked
from coordinator.state.grants.grant_records import decode_waiter
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event
    from coordinator_sdk.protocol.locks import LockAcquire
    from tests.simulation.record import Record


class _Locks:
    """Who holds and who waits, as the history tells it.

    Attributes:
        tokens: Token of the holder by the name of the lock.
        waiting: Ticket by the key of the waiter's record.
        noted: Ticket by the key of the record beside what a waiter holds.
        new: Tickets that have begun to wait.
    """

    def __init__(self) -> None:
        self.tokens: dict[str, int] = {}
        self.waiting: dict[bytes, str] = {}
        self.noted: dict[bytes, str] = {}
        self.new: list[str] = []

    def follow(self, event: Event) -> None:
        """Take in what became of a record."""
        key, value = event.kv.key, event.kv.value
        _, domain, kind, *names = (str(part) for part in systemkey.unpack(key))
        if domain != "locks":
            return
        name = names[0]
        if not event.kv.version:
            self.waiting.pop(key, None)
            self.noted.pop(key, None)
            if kind == "holder":
                self.tokens.pop(name, None)
        elif kind == "holder":
            self.tokens[name] = event.kv.create_revision
        elif kind == "waiter":
            self.waiting[key] = decode_waiter(value).ticket
            self.new.append(self.waiting[key])
        elif kind == "blocked":
            self.noted[key] = decode_blocked(value).wait.ticket

    def is_in_a_circle(self, asked: LockAcquire, nested: dict[str, LockAcquire]) -> bool:
        """Tell whether a request waits for what it holds, over others that wait."""
        name = asked.name
        waiters = [nested[ticket] for ticket in self.waiting.values() if ticket in nested]
        for _ in range(len(waiters) + 1):
            held = name, self.tokens.get(name)
            if held in _held_by(asked):
                return True
            blocked = [waiter for waiter in waiters if held in _held_by(waiter)]
            if not blocked:
                return False
            name = blocked[0].name
        return False


def _held_by(asked: LockAcquire) -> list[tuple[str, int | None]]:
    return [(guard.name, guard.token) for guard in asked.holds]


def check_circles(record: Record) -> list[str]:
    """Judge every wait and refusal by the state that the locks had at its revision."""
    found: list[str] = []
    locks = _Locks()
    refusals: dict[int, list[LockAcquire]] = {}
    nested = dict(record.nested)
    for number, asked in record.circles:
        refusals.setdefault(number, []).append(asked)
    for revision in record.revisions:
        for space, event in revision.events:
            if space == SYSTEM:
                locks.follow(event)
        over = set(locks.noted.values()) - set(locks.waiting.values())
        if over:
            found.append(f"revision {revision.number}: {over.pop()} waits no more, and is noted")
        for ticket in locks.new:
            waiter = nested.get(ticket)
            if waiter and locks.is_in_a_circle(waiter, nested):
                found.append(f"revision {revision.number}: {ticket} waits in a circle")
        locks.new = []
        for asked in refusals.get(revision.number, []):
            if not locks.is_in_a_circle(asked, nested):
                found.append(f"{asked.ticket} was refused {asked.name}, and closed no circle")
    return found
