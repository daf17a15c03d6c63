"""The grant queue: one holder at a time, and a fair queue of waiters. Pure.

A lock is a grant, and so is the leadership of an election. Every request for one has a *ticket*:

* A free grant is given at once. Otherwise the ticket is queued, in log order.
* When the holder releases, loses its session, or is forced out by an operator, the first waiter is
  granted in the same entry and revision. So nobody polls and nobody overtakes. (Ending a very large
  session takes several entries, which can delay the grant.)
* A waiter leaves the queue when it times out, its session ends, or its ticket is cancelled.
* The reason why a ticket was not granted, or a grant was taken away, stays readable for a minute.

An owner is a name within a session; it can hold or await a grant only once. However long the queue,
granting reads only the holder and the first waiter. `coordinator.state.grants.grant_records` lists
the records. `coordinator.state.grants.permits` and `lock_queue` extend this queue to several
holders.
"""

from __future__ import annotations

from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

from coordinator.state.domain import DomainTxn, session_record
from coordinator.state.grants.deadlocks import Wait, forget_holds, note_holds
from coordinator.state.grants.grant_records import (
    COUNTED_MAX,
    NOBODY,
    SHARING_FORMAT,
    Holder,
    PermitTicket,
    PermitWaiter,
    SetWaiter,
    TicketRecord,
    Waiter,
    decode_holder,
    decode_permit_ticket,
    decode_sole_holder,
    decode_ticket,
    decode_waiter,
    describe_holders,
    encode,
    encode_sole_holder,
    holder_key,
    holder_of,
    is_held_by,
    order_of,
    waiter_fields,
)
from coordinator.wire import systemkey
from coordinator_sdk.errors import (
    AlreadyExists,
    NotFound,
    NotHeld,
    WouldDeadlock,
)
from coordinator_sdk.protocol.tickets import (
    CANCELLED,
    EXPIRED,
    GRANTED,
    QUEUED,
    RELEASED,
    TicketState,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from msgspec import Struct

    from coordinator.state.domain import Records
    from coordinator_sdk.protocol.kv import KeyValue

ENDED_TICKET_KEPT_MS = 60_000
"""How long a ticket stays readable after it was not granted, or its grant was taken away."""
POSITION_MAX = 1001
"""Positions beyond this are reported as this."""
_SHARED = 1
"""The `PermitWaiter.permits` of a waiter that wants to share a lock."""


@lru_cache(maxsize=4096)
def _waiters(domain: str, namespace: str, name: str) -> tuple[bytes, bytes]:
    return systemkey.children(namespace, domain, "waiter", name)


def not_held(claim: Any, held: KeyValue | None) -> NotHeld:
    """Return the error for a request that names another grant than the live one, ``held``."""
    return NotHeld(
        f"{claim.name!r} is not held with token {claim.token} by this session and owner",
        name=claim.name,
        token=claim.token,
        live_token=held.create_revision if held else 0,
    )


class GrantQueue:
    """The grants of one domain, such as all locks, and their queues.

    Its commands take the requests of the domain as they are, with the fields of `LockAcquire`,
    `LockRelease` and so on. Only an election's have a ``value``, only a lock's a ``reason``.

    Args:
        domain: The domain's name.
        result: Builds the result of a command from the revision and whether anything changed.

    Attributes:
        may_share: Whether requests have the fields ``shared`` and ``also``; only those of locks do.
        holder_key: Returns the key of the holder record, for a namespace and a name.
        waiters: Returns the key range of the waiters, which sort in queue order.
    """

    may_share = False
    _ticket_record: type[TicketRecord] = TicketRecord
    """The struct that a queued ticket is stored as."""

    def __init__(self, domain: str, result: Callable[[int, bool], Struct]) -> None:
        self.domain = domain
        self.holder_key: Callable[[str, str], bytes] = partial(holder_key, domain)
        self.waiters: Callable[[str, str], tuple[bytes, bytes]] = partial(_waiters, domain)
        self._result = result

    def grant_key(self, claim: Any) -> bytes:
        """Return the key of the record that exists as long as a request's grant is held."""
        return self.holder_key(claim.namespace, claim.name)

    def followed_key(self, records: Records, request: Any) -> bytes:
        """Return the key to watch for the end of the granted ticket that a request names."""
        return self.holder_key(request.namespace, request.name)

    def ticket_key(self, namespace: str, name: str, ticket: str) -> bytes:
        """Return the key of a ticket's record; a sole holder's ticket has none while it holds."""
        return systemkey.pack(namespace, self.domain, "ticket", name, ticket)

    def waiter_key(self, namespace: str, name: str, order: int) -> bytes:
        """Return the key of a waiter's record."""
        return systemkey.pack(namespace, self.domain, "waiter", name, order)

    def holders(self, namespace: str, name: str) -> tuple[bytes, bytes]:
        """Return the key range of all holder records of a grant."""
        return systemkey.children(namespace, self.domain, "holder", name)

    def _key(self, kind: str, namespace: str, name: str, *rest: str | int) -> bytes:
        return systemkey.pack(namespace, self.domain, kind, name, *rest)

    def all_of(
        self, kind: str, namespace: str, prefix: str, after: str = ""
    ) -> tuple[bytes, bytes]:
        """Return the range of all ``holder`` or ``waiter`` records of names with a prefix.

        With ``after``, only of the names that sort after it.
        """
        return systemkey.text_prefix(namespace, self.domain, kind, prefix=prefix, after=after)

    # ------------------------------------------------------------- reading

    def first_waiter(
        self, records: Records | DomainTxn, namespace: str, name: str
    ) -> KeyValue | None:
        """Return the record at the head of a queue; None if the queue is empty."""
        first = records.scan(*self.waiters(namespace, name), limit=1)
        return first[0] if first else None

    def ticket(self, records: Records, namespace: str, name: str, ticket: str) -> TicketState:
        """Return the state of a ticket."""
        record = records.get(self.ticket_key(namespace, name, ticket))
        if record is None:
            held = records.get(self.holder_key(namespace, name))
            if held is None or (holder := decode_sole_holder(held.value)).ticket != ticket:
                return TicketState(ticket, RELEASED)
            token, reason = held.create_revision, holder.asked_to_leave
            return TicketState(ticket, GRANTED, token=token, reason=reason)
        ticket_record = decode_ticket(record.value)
        if ticket_record.state != QUEUED:
            # Out of the queue, `order` holds a co-holder's token, or 0.
            token, reason = ticket_record.order, ticket_record.reason
            return TicketState(ticket, ticket_record.state, token, reason=reason)
        return self.queued(records, namespace, name, ticket, ticket_record.order)

    def queued(
        self, records: Records, namespace: str, name: str, ticket: str, order: int
    ) -> TicketState:
        """Return the state of a queued ticket, with its position; ``order`` is its waiter's."""
        start, _ = self.waiters(namespace, name)
        end = start + systemkey.number(order)
        position = min(records.count(start, end) + 1, POSITION_MAX)
        return TicketState(ticket, QUEUED, position=position)

    def sessions(self, records: Any, request: Any) -> list[int]:
        """For the access check, return the request's own session, or else those of its ticket."""
        if hasattr(request, "session"):
            return [request.session]
        held = records.get(self.holder_key(request.namespace, request.name))
        record = records.get(self.ticket_key(request.namespace, request.name, request.ticket))
        sessions = [] if record is None else [record.lease]
        if held is not None and decode_holder(held.value).ticket == request.ticket:
            sessions.append(held.lease)
        return sessions

    # ------------------------------------------------------------- commands

    def acquire(self, txn: DomainTxn, request: Any) -> TicketState:
        """Grant at once or join the queue; for an existing ticket, return its state.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session.
            WouldDeadlock: This owner already holds or awaits the grant, or waiting would close a
                cycle of waiters.
        """
        namespace, name, session = request.namespace, request.name, request.session
        owner, ticket, timeout_ms = request.owner, request.ticket, request.timeout_ms
        if self.may_share and request.also:
            return self._acquire_set(txn, request)
        client = session_record(txn, session)
        held_key = self.holder_key(namespace, name)
        held = txn.get(held_key)
        holder = NOBODY if held is None else decode_holder(held.value)
        ticket_key = self.ticket_key(namespace, name, ticket)
        earlier = txn.get(ticket_key)
        if earlier is None and holder.ticket == ticket:
            earlier = held
        if earlier is not None:
            return self._existing_ticket(txn, request, earlier.lease)
        owner_key = systemkey.pack(namespace, self.domain, "owner", name, session, owner)
        # `not held.lease` below is `is_shared_marker(held)`, inlined on this hot path.
        is_holder = held is not None and (
            holder.owner == owner
            if held.lease == session
            else not held.lease and self._shares(txn, request)
        )
        if is_holder or txn.get(owner_key):
            raise WouldDeadlock(f"owner {owner!r} already holds or awaits {name!r}", name=name)
        if held is None:
            # `on_lease_end` may still be pending for the last holder: waiters come first.
            held = self._grant_next_waiter(txn, namespace, name)
        elif not held.lease and self.may_share:
            # Likewise, if the session of the last shared holder has ended.
            held = self._grant_next_if_no_sharers(txn, namespace, name)
        is_shared = self.may_share and request.shared
        if held is None or (is_shared and not held.lease):
            since_ms, reason = txn.meta.clock_ms, getattr(request, "reason", "")
            value = getattr(request, "value", b"")
            holder = Holder(
                owner, ticket, since_ms, reason, client.application, client.host, client.pid, value
            )
            if not is_shared:
                held = txn.put(held_key, encode(holder), session)
                return TicketState(ticket, GRANTED, token=held.create_revision)
            if token := self._join_readers(txn, namespace, name, holder, session):
                return TicketState(ticket, GRANTED, token=token)
        if timeout_ms is not None and timeout_ms <= 0:
            reason = self._explain_wait(txn, namespace, name) or "held by another owner"
            return TicketState(ticket, EXPIRED, reason=reason)
        fields = waiter_fields(request, client, txn.meta.clock_ms)
        waiter = PermitWaiter(*fields, _SHARED) if is_shared else Waiter(*fields)
        return self._enqueue(txn, request, waiter, ticket_key, owner_key)

    def _enqueue(
        self, txn: DomainTxn, request: Any, waiter: Waiter, ticket_key: bytes, owner_key: bytes
    ) -> TicketState:
        """Append a waiter to its queue, and start the timer of its timeout.

        Raises:
            WouldDeadlock: Waiting would close a cycle of waiters.
        """
        session, order = request.session, txn.revision
        start = self.waiters(request.namespace, request.name)[0]
        waiter_key = start + systemkey.number(order)
        txn.put(waiter_key, encode(waiter), session)
        txn.put(ticket_key, encode(self._ticket_record(QUEUED, order, "")), session)
        already_held = b""  # The grants that the waiter keeps meanwhile, for deadlock detection.
        if txn.format >= SHARING_FORMAT and getattr(request, "holds", False):
            wait = Wait(self.domain, request.namespace, request.name, waiter.ticket)
            already_held = note_holds(txn, wait, request)
        txn.put(owner_key, already_held, session)
        if waiter.timeout_ms is not None:
            txn.set_timer(waiter_key, waiter.timeout_ms)
        position = min(txn.count(start, waiter_key) + 1, POSITION_MAX)
        return TicketState(waiter.ticket, QUEUED, position=position)

    def _existing_ticket(self, txn: DomainTxn, request: Any, session: int) -> TicketState:
        """Return the state of an existing ticket, which belongs to ``session``.

        Raises:
            AlreadyExists: The request comes from another session.
        """
        name, ticket = request.name, request.ticket
        if session != request.session:
            raise AlreadyExists(
                f"ticket {ticket!r} of {name!r} belongs to another session", name=name
            )
        return self.ticket(txn, request.namespace, name, ticket)

    def release(self, txn: DomainTxn, request: Any) -> Struct:
        """Release a grant, and grant the next waiter.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        held = self._require_holder(txn, request)
        return self._end_grant(txn, request.namespace, request.name, held)

    def proclaim(self, txn: DomainTxn, request: Any) -> Struct:
        """Change the value of a grant; the token, the holder's create revision, stays.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        held = self._require_holder(txn, request)
        holder = decode_sole_holder(held.value)
        holder.value = request.value
        txn.put(held.key, encode_sole_holder(holder), held.lease)
        return self._result(txn.revision, True)

    def force_release(self, txn: DomainTxn, request: Any) -> Struct:
        """Take a grant from its holder, whose ticket then reports the reason.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with the token of the request (0 means any).
        """
        held = self.holder_for_operator(txn, request)
        return self.revoke_grant(txn, request.namespace, request.name, held, request.reason)

    def holder_for_operator(self, txn: DomainTxn, request: Any) -> KeyValue:
        """Return the holder record for an operator's request, which may name the expected token.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with the token of the request (0 means any).
        """
        name, token = request.name, request.token
        held = txn.get(self.holder_key(request.namespace, name))
        if held is None:
            raise NotFound(f"nobody holds {name!r}", name=name)
        if token not in (0, held.create_revision):
            raise NotHeld(f"{name!r} is not held with token {token}", name=name, token=token)
        return held

    def revoke_grant(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, reason: str
    ) -> Struct:
        """Take a grant from its holder, put the reason in its ticket, and grant the next waiter."""
        holder = decode_sole_holder(held.value)
        for each in (name, *holder.also):
            self._end_ticket(txn, namespace, each, holder.ticket, RELEASED, reason, held.lease)
        return self._end_grant(txn, namespace, name, held)

    def evict_owners(
        self, txn: DomainTxn, namespace: str, name: str, session: int, owners: str, reason: str
    ) -> None:
        """Remove some owners of a session from a grant, as its sole holder and as waiters.

        Args:
            txn: The entry's transaction.
            namespace: The grant's namespace.
            name: The grant's name.
            session: The session.
            owners: The prefix of the owners' names.
            reason: The reason that their tickets report.
        """
        for record in txn.scan(*self.waiters(namespace, name)):
            if record.lease == session and decode_waiter(record.value).owner.startswith(owners):
                self._leave(txn, namespace, name, order_of(record.key), CANCELLED, reason)
        held = txn.get(self.holder_key(namespace, name))
        if held is not None and held.lease == session:
            if decode_holder(held.value).owner.startswith(owners):
                self.revoke_grant(txn, namespace, name, held, reason)

    def cancel(self, txn: DomainTxn, request: Any) -> Struct:
        """Cancel a ticket: leave the queue, or release the grant if it was granted already."""
        namespace, name, ticket = request.namespace, request.name, request.ticket
        held = txn.get(self.holder_key(namespace, name))
        if held is not None and decode_holder(held.value).ticket == ticket:
            return self._end_grant(txn, namespace, name, held)
        record = txn.get(self.ticket_key(namespace, name, ticket))
        if record is None or (ticket_record := decode_ticket(record.value)).state != QUEUED:
            return self._result(txn.revision - 1, False)
        self._leave(txn, namespace, name, ticket_record.order, CANCELLED, "cancelled")
        return self._result(txn.revision, True)

    def can_follow(self, txn: DomainTxn, held: KeyValue, waiter: KeyValue) -> bool:
        """Return whether a waiter can be granted as soon as a holder's grant ends."""
        return True

    def _require_holder(self, txn: DomainTxn, request: Any) -> KeyValue:
        """Return the holder record if it matches the request's session, owner and token."""
        held = txn.get(self.holder_key(request.namespace, request.name))
        if is_held_by(held, request):
            return held
        raise not_held(request, held)

    # ------------------------------------------------------------- timers and ended sessions

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """Expire a waiter that has timed out, or delete a ticket that ended a while ago."""
        namespace, _, kind, name, last = systemkey.unpack(key)
        if kind == "waiter":
            reason = self._explain_wait(txn, str(namespace), str(name), key) or "timeout"
            self._leave(txn, str(namespace), str(name), int(last), EXPIRED, reason)
        elif kind == "ticket":
            txn.delete(key)

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Grant the next waiter, if the session that ended was the holder's."""
        namespace, _, kind, name, *_ = systemkey.unpack(record.key)
        if kind == "holder" and txn.get(record.key) is None:
            self._grant_next_waiter(txn, str(namespace), str(name))
        elif kind == "ticket" or (kind == "waiter" and txn.get(record.key) is None):
            # If the key exists again, a planned hand-over moved a waiter there: keep its timer.
            txn.cancel_timer(record.key)

    # ------------------------------------------------------------- the queue

    def _end_grant(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> Struct:
        """End a grant, and grant the next waiter in the same revision."""
        txn.delete(held.key)
        self._grant_next_waiter(txn, namespace, name)
        return self._result(txn.revision, True)

    def _grant_next_waiter(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Hand a free grant over to the first waiter; return its holder record, None if none waits.

        If the first waiter wants a lock set that is not free yet, return its waiter record instead.
        """
        first = txn.scan(*self.waiters(namespace, name), limit=1)
        if not first:
            return None
        record = first[0]
        waiter = decode_waiter(record.value)
        if waiter.permits or waiter.also:
            return self._grant_readers_and_sets(txn, namespace, name)
        self._dequeue(txn, namespace, name, record, waiter)
        txn.delete(self.ticket_key(namespace, name, waiter.ticket))
        holder = holder_of(waiter, txn.meta.clock_ms)
        return txn.put(self.holder_key(namespace, name), encode(holder), record.lease)

    # Co-holders hold a grant together with others: permits, or a shared lock. Each has a holder
    # record of its own, and keeps its ticket record while it holds.

    def _add_co_holder(
        self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int
    ) -> int:
        """Write the holder and ticket records of a co-holder; return its fencing token."""
        key = self._key("holder", namespace, name, session, holder.owner)
        token = txn.put(key, encode(holder), session).create_revision
        ticket = PermitTicket(GRANTED, token, "", holder.owner)
        txn.put(self.ticket_key(namespace, name, holder.ticket), encode(ticket), session)
        return token

    def _co_holder(self, txn: DomainTxn, namespace: str, name: str, ticket: KeyValue) -> KeyValue:
        """Return the holder record that belongs to a co-holder's ticket record."""
        owner = decode_permit_ticket(ticket.value).owner
        held = txn.get(self._key("holder", namespace, name, ticket.lease, owner))
        assert held is not None, "a granted ticket has a holder record"
        return held

    # Hooks for lock sets and for "readers", who share a lock; see `lock_queue`.

    def _acquire_set(self, txn: DomainTxn, request: Any) -> TicketState:
        """Acquire several locks at once, or join the queues of all."""
        raise NotImplementedError

    def _shares(self, txn: DomainTxn, request: Any) -> bool:
        """Return whether the request's owner is a shared holder already."""
        return False

    def _grant_next_if_no_sharers(
        self, txn: DomainTxn, namespace: str, name: str
    ) -> KeyValue | None:
        """Grant a shared lock to the next waiter if its last holder has gone.

        Returns:
            The shared marker if sharers remain; otherwise what `_grant_next_waiter` returns.
        """
        raise NotImplementedError

    def _join_readers(
        self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int
    ) -> int:
        """Add a shared holder at once and return its token; 0 if it has to queue."""
        raise NotImplementedError

    def _grant_readers_and_sets(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant the leading readers, or a lock set; return like `_grant_next_waiter`."""
        raise NotImplementedError

    def _explain_wait(
        self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes = b""
    ) -> str:
        """Explain why a waiter was not granted: who holds, and how many waiters are ahead.

        ``waiter_key`` is its place in the queue; by default it is behind the last waiter.
        """
        if txn.format < SHARING_FORMAT:
            return ""
        holders = self.holders(namespace, name)
        # A shared lock's own record has no session; its holders' records follow it.
        held = [record for record in txn.scan(*holders, limit=2) if record.lease]
        if not held:
            return ""
        first = decode_holder(held[0].value)
        others = txn.count(held[0].key, holders[1], COUNTED_MAX + 1) - 1
        start, end = self.waiters(namespace, name)
        before = txn.count(start, waiter_key or end, COUNTED_MAX)
        return describe_holders(first, others, before, txn.meta.clock_ms)

    def _leave(
        self, txn: DomainTxn, namespace: str, name: str, order: int, state: str, reason: str
    ) -> None:
        """Remove a waiter from the queue without granting it, and end its ticket."""
        record = txn.get(self.waiter_key(namespace, name, order))
        if record is None:
            return
        waiter = decode_waiter(record.value)
        self._dequeue(txn, namespace, name, record, waiter)
        self._end_ticket(txn, namespace, name, waiter.ticket, state, reason, record.lease)

    def _dequeue(
        self, txn: DomainTxn, namespace: str, name: str, record: KeyValue, waiter: SetWaiter
    ) -> None:
        txn.delete(record.key)
        owner = txn.delete(
            systemkey.pack(namespace, self.domain, "owner", name, record.lease, waiter.owner)
        )
        if owner is not None and owner.value:
            wait = Wait(self.domain, namespace, name, waiter.ticket, tuple(waiter.also))
            forget_holds(txn, owner.value, wait)
        if waiter.also:
            txn.delete(self._key("set", namespace, name, order_of(record.key)))
        txn.cancel_timer(record.key)

    def _end_ticket(
        self,
        txn: DomainTxn,
        namespace: str,
        name: str,
        ticket: str,
        state: str,
        reason: str,
        session: int,
    ) -> None:
        """Record how a ticket ended, until `ENDED_TICKET_KEPT_MS` pass or its session ends."""
        key = self.ticket_key(namespace, name, ticket)
        txn.put(key, encode(TicketRecord(state, 0, reason)), session)
        txn.set_timer(key, ENDED_TICKET_KEPT_MS)
