"""Grants: what one owner has at a time, and the queue of those who want it next. Pure.

A lock is a grant, and so is the leadership of an election. Whoever asks for one has a *ticket*:

* What is free is granted at once. Otherwise the ticket waits, in the order of the log.
* When the holder gives it back, ends with its session, or has it taken away by an operator, the
  first waiter is granted in the same entry and revision. Only after a session with very many
  records it may be some entries later. So nobody polls and nobody overtakes.
* A waiter leaves at its deadline, with its session, or when its ticket is cancelled.
* The reason why a ticket was not granted, or a grant was taken away, can be read for a minute.

An owner is a name within a session; it holds or awaits a grant once. However long a queue is, a
grant reads the holder and the first waiter only: `coordinator.replica.grant_records` has the
records. What several can hold at a time is `coordinator.replica.permits` and `lock_queue`.
"""

from __future__ import annotations

from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

from coordinator.replica.deadlocks import Wait, forget_holds, note_holds
from coordinator.replica.domain import DomainTxn, session_record
from coordinator.replica.grant_records import (
    COUNTED_MAX,
    NOBODY,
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
    encode,
    encode_sole_holder,
    holder_key,
    holder_of,
    in_the_way,
    is_held_by,
    order_of,
    permit_key,
    waiter_fields,
)
from coordinator.wire import systemkey
from coordinator_sdk.errors import (
    AlreadyExists,
    GuardFailed,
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

    from coordinator.replica.domain import Records
    from coordinator_sdk.protocol.kv import Guard, KeyValue

ENDED_TICKET_KEPT_MS = 60_000
"""How long the end of a ticket that was not granted, or was broken, stays readable."""
POSITION_MAX = 1001
"""Positions beyond this are reported as this."""


@lru_cache(maxsize=4096)
def _waiters(domain: str, namespace: str, name: str) -> tuple[bytes, bytes]:
    return systemkey.children(namespace, domain, "waiter", name)


def check_guard(txn: DomainTxn, guard: Guard) -> None:
    """Let a guarded write pass only while its grant lives.

    Raises:
        GuardFailed: The token is not the live one, or belongs to somebody else.
    """
    held = txn.get(holder_key(guard.kind, guard.namespace, guard.name))
    if (held is None or not held.lease) and 0 < guard.session < 1 << 63:
        # Several may hold it, each with a record of its own. Keys hold no other numbers.
        held = txn.get(permit_key(guard.kind, guard)) or held
    is_nobodys = txn.format >= 3 and not guard.session  # A record may be there without a session.
    if is_nobodys or not is_held_by(held, guard):
        raise GuardFailed(
            f"the fencing token {guard.token} of {guard.kind}/{guard.namespace}/{guard.name} "
            "is not the live one; nothing was written",
            name=guard.name,
            token=guard.token,
            live_token=held.create_revision if held else 0,
        )


def not_held(claim: Any, held: KeyValue | None) -> NotHeld:
    """Make the error for a request whose grant is not the live one, which is ``held``."""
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
        result: Makes the answer to a change, of the revision and whether it did anything.

    Attributes:
        may_share: Whether requests say if others may hold the same at the same time.
        holder_key: Gives the key of the record of who holds, by namespace and name.
        waiters: Gives the range of those who wait in a queue, in the order of service.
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
        """Give the key of the record that lives as long as the grant that a request is about."""
        return self.holder_key(claim.namespace, claim.name)

    def followed_key(self, records: Records, request: Any) -> bytes:
        """Give the key that changes when a granted ticket, which a request names, has ended."""
        return self.holder_key(request.namespace, request.name)

    def ticket_key(self, namespace: str, name: str, ticket: str) -> bytes:
        """Give the key of the record of a ticket that waits, or has ended."""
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
        """Give the range of every ``holder`` or ``waiter`` whose grant's name has a prefix.

        With ``after``, only of names that come later than that one.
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
        """Tell where a ticket stands."""
        record = records.get(self.ticket_key(namespace, name, ticket))
        if record is None:
            held = records.get(self.holder_key(namespace, name))
            if held is None or (holder := decode_sole_holder(held.value)).ticket != ticket:
                return TicketState(ticket, RELEASED)
            token, reason = held.create_revision, holder.asked_to_leave
            return TicketState(ticket, GRANTED, token=token, reason=reason)
        ticket_record = decode_ticket(record.value)
        if ticket_record.state != QUEUED:
            token, reason = ticket_record.order, ticket_record.reason
            return TicketState(ticket, ticket_record.state, token, reason=reason)
        return self.queued(records, namespace, name, ticket, ticket_record.order)

    def queued(
        self, records: Records, namespace: str, name: str, ticket: str, order: int
    ) -> TicketState:
        """Tell the place of a ticket that waits; ``order`` is that of its waiter."""
        start, _ = self.waiters(namespace, name)
        end = start + systemkey.number(order)
        position = min(records.count(start, end) + 1, POSITION_MAX)
        return TicketState(ticket, QUEUED, position=position)

    def sessions(self, records: Any, request: Any) -> list[int]:
        """Give the sessions that a request is about: its own, or those that its ticket hangs on."""
        if hasattr(request, "session"):
            return [request.session]
        held = records.get(self.holder_key(request.namespace, request.name))
        record = records.get(self.ticket_key(request.namespace, request.name, request.ticket))
        sessions = [] if record is None else [record.lease]
        if held is not None and decode_holder(held.value).ticket == request.ticket:
            sessions.append(held.lease)
        return sessions

    # ------------------------------------------------------------- what requests do

    def acquire(self, txn: DomainTxn, request: Any) -> TicketState:
        """Grant at once or join the queue; with a ticket that exists, tell its state.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session.
            WouldDeadlock: This owner already holds or awaits it, alone or with others, or could
                never be granted it.
        """
        namespace, name, session = request.namespace, request.name, request.session
        owner, ticket, timeout_ms = request.owner, request.ticket, request.timeout_ms
        if self.may_share and request.also:
            return self._acquire_set(txn, request)
        opener = session_record(txn, session)
        held_key = self.holder_key(namespace, name)
        held = txn.get(held_key)
        holder = NOBODY if held is None else decode_holder(held.value)
        ticket_key = self.ticket_key(namespace, name, ticket)
        earlier = txn.get(ticket_key)
        if earlier is None and holder.ticket == ticket:
            earlier = held
        if earlier is not None:
            return self._asked_again(txn, request, earlier.lease)
        owner_key = systemkey.pack(namespace, self.domain, "owner", name, session, owner)
        is_holder = held is not None and (
            holder.owner == owner
            if held.lease == session
            else not held.lease and self._shares(txn, request)
        )
        if is_holder or txn.get(owner_key):
            raise WouldDeadlock(f"owner {owner!r} already holds or awaits {name!r}", name=name)
        if held is None:
            # The holder's session has ended, but its hook is still to run: who waits is first.
            held = self._grant_next(txn, namespace, name)
        elif not held.lease and self.may_share:
            # Likewise, if the session of the last shared holder has ended.
            held = self._stop_sharing(txn, namespace, name)
        is_shared = self.may_share and request.shared
        if held is None or (is_shared and not held.lease):
            since_ms, reason = txn.meta.clock_ms, getattr(request, "reason", "")
            value = getattr(request, "value", b"")
            holder = Holder(
                owner, ticket, since_ms, reason, opener.application, opener.host, opener.pid, value
            )
            if not is_shared:
                held = txn.put(held_key, encode(holder), session)
                return TicketState(ticket, GRANTED, token=held.create_revision)
            if token := self._join(txn, namespace, name, holder, session):
                return TicketState(ticket, GRANTED, token=token)
        if timeout_ms is not None and timeout_ms <= 0:
            reason = self._why_not(txn, namespace, name) or "held by another owner"
            return TicketState(ticket, EXPIRED, reason=reason)
        fields = waiter_fields(request, opener, txn.meta.clock_ms)
        waiter = PermitWaiter(*fields, 1) if is_shared else Waiter(*fields)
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
        holds = b""
        if txn.format >= 3 and getattr(request, "holds", False):
            wait = Wait(self.domain, request.namespace, request.name, waiter.ticket)
            holds = note_holds(txn, wait, request)
        txn.put(owner_key, holds, session)
        if waiter.timeout_ms is not None:
            txn.set_timer(waiter_key, waiter.timeout_ms)
        position = min(txn.count(start, waiter_key) + 1, POSITION_MAX)
        return TicketState(waiter.ticket, QUEUED, position=position)

    def _asked_again(self, txn: DomainTxn, request: Any, session: int) -> TicketState:
        """Tell the state of a ticket that exists, if its session is the one that asks.

        Raises:
            AlreadyExists: It belongs to another session.
        """
        name, ticket = request.name, request.ticket
        if session != request.session:
            raise AlreadyExists(
                f"ticket {ticket!r} of {name!r} belongs to another session", name=name
            )
        return self.ticket(txn, request.namespace, name, ticket)

    def release(self, txn: DomainTxn, request: Any) -> Struct:
        """Give a grant back, and grant the next waiter.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        held = self._held_by(txn, request)
        return self._hand_over(txn, request.namespace, request.name, held)

    def proclaim(self, txn: DomainTxn, request: Any) -> Struct:
        """Change the value of a grant; the token, the holder's create revision, stays.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        held = self._held_by(txn, request)
        holder = decode_sole_holder(held.value)
        holder.value = request.value
        txn.put(held.key, encode_sole_holder(holder), held.lease)
        return self._result(txn.revision, True)

    def force_release(self, txn: DomainTxn, request: Any) -> Struct:
        """Take a grant from its holder, whose ticket then tells the reason.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with the token of the request (0 means any).
        """
        held = self.held_now(txn, request)
        return self.take_back(txn, request.namespace, request.name, held, request.reason)

    def held_now(self, txn: DomainTxn, request: Any) -> KeyValue:
        """Give the holder's record to an operator, who may name the token that it must have.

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

    def take_back(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, reason: str
    ) -> Struct:
        """End a grant against its holder's will, whose ticket then tells the reason."""
        holder = decode_sole_holder(held.value)
        for each in (name, *holder.also):
            self._end_ticket(txn, namespace, each, holder.ticket, RELEASED, reason, held.lease)
        return self._hand_over(txn, namespace, name, held)

    def take_from(
        self, txn: DomainTxn, namespace: str, name: str, session: int, owners: str, reason: str
    ) -> None:
        """Take a grant that is held alone, and places in its queue, from some owners of a session.

        Args:
            txn: The entry.
            namespace: Where the grant is.
            name: Its name.
            session: The session.
            owners: What the names of the owners begin with.
            reason: What their tickets tell then.
        """
        for record in txn.scan(*self.waiters(namespace, name)):
            if record.lease == session and decode_waiter(record.value).owner.startswith(owners):
                self._leave(txn, namespace, name, order_of(record.key), CANCELLED, reason)
        held = txn.get(self.holder_key(namespace, name))
        if held is not None and held.lease == session:
            if decode_holder(held.value).owner.startswith(owners):
                self.take_back(txn, namespace, name, held, reason)

    def cancel(self, txn: DomainTxn, request: Any) -> Struct:
        """Withdraw a ticket: leave the queue, or give the grant back if there is one already."""
        namespace, name, ticket = request.namespace, request.name, request.ticket
        held = txn.get(self.holder_key(namespace, name))
        if held is not None and decode_holder(held.value).ticket == ticket:
            return self._hand_over(txn, namespace, name, held)
        record = txn.get(self.ticket_key(namespace, name, ticket))
        if record is None or (ticket_record := decode_ticket(record.value)).state != QUEUED:
            return self._result(txn.revision - 1, False)
        self._leave(txn, namespace, name, ticket_record.order, CANCELLED, "cancelled")
        return self._result(txn.revision, True)

    def can_follow(self, txn: DomainTxn, held: KeyValue, waiter: KeyValue) -> bool:
        """Tell whether a waiter can have the grant of a holder in the moment in which that ends."""
        return True

    def _held_by(self, txn: DomainTxn, request: Any) -> KeyValue:
        """Give the holder's record, if it is that of the request's session, owner and token."""
        held = txn.get(self.holder_key(request.namespace, request.name))
        if is_held_by(held, request):
            return held
        raise not_held(request, held)

    # ------------------------------------------------------------- what time and sessions do

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """End a wait whose deadline has passed, or forget a ticket that ended a while ago."""
        namespace, _, kind, name, last = systemkey.unpack(key)
        if kind == "waiter":
            reason = self._why_not(txn, str(namespace), str(name), key) or "timeout"
            self._leave(txn, str(namespace), str(name), int(last), EXPIRED, reason)
        elif kind == "ticket":
            txn.delete(key)

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Grant the next waiter, if the session that ended was the holder's."""
        namespace, _, kind, name, *_ = systemkey.unpack(record.key)
        if kind == "holder" and txn.get(record.key) is None:
            self._grant_next(txn, str(namespace), str(name))
        elif kind == "ticket" or (kind == "waiter" and txn.get(record.key) is None):
            # Else a hand-over has put somebody else in this place before this hook has run.
            txn.cancel_timer(record.key)

    # ------------------------------------------------------------- the queue

    def _hand_over(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> Struct:
        """End a grant, and grant the next waiter in the same revision."""
        txn.delete(held.key)
        self._grant_next(txn, namespace, name)
        return self._result(txn.revision, True)

    def _grant_next(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant what nobody holds to the first waiter; gives the record of who comes first now.

        That is the holder, or a waiter who can't have it yet, as it wants others with it.
        """
        first = txn.scan(*self.waiters(namespace, name), limit=1)
        if not first:
            return None
        record = first[0]
        waiter = decode_waiter(record.value)
        if waiter.permits or waiter.also:
            return self._admit(txn, namespace, name)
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

    # What only locks do, which several may share, and of which one can take several at once:
    # `coordinator.replica.lock_queue`.

    def _acquire_set(self, txn: DomainTxn, request: Any) -> TicketState:
        """Take several at once, or join the queues of all."""
        raise NotImplementedError

    def _shares(self, txn: DomainTxn, request: Any) -> bool:
        """Tell whether the owner that asks shares it already."""
        return False

    def _stop_sharing(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant a shared lock to the next waiter if its last holder has gone.

        Returns:
            The lock's record, or that of the waiter that is now first.
        """
        raise NotImplementedError

    def _join(self, txn: DomainTxn, namespace: str, name: str, holder: Holder, session: int) -> int:
        """Grant at once to somebody who shares; gives the token, 0 if that has to wait."""
        raise NotImplementedError

    def _admit(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant the first waiters, who share or want several; gives the record of who is first."""
        raise NotImplementedError

    def _why_not(self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes = b"") -> str:
        """Say who has what somebody is not granted, and how many are to have it before.

        Args:
            txn: The entry.
            namespace: Where it is.
            name: What it is called.
            waiter_key: Where that one stands in the queue; behind its end unless given.
        """
        if txn.format < 3:
            return ""
        holders = self.holders(namespace, name)
        # The record of a shared lock itself has no session; those who share it follow.
        held = [record for record in txn.scan(*holders, limit=2) if record.lease]
        if not held:
            return ""
        first = decode_holder(held[0].value)
        others = txn.count(held[0].key, holders[1], COUNTED_MAX + 1) - 1
        start, end = self.waiters(namespace, name)
        before = txn.count(start, waiter_key or end, COUNTED_MAX)
        return in_the_way(first, others, before, txn.meta.clock_ms)

    def _leave(
        self, txn: DomainTxn, namespace: str, name: str, order: int, state: str, reason: str
    ) -> None:
        """Take a waiter out of the queue that will not be granted."""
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
        """Keep the end readable for a while; it still goes with its session."""
        key = self.ticket_key(namespace, name, ticket)
        txn.put(key, encode(TicketRecord(state, 0, reason)), session)
        txn.set_timer(key, ENDED_TICKET_KEPT_MS)
