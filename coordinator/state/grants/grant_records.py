"""The records of grants: holders, waiters and tickets. Pure.

They are system keys, so they have history and watches like all others. They are attached to their
owner's session, and end with it:

=====================================  =====================================================
``(ns, domain, holder, name)``          the holder; its create revision is the fencing token
``(ns, domain, waiter, name, order)``   a waiter; ``order`` is the revision of its arrival
``(ns, domain, ticket, name, ticket)``  the waiter's ``order``; later, how the ticket ended
``(ns, domain, owner, name, s, owner)`` marks that an owner of session ``s`` is waiting
=====================================  =====================================================

From format 6 on, a waiter that joins among the first `HEAD_WAITERS` of its queue has no
owner record, unless it holds other grants meanwhile: reading the head of the queue finds it.

A grant with several holders differs in these records:

=========================================  ==================================================
``(ns, domain, limit, name)``               how many permits there are, and how many are taken
``(ns, locks, holder, name)``               without a session, it marks the lock as shared
``(ns, domain, holder, name, s, owner)``    one co-holder: an owner of session ``s``
``(ns, domain, ticket, name, ticket)``      also exists while the ticket is granted
=========================================  ==================================================

A lock set has these records for each of its locks, all with the same ticket. While it waits, it
also has ``(ns, locks, set, name, order)`` in each queue, which holds its `Wait`.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, TypeGuard

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder

if TYPE_CHECKING:
    from coordinator.state.grants.requests import Acquire, Claim, OwnerRequest
    from coordinator.state.sessions.records import SessionRecord
    from coordinator_sdk.protocol.kv import KeyValue


HEAD_WAITERS = 32
"""How many waiters the head of a queue has. Replicated state: changing it needs a new format."""


class Holder(Struct, array_like=True):
    """The record of a holder. ``value`` is what an elected leader proclaims."""

    owner: str
    ticket: str
    since_ms: int
    reason: str
    application: str
    host: str
    pid: int
    value: bytes


class SoleHolder(Holder):
    """A `Holder` with two optional fields, which are stored only while they are in use.

    Attributes:
        asked_to_leave: Why the holder is asked to leave; empty if it is not.
        also: The other locks of its lock set, which are released together with this one.
    """

    asked_to_leave: str = ""
    also: list[str] = []


class Waiter(Struct, array_like=True):
    """The record of a waiter: the fields of its future `Holder`, and its timeout."""

    owner: str
    ticket: str
    since_ms: int
    timeout_ms: int | None
    reason: str
    application: str
    host: str
    pid: int
    value: bytes


class TicketRecord(Struct, array_like=True):
    """The record of a ticket: where its waiter is, or how it ended.

    Attributes:
        state: A state of `TicketState`.
        order: While queued, the waiter's order; for a co-holder, its token; else 0.
        reason: Why it ended.
    """

    state: str
    order: int
    reason: str


class PermitHolder(Holder):
    """The record of a holder of permits."""

    permits: int


class PermitWaiter(Waiter):
    """A waiter for permits or for a shared lock. With 0 permits, it wants the grant exclusively."""

    permits: int = 0

    @property
    def shared(self) -> bool:
        """Whether others may hold it at the same time."""
        return self.permits > 0


class SetWaiter(PermitWaiter):
    """A waiter for a lock set; ``also`` names the set's other locks."""

    also: list[str] = []


class PermitTicket(TicketRecord):
    """A ticket record that stays while it is granted; ``owner`` finds its holder record."""

    owner: str = ""


class Limit(Struct, array_like=True):
    """The permit count of a semaphore.

    Attributes:
        named: The limit that requests must state; 0 once an operator has set it: then any will do.
        limit: The limit in force.
        taken: How many permits are held.
    """

    named: int
    limit: int
    taken: int

    @property
    def most(self) -> int:
        """The largest number of permits that one request can ever be granted."""
        return self.limit


LOCK_SET_HEADER = 0x90 + SoleHolder.__struct_fields__.index("also") + 1
"""First byte of a lock set's holder record: the MessagePack header of an array that includes
`also`."""

encode = msgspec.msgpack.Encoder().encode
decode_holder = msgspec.msgpack.Decoder(Holder).decode
encode_sole_holder = record_encoder(SoleHolder, fields=8)
decode_sole_holder = msgspec.msgpack.Decoder(SoleHolder).decode
decode_waiter = msgspec.msgpack.Decoder(SetWaiter).decode
decode_ticket = msgspec.msgpack.Decoder(TicketRecord).decode
decode_permit_holder = msgspec.msgpack.Decoder(PermitHolder).decode
decode_permit_ticket = msgspec.msgpack.Decoder(PermitTicket).decode
decode_limit = msgspec.msgpack.Decoder(Limit).decode


NOBODY = Holder(
    owner="", ticket="", since_ms=0, reason="", application="", host="", pid=0, value=b""
)
"""A holder without an owner, such as the record of a shared lock itself."""

WaiterFields = tuple[str, str, int, int | None, str, str, str, int, bytes]


def waiter_fields(
    request: Acquire, session: SessionRecord, since_ms: int, reason: str, value: bytes = b""
) -> WaiterFields:
    """Return the fields of a request's `Waiter`, with which all longer waiter records begin."""
    return (
        request.owner,
        request.ticket,
        since_ms,
        request.timeout_ms,
        reason,
        session.application,
        session.host,
        session.pid,
        value,
    )


def has_waiter_of(waiters: list[KeyValue], session: int, owner: str) -> bool:
    """Return whether one of these waiter records belongs to an owner, without decoding them."""
    values = [each.value for each in waiters if each.lease == session]
    if not values:
        return False
    field = encode(owner)  # The first field, which follows the array's header of one byte.
    return any(value.startswith(field, 1) for value in values)


def holder_of(waiter: Waiter, since_ms: int) -> Holder:
    """Return the holder record for a waiter that is granted."""
    return Holder(
        waiter.owner,
        waiter.ticket,
        since_ms,
        waiter.reason,
        waiter.application,
        waiter.host,
        waiter.pid,
        waiter.value,
    )


COUNTED_MAX = 1000
"""Explanations count holders and waiters up to this number."""


def describe_holders(holder: Holder, others: int, before: int, clock_ms: int) -> str:
    """Explain in words who holds a grant that a waiter did not get.

    Args:
        holder: The holder, or the first of several.
        others: How many other holders there are.
        before: How many waiters were ahead.
        clock_ms: The cluster's clock.
    """
    program = f" of {holder.application}" if holder.application else ""
    place = f" on {holder.host}" if holder.host else ""
    process = f" (pid {holder.pid})" if holder.pid else ""
    more = f" and {_counted(others)} more" if others else ""
    seconds = max(0, clock_ms - holder.since_ms) // 1000
    queue = f"; {_counted(before)} waited before this one" if before else ""
    return f"held for {seconds} s by {holder.owner}{program}{place}{process}{more}{queue}"


def _counted(number: int) -> str:
    return str(number) if number < COUNTED_MAX else f"at least {COUNTED_MAX}"


@lru_cache(maxsize=4096)
def holder_key(domain: str, namespace: str, name: str) -> bytes:
    """Return the key of a sole holder's record."""
    return systemkey.pack(namespace, domain, "holder", name)


def order_of(waiter_key: bytes) -> int:
    """Return the number that a waiter's key ends with, by which the queue is sorted."""
    return int.from_bytes(waiter_key[-8:], "big")


def permit_key(domain: str, claim: OwnerRequest) -> bytes:
    """Return the key of one owner's holder record, where several may hold at once.

    Args:
        domain: The domain of the grant.
        claim: A request or guard, which names session and owner.
    """
    return systemkey.pack(claim.namespace, domain, "holder", claim.name, claim.session, claim.owner)


def is_shared_marker(held: KeyValue) -> bool:
    """Return whether a lock's holder record only marks it as shared; such a one has no session."""
    return not held.lease


def claimed_holder(held: KeyValue, claim: Claim) -> Holder | None:
    """Return a record's holder if it has the token, session and owner of a guard or request."""
    if held.create_revision != claim.token or held.lease != claim.session:
        return None
    holder = decode_holder(held.value)
    return holder if holder.owner == claim.owner else None


def is_held_by(held: KeyValue | None, claim: Claim) -> TypeGuard[KeyValue]:
    """Return whether a holder record matches a guard or request."""
    return held is not None and claimed_holder(held, claim) is not None
