"""Deadlocks: refuses to let somebody wait who would close a circle of waiters. Pure.

An owner is too small to find a circle by, and a session too large: a task holds one lock as one
owner, and asks for the next as another. So whoever asks may say what it holds meanwhile. For as
long as it waits, each of these grants has a record beside it:

========================================  ====================================================
``(ns, domain, blocked, name, s, owner)``  that who holds this waits, and with which ticket
========================================  ====================================================

They hang on the waiter's session, and the waiter's ``owner`` record names them. Who holds nothing
has none. Who waits for several locks at once holds none of them, but stands in the way of all who
come after it in their queues, and goes on once it can have all.

A circle is refused only if nobody in it could ever go on. A waiter can go on if there is enough for
it, and for those before it in the queue, once everybody who can go on has given back what it holds.
A wait with a deadline ends by itself, so there is no circle through it. What a search does not
reach counts as what can go on; it reads a bounded number of records, as it runs in an entry.
"""

from __future__ import annotations

from bisect import bisect_left
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec
from msgspec import Struct

from coordinator.replica.domain import session_record
from coordinator.replica.grant_records import (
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
    from collections.abc import Callable, Iterable

    from coordinator.replica.domain import DomainTxn, Records
    from coordinator.replica.grant_records import PermitWaiter, Waiter
    from coordinator_sdk.protocol.kv import KeyValue

LOOKED_AT_MAX = 100
"""How many waiters a search looks at, and how many records it reads of one queue."""
READ_MAX = 1000
"""How many records a search reads of all queues together."""
WHOLE = 1 << 31
"""What a lock is for whoever holds it alone; who shares it has 1 of it."""
WAITS_SHOWN_MAX = 1000
"""How many holders of a semaphore are shown with what they wait for."""
SHOWN_MAX = 8
"""How many waiters of a circle an error names."""


class Wait(Struct, array_like=True, frozen=True):
    """A ticket that waits in the queue of a grant, or in ``also`` those of others, too."""

    domain: str
    namespace: str
    name: str
    ticket: str
    also: tuple[str, ...] = ()


class Blocked(Struct, array_like=True):
    """The record beside a grant whose holder waits: the grant's token, and for what it waits."""

    token: int
    wait: Wait


decode_blocked = msgspec.msgpack.Decoder(Blocked).decode
_decode_wait = msgspec.msgpack.Decoder(Wait).decode
_decode_keys = msgspec.msgpack.Decoder(list[bytes]).decode


# ----------------------------------------------------------------- what waiters hold


def note_holds(txn: DomainTxn, wait: Wait, request: Any) -> bytes:
    """Write down what a new waiter holds, and refuse it if it closes a circle.

    Args:
        txn: The entry that has put it into the queue.
        wait: What it waits for.
        request: What it asked; ``holds`` are guards. What does not live, or is another user's,
            does not count.

    Returns:
        What its ``owner`` record has to hold for `forget_holds`.

    Raises:
        WouldDeadlock: Neither it nor those it waits for could ever go on.
    """
    actor = session_record(txn, request.session).actor
    keys = []
    is_awaited = False
    for held in request.holds:
        if live_holder(txn, held) and session_record(txn, held.session).actor == actor:
            key = _blocked_key(held)
            txn.put(key, encode(Blocked(held.token, wait)), request.session)
            keys.append(key)
            is_awaited = is_awaited or _is_awaited(txn, held)
    if not keys:
        return b""
    if request.timeout_ms is None and is_awaited:  # Else no circle leads back to it.
        circle = Search(txn).circle(wait)
        if circle:
            wanted = circle[0].place.queue.title
            raise WouldDeadlock(
                f"waiting for {wanted} would never end: {_spelled_out(circle)}", name=request.name
            )
    return encode(keys)


def forget_holds(txn: DomainTxn, noted: bytes, wait: Wait) -> None:
    """Forget what a waiter held: it waits no more.

    Its holder may wait for something else by now, if this wait was given up and ended late: then
    the record stays.
    """
    for key in _decode_keys(noted):
        record = txn.get(key)
        if record is not None and decode_blocked(record.value).wait == wait:
            txn.delete(key)


def keep_holds(txn: DomainTxn, held: Guard, token: int) -> None:
    """Go on knowing what a holder waits for, now that its grant has another token."""
    record = txn.get(_blocked_key(held))
    if record is not None and (entry := decode_blocked(record.value)).token == held.token:
        txn.put(record.key, encode(Blocked(token, entry.wait)), record.lease)


def live_holder(records: Records, claim: Guard) -> KeyValue | None:
    """Give the record of a grant that a guard names; None if it does not live."""
    if not 0 < claim.session < 1 << 63:  # Keys hold no other numbers.
        return None
    keys = holder_key(claim.kind, claim.namespace, claim.name), permit_key(claim.kind, claim)
    for record in map(records.get, keys):
        if is_held_by(record, claim):
            return record
    return None


def blocked(domain: str, namespace: str, name: str) -> tuple[bytes, bytes]:
    """Give the range of the records beside a grant whose holders wait."""
    return systemkey.children(namespace, domain, "blocked", name)


def tell_waits(
    records: Records, domain: str, namespace: str, name: str, holders: Iterable[Any]
) -> None:
    """Fill in what the holders of a grant wait for, in the structs that clients get of them."""
    place = domain, namespace, name
    beside = records.scan(*blocked(*place), limit=WAITS_SHOWN_MAX)
    entries = {record.key: decode_blocked(record.value) for record in beside}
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
    """What there is of something, who of its holders waits for something else, and who wants it.

    Attributes:
        limit: How much there is.
        blocked: How much each of these holders has, and for what it waits.
        kept: How much of it will never come back.
        stuck: Who waits for it and can't go on, the most modest last.
        sets: Who wants others with it, in the order of the queue.
        passed: How many of these the way round a circle has met.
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
                else:  # Those who share a lock have keys of their own.
                    permits = WHOLE if holder.key == holder_key(*place) else 1
                self.blocked.append((permits, entry.wait))
        self._largest: list[tuple[bytes, PermitWaiter]] = []
        """Who wants more than everybody before it, in the order of the queue."""
        sets = systemkey.children(namespace, domain, "set", name)
        self.sets = [(order_of(record.key), _decode_wait(record.value)) for record in scan(*sets)]
        self.passed = 0
        waiters = systemkey.children(namespace, domain, "waiter", name)
        first = records.scan(*waiters, limit=1)
        # Nobody wants more than who wants it all: then the others need not be read.
        is_enough = bool(first) and _wants_all(decode_waiter(first[0].value))
        most = 0
        for record in first if is_enough else scan(*waiters):
            waiter = decode_waiter(record.value)
            if _needs(waiter) > most and waiter.timeout_ms is None:
                most = _needs(waiter)
                self._largest.append((record.key, waiter))

    def largest_before(self, key: bytes) -> PermitWaiter | None:
        """Give who wants the most of those before a waiter."""
        place = bisect_left(self._largest, key, key=itemgetter(0))
        return self._largest[place - 1][1] if place else None


def _needs(waiter: PermitWaiter) -> int:
    return waiter.permits or WHOLE


def _wants_all(waiter: PermitWaiter) -> bool:
    return not waiter.permits and waiter.timeout_ms is None


class _Place:
    """Somebody's place in a queue.

    Attributes:
        queue: The queue.
        needs: How much must be free until it is served, for itself or for somebody before it.
        behind: Who needs that much, if it is somebody else.
        sets: How many of those are before it who want others, too.
    """

    def __init__(self, queue: _Queue, record: KeyValue) -> None:
        self.queue = queue
        self.needs = _needs(decode_waiter(record.value))
        self.behind: Waiter | None = None
        largest = queue.largest_before(record.key)
        if largest is not None and _needs(largest) > self.needs:
            self.needs, self.behind = _needs(largest), largest
        self.sets = bisect_left(queue.sets, order_of(record.key), key=itemgetter(0))


class _Waiting(NamedTuple):
    """Somebody who waits for ever, unless others go on.

    Attributes:
        waiter: Its record.
        places: Where it waits; more than one if it wants several locks at once.
    """

    waiter: Waiter
    places: list[_Place]


class Step(NamedTuple):
    """One of those who wait for each other in a circle.

    Attributes:
        waiter: Who it is.
        place: Where it waits for the next one.
        is_held: Whether the next one holds what it waits for; else it only comes first.
    """

    waiter: Waiter
    place: _Place
    is_held: bool


class Search:
    """Looks for waiters who can never go on."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._queues: dict[tuple[str, str, str], _Queue] = {}
        self._stuck: dict[Wait, _Waiting] = {}
        self._left_to_read = READ_MAX

    def circle(self, start: Wait) -> list[Step]:
        """Give those who wait for each other in a circle, from ``start`` on; none if it has none.

        Each waits for the one behind it in the list, and the last one for the first.
        """
        self._collect(start)
        self._let_go_on()
        if start not in self._stuck:
            return []
        before: dict[Wait, tuple[Wait, Step]] = {}
        seen: set[int] = set()
        pending = [start]
        for wait in pending:
            waiting = self._stuck[wait]
            for place in waiting.places:
                queue = place.queue
                in_the_way = [] if id(queue) in seen else [(w, True) for _, w in queue.blocked]
                seen.add(id(queue))
                in_the_way += [(w, False) for _, w in queue.sets[queue.passed : place.sets]]
                queue.passed = max(queue.passed, place.sets)
                for blocker, is_held in in_the_way:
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
        """Find whoever may stand in the way of a waiter, the nearest first."""
        pending = {start: None}
        while pending and len(self._stuck) < LOOKED_AT_MAX:
            wait = next(iter(pending))
            del pending[wait]
            queues = len(self._queues)
            waiting = self._waiting(wait)
            if waiting is not None:
                self._stuck[wait] = waiting
            for queue in list(self._queues.values())[queues:]:  # The first that is seen to wait.
                others = [other for _, other in (*queue.blocked, *queue.sets)]
                pending |= {other: None for other in others if other not in self._stuck}

    def _waiting(self, wait: Wait) -> _Waiting | None:
        """Look at a waiter; None if it waits no more, or not for ever."""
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
            assert record is not None, "who wants several locks waits in the queues of all"
            places.append(self._place(wait.domain, wait.namespace, name, record))
        return _Waiting(waiter, places)

    def _place(self, domain: str, namespace: str, name: str, record: KeyValue) -> _Place:
        """Look at the queue in which a waiter has its record."""
        key = domain, namespace, name
        queue = self._queues.get(key)
        if queue is None:
            queue = self._queues[key] = _Queue(self._records, self._scan, *key)
        return _Place(queue, record)

    def _scan(self, start: bytes, end: bytes) -> list[KeyValue]:
        """Read the first records of a range, as many as the search may still read."""
        limit = min(self._left_to_read, LOOKED_AT_MAX)
        records = self._records.scan(start, end, limit=limit) if limit else []
        self._left_to_read -= len(records)
        return records

    def _let_go_on(self) -> None:
        """Leave only those in `_stuck` for whom there will never be enough."""
        holds: dict[Wait, list[tuple[int, _Queue]]] = {}
        for queue in self._queues.values():
            for permits, wait in queue.blocked:
                if wait in self._stuck:
                    queue.kept += permits
                    holds.setdefault(wait, []).append((permits, queue))
        missing: dict[Wait, int] = {}
        """How many queues of a waiter have not enough for it, or somebody first who is stuck."""
        followers: dict[Wait, list[Wait]] = {}
        for wait, waiting in self._stuck.items():
            missing[wait] = len(waiting.places)
            for place in waiting.places:
                place.queue.stuck.append((place.needs, wait))
                for _, first in reversed(place.queue.sets[: place.sets]):
                    if first in self._stuck:  # Those before it are in its way, too.
                        missing[wait] += 1
                        followers.setdefault(first, []).append(wait)
                        break
        for queue in self._queues.values():
            queue.stuck.sort(key=itemgetter(0), reverse=True)
        pending = list(self._queues.values())
        while pending:
            queue = pending.pop()
            while queue.stuck and queue.limit - queue.kept >= queue.stuck[-1][0]:
                nearer = [queue.stuck.pop()[1]]
                while nearer:
                    wait = nearer.pop()
                    missing[wait] -= 1
                    if missing[wait]:
                        continue
                    del self._stuck[wait]
                    nearer += followers.get(wait, ())
                    for permits, other in holds.get(wait, ()):
                        other.kept -= permits
                        pending.append(other)


# ----------------------------------------------------------------- words


def _spelled_out(circle: list[Step]) -> str:
    """Say who holds and awaits what: "you hold lock 'a' and want lock 'b'; ..."."""
    first, last = circle[0].place, circle[-1].place
    parts = [f"you hold {last.queue.title} and want {first.queue.title}{_behind(first)}"]
    for before, (waiter, place, _) in zip(circle, circle[1:SHOWN_MAX], strict=False):
        has = "holds" if before.is_held else "comes first for"
        parts.append(
            f"{waiter.owner} on {waiter.host} {has} {before.place.queue.title} "
            f"and waits for {place.queue.title}{_behind(place)}"
        )
    if len(circle) > SHOWN_MAX:
        parts.append(f"and so on, {len(circle)} in all")
    return "; ".join(parts)


def _behind(place: _Place) -> str:
    other = place.behind
    return "" if other is None else f" behind {other.owner} on {other.host}"


def _title(domain: str, name: str) -> str:
    noun = "leadership" if domain == "elections" else domain.removesuffix("s")
    return f"{noun} {name!r}"
