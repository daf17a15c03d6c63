"""The grant queue for locks, which adds shared locks and lock sets. Pure.

All waiters for a lock stand in the one queue of `coordinator.state.grants.queue`, and an exclusive
lock is an ordinary grant. Shared holders have a record each, like holders of permits; while there
are any, the lock's own record exists without a session.

Shared waiters at the head of the queue are granted in one revision. A later shared request queues
behind an exclusive waiter, so nobody starves. A lock stays shared until its last holder has
released it or, if that holder's session ended, until `on_lease_end` has run for its record.

A lock set joins the queues of all its locks in one revision. It is granted all of them in one
revision, once it is first in every queue and all are free. Until then it holds none, and nobody
overtakes it. The locks also end together, however one of them ends. So a guard for one proves that
all are held, and two sets of the same locks cannot deadlock.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from msgspec.structs import astuple

from coordinator.state.domain import session_record
from coordinator.state.grants import finished_tickets
from coordinator.state.grants.contention import LONG_HOLD_MS
from coordinator.state.grants.deadlocks import Wait, keep_holds, record_holds
from coordinator.state.grants.grant_records import (
    LOCK_SET_HEADER,
    NOBODY,
    Holder,
    PermitWaiter,
    SetWaiter,
    SoleHolder,
    TicketRecord,
    Waiter,
    claimed_holder,
    decode_holder,
    decode_sole_holder,
    decode_ticket,
    decode_waiter,
    encode,
    holder_of,
    is_shared_marker,
    order_of,
    permit_key,
    waiter_fields,
)
from coordinator.state.grants.permits import SERVED_PER_ENTRY
from coordinator.state.grants.queue import GrantQueue, waits_for_itself
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import AlreadyExists, NotFound, NotHeld, WouldDeadlock
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.tickets import EXPIRED, GRANTED, QUEUED, RELEASED, TicketState

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.state.domain import DomainTxn, Records
    from coordinator.state.grants.requests import Claim, OwnerRequest, TicketRequest
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.locks import LockAcquire, LockForceRelease

_SHARED = 1
"""The `PermitWaiter.permits` of a waiter that wants to share a lock."""


class LockQueue(GrantQueue):
    """The locks of a domain and their queues."""

    def sharers(self, namespace: str, name: str) -> tuple[bytes, bytes]:
        """Return the key range of a lock's shared holders."""
        start, end = self.holders(namespace, name)
        return start + b"\0", end

    def followed_key(self, records: Records, request: TicketRequest) -> bytes:
        """Return the key to watch: a shared holder's ticket, or an exclusive holder's record."""
        key = self.ticket_key(request.namespace, request.name, request.ticket)
        return key if records.get(key) else self.holder_key(request.namespace, request.name)

    # ------------------------------------------------------------- commands

    def acquire(self, txn: DomainTxn, request: LockAcquire) -> TicketState:
        """Grant a lock at once or join its queue; for an existing ticket, return its state.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session.
            WouldDeadlock: This owner already holds or awaits the lock, or waiting would close a
                cycle of waiters.
        """
        if request.also:
            return self._acquire_set(txn, request)
        namespace, name, session = request.namespace, request.name, request.session
        owner, ticket = request.owner, request.ticket
        client = session_record(txn, session)
        held_key = self.holder_key(namespace, name)
        held = txn.get(held_key)
        holder = NOBODY if held is None else decode_holder(held.value)
        ticket_key = self.ticket_key(namespace, name, ticket)
        # A sole holder's ticket has no record of its own.
        earlier = txn.get(ticket_key) or (held if holder.ticket == ticket else None)
        if earlier is not None:
            return self._existing_ticket(txn, request, earlier.lease)
        if finished := finished_tickets.recall(txn, self.domain, request):
            return finished
        is_shared_now = held is not None and is_shared_marker(held)
        if is_shared_now:
            is_holder = self._is_sharer(txn, request)
        else:
            is_holder = held is not None and held.lease == session and holder.owner == owner
        head = self.head(txn, namespace, name)
        if is_holder or (head and self._is_waiting(txn, request, name, head)):
            raise waits_for_itself(owner, name)
        # `on_lease_end` may still be pending for the last holder: waiters come first.
        if held is None and head:
            held = self._grant_next_waiter(txn, namespace, name)
        elif is_shared_now:
            held = self._grant_next_if_no_sharers(txn, namespace, name)
        now_ms, reason = txn.meta.clock_ms, request.reason
        is_available = held is None or (request.shared and is_shared_marker(held))
        if is_available and not txn.recovery_reason:
            holder = Holder(
                owner, ticket, now_ms, reason, client.application, client.host, client.pid, b""
            )
            if not request.shared:
                held = txn.put(held_key, encode(holder), session)
                return TicketState(ticket, GRANTED, token=held.create_revision)
            if token := self._join_readers(txn, namespace, name, holder, session):
                return TicketState(ticket, GRANTED, token=token)
        if now_ms - holder.since_ms >= LONG_HOLD_MS or is_shared_now:
            txn.note_contention(namespace, name)
        if request.timeout_ms is not None and request.timeout_ms <= 0:
            return self._not_waiting(txn, request)
        fields = waiter_fields(request, client, now_ms, reason)
        waiter = PermitWaiter(*fields, _SHARED) if request.shared else Waiter(*fields)
        return self._enqueue(txn, request, waiter, ticket_key, request.holds)

    def share(self, txn: DomainTxn, request: Claim) -> TicketState:
        """Downgrade an exclusive lock to shared; its holder gets a new token.

        This cancels any pending hand-over of the lock.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        namespace = request.namespace
        held, _ = self._require_holder(txn, request)
        holder, token = decode_holder(held.value), held.create_revision
        if held.key == self.holder_key(namespace, request.name):
            names = _held_locks(request.name, held)
            for name in names:
                txn.delete(self.holder_key(namespace, name))
                token = self._add_sharer(
                    txn, namespace, name, _set_holder(holder, names, name), held.lease
                )
                place = namespace, name, request.token, held.lease, holder.owner
                keep_holds(txn, Guard(self.domain, *place), token)
            for name in names:
                self._grant_readers_and_sets(txn, namespace, name)
        return TicketState(holder.ticket, GRANTED, token=token)

    def force_release(self, txn: DomainTxn, request: LockForceRelease) -> Struct:
        """Take a lock from its holder or shared holders, whose tickets then report the reason.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with the token or ticket of the request.
        """
        namespace, name, token = request.namespace, request.name, request.token
        held = txn.get(self.holder_key(namespace, name))
        is_shared = held is not None and is_shared_marker(held)
        holders = txn.scan(*self.sharers(namespace, name)) if is_shared else [held] if held else []
        if sharer := self._sharer(txn, request):  # The scan may have ended before this one.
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
            held = self.holder_for_operator(txn, request)
            return self.revoke_grant(txn, namespace, name, held, request.reason)
        for holder in chosen:
            ticket, reason = decode_holder(holder.value).ticket, request.reason
            self._end_grant(txn, namespace, name, holder)
            for each in _held_locks(name, holder):
                self._end_ticket(txn, namespace, each, ticket, RELEASED, reason, holder.lease)
        return self._result(txn.revision, True)

    def cancel(self, txn: DomainTxn, request: TicketRequest) -> Struct:
        """Cancel a ticket: leave the queue, or release the lock if it was granted already."""
        sharer = self._sharer(txn, request)
        if sharer is not None:
            self._finish(txn, request, request.ticket)
            return self._end_grant(txn, request.namespace, request.name, sharer)
        return super().cancel(txn, request)

    def _sharer(self, txn: DomainTxn, request: TicketRequest) -> KeyValue | None:
        """Return the record of the shared holder with the request's ticket, if there is one."""
        record = txn.get(self.ticket_key(request.namespace, request.name, request.ticket))
        if record is None or decode_ticket(record.value).state != GRANTED:
            return None
        return self._co_holder(txn, request.namespace, request.name, record)

    def _require_holder(self, txn: DomainTxn, request: Claim) -> tuple[KeyValue, str]:
        """Return the holder record and ticket of the request's owner, exclusive or shared."""
        held = txn.get(self.holder_key(request.namespace, request.name))
        if held and (holder := claimed_holder(held, request)):
            return held, holder.ticket
        if held is not None and is_shared_marker(held):
            held = txn.get(permit_key(self.domain, request))
            if held and (holder := claimed_holder(held, request)):
                return held, holder.ticket
        raise self._not_held(request, held)

    def _is_sharer(self, txn: DomainTxn, request: LockAcquire) -> bool:
        """Return whether the request's owner is a shared holder already.

        Raises:
            WouldDeadlock: It is, and now asks for the lock exclusively.
        """
        if txn.get(permit_key(self.domain, request)) is None:
            return False
        if request.shared:
            return True
        name = request.name
        # This text is stored, so it must not change. `api.error_wording` rewords it for users.
        raise WouldDeadlock(
            f"owner {request.owner!r} shares {name!r} and can't have it alone as well: give it "
            "back first, or take it alone from the start and share it later",
            name=name,
        )

    # ------------------------------------------------------------- timers and ended sessions

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """Continue admitting shared waiters, or handle a timer as `GrantQueue` does."""
        namespace, _, kind, name, *_ = systemkey.unpack(key)
        if kind == "holder":
            self._grant_if_available(txn, str(namespace), str(name))
        else:
            super().on_timer(txn, key)

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Grant the waiters that can proceed now that a holder's or waiter's session has ended."""
        namespace, _, kind, name, *sharer = systemkey.unpack(record.key)
        if kind == "holder" and sharer:
            self._grant_next_if_no_sharers(txn, str(namespace), str(name))
            return
        super().on_lease_end(txn, record)
        if kind == "waiter":
            self._grant_if_available(txn, str(namespace), str(name))

    # ------------------------------------------------------------- lock sets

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

    def _acquire_set(self, txn: DomainTxn, request: LockAcquire) -> TicketState:
        """Acquire a lock set, or join the queues of all its locks.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session, or to another request.
            WouldDeadlock: This owner already holds or awaits one of the locks, or waiting would
                close a cycle of waiters.
        """
        namespace, session, ticket = request.namespace, request.session, request.ticket
        client = session_record(txn, session)
        names = [request.name, *request.also]
        for name in names:
            earlier = self._find_ticket(txn, namespace, name, ticket)
            if earlier is not None and name == request.name:
                ticket_state = self._existing_ticket(txn, request, earlier.lease)
                if self._is_same_set(txn, request, earlier):
                    return ticket_state
            if earlier is not None:
                raise AlreadyExists(
                    f"ticket {ticket!r} of {name!r} is another request's", name=name
                )
            self._check_not_owned(txn, request, name)
        if finished := finished_tickets.recall(txn, self.domain, request):
            return finished
        for name in names:  # Hooks for ended sessions may still be pending.
            self._grant_next_if_no_sharers(txn, namespace, name)
            self._grant_if_available(txn, namespace, name)
        fields = waiter_fields(request, client, txn.meta.clock_ms, request.reason)
        waiter = SetWaiter(*fields, int(request.shared))
        order = txn.revision
        is_available = self._are_available(txn, namespace, names, order, is_shared=request.shared)
        if is_available and not txn.recovery_reason:
            token = self._grant_set(txn, namespace, names, waiter, session)
            return TicketState(ticket, GRANTED, token=token)
        for name in names:
            if not self._are_available(txn, namespace, [name], order, is_shared=request.shared):
                txn.note_contention(namespace, name)
        if waiter.timeout_ms is not None and waiter.timeout_ms <= 0:
            reason = self._explain_set(txn, namespace, names, order)
            return TicketState(ticket, EXPIRED, reason=reason)
        wait = Wait(self.domain, namespace, request.name, ticket, tuple(request.also))
        ticket_record = encode(TicketRecord(QUEUED, order, ""))
        for name in names:
            waiter.also = [other for other in names if other != name]
            txn.put(self.waiter_key(namespace, name, order), encode(waiter), session)
            txn.put(self._key("set", namespace, name, order), encode(wait), session)
            txn.put(self.ticket_key(namespace, name, ticket), ticket_record, session)
            self._put_off(txn, namespace, name)
        holds = record_holds(txn, wait, request, request.holds) if request.holds else b""
        for name in names:
            owner_key = self.owner_key(namespace, name, session, request.owner)
            txn.put(owner_key, holds if name == request.name else b"", session)
        if waiter.timeout_ms is not None:
            txn.set_timer(self.waiter_key(namespace, request.name, order), waiter.timeout_ms)
        return self.queued(txn, namespace, request.name, ticket, order)

    def _find_ticket(
        self, txn: DomainTxn, namespace: str, name: str, ticket: str
    ) -> KeyValue | None:
        """Return the holder record that has a ticket, or else the ticket's own record."""
        held = txn.get(self.holder_key(namespace, name))
        is_granted = held is not None and decode_holder(held.value).ticket == ticket
        return held if is_granted else txn.get(self.ticket_key(namespace, name, ticket))

    def _is_same_set(self, txn: DomainTxn, request: LockAcquire, earlier: KeyValue) -> bool:
        """Return whether a ticket is for exactly the request's locks; True if it has ended."""
        namespace, name = request.namespace, request.name
        if earlier.key == self.holder_key(namespace, name):
            names = _held_locks(name, earlier)
        elif (ticket := decode_ticket(earlier.value)).state == QUEUED:
            names = self._awaited_locks(txn, namespace, name, ticket.order)
        elif (sharer := self._sharer(txn, request)) is not None:
            names = _held_locks(name, sharer)
        else:
            return True
        return set(names) == {name, *request.also}

    def _check_not_owned(self, txn: DomainTxn, request: OwnerRequest, name: str) -> None:
        """Raise `WouldDeadlock` if the request's owner already holds or awaits a lock."""
        namespace, owner = request.namespace, (request.session, request.owner)
        held = txn.get(self.holder_key(namespace, name))
        if (
            self._is_waiting(txn, request, name, self.head(txn, namespace, name))
            or txn.get(self._key("holder", namespace, name, *owner))
            or (held is not None and (held.lease, decode_holder(held.value).owner) == owner)
        ):
            raise waits_for_itself(request.owner, name)

    def can_follow(self, txn: DomainTxn, held: KeyValue, waiter: KeyValue) -> bool:
        """Return whether a waiter can be granted as soon as a holder's grant ends.

        A lock set must be first in all its queues, and its other locks must be free or belong to
        the same holder.
        """
        record = decode_waiter(waiter.value)
        if not record.also:
            return True
        namespace, _, _, name, order = systemkey.unpack(waiter.key)
        names, ticket = [str(name), *record.also], decode_holder(held.value).ticket
        return self._are_available(
            txn, str(namespace), names, int(order), is_shared=record.shared, after=ticket
        )

    def _are_available(
        self,
        txn: DomainTxn,
        namespace: str,
        names: list[str],
        order: int,
        *,
        is_shared: bool,
        after: str = "",
    ) -> bool:
        """Return whether all these locks are available to the waiter with this ``order``.

        Locks held with the ticket ``after`` count as free.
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
        """Grant all locks of a set; return the token, which is the same for each."""
        token = 0
        for name in names:
            holder = _set_holder(holder_of(waiter, txn.meta.clock_ms), names, name)
            if waiter.shared:
                token = self._add_sharer(txn, namespace, name, holder, session)
            else:
                key = self.holder_key(namespace, name)
                token = txn.put(key, encode(holder), session).create_revision
        return token

    def _explain_wait(
        self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes = b""
    ) -> str:
        record = txn.get(waiter_key) if waiter_key else None
        also = [] if record is None else decode_waiter(record.value).also
        if also:
            return self._explain_set(txn, namespace, [name, *also], order_of(waiter_key))
        return self._explain_lock(txn, namespace, name, waiter_key)

    def _explain_set(self, txn: DomainTxn, namespace: str, names: list[str], order: int) -> str:
        """Explain which lock of a set is not available to its waiter, and why."""
        for name in names:
            key = self.waiter_key(namespace, name, order)
            if why := self._explain_lock(txn, namespace, name, key):
                return why if why == txn.recovery_reason else f"{name!r} is {why}"
        return ""

    def _explain_lock(self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes) -> str:
        """Explain who holds a lock, or which lock set at the head of its queue reserves it."""
        why = super()._explain_wait(txn, namespace, name, waiter_key)
        first = self.first_waiter(txn, namespace, name)
        if why or first is None or first.key == waiter_key:
            return why
        waiter = decode_waiter(first.value)
        others = " and ".join(map(repr, waiter.also))
        kept = f"kept for {waiter.owner} on {waiter.host}, who waits for {others} as well"
        return kept if others else ""

    # ------------------------------------------------------------- the queue

    def _end_grant(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> Struct:
        """End a grant, and grant the waiters that can proceed, in the same revision."""
        if held.value[0] == LOCK_SET_HEADER:
            self._end_set(txn, namespace, name, held)
        elif held.key == self.holder_key(namespace, name):
            txn.delete(held.key)
            self._grant_next_waiter(txn, namespace, name)
        else:
            txn.delete(held.key)
            txn.delete(self.ticket_key(namespace, name, decode_holder(held.value).ticket))
            self._grant_next_if_no_sharers(txn, namespace, name)
        return self._result(txn.revision, True)

    def _end_set(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> None:
        names, holder = _held_locks(name, held), decode_holder(held.value)
        is_shared = held.key != self.holder_key(namespace, name)
        for each in names:
            if is_shared:
                txn.delete(self._key("holder", namespace, each, held.lease, holder.owner))
                txn.delete(self.ticket_key(namespace, each, holder.ticket))
            else:
                txn.delete(self.holder_key(namespace, each))
        for each in names:
            self._grant_next_if_no_sharers(txn, namespace, each)
            self._grant_if_available(txn, namespace, each)

    def _grant_next_waiter(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant a free lock to the head of its queue; return its holder record, None if none waits.

        If the first waiter wants a lock set that is not free yet, return its waiter record instead:
        the lock is reserved for that set, so a newcomer must treat it as held.
        """
        start, end = self.waiters(namespace, name)
        first = txn.scan(start, end, limit=1)
        if not first or self._put_off(txn, namespace, name):
            return None
        waiter = decode_waiter(first[0].value)
        if waiter.permits or waiter.also:
            return self._grant_readers_and_sets(txn, namespace, name)
        return self._make_sole_holder(txn, namespace, name, first[0], waiter)

    def _grant_next_if_no_sharers(
        self, txn: DomainTxn, namespace: str, name: str
    ) -> KeyValue | None:
        """Grant a shared lock to the next waiter if its last holder has gone.

        Returns:
            The lock's record if it is still held; otherwise what `_grant_next_waiter` returns.
        """
        key = self.holder_key(namespace, name)
        held = txn.get(key)
        if held is None or held.lease or txn.scan(*self.sharers(namespace, name), limit=1):
            return held
        txn.delete(key)
        return self._grant_next_waiter(txn, namespace, name)

    def _leave(
        self, txn: DomainTxn, namespace: str, name: str, order: int, state: str, reason: str
    ) -> None:
        record = txn.get(self.waiter_key(namespace, name, order))
        names = [name] if record is None else [name, *decode_waiter(record.value).also]
        for each in names:
            super()._leave(txn, namespace, each, order, state, reason)
        for each in names:
            self._grant_if_available(txn, namespace, each)

    def _grant_if_available(self, txn: DomainTxn, namespace: str, name: str) -> None:
        """Grant the leading waiters if the lock is free, or if it is shared and they share too."""
        held = txn.get(self.holder_key(namespace, name))
        if held is None and txn.format >= features.SHARED_LOCKS:
            self._grant_next_waiter(txn, namespace, name)
        elif held is not None and is_shared_marker(held):
            self._grant_readers_and_sets(txn, namespace, name)

    def _join_readers(
        self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int
    ) -> int:
        """Add a shared holder at once and return its token; 0 if it has to queue."""
        if self.first_waiter(txn, namespace, name) is not None:
            return 0
        return self._add_sharer(txn, namespace, name, holder, session)

    def _grant_readers_and_sets(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant the leading readers, or a lock set; return like `_grant_next_waiter`."""
        served, pending = 0, [name]
        while pending:
            names = self._grant_reader_or_set(txn, namespace, pending[-1])
            if not names:
                pending.pop()
                continue
            pending += names[1:]
            served += len(names)
            if served >= SERVED_PER_ENTRY:
                for each in dict.fromkeys(pending):
                    txn.set_timer(self.holder_key(namespace, each), 1)  # `on_timer` continues.
                break
        return txn.get(self.holder_key(namespace, name)) or self.first_waiter(txn, namespace, name)

    def _grant_reader_or_set(self, txn: DomainTxn, namespace: str, name: str) -> list[str]:
        """Grant the first waiter if it shares, or if it wants a lock set that is available.

        Return the names of the locks that it now shares, whose next waiters may join it.
        """
        record = self.first_waiter(txn, namespace, name)
        if record is None or self._put_off(txn, namespace, name):
            return []
        waiter = decode_waiter(record.value)
        names = [name, *waiter.also]
        if not waiter.also:
            if not waiter.shared:
                return []
            self._dequeue(txn, namespace, name, record, waiter)
            holder = holder_of(waiter, txn.meta.clock_ms)
            self._add_sharer(txn, namespace, name, holder, record.lease)
            return names
        order = order_of(record.key)
        if not self._are_available(txn, namespace, names, order, is_shared=waiter.shared):
            return []
        for each in names:
            place = txn.get(self.waiter_key(namespace, each, order))
            assert place is not None, "a lock set waits in the queues of all its locks"
            self._dequeue(txn, namespace, each, place, decode_waiter(place.value))
            txn.delete(self.ticket_key(namespace, each, waiter.ticket))
        self._grant_set(txn, namespace, names, waiter, record.lease)
        return names if waiter.shared else []

    def _add_sharer(
        self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int
    ) -> int:
        """Add a shared holder to a lock that is free or shared; return its token."""
        key = self.holder_key(namespace, name)
        if txn.get(key) is None:
            txn.put(key, encode(NOBODY))
        return self._add_co_holder(txn, namespace, name, holder, session)


def _held_locks(name: str, held: KeyValue) -> list[str]:
    """Return a held lock's name, followed by the other locks of its set."""
    return (
        [name, *decode_sole_holder(held.value).also] if held.value[0] == LOCK_SET_HEADER else [name]
    )


def _set_holder(holder: Holder, names: list[str], name: str) -> Holder:
    """Return the holder record for one lock of a set."""
    if len(names) == 1:
        return holder
    record = SoleHolder(*astuple(holder))
    record.also = [other for other in names if other != name]
    return record
