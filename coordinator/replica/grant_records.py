"""The records of grants: who holds, who waits, and what became of tickets. Pure.

They are system keys. They hang on the session of their owner, so they end with it, and have a
history and watches like all others:

=====================================  =====================================================
``(ns, domain, holder, name)``          who holds; its create revision is the fencing token
``(ns, domain, waiter, name, order)``   who waits; ``order`` is the revision of its arrival
``(ns, domain, ticket, name, ticket)``  how to find a waiter by ticket; later, how it ended
``(ns, domain, owner, name, s, owner)`` that an owner of session ``s`` waits already
=====================================  =====================================================

Where several may hold at once, what differs is this:

=========================================  ==================================================
``(ns, domain, limit, name)``               how many permits there are, and how many are taken
``(ns, locks, holder, name)``               without a session: the lock is shared
``(ns, domain, holder, name, s, owner)``    what an owner of session ``s`` has
``(ns, domain, ticket, name, ticket)``      also there while a ticket is granted
=========================================  ==================================================

Who takes several locks at once has the records of each, all with the same ticket, and beside its
place in each queue ``(ns, locks, set, name, order)``, which holds its `Wait`.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, TypeGuard

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder

if TYPE_CHECKING:
    from coordinator.sessions.records import SessionRecord
    from coordinator_sdk.protocol.kv import KeyValue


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
    """The record of who holds alone; longer than others while its owner is asked to leave.

    Attributes:
        asked_to_leave: Why.
        also: What it holds together with this, and gives back with it.
    """

    asked_to_leave: str = ""
    also: list[str] = []


class Waiter(Struct, array_like=True):
    """The record of a waiter: what the holder's will be, and its deadline."""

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
    """Where a ticket's waiter is, or how the ticket ended.

    Attributes:
        state: One of those of `TicketState`.
        order: That of the waiter; the token of a grant that others may have, too; else 0.
        reason: Why it ended.
    """

    state: str
    order: int
    reason: str


class PermitHolder(Holder):
    """The record of who has permits."""

    permits: int


class PermitWaiter(Waiter):
    """The record of who leaves room for others; the shorter record wants all there is."""

    permits: int = 0

    @property
    def shared(self) -> bool:
        """Whether others may hold it at the same time."""
        return self.permits > 0


class SetWaiter(PermitWaiter):
    """The record of who wants several locks at once; ``also`` are the others."""

    also: list[str] = []


class PermitTicket(TicketRecord):
    """The record of a ticket that is there while it is granted, too; ``owner`` is whose it is."""

    owner: str = ""


class Limit(Struct, array_like=True):
    """How many permits there are.

    Attributes:
        named: The limit that clients have to name; 0 once an operator has set it, for any.
        limit: The limit in force.
        taken: How many permits somebody has.
    """

    named: int
    limit: int
    taken: int

    @property
    def most(self) -> int:
        """How many permits somebody can get at a time, if all come back."""
        return self.limit


OF_SET = 0x90 + SoleHolder.__struct_fields__.index("also") + 1
"""How the record begins of who holds something together with others: `also` is its last field."""

encode = msgspec.msgpack.Encoder().encode
decode_holder = msgspec.msgpack.Decoder(Holder).decode
encode_sole_holder = record_encoder(SoleHolder, fields=8)
decode_sole_holder = msgspec.msgpack.Decoder(SoleHolder).decode
decode_waiter = msgspec.msgpack.Decoder(SetWaiter).decode
decode_ticket = msgspec.msgpack.Decoder(TicketRecord).decode
decode_permit_holder = msgspec.msgpack.Decoder(PermitHolder).decode
decode_permit_ticket = msgspec.msgpack.Decoder(PermitTicket).decode
decode_limit = msgspec.msgpack.Decoder(Limit).decode


NOBODY = Holder("", "", 0, "", "", "", 0, b"")
"""A holder without an owner, such as the record of a shared lock itself."""

WaiterFields = tuple[str, str, int, int | None, str, str, str, int, bytes]


def waiter_fields(request: Any, session: SessionRecord, since_ms: int) -> WaiterFields:
    """Return the fields of a request's `Waiter`, with which all longer waiter records begin."""
    return (
        request.owner,
        request.ticket,
        since_ms,
        request.timeout_ms,
        getattr(request, "reason", ""),
        session.application,
        session.host,
        session.pid,
        getattr(request, "value", b""),
    )


def holder_of(waiter: Waiter, since_ms: int) -> Holder:
    """Make the record of a holder that has waited."""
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
"""Up to here an explanation counts those who hold or wait."""


def in_the_way(holder: Holder, others: int, before: int, clock_ms: int) -> str:
    """Say to people who has what a waiter was not granted.

    Args:
        holder: Who has it, or some of it.
        others: How many have some of it besides.
        before: How many waited before this one.
        clock_ms: The time.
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
    """Give the key of the record of who holds, where one does at a time."""
    return systemkey.pack(namespace, domain, "holder", name)


def order_of(waiter_key: bytes) -> int:
    """Return the number that a waiter's key ends with, by which the queue is sorted."""
    return int.from_bytes(waiter_key[-8:], "big")


def permit_key(domain: str, claim: Any) -> bytes:
    """Give the key of one owner's holder record, where several may hold at once.

    Args:
        domain: The domain of the grant.
        claim: A request or guard, which names session and owner.
    """
    return systemkey.pack(claim.namespace, domain, "holder", claim.name, claim.session, claim.owner)


def is_held_by(held: KeyValue | None, claim: Any) -> TypeGuard[KeyValue]:
    """Tell whether a grant is the one that a guard or request claims: token, session and owner."""
    return (
        held is not None
        and held.create_revision == claim.token
        and held.lease == claim.session
        and decode_holder(held.value).owner == claim.owner
    )
