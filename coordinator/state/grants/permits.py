"""The grant queue for semaphores: several owners hold permits, up to a limit. Pure.

Tickets, waiters and timeouts work as in `coordinator.state.grants.queue`.

The first waiter is granted as soon as there are enough permits for it, and nobody overtakes it, so
small requests cannot starve a large one. Permits of an ended session count as taken until
`on_lease_end` has run for their record, which may be some entries later.

The limit record belongs to no session. It is deleted when the last permit is returned, unless an
operator has set the limit: then it overrides the limit that clients name, until it is removed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from msgspec.structs import astuple

from coordinator.state import growth
from coordinator.state.domain import DomainTxn, session_record, store_record
from coordinator.state.grants import finished_tickets
from coordinator.state.grants.grant_records import (
    Limit,
    PermitHolder,
    PermitTicket,
    PermitWaiter,
    decode_limit,
    decode_permit_holder,
    decode_ticket,
    decode_waiter,
    encode,
    holder_of,
    order_of,
    permit_key,
    waiter_fields,
)
from coordinator.state.grants.queue import GrantQueue
from coordinator.state.quotas.kinds import size_with
from coordinator.wire import systemkey
from coordinator_sdk.errors import Conflict, LimitDiffers, WouldDeadlock
from coordinator_sdk.protocol.tickets import (
    CANCELLED,
    EXPIRED,
    GRANTED,
    QUEUED,
    RELEASED,
    TicketState,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from msgspec import Struct

    from coordinator.state.domain import Records
    from coordinator.state.grants.requests import OwnerRequest, PermitAcquire, TicketRequest
    from coordinator_sdk.protocol.kv import Guard, KeyValue
    from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreResize
    from coordinator_sdk.protocol.tickets import Named

SERVED_PER_ENTRY = 200
"""Limit on the waiters that one entry grants; a timer continues with the rest."""

AcquireT = TypeVar("AcquireT", bound="PermitAcquire")


class PermitQueue(GrantQueue):
    """The permits of one domain, and the queues for them.

    A subclass declares ``acquire`` and ``resize`` for its own requests, which name the limit.

    Attributes:
        noun: What messages call the thing that has the permits.
    """

    noun = "semaphore"
    _ticket_record = PermitTicket
    _not_held_text = "permits of {name!r} are not held"

    def grant_key(self, claim: OwnerRequest) -> bytes:
        """Return the key of the holder record of the request's owner."""
        return permit_key(self.domain, claim)

    def followed_key(self, records: Records, request: TicketRequest) -> bytes:
        """Return the key to watch: the ticket's record, which stays until its grant ends."""
        return self.ticket_key(request.namespace, request.name, request.ticket)

    def limit_key(self, namespace: str, name: str) -> bytes:
        """Return the key of the record that counts the permits."""
        return systemkey.pack(namespace, self.domain, "limit", name)

    def _serving_timer(self, namespace: str, name: str) -> bytes:
        return self.limit_key(namespace, name)

    # ------------------------------------------------------------- commands

    def _acquire_permits(
        self,
        txn: DomainTxn,
        request: AcquireT,
        require_limit: Callable[[DomainTxn, AcquireT], Limit],
        *,
        reason: str = "",
        holds: Sequence[Guard] = (),
    ) -> TicketState:
        """Grant or queue a request; ``require_limit`` returns the limit if the request fits it."""
        namespace, name, session = request.namespace, request.name, request.session
        client = session_record(txn, session)
        ticket_key = self.ticket_key(namespace, name, request.ticket)
        earlier = txn.get(ticket_key)
        if earlier is not None:
            return self._existing_ticket(txn, request, earlier.lease)
        if finished := finished_tickets.recall(txn, self.domain, request):
            return finished
        head = self.head(txn, namespace, name)
        if txn.get(self.grant_key(request)) or self._is_waiting(txn, request, name, head):
            raise WouldDeadlock(
                f"owner {request.owner!r} already holds or awaits permits of {name!r}", name=name
            )
        limit = require_limit(txn, request)
        fields = waiter_fields(request, client, txn.meta.clock_ms, reason)
        waiter = PermitWaiter(*fields, request.permits)
        if not head and limit.taken + waiter.permits <= limit.limit and not self._withheld(txn):
            token = self._grant(txn, namespace, name, waiter, session, limit)
            self._store_limit(txn, namespace, name, limit)
            return TicketState(request.ticket, GRANTED, token=token)
        if waiter.timeout_ms is not None and waiter.timeout_ms <= 0:
            why = self._explain_wait(txn, namespace, name) or "not enough permits are free"
            return TicketState(request.ticket, EXPIRED, reason=why)
        state = self._enqueue(txn, request, waiter, ticket_key, holds)
        self._store_limit(txn, namespace, name, limit)
        return state

    def cancel(self, txn: DomainTxn, request: TicketRequest, reason: str = "") -> Struct:
        """Cancel a ticket, queued or granted; a ``reason`` stays readable for a while."""
        namespace, name, ticket = request.namespace, request.name, request.ticket
        self._finish(txn, request, ticket)
        record = txn.get(self.ticket_key(namespace, name, ticket))
        if record is None or (entry := decode_ticket(record.value)).state not in (QUEUED, GRANTED):
            return self._result(txn.revision - 1, False)
        if entry.state == QUEUED:
            self._leave(txn, namespace, name, entry.order, CANCELLED, reason or "cancelled")
            self._serve(txn, namespace, name)
            return self._result(txn.revision, True)
        held = self._co_holder(txn, namespace, name, record)
        return self._end_grant(txn, namespace, name, held, reason)

    def remove(self, txn: DomainTxn, request: Named) -> Struct:
        """Delete the limit record, so that the next request sets the limit again.

        Raises:
            Conflict: It has holders or waiters.
        """
        namespace, name = request.namespace, request.name
        limit = self._limit(txn, namespace, name)
        if limit is None:
            return self._result(txn.revision - 1, False)
        if limit.taken or not self._is_queue_empty(txn, namespace, name):
            raise Conflict(
                f"{self.noun} {name!r} is in use: remove it once it has no holders and no waiters",
                name=name,
            )
        self._delete_limit(txn, namespace, name)
        return self._result(txn.revision, True)

    def _delete_limit(self, txn: DomainTxn, namespace: str, name: str) -> None:
        key = self.limit_key(namespace, name)
        txn.delete(key)
        txn.cancel_timer(key)

    def _limit(self, txn: DomainTxn, namespace: str, name: str) -> Limit | None:
        record = txn.get(self.limit_key(namespace, name))
        return None if record is None else decode_limit(record.value)

    # ------------------------------------------------------------- timers and ended sessions

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """Expire a waiter that has timed out, delete an ended ticket, or continue granting."""
        namespace, _, kind, name, *_ = systemkey.unpack(key)
        if kind != "limit":
            super().on_timer(txn, key)
        if kind not in ("ticket", finished_tickets.KIND):
            self._serve(txn, str(namespace), str(name))

    def on_lease_end(self, txn: DomainTxn, record: KeyValue) -> None:
        """Take back an ended session's permits or place in the queue, and grant what now fits."""
        namespace, _, kind, name, *_ = systemkey.unpack(record.key)
        if kind in ("waiter", "ticket"):
            txn.cancel_timer(record.key)
        if kind == "holder":
            permits = decode_permit_holder(record.value).permits
            self._serve(txn, str(namespace), str(name), permits)
        elif kind == "waiter":
            self._serve(txn, str(namespace), str(name))

    # ------------------------------------------------------------- the queue

    def _end_grant(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, reason: str = ""
    ) -> Struct:
        """End a grant, record the reason in its ticket if there is one, and serve the queue."""
        holder = decode_permit_holder(held.value)
        txn.delete(held.key)
        if reason:
            self._end_ticket(txn, namespace, name, holder.ticket, RELEASED, reason, held.lease)
        else:
            txn.delete(self.ticket_key(namespace, name, holder.ticket))
        self._serve(txn, namespace, name, holder.permits)
        return self._result(txn.revision, True)

    def _serve(self, txn: DomainTxn, namespace: str, name: str, returned: int = 0) -> None:
        """Take back ``returned`` permits, and grant the waiters that now fit."""
        limit = self._limit(txn, namespace, name)
        if limit is not None:
            limit.taken -= returned
            self._grant_waiters(txn, namespace, name, limit)

    def _grant_waiters(self, txn: DomainTxn, namespace: str, name: str, limit: Limit) -> None:
        """Grant waiters in order, until one does not fit into the limit."""
        for _ in range(SERVED_PER_ENTRY):
            first = self.first_waiter(txn, namespace, name)
            if first is None or self._put_off(txn, namespace, name):
                break
            waiter = decode_waiter(first.value)
            if waiter.permits > limit.most:
                reason = f"the {self.noun} was resized to {limit.most}"
                self._leave(txn, namespace, name, order_of(first.key), EXPIRED, reason)
                continue
            if limit.taken + waiter.permits > limit.limit:
                break
            self._dequeue(txn, namespace, name, first, waiter)
            self._grant(txn, namespace, name, waiter, first.lease, limit)
        else:
            txn.set_timer(self.limit_key(namespace, name), 1)  # `on_timer` grants the rest.
        self._store_limit(txn, namespace, name, limit)

    def _grant(
        self,
        txn: DomainTxn,
        namespace: str,
        name: str,
        waiter: PermitWaiter,
        session: int,
        limit: Limit,
    ) -> int:
        """Give a waiter its permits, and count them in ``limit``; return the fencing token."""
        fields: tuple[Any, ...] = (*astuple(holder_of(waiter, txn.meta.clock_ms)), waiter.permits)
        limit.taken += waiter.permits
        return self._add_co_holder(txn, namespace, name, PermitHolder(*fields), session)

    def _is_queue_empty(self, txn: DomainTxn, namespace: str, name: str) -> bool:
        return self.first_waiter(txn, namespace, name) is None

    def _store_limit(self, txn: DomainTxn, namespace: str, name: str, limit: Limit) -> None:
        """Store the limit record, or delete it if it is unused and no operator has set it."""
        is_kept = limit.taken or not limit.named or not self._is_queue_empty(txn, namespace, name)
        store_record(txn, self.limit_key(namespace, name), encode(limit) if is_kept else None)


def resized_bytes(record: KeyValue) -> int:
    """Count a limit that an operator has set; any other ends with its use, and is overhead."""
    return 0 if decode_limit(record.value).named else size_with(record, 0)


class SemaphoreQueue(PermitQueue):
    """The permits of all semaphores: each request names the limit."""

    def acquire(self, txn: DomainTxn, request: SemaphoreAcquire) -> TicketState:
        """Grant at once or join the queue; for an existing ticket, return its state.

        Raises:
            SessionNotFound: The session has ended.
            AlreadyExists: The ticket belongs to another session.
            WouldDeadlock: This owner already holds or awaits permits, or waiting would close a
                cycle of waiters.
            LimitDiffers: The request names another limit, or wants more permits than there are.
        """
        return self._acquire_permits(
            txn, request, self._require_limit, reason=request.reason, holds=request.holds
        )

    def resize(self, txn: DomainTxn, request: SemaphoreResize) -> Struct:
        """Change the limit, and grant the waiters that now fit."""
        namespace, name = request.namespace, request.name
        limit = self._limit(txn, namespace, name) or Limit(0, 0, 0)
        if (limit.named, limit.limit) == (0, request.limit):
            return self._result(txn.revision - 1, False)
        if not limit.limit:
            growth.require_space(txn)
        limit.named, limit.limit = 0, request.limit
        self._grant_waiters(txn, namespace, name, limit)
        return self._result(txn.revision, True)

    def _require_limit(self, txn: DomainTxn, request: SemaphoreAcquire) -> Limit:
        """Return the semaphore's limit record, or a new one, if the request agrees with it."""
        name = request.name
        limit = self._limit(txn, request.namespace, name)
        if limit is None:
            return Limit(request.limit, request.limit, 0)
        if limit.named and request.limit != limit.named:
            raise LimitDiffers(
                f"semaphore {name!r} has a limit of {limit.limit}, not {request.limit}: use one "
                "number everywhere, or change it with `resize`",
                name=name,
                limit=limit.limit,
            )
        if request.permits > limit.limit:
            raise LimitDiffers(
                f"semaphore {name!r} has {limit.limit} permits since it was resized: "
                f"there will never be {request.permits}",
                name=name,
                limit=limit.limit,
            )
        return limit
