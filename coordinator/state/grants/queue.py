"""The grant queue: who holds a grant, and a fair queue of those who wait for it. Pure.

`GrantQueue` has what all kinds of grants share: tickets, waiters, timeouts, and passing a grant
from a sole holder to the next waiter. Each subclass decides in its ``acquire`` who may hold:
`ExclusiveQueue` here, `lock_queue.LockQueue` and `permits.PermitQueue`. `grant_records` lists
the records.

Every request for a grant has a *ticket*, and takes these steps:

1. If the ticket exists or has just finished, the request is a retry and gets the ticket's state.
2. An owner that already holds or awaits the grant is refused, because it would wait for itself.
3. If the grant is available and nobody waits, it is granted at once.
4. Otherwise the ticket is queued under the revision of its entry, so the queue is in log order.
5. When the holder releases, loses its session or is forced out, the first waiter is granted in the
   same entry and revision. A waiter leaves earlier if it times out, loses its session or cancels.
6. Why a ticket was not granted, or a grant was taken away, stays readable for a minute.

The invariants are:

* Nobody overtakes a waiter, except by a planned hand-over. Ending a very large session takes
  several entries, in which a grant can be free although it has waiters. So ``acquire`` serves the
  queue before it considers the newcomer.
* The fencing token is the create revision of the holder record. Each grant creates that record
  anew, so tokens only grow, while updating the record keeps the token.
* A waiter has a waiter record, a ticket record and, unless it is at the head of its queue, an owner
  record. All of them end with its session.
* Nothing is granted during the wait after a recovery. A timer serves the queue when it ends.
* However long the queue is, granting reads only the holder and the waiters at its head.
* The order of the writes within a command enters the hash chain. Changing it needs a new format.
"""

from __future__ import annotations

from functools import lru_cache, partial
from typing import TYPE_CHECKING

from coordinator.state.domain import DomainTxn, session_record
from coordinator.state.grants import finished_tickets
from coordinator.state.grants.deadlocks import (
    Wait,
    forget_holds,
    record_holds,
)
from coordinator.state.grants.grant_records import (
    COUNTED_MAX,
    HEAD_WAITERS,
    NOBODY,
    Holder,
    PermitTicket,
    SetWaiter,
    TicketRecord,
    Waiter,
    claimed_holder,
    decode_holder,
    decode_permit_holder,
    decode_permit_ticket,
    decode_sole_holder,
    decode_ticket,
    decode_waiter,
    describe_holders,
    encode,
    encode_sole_holder,
    has_waiter_of,
    holder_key,
    holder_of,
    order_of,
    waiter_fields,
)
from coordinator.wire import features, systemkey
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
    NamedTicket,
    TicketState,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from msgspec import Struct

    from coordinator.state.domain import Records
    from coordinator.state.grants.requests import (
        Acquire,
        Claim,
        GrantRequest,
        OwnerRequest,
        OwnTicket,
        TicketRequest,
        TokenRequest,
    )
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.protocol.elections import ElectionProclaim
    from coordinator_sdk.protocol.kv import Guard, KeyValue

ENDED_TICKET_KEPT_MS = 60_000
"""How long a ticket stays readable after it was not granted, or its grant was taken away."""
POSITION_MAX = 1001
"""Positions beyond this are reported as this."""


@lru_cache(maxsize=4096)
def _waiters(domain: str, namespace: str, name: str) -> tuple[bytes, bytes]:
    return systemkey.children(namespace, domain, "waiter", name)


def waits_for_itself(owner: str, name: str) -> WouldDeadlock:
    """Return the error for an owner that asks for a grant which it already holds or awaits."""
    return WouldDeadlock(f"owner {owner!r} already holds or awaits {name!r}", name=name)


class GrantQueue:
    """The grants of one domain, such as all locks, and their queues.

    Args:
        domain: The domain's name.
        result: Builds the result of a command from the revision and whether anything changed.

    Attributes:
        holder_key: Returns the key of the holder record, for a namespace and a name.
        waiters: Returns the key range of the waiters, which sort in queue order.
    """

    _ticket_record: type[TicketRecord] = TicketRecord
    """The struct that a queued ticket is stored as."""
    _waits_for_recovery = True
    """Whether requests are queued during the wait after a recovery."""
    _not_held_text = "{name!r} is not held"
    """The beginning of the message of `NotHeld`."""

    def __init__(self, domain: str, result: Callable[[int, bool], Struct]) -> None:
        self.domain = domain
        self.holder_key: Callable[[str, str], bytes] = partial(holder_key, domain)
        self.waiters: Callable[[str, str], tuple[bytes, bytes]] = partial(_waiters, domain)
        self._result = result

    def grant_key(self, claim: OwnerRequest) -> bytes:
        """Return the key of the record that exists as long as a request's grant is held."""
        return self.holder_key(claim.namespace, claim.name)

    def followed_key(self, records: Records, request: TicketRequest) -> bytes:
        """Return the key to watch for the end of the granted ticket that a request names."""
        return self.holder_key(request.namespace, request.name)

    def ticket_key(self, namespace: str, name: str, ticket: str) -> bytes:
        """Return the key of a ticket's record; a sole holder's ticket has none while it holds."""
        return systemkey.pack(namespace, self.domain, "ticket", name, ticket)

    def waiter_key(self, namespace: str, name: str, order: int) -> bytes:
        """Return the key of a waiter's record."""
        return systemkey.pack(namespace, self.domain, "waiter", name, order)

    def owner_key(self, namespace: str, name: str, session: int, owner: str) -> bytes:
        """Return the key of the record that marks an owner as waiting."""
        return systemkey.pack(namespace, self.domain, "owner", name, session, owner)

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
        start, end = self.waiters(namespace, name)
        first = records.scan(start, end, limit=1)
        return first[0] if first else None

    def head(self, txn: DomainTxn, namespace: str, name: str) -> list[KeyValue]:
        """Return the first waiters of a queue, among which are all that have no owner record."""
        start, end = self.waiters(namespace, name)
        return txn.scan(start, end, limit=HEAD_WAITERS)

    def _is_waiting(
        self, txn: DomainTxn, request: OwnerRequest, name: str, head: list[KeyValue]
    ) -> bool:
        """Return whether a request's owner waits for ``name``, whose queue begins with ``head``."""
        if head and has_waiter_of(head, request.session, request.owner):
            return True
        if len(head) < HEAD_WAITERS:
            return False
        key = self.owner_key(request.namespace, name, request.session, request.owner)
        return txn.get(key) is not None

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

    def sessions(
        self, records: Records | Requester, request: OwnerRequest | NamedTicket
    ) -> list[int]:
        """For the access check, return the request's own session, or else those of its ticket."""
        if not isinstance(request, NamedTicket):
            return [request.session]
        held = records.get(self.holder_key(request.namespace, request.name))
        record = records.get(self.ticket_key(request.namespace, request.name, request.ticket))
        sessions = [] if record is None else [record.lease]
        if held is not None and decode_holder(held.value).ticket == request.ticket:
            sessions.append(held.lease)
        return sessions

    def _withheld(self, txn: DomainTxn) -> str:
        """Return why nothing is granted, during the wait after a recovery; otherwise empty."""
        return txn.recovery_reason if self._waits_for_recovery else ""

    def _put_off(self, txn: DomainTxn, namespace: str, name: str) -> bool:
        """Return whether grants are withheld; if so, serve this queue when that ends."""
        if not self._withheld(txn):
            return False
        txn.set_timer_after_recovery(self._serving_timer(namespace, name))
        return True

    def _serving_timer(self, namespace: str, name: str) -> bytes:
        """Return the key of the timer at which `on_timer` grants the waiters that can proceed."""
        return self.holder_key(namespace, name)

    # ------------------------------------------------------------- commands

    def _enqueue(
        self,
        txn: DomainTxn,
        request: Acquire,
        waiter: Waiter,
        ticket_key: bytes,
        holds: Sequence[Guard],
    ) -> TicketState:
        """Append a waiter to its queue, and start the timer of its timeout.

        ``holds`` are the grants that the waiter keeps meanwhile, for deadlock detection.

        Raises:
            WouldDeadlock: Waiting would close a cycle of waiters.
        """
        session, order = request.session, txn.revision
        start = self.waiters(request.namespace, request.name)[0]
        waiter_key = start + systemkey.number(order)
        txn.put(waiter_key, encode(waiter), session)
        txn.put(ticket_key, encode(self._ticket_record(QUEUED, order, "")), session)
        already_held = b""
        if holds and txn.format >= features.SHARED_LOCKS:
            wait = Wait(self.domain, request.namespace, request.name, waiter.ticket)
            already_held = record_holds(txn, wait, request, holds)
        position = min(txn.count(start, waiter_key) + 1, POSITION_MAX)
        if already_held or position > HEAD_WAITERS or txn.format < features.SHORT_QUEUES:
            owner_key = self.owner_key(request.namespace, request.name, session, request.owner)
            txn.put(owner_key, already_held, session)
        if waiter.timeout_ms is not None:
            txn.set_timer(waiter_key, waiter.timeout_ms)
        self._put_off(txn, request.namespace, request.name)
        return TicketState(waiter.ticket, QUEUED, position=position)

    def _not_waiting(self, txn: DomainTxn, request: Acquire) -> TicketState:
        """Return the state of a ticket that can't be granted at once, and does not wait."""
        reason = self._explain_wait(txn, request.namespace, request.name)
        return TicketState(request.ticket, EXPIRED, reason=reason or "held by another owner")

    def _existing_ticket(self, txn: DomainTxn, request: OwnTicket, session: int) -> TicketState:
        """Return the state of an existing ticket, which belongs to ``session``.

        Raises:
            AlreadyExists: The request comes from another session, or asks for something else.
        """
        name, ticket = request.name, request.ticket
        if session != request.session:
            raise AlreadyExists(
                f"ticket {ticket!r} of {name!r} belongs to another session", name=name
            )
        if txn.format >= features.SAFE_TICKETS and self.domain in finished_tickets.DOMAINS:
            record = self._live_record(txn, request.namespace, name, ticket)
            if record is not None and not self._is_same_request(record, request):
                raise AlreadyExists(
                    f"ticket {ticket!r} of {name!r} is another request's: the owner, mode or "
                    "number of permits differs; use a new ticket",
                    name=name,
                )
        return self.ticket(txn, request.namespace, name, ticket)

    def _live_record(self, txn: DomainTxn, namespace: str, name: str, id: str) -> KeyValue | None:
        """Return the record of the holder or waiter that has a ticket, if there is one."""
        record = txn.get(self.ticket_key(namespace, name, id))
        if record is None:
            held = txn.get(self.holder_key(namespace, name))
            return held if held and decode_holder(held.value).ticket == id else None
        if (ticket := decode_ticket(record.value)).state == QUEUED:
            return txn.get(self.waiter_key(namespace, name, ticket.order))
        return self._co_holder(txn, namespace, name, record) if ticket.state == GRANTED else None

    def _terms(self, record: KeyValue) -> tuple[str, int, list[str]]:
        """Return the owner, permits (1 for a shared lock) and other locks of a holder or waiter."""
        _, _, kind, _, *co_holder = systemkey.unpack(record.key)
        if kind == "waiter":
            waiter = decode_waiter(record.value)
            return waiter.owner, waiter.permits, waiter.also
        if self._ticket_record is PermitTicket:
            holder = decode_permit_holder(record.value)
            return holder.owner, holder.permits, []
        sole = decode_sole_holder(record.value)
        return sole.owner, int(bool(co_holder)), sole.also

    def _is_same_request(self, record: KeyValue, request: OwnTicket) -> bool:
        owner, permits, also = self._terms(record)
        wanted = getattr(request, "permits", 0) or int(getattr(request, "shared", False))
        return (owner, permits, {*also}) == (request.owner, wanted, {*getattr(request, "also", ())})

    def _finish(self, txn: DomainTxn, request: GrantRequest, ticket: str) -> None:
        """Remember a ticket that is about to be released or cancelled."""
        if not finished_tickets.applies(txn, self.domain, ticket):
            return
        namespace, names, state, session = request.namespace, [request.name], CANCELLED, 0
        if record := self._live_record(txn, namespace, request.name, ticket):
            names, session = names + self._terms(record)[2], record.lease
            state = RELEASED if systemkey.unpack(record.key)[2] == "holder" else CANCELLED
        elif record := txn.get(self.ticket_key(namespace, request.name, ticket)):
            session = record.lease
        for name in names:
            finished_tickets.remember(txn, self.domain, (namespace, name, ticket), state, session)

    def release(self, txn: DomainTxn, request: Claim) -> Struct:
        """Release a grant, and grant the next waiter.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        held, ticket = self._require_holder(txn, request)
        self._finish(txn, request, ticket)
        return self._end_grant(txn, request.namespace, request.name, held)

    def holder_for_operator(self, txn: DomainTxn, request: TokenRequest) -> KeyValue:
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

    def cancel(self, txn: DomainTxn, request: TicketRequest) -> Struct:
        """Cancel a ticket: leave the queue, or release the grant if it was granted already."""
        namespace, name, ticket = request.namespace, request.name, request.ticket
        self._finish(txn, request, ticket)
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

    def _require_holder(self, txn: DomainTxn, request: Claim) -> tuple[KeyValue, str]:
        """Return the holder record and its ticket, if session, owner and token match."""
        held = txn.get(self.grant_key(request))
        if held and (holder := claimed_holder(held, request)):
            return held, holder.ticket
        raise self._not_held(request, held)

    def _not_held(self, claim: Claim, held: KeyValue | None) -> NotHeld:
        """Return the error for a request that names another grant than the live one, ``held``."""
        text = self._not_held_text.format(name=claim.name)
        return NotHeld(
            f"{text} with token {claim.token} by this session and owner",
            name=claim.name,
            token=claim.token,
            live_token=held.create_revision if held else 0,
        )

    # ------------------------------------------------------------- timers and ended sessions

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """Expire a waiter that has timed out, delete an ended ticket, or serve the queue."""
        namespace, _, kind, name, *last = systemkey.unpack(key)
        if kind == "waiter":
            reason = self._explain_wait(txn, str(namespace), str(name), key) or "timeout"
            self._leave(txn, str(namespace), str(name), int(last[0]), EXPIRED, reason)
        elif kind == "holder" and txn.get(key) is None:
            self._grant_next_waiter(txn, str(namespace), str(name))
        elif kind in ("ticket", finished_tickets.KIND):
            txn.delete(key)

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Grant the next waiter, if the session that ended was the holder's."""
        namespace, _, kind, name, *_ = systemkey.unpack(record.key)
        if kind == "holder" and txn.get(record.key) is None:
            self._grant_next_waiter(txn, str(namespace), str(name))
        elif kind == "ticket" or (kind == "waiter" and txn.get(record.key) is None):
            # If the key exists again, a planned hand-over moved a waiter there: keep its timer.
            txn.cancel_timer(record.key)

    def on_removal(self, txn: DomainTxn, record: KeyValue) -> None:
        """Unmark the grants, of any namespace, that a waiter held while it waited."""
        namespace, _, kind, *_ = systemkey.unpack(record.key)
        if kind == "owner" and record.value:
            forget_holds(txn, record.value, lambda wait: wait.namespace == namespace)

    # ------------------------------------------------------------- the queue

    def _end_grant(self, txn: DomainTxn, namespace: str, name: str, held: KeyValue) -> Struct:
        """End a grant, and grant the next waiter in the same revision."""
        txn.delete(held.key)
        self._grant_next_waiter(txn, namespace, name)
        return self._result(txn.revision, True)

    def _grant_next_waiter(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Grant a free grant to the first waiter; return its holder record, None if none waits."""
        first = self.first_waiter(txn, namespace, name)
        if first is None or self._put_off(txn, namespace, name):
            return None
        return self._make_sole_holder(txn, namespace, name, first, decode_waiter(first.value))

    def _make_sole_holder(
        self, txn: DomainTxn, namespace: str, name: str, record: KeyValue, waiter: SetWaiter
    ) -> KeyValue:
        """Take a waiter out of the queue and grant it; return its holder record."""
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

    def _explain_wait(
        self, txn: DomainTxn, namespace: str, name: str, waiter_key: bytes = b""
    ) -> str:
        """Explain why a waiter was not granted: who holds, and how many waiters are ahead.

        ``waiter_key`` is its place in the queue; by default it is behind the last waiter.
        """
        if txn.format < features.SHARED_LOCKS:
            return ""
        holders = self.holders(namespace, name)
        # A shared lock's own record has no session; its holders' records follow it.
        held = [record for record in txn.scan(*holders, limit=2) if record.lease]
        if not held:
            return self._withheld(txn)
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
        owner = txn.delete(self.owner_key(namespace, name, record.lease, waiter.owner))
        if owner is not None and owner.value:
            wait = Wait(self.domain, namespace, name, waiter.ticket, tuple(waiter.also))
            forget_holds(txn, owner.value, lambda other: other == wait)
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


class ExclusiveQueue(GrantQueue):
    """Grants that have one holder at a time, such as leaderships."""

    def acquire(
        self,
        txn: DomainTxn,
        request: Acquire,
        *,
        reason: str = "",
        value: bytes = b"",
        holds: Sequence[Guard] = (),
    ) -> TicketState:
        """Grant at once or join the queue; for an existing ticket, return its state.

        Args:
            txn: The entry's transaction.
            request: Who asks for which grant.
            reason: What the owner needs the grant for; operators see it.
            value: What the owner proclaims once it holds the grant.
            holds: The grants that the owner keeps while it waits.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session.
            WouldDeadlock: This owner already holds or awaits the grant, or waiting would close a
                cycle of waiters.
        """
        namespace, name, session = request.namespace, request.name, request.session
        client = session_record(txn, session)
        held_key = self.holder_key(namespace, name)
        held = txn.get(held_key)
        holder = NOBODY if held is None else decode_holder(held.value)
        ticket_key = self.ticket_key(namespace, name, request.ticket)
        # A sole holder's ticket has no record of its own.
        earlier = txn.get(ticket_key) or (held if holder.ticket == request.ticket else None)
        if earlier is not None:
            return self._existing_ticket(txn, request, earlier.lease)
        if finished := finished_tickets.recall(txn, self.domain, request):
            return finished
        is_holder = held is not None and held.lease == session and holder.owner == request.owner
        if is_holder or self._is_waiting(txn, request, name, self.head(txn, namespace, name)):
            raise waits_for_itself(request.owner, name)
        if held is None:
            # `on_lease_end` may still be pending for the last holder: waiters come first.
            held = self._grant_next_waiter(txn, namespace, name)
        waiter = Waiter(*waiter_fields(request, client, txn.meta.clock_ms, reason, value))
        if held is None and not self._withheld(txn):
            held = txn.put(held_key, encode(holder_of(waiter, txn.meta.clock_ms)), session)
            return TicketState(request.ticket, GRANTED, token=held.create_revision)
        if request.timeout_ms is not None and request.timeout_ms <= 0:
            return self._not_waiting(txn, request)
        return self._enqueue(txn, request, waiter, ticket_key, holds)

    def proclaim(self, txn: DomainTxn, request: ElectionProclaim) -> Struct:
        """Change the value of a grant; the token, the holder's create revision, stays.

        Raises:
            NotHeld: The caller does not hold it with this token.
        """
        held, _ = self._require_holder(txn, request)
        holder = decode_sole_holder(held.value)
        holder.value = request.value
        txn.put(held.key, encode_sole_holder(holder), held.lease)
        return self._result(txn.revision, True)
