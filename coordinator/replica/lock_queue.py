"""Locks: one owner holds one alone, or several share it; an owner can take several at once. Pure.

All stand in one queue, that of `coordinator.replica.grants`. Whoever wants a lock alone has it as
any other grant. Those who share it have records of their own, as holders of permits have, and the
lock's own record is there without a session as long as they do.

Those who share and stand at the head of the queue are granted in one revision. Who comes later and
wants to share waits behind whoever wants the lock alone, so nobody waits for ever. A lock is shared
until the last of them has gone; if it went with its session, until the hook for its record has run.

Whoever wants several locks at once enters all their queues in one revision. It is granted all of
them in one revision, as soon as it is the first in each queue and all are free; until then it has
none, and nobody overtakes it. They end together, too, however one of them ends. So the guard of one
proves that all are held, and two who want the same locks never wait for each other.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any

from msgspec.structs import astuple

from coordinator.replica.deadlocks import Wait, keep_holds, note_holds
from coordinator.replica.domain import session_record
from coordinator.replica.grant_records import (
    NOBODY,
    OF_SET,
    Holder,
    SetWaiter,
    SoleHolder,
    TicketRecord,
    decode_holder,
    decode_sole_holder,
    decode_ticket,
    decode_waiter,
    encode,
    holder_of,
    is_held_by,
    order_of,
    permit_key,
    waiter_fields,
)
from coordinator.replica.grants import GrantQueue, not_held
from coordinator.replica.permits import SERVED_PER_ENTRY
from coordinator.wire import systemkey
from coordinator_sdk.errors import AlreadyExists, NotFound, NotHeld, WouldDeadlock
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.tickets import EXPIRED, GRANTED, QUEUED, RELEASED, TicketState

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.replica.domain import DomainTxn, Records
    from coordinator_sdk.protocol.kv import KeyValue


class LockQueue(GrantQueue):
    """The locks of a domain, and the queues for them; takes requests as `GrantQueue` does."""

    may_share = True

    def sharers(self, namespace: str, name: str) -> tuple[bytes, bytes]:
        """Return the key range of a lock's shared holders."""
        start, end = self.holders(namespace, name)
        return start + b"\0", end

    def followed_key(self, records: Records, request: Any) -> bytes:
        """Give the key of whoever holds a lock alone, or of the ticket of one who shares it."""
        key = self.ticket_key(request.namespace, request.name, request.ticket)
        return key if records.get(key) else self.holder_key(request.namespace, request.name)

    # ------------------------------------------------------------- what requests do

    def share(self, txn: DomainTxn, request: Any) -> TicketState:
        """Let others in who share a lock that its holder had alone; it gets another token.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        namespace = request.namespace
        held = self._held_by(txn, request)
        holder, token = decode_holder(held.value), held.create_revision
        if held.key == self.holder_key(namespace, request.name):
            names = _names(request.name, held)
            for name in names:
                txn.delete(self.holder_key(namespace, name))
                token = self._let_in(txn, namespace, name, _within(holder, names, name), held.lease)
                place = namespace, name, request.token, held.lease, holder.owner
                keep_holds(txn, Guard(self.domain, *place), token)
            for name in names:
                self._admit(txn, namespace, name)
        return TicketState(holder.ticket, GRANTED, token=token)

    def force_release(self, txn: DomainTxn, request: Any) -> Struct:
        """Take a lock from its holder, or from those who share it, whose tickets tell the reason.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with the token or ticket of the request.
        """
        namespace, name, token = request.namespace, request.name, request.token
        held = txn.get(self.holder_key(namespace, name))
        is_shared = held is not None and not held.lease
        holders = txn.scan(*self.sharers(namespace, name)) if is_shared else [held] if held else []
        if sharer := self._sharer(txn, request):  # It may stand behind those that a scan reads.
            holders = [sharer]
        chosen = [
            holder
            for holder in holders
            if token in (0, holder.create_revision)
            and request.ticket in ("", decode_holder(holder.value).ticket)
        ]
        if not holders:
            raise NotFound(f"nobody holds {name!r}", name=name)
        if not chosen:
            proof = f"ticket {request.ticket!r}" if request.ticket else f"token {token}"
            raise NotHeld(f"{name!r} is not held with {proof}", name=name, token=token)
        if not is_shared:
            return super().force_release(txn, request)
        for holder in chosen:
            ticket, reason = decode_holder(holder.value).ticket, request.reason
            self._hand_over(txn, namespace, name, holder)
            for each in _names(name, holder):
                self._end_ticket(txn, namespace, each, ticket, RELEASED, reason, holder.lease)
        return self._result(txn.revision, True)

    def cancel(self, txn: DomainTxn, request: Any) -> Struct:
        """Withdraw a ticket: leave the queue, or give the lock back if there is one already."""
        sharer = self._sharer(txn, request)
        if sharer is not None:
            return self._hand_over(txn, request.namespace, request.name, sharer)
        return super().cancel(txn, request)

    def _sharer(self, txn: DomainTxn, request: Any) -> KeyValue | None:
        """Return the record of the shared holder with the request's ticket, if there is one."""
        record = txn.get(self.ticket_key(request.namespace, request.name, request.ticket))
        if record is None or decode_ticket(record.value).state != GRANTED:
            return None
        return self._co_holder(txn, request.namespace, request.name, record)

    def _held_by(self, txn: DomainTxn, request: Any) -> KeyValue:
        """Give the record of the request's owner, who holds the lock alone or shares it."""
        held = txn.get(self.holder_key(request.namespace, request.name))
        if is_held_by(held, request):
            return held
        if held is not None and not held.lease:
            held = txn.get(permit_key(self.domain, request))
            if is_held_by(held, request):
                return held
        raise not_held(request, held)

    def _shares(self, txn: DomainTxn, request: Any) -> bool:
        """Refuse an owner that shares it already and asks again.

        Raises:
            WouldDeadlock: It wants the lock alone now.
        """
        if txn.get(permit_key(self.domain, request)) is None:
            return False
        if request.shared:
            return True
        name = request.name
        raise WouldDeadlock(
            f"owner {request.owner!r} shares {name!r} and can't have it alone as well: give it "
            "back first, or take it alone from the start and share it later",
            name=name,
        )

    # ------------------------------------------------------------- what time and sessions do

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """End a wait or forget a ticket, as for any grant, or go on admitting those who share."""
        namespace, _, kind, name, *_ = systemkey.unpack(key)
        if kind == "holder":
            self._let_others_join(txn, str(namespace), str(name))
        else:
            super().on_timer(txn, key)

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Grant whoever can go on now that a holder or waiter has ended with its session."""
        namespace, _, kind, name, *sharer = systemkey.unpack(record.key)
        if kind == "holder" and sharer:
            self._stop_sharing(txn, str(namespace), str(name))
            return
        super().on_lease_end(txn, record)
        if kind == "waiter":
            self._let_others_join(txn, str(namespace), str(name))

    # ------------------------------------------------------------- several locks at once

    def queued(
        self, records: Records, namespace: str, name: str, ticket: str, order: int
    ) -> TicketState:
        """Return the state of a queued ticket; in several queues, with its worst position."""
        queued = super().queued
        names = self._awaited_locks(records, namespace, name, order)
        states = [queued(records, namespace, each, ticket, order) for each in names]
        return max(states, key=attrgetter("position"))

    def _awaited_locks(self, records: Records, namespace: str, name: str, order: int) -> list[str]:
        """Return the names of all locks that a queued waiter asked for, ``name`` first."""
        record = records.get(self.waiter_key(namespace, name, order))
        assert record is not None, "a queued ticket has a waiter"
        return [name, *decode_waiter(record.value).also]

    def _acquire_set(self, txn: DomainTxn, request: Any) -> TicketState:
        """Take several locks, or join the queues of all.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session, or to another request.
            WouldDeadlock: This owner already holds or awaits one of them, or would wait for ever.
        """
        namespace, session, ticket = request.namespace, request.session, request.ticket
        opener = session_record(txn, session)
        names = [request.name, *request.also]
        for name in names:
            earlier = self._record_of(txn, namespace, name, ticket)
            if earlier is not None and name == request.name:
                ticket_state = self._asked_again(txn, request, earlier.lease)
                if self._is_for(txn, request, earlier):
                    return ticket_state
            if earlier is not None:
                raise AlreadyExists(
                    f"ticket {ticket!r} of {name!r} is another request's", name=name
                )
            self._refuse_again(txn, request, name)
        for name in names:  # The hooks for what has ended with its session may be still to run.
            self._stop_sharing(txn, namespace, name)
            self._let_others_join(txn, namespace, name)
        waiter = SetWaiter(*waiter_fields(request, opener, txn.meta.clock_ms), int(request.shared))
        order = txn.revision
        if self._can_have(txn, namespace, names, order, is_shared=request.shared):
            token = self._grant_set(txn, namespace, names, waiter, session)
            return TicketState(ticket, GRANTED, token=token)
        if waiter.timeout_ms is not None and waiter.timeout_ms <= 0:
            reason = self._why_not_all(txn, namespace, names, order)
            return TicketState(ticket, EXPIRED, reason=reason)
        wait = Wait(self.domain, namespace, request.name, ticket, tuple(request.also))
        ticket_record = encode(TicketRecord(QUEUED, order, ""))
        for name in names:
            waiter.also = [other for other in names if other != name]
            txn.put(self.waiter_key(namespace, name, order), encode(waiter), session)
            txn.put(self._key("set", namespace, name, order), encode(wait), session)
            txn.put(self.ticket_key(namespace, name, ticket), ticket_record, session)
        holds = note_holds(txn, wait, request) if request.holds else b""
        for name in names:
            owner_key = self._key("owner", namespace, name, session, request.owner)
            txn.put(owner_key, holds if name == request.name else b"", session)
        if waiter.timeout_ms is not None:
            txn.set_timer(self.waiter_key(namespace, request.name, order), waiter.timeout_ms)
        return self.queued(txn, namespace, request.name, ticket, order)

    def _record_of(self, txn: DomainTxn, namespace: str, name: str, ticket: str) -> KeyValue | None:
        """Give the record of a ticket, or of the holder that has it."""
        held = txn.get(self.holder_key(namespace, name))
        is_granted = held is not None and decode_holder(held.value).ticket == ticket
        return held if is_granted else txn.get(self.ticket_key(namespace, name, ticket))

    def _is_for(self, txn: DomainTxn, request: Any, earlier: KeyValue) -> bool:
        """Tell whether a ticket has or awaits the locks of a request; one that ended has none."""
        namespace, name = request.namespace, request.name
        if earlier.key == self.holder_key(namespace, name):
            names = _names(name, earlier)
        elif (ticket := decode_ticket(earlier.value)).state == QUEUED:
            names = self._awaited_locks(txn, namespace, name, ticket.order)
        elif (sharer := self._sharer(txn, request)) is not None:
            names = _names(name, sharer)
        else:
            return True
        return set(names) == {name, *request.also}

    def _refuse_again(self, txn: DomainTxn, request: Any, name: str) -> None:
        """Refuse an owner that holds or awaits a lock already.

        Raises:
            WouldDeadlock: It does.
        """
        namespace, owner = request.namespace, (request.session, request.owner)
        held = txn.get(self.holder_key(namespace, name))
        if (
            txn.get(self._key("owner", namespace, name, *owner))
            or txn.get(self._key("holder", namespace, name, *owner))
            or (held is not None and (held.lease, decode_holder(held.value).owner) == owner)
        ):
            raise WouldDeadlock(
                f"owner {request.owner!r} already holds or awaits {name!r}", name=name
            )

    def can_follow(self, txn: DomainTxn, held: KeyValue, waiter: KeyValue) -> bool:
        """Tell whether a waiter can have the lock of a holder in the moment in which that ends.

        Whoever waits for several has to be the first for all, and the others have to be free, or
        the same holder's.
        """
        record = decode_waiter(waiter.value)
        if not record.also:
            return True
        namespace, _, _, name, order = systemkey.unpack(waiter.key)
        names, ticket = [str(name), *record.also], decode_holder(held.value).ticket
        return self._can_have(
            txn, str(namespace), names, int(order), is_shared=record.shared, after=ticket
        )

    def _can_have(
        self,
        txn: DomainTxn,
        namespace: str,
        names: list[str],
        order: int,
        *,
        is_shared: bool,
        after: str = "",
    ) -> bool:
        """Tell whether all of some locks are free for whoever has this place in their queues.

        What somebody holds with the ticket ``after`` counts as free.
        """
        for name in names:
            held = txn.get(self.holder_key(namespace, name))
            if held is not None and (held.lease or not is_shared):
                if not after or decode_holder(held.value).ticket != after:
                    return False
            start, _ = self.waiters(namespace, name)
            if txn.scan(start, self.waiter_key(namespace, name, order), limit=1):
                return False
        return True

    def _grant_set(
        self, txn: DomainTxn, namespace: str, names: list[str], waiter: SetWaiter, session: int
    ) -> int:
        """Grant several locks; returns the token, which is that of each."""
        token = 0
        for name in names:
            holder = _within(holder_of(waiter, txn.meta.clock_ms), names, name)
            if waiter.shared:
                token = self._let_in(txn, namespace, name, holder, session)
            else:
                key = self.holder_key(namespace, name)
                token = txn.put(key, encode(holder), session).create_revision
        return token

    def _why_not(self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes = b"") -> str:
        record = txn.get(waiter_key) if waiter_key else None
        also = [] if record is None else decode_waiter(record.value).also
        if also:
            return self._why_not_all(txn, namespace, [name, *also], order_of(waiter_key))
        return self._why_not_this(txn, namespace, name, waiter_key)

    def _why_not_all(self, txn: DomainTxn, namespace: str, names: list[str], order: int) -> str:
        """Say which of several locks somebody can't have yet at its place, and who has it."""
        for name in names:
            key = self.waiter_key(namespace, name, order)
            if why := self._why_not_this(txn, namespace, name, key):
                return f"{name!r} is {why}"
        return ""

    def _why_not_this(self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes) -> str:
        """Say who has a lock, or for whom it is kept: who comes first and waits for others, too."""
        why = super()._why_not(txn, namespace, name, waiter_key)
        first = self.first_waiter(txn, namespace, name)
        if why or first is None or first.key == waiter_key:
            return why
        waiter = decode_waiter(first.value)
        others = " and ".join(map(repr, waiter.also))
        kept = f"kept for {waiter.owner} on {waiter.host}, who waits for {others} as well"
        return kept if others else ""

    # ------------------------------------------------------------- the queue

    def _hand_over(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> Struct:
        """End a grant, and grant whoever can go on in the same revision."""
        if held.value[0] == OF_SET:
            self._end_set(txn, namespace, name, held)
        elif held.key == self.holder_key(namespace, name):
            txn.delete(held.key)
            self._grant_next(txn, namespace, name)
        else:
            txn.delete(held.key)
            txn.delete(self.ticket_key(namespace, name, decode_holder(held.value).ticket))
            self._stop_sharing(txn, namespace, name)
        return self._result(txn.revision, True)

    def _end_set(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> None:
        """End the grants of all locks that somebody took at once."""
        names, holder = _names(name, held), decode_holder(held.value)
        is_shared = held.key != self.holder_key(namespace, name)
        for each in names:
            if is_shared:
                txn.delete(self._key("holder", namespace, each, held.lease, holder.owner))
                txn.delete(self.ticket_key(namespace, each, holder.ticket))
            else:
                txn.delete(self.holder_key(namespace, each))
        for each in names:
            self._stop_sharing(txn, namespace, each)
            self._let_others_join(txn, namespace, each)

    def _stop_sharing(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        key = self.holder_key(namespace, name)
        held = txn.get(key)
        if held is None or held.lease or txn.scan(*self.sharers(namespace, name), limit=1):
            return held
        txn.delete(key)
        return self._grant_next(txn, namespace, name)

    def _leave(
        self, txn: DomainTxn, namespace: str, name: str, order: int, state: str, reason: str
    ) -> None:
        record = txn.get(self.waiter_key(namespace, name, order))
        names = [name] if record is None else [name, *decode_waiter(record.value).also]
        for each in names:
            super()._leave(txn, namespace, each, order, state, reason)
        for each in names:
            self._let_others_join(txn, namespace, each)

    def _let_others_join(self, txn: DomainTxn, namespace: str, name: str) -> None:
        """Grant the first waiters, if the lock is shared by such as them, or nobody holds it."""
        held = txn.get(self.holder_key(namespace, name))
        if held is None and txn.format >= 3:
            self._grant_next(txn, namespace, name)
        elif held is not None and not held.lease:
            self._admit(txn, namespace, name)

    def _join(self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int) -> int:
        if self.first_waiter(txn, namespace, name) is not None:
            return 0
        return self._let_in(txn, namespace, name, holder, session)

    def _admit(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        served, pending = 0, [name]
        while pending:
            names = self._admit_first(txn, namespace, pending[-1])
            if not names:
                pending.pop()
                continue
            pending += names[1:]
            served += len(names)
            if served >= SERVED_PER_ENTRY:
                for each in dict.fromkeys(pending):
                    txn.set_timer(self.holder_key(namespace, each), 1)
                break
        return txn.get(self.holder_key(namespace, name)) or self.first_waiter(txn, namespace, name)

    def _admit_first(self, txn: DomainTxn, namespace: str, name: str) -> list[str]:
        """Grant the first waiter of a queue, if it can join those who share the lock.

        Or if it wants several locks and can have them all now. Gives the names of the locks that
        the next in their queues may share with it.
        """
        record = self.first_waiter(txn, namespace, name)
        if record is None:
            return []
        waiter = decode_waiter(record.value)
        names = [name, *waiter.also]
        if not waiter.also:
            if not waiter.shared:
                return []
            self._dequeue(txn, namespace, name, record, waiter)
            holder = holder_of(waiter, txn.meta.clock_ms)
            self._let_in(txn, namespace, name, holder, record.lease)
            return names
        order = order_of(record.key)
        if not self._can_have(txn, namespace, names, order, is_shared=waiter.shared):
            return []
        for each in names:
            place = txn.get(self.waiter_key(namespace, each, order))
            assert place is not None, "who wants several locks waits in the queues of all"
            self._dequeue(txn, namespace, each, place, decode_waiter(place.value))
            txn.delete(self.ticket_key(namespace, each, waiter.ticket))
        self._grant_set(txn, namespace, names, waiter, record.lease)
        return names if waiter.shared else []

    def _let_in(
        self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int
    ) -> int:
        """Let an owner share a lock that is free or shared; returns the token."""
        key = self.holder_key(namespace, name)
        if txn.get(key) is None:
            txn.put(key, encode(NOBODY))
        return self._add_co_holder(txn, namespace, name, holder, session)


def _names(name: str, held: KeyValue) -> list[str]:
    """Name a lock that somebody holds, and those that it has taken together with it."""
    return [name, *decode_sole_holder(held.value).also] if held.value[0] == OF_SET else [name]


def _within(holder: Holder, names: list[str], name: str) -> Holder:
    """Make the record of a holder for one of the locks that it takes at once."""
    if len(names) == 1:
        return holder
    record = SoleHolder(*astuple(holder))
    record.also = [other for other in names if other != name]
    return record
