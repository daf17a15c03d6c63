"""Deadlock detection: refuses a wait that would close a cycle of waiters. Pure.

Neither owners nor sessions identify a task: a task holds one lock as one owner and asks for the
next as another, and a session has many tasks. So a request may list the grants that its caller
holds meanwhile. While it waits, each of these grants has an extra record:

========================================  ====================================================
``(ns, domain, blocked, name, s, owner)``  this holder waits, and with which ticket
========================================  ====================================================

These records are attached to the waiter's session, and the waiter's ``owner`` record lists them. A
waiter for a lock set holds none of its locks, but blocks all later waiters in their queues until it
can have them all.

A wait is refused only if nobody in the cycle could ever proceed. A waiter can proceed if there is
enough for it, and for the waiters ahead of it, once all who can proceed have released what they
hold. A wait with a timeout ends by itself, so no cycle passes through it. The search runs inside an
entry, so it reads a bounded number of records; it assumes that waiters it does not reach can
proceed.

The cluster does not know about a client's ``asyncio.timeout()``, so a wait that is limited only in
that way can still be refused.
"""

from __future__ import annotations

from bisect import bisect_left
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec
from msgspec import Struct

from coordinator.state.domain import session_record
from coordinator.state.grants.grant_records import (
    decode_limit,
    decode_permit_holder,
    decode_ticket,
    decode_waiter,
    encode,
    holder_key,
    is_held_by,
    order_of,
    permit_key,
)
from coordinator.wire import systemkey
from coordinator_sdk.errors import WouldDeadlock
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.tickets import QUEUED, Awaited

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from coordinator.state.domain import DomainTxn, Records
    from coordinator.state.grants.grant_records import PermitWaiter, Waiter
    from coordinator.state.grants.requests import Acquire
    from coordinator_sdk.protocol.kv import KeyValue

EXAMINED_MAX = 100
"""Limit on the waiters that a search examines, and on the records that it reads of one range."""
READ_MAX = 1000
"""Limit on the records that a search reads of all queues together."""
WHOLE = 1 << 31
"""A lock's capacity in the search: an exclusive holder takes all of it, a shared holder takes 1."""
WAITS_SHOWN_MAX = 1000
"""Limit on the holders of a grant that are shown with what they wait for."""
SHOWN_MAX = 8
"""Limit on the waiters of a cycle that an error names."""


class Wait(Struct, array_like=True, frozen=True):
    """Identifies a queued ticket; ``also`` names the other locks of a lock set."""

    domain: str
    namespace: str
    name: str
    ticket: str
    also: tuple[str, ...] = ()


class Blocked(Struct, array_like=True):
    """The record of a grant whose holder waits: the grant's token, and what the holder awaits."""

    token: int
    wait: Wait


decode_blocked = msgspec.msgpack.Decoder(Blocked).decode
_decode_wait = msgspec.msgpack.Decoder(Wait).decode
_decode_keys = msgspec.msgpack.Decoder(list[bytes]).decode


# ----------------------------------------------------------------- what waiters hold


def record_holds(txn: DomainTxn, wait: Wait, request: Acquire, holds: Sequence[Guard]) -> bytes:
    """Record the grants that a new waiter holds, and refuse it if it closes a cycle.

    Args:
        txn: The transaction that has queued it.
        wait: What it waits for.
        request: The waiter's request.
        holds: The grants that the waiter keeps meanwhile. Those that have ended, or belong to
            another user, are ignored.

    Returns:
        The value for its ``owner`` record, which `forget_holds` needs later.

    Raises:
        WouldDeadlock: Neither it nor the holders that it waits for could ever proceed.
    """
    actor = session_record(txn, request.session).actor
    keys = []
    is_awaited = False
    for held in holds:
        if live_holder(txn, held) and session_record(txn, held.session).actor == actor:
            key = _blocked_key(held)
            txn.put(key, encode(Blocked(held.token, wait)), request.session)
            keys.append(key)
            is_awaited = is_awaited or _is_awaited(txn, held)
    if not keys:
        return b""
    if request.timeout_ms is None and is_awaited:  # Otherwise no cycle leads back to it.
        cycle = Search(txn).find_cycle(wait)
        if cycle:
            wanted = cycle[0].place.queue.title
            raise WouldDeadlock(
                f"waiting for {wanted} would never end: {_describe(cycle)}", name=request.name
            )
    return encode(keys)


def forget_holds(txn: DomainTxn, holds: bytes, has_ended: Callable[[Wait], bool]) -> None:
    """Delete the records that `record_holds` wrote for a wait that has ended.

    A record stays if it names another wait by now. That happens when the client abandoned this wait
    and began the next before this one ended here.
    """
    for key in _decode_keys(holds):
        record = txn.get(key)
        if record is not None and has_ended(decode_blocked(record.value).wait):
            txn.delete(key)


def keep_holds(txn: DomainTxn, held: Guard, token: int) -> None:
    """Update a grant's `Blocked` record after the grant got a new token."""
    record = txn.get(_blocked_key(held))
    if record is not None and (entry := decode_blocked(record.value)).token == held.token:
        txn.put(record.key, encode(Blocked(token, entry.wait)), record.lease)


def live_holder(records: Records, claim: Guard) -> KeyValue | None:
    """Return the holder record that a guard names; None if that grant has ended."""
    if not 0 < claim.session < 1 << 63:  # Only such session ids fit in a key.
        return None
    keys = holder_key(claim.kind, claim.namespace, claim.name), permit_key(claim.kind, claim)
    for record in map(records.get, keys):
        if is_held_by(record, claim):
            return record
    return None


def blocked(domain: str, namespace: str, name: str) -> tuple[bytes, bytes]:
    """Return the key range of a grant's `Blocked` records."""
    return systemkey.children(namespace, domain, "blocked", name)


def fill_waits(
    records: Records, domain: str, namespace: str, name: str, holders: Iterable[Any]
) -> None:
    """Set ``waits_for`` in the client structs of a grant's holders."""
    place = domain, namespace, name
    blocked_records = records.scan(*blocked(*place), limit=WAITS_SHOWN_MAX)
    entries = {record.key: decode_blocked(record.value) for record in blocked_records}
    for holder in holders if entries else ():
        held = Guard(*place, holder.token, holder.session, holder.owner)
        entry = entries.get(_blocked_key(held))
        if entry is not None and entry.token == holder.token:
            wait = entry.wait
            holder.waits_for = Awaited(wait.domain, wait.namespace, wait.name, list(wait.also))


def _is_awaited(txn: DomainTxn, held: Guard) -> bool:
    waiters = systemkey.children(held.namespace, held.kind, "waiter", held.name)
    return bool(txn.scan(*waiters, limit=1))


def _blocked_key(held: Guard) -> bytes:
    place = (held.namespace, held.kind, "blocked", held.name, held.session, held.owner)
    return systemkey.pack(*place)


# ----------------------------------------------------------------- the search


class _Queue:
    """One grant as the search sees it: its capacity, blocked holders and waiters.

    Attributes:
        limit: Its capacity.
        blocked: For each holder that waits for something else: how much it holds, and its wait.
        kept: How much is held by holders that cannot proceed.
        stuck: The waiters that cannot proceed, with what each needs; the smallest need last.
        sets: The waiters for lock sets, in queue order.
        passed: How many of ``sets`` the walk along the cycle has visited.
    """

    def __init__(
        self,
        records: Records,
        scan: Callable[[bytes, bytes], list[KeyValue]],
        domain: str,
        namespace: str,
        name: str,
    ) -> None:
        place = domain, namespace, name
        self.title = _title(domain, name)
        limit = records.get(systemkey.pack(namespace, domain, "limit", name))
        self.limit = WHOLE if limit is None else decode_limit(limit.value).limit
        self.kept = 0
        self.stuck: list[tuple[int, Wait]] = []
        self.blocked: list[tuple[int, Wait]] = []
        for record in scan(*blocked(*place)):
            *_, session, owner = systemkey.unpack(record.key)
            entry = decode_blocked(record.value)
            claim = Guard(*place, entry.token, int(session), str(owner))
            holder = live_holder(records, claim)
            if holder is not None:
                if limit is not None:
                    permits = decode_permit_holder(holder.value).permits
                else:  # Shared holders have keys of their own.
                    permits = WHOLE if holder.key == holder_key(*place) else 1
                self.blocked.append((permits, entry.wait))
        self._largest: list[tuple[bytes, PermitWaiter]] = []
        """The waiters that need more than every waiter ahead of them, in queue order."""
        sets = systemkey.children(namespace, domain, "set", name)
        self.sets = [(order_of(record.key), _decode_wait(record.value)) for record in scan(*sets)]
        self.passed = 0
        waiters = systemkey.children(namespace, domain, "waiter", name)
        first = records.scan(*waiters, limit=1)
        # If the first waiter needs everything, the others need not be read.
        first_wants_all = bool(first) and _wants_all(decode_waiter(first[0].value))
        most = 0
        for record in first if first_wants_all else scan(*waiters):
            waiter = decode_waiter(record.value)
            if _needs(waiter) > most and waiter.timeout_ms is None:
                most = _needs(waiter)
                self._largest.append((record.key, waiter))

    def largest_before(self, key: bytes) -> PermitWaiter | None:
        """Return the waiter with the largest need of those ahead of ``key``."""
        place = bisect_left(self._largest, key, key=itemgetter(0))
        return self._largest[place - 1][1] if place else None


def _needs(waiter: PermitWaiter) -> int:
    return waiter.permits or WHOLE  # 0 permits: it wants the grant exclusively.


def _wants_all(waiter: PermitWaiter) -> bool:
    return not waiter.permits and waiter.timeout_ms is None


class _Place:
    """A waiter's place in one queue.

    Attributes:
        queue: The queue.
        needs: How much must be free before it is served: its own need, or a larger one ahead of it.
        behind: The waiter ahead with that larger need, if any.
        sets: How many waiters for lock sets are ahead of it.
    """

    def __init__(self, queue: _Queue, record: KeyValue) -> None:
        self.queue = queue
        self.needs = _needs(decode_waiter(record.value))
        self.behind: Waiter | None = None
        largest = queue.largest_before(record.key)
        if largest is not None and _needs(largest) > self.needs:
            self.needs, self.behind = _needs(largest), largest
        self.sets = bisect_left(queue.sets, order_of(record.key), key=itemgetter(0))


class _BlockedWaiter(NamedTuple):
    """A waiter without a timeout.

    Attributes:
        waiter: Its record.
        places: Its place in each queue; more than one for a lock set.
    """

    waiter: Waiter
    places: list[_Place]


class Step(NamedTuple):
    """One edge of a cycle: a waiter, and where the next waiter blocks it.

    Attributes:
        waiter: The waiter's record.
        place: The place at which it waits for the next one.
        is_held: Whether the next one holds the grant; otherwise it is only ahead in the queue.
    """

    waiter: Waiter
    place: _Place
    is_held: bool


class Search:
    """One search for waiters that can never proceed."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._queues: dict[tuple[str, str, str], _Queue] = {}
        self._stuck: dict[Wait, _BlockedWaiter] = {}
        self._left_to_read = READ_MAX

    def find_cycle(self, start: Wait) -> list[Step]:
        """Return the cycle from ``start``, each waiter blocked by the next; empty if none."""
        self._collect(start)
        self._drop_unblocked()
        if start not in self._stuck:
            return []
        before: dict[Wait, tuple[Wait, Step]] = {}
        seen: set[int] = set()
        pending = [start]
        for wait in pending:
            waiting = self._stuck[wait]
            for place in waiting.places:
                queue = place.queue
                blockers = [] if id(queue) in seen else [(w, True) for _, w in queue.blocked]
                seen.add(id(queue))
                blockers += [(w, False) for _, w in queue.sets[queue.passed : place.sets]]
                queue.passed = max(queue.passed, place.sets)
                for blocker, is_held in blockers:
                    if blocker in self._stuck and blocker not in before:
                        before[blocker] = wait, Step(waiting.waiter, place, is_held)
                        pending.append(blocker)
            if start in before:
                break
        if start not in before:
            return []
        wait, step = before[start]
        path = [step]
        while wait != start:
            wait, step = before[wait]
            path.append(step)
        return path[::-1]

    def _collect(self, start: Wait) -> None:
        """Collect the waiters that may block ``start``, breadth first."""
        pending = {start: None}
        while pending and len(self._stuck) < EXAMINED_MAX:
            wait = next(iter(pending))
            del pending[wait]
            known_count = len(self._queues)
            waiting = self._waiting(wait)
            if waiting is not None:
                self._stuck[wait] = waiting
            for queue in list(self._queues.values())[known_count:]:  # Those that this waiter added.
                others = [other for _, other in (*queue.blocked, *queue.sets)]
                pending |= {other: None for other in others if other not in self._stuck}

    def _waiting(self, wait: Wait) -> _BlockedWaiter | None:
        """Read a waiter; None if it no longer waits, or has a timeout."""
        records, place = self._records, (wait.namespace, wait.domain)
        ticket = records.get(systemkey.pack(*place, "ticket", wait.name, wait.ticket))
        if ticket is None or (entry := decode_ticket(ticket.value)).state != QUEUED:
            return None
        record = records.get(systemkey.pack(*place, "waiter", wait.name, entry.order))
        if record is None or (waiter := decode_waiter(record.value)).timeout_ms is not None:
            return None
        places = [self._place(wait.domain, wait.namespace, wait.name, record)]
        for name in wait.also:
            record = records.get(systemkey.pack(*place, "waiter", name, entry.order))
            assert record is not None, "a lock set waits in the queues of all its locks"
            places.append(self._place(wait.domain, wait.namespace, name, record))
        return _BlockedWaiter(waiter, places)

    def _place(self, domain: str, namespace: str, name: str, record: KeyValue) -> _Place:
        """Return a waiter's place in a queue, which is read on first use."""
        key = domain, namespace, name
        queue = self._queues.get(key)
        if queue is None:
            queue = self._queues[key] = _Queue(self._records, self._scan, *key)
        return _Place(queue, record)

    def _scan(self, start: bytes, end: bytes) -> list[KeyValue]:
        """Read the first records of a range, within the search's budget."""
        limit = min(self._left_to_read, EXAMINED_MAX)
        records = self._records.scan(start, end, limit=limit) if limit else []
        self._left_to_read -= len(records)
        return records

    def _drop_unblocked(self) -> None:
        """Remove from `_stuck` every waiter that can eventually proceed."""
        holds: dict[Wait, list[tuple[int, _Queue]]] = {}
        for queue in self._queues.values():
            for permits, wait in queue.blocked:
                if wait in self._stuck:
                    queue.kept += permits
                    holds.setdefault(wait, []).append((permits, queue))
        missing: dict[Wait, int] = {}
        """Per waiter, its obstacles: queues with too little free, and stuck lock sets ahead."""
        followers: dict[Wait, list[Wait]] = {}
        for wait, waiting in self._stuck.items():
            missing[wait] = len(waiting.places)
            for place in waiting.places:
                place.queue.stuck.append((place.needs, wait))
                for _, first in reversed(place.queue.sets[: place.sets]):
                    if first in self._stuck:  # The sets ahead of it block it in turn.
                        missing[wait] += 1
                        followers.setdefault(first, []).append(wait)
                        break
        for queue in self._queues.values():
            queue.stuck.sort(key=itemgetter(0), reverse=True)
        pending = list(self._queues.values())
        while pending:
            queue = pending.pop()
            while queue.stuck and queue.limit - queue.kept >= queue.stuck[-1][0]:
                unblocked = [queue.stuck.pop()[1]]
                while unblocked:
                    wait = unblocked.pop()
                    missing[wait] -= 1
                    if missing[wait]:
                        continue
                    del self._stuck[wait]
                    unblocked += followers.get(wait, ())
                    for permits, other in holds.get(wait, ()):
                        other.kept -= permits
                        pending.append(other)


# ----------------------------------------------------------------- messages


def _describe(cycle: list[Step]) -> str:
    """Describe a cycle: "you hold lock 'a' and want lock 'b'; ..."."""
    first, last = cycle[0].place, cycle[-1].place
    parts = [f"you hold {last.queue.title} and want {first.queue.title}{_behind(first)}"]
    for before, (waiter, place, _) in zip(cycle, cycle[1:SHOWN_MAX], strict=False):
        has = "holds" if before.is_held else "comes first for"
        parts.append(
            f"{waiter.owner} on {waiter.host} {has} {before.place.queue.title} "
            f"and waits for {place.queue.title}{_behind(place)}"
        )
    if len(cycle) > SHOWN_MAX:
        parts.append(f"and so on, {len(cycle)} in all")
    return "; ".join(parts)


def _behind(place: _Place) -> str:
    other = place.behind
    return "" if other is None else f" behind {other.owner} on {other.host}"


def _title(domain: str, name: str) -> str:
    noun = "leadership" if domain == "elections" else domain.removesuffix("s")
    return f"{noun} {name!r}"
