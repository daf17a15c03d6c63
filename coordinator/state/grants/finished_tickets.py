"""Remembers released and cancelled tickets, so that a delayed duplicate is not granted. Pure.

A cancellation can arrive before its request, and names no session. So each record,
``("", domain, finished, user, digest)``, belongs to a user, who cannot block another's tickets.
No quota refuses these records; instead, a user's newer ones displace older ones.

Fewer than `PER_USER_MAX` tickets are remembered if the storage quota is below 50 MiB.
"""

from __future__ import annotations

from hashlib import blake2b
from operator import attrgetter
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.state import growth
from coordinator.state.domain import DomainTxn, session_record
from coordinator.wire import features, systemkey
from coordinator_sdk.protocol.tickets import _SDK_TICKET, TicketState

if TYPE_CHECKING:
    from coordinator.state.grants.requests import OwnTicket
    from coordinator_sdk.protocol.kv import KeyValue

KIND: Final = "finished"
DOMAINS: Final = ("locks", "elections", "semaphores", "limits")
PREFIXES: Final = tuple(systemkey.pack("", domain, KIND) for domain in DOMAINS)
KEPT_MS: Final = 60_000
PER_USER_MAX: Final = 50_000
"""Most records of one user in one domain; under a small quota, one per `SHARE_BYTES_EACH`."""
SHARE_BYTES_EACH: Final = 256
EVICTION_SAMPLE: Final = 16

_decode = msgspec.msgpack.Decoder(tuple[str, int]).decode


def applies(txn: DomainTxn, domain: str, ticket: str) -> bool:
    """Return whether a ticket needs a record; the SDKs' retries are recognized by request id."""
    if txn.meta.client and ticket.startswith(_SDK_TICKET):
        return False
    return txn.format >= features.SAFE_TICKETS and domain in DOMAINS


def _key(domain: str, user: str, *ticket: str) -> bytes:
    digest = blake2b(systemkey.pack(*ticket), digest_size=10).hexdigest()
    return systemkey.pack("", domain, KIND, user, digest)


def remember(
    txn: DomainTxn, domain: str, ticket: tuple[str, str, str], state: str, session: int
) -> None:
    """Record how a ticket has ended.

    Args:
        txn: The entry.
        domain: The domain of the grant.
        ticket: The namespace and name of the grant, and the ticket.
        state: What a duplicate is answered.
        session: The ticket's session; 0 if the ticket is unknown.
    """
    user = session_record(txn, session).actor if session else txn.meta.actor
    key = _key(domain, user, *ticket)
    if (earlier := txn.get(key)) is None:
        start, end = systemkey.children("", domain, KIND, user)
        share = growth.session_bytes(txn.quota_bytes, is_root=False)
        most = min(PER_USER_MAX, share // SHARE_BYTES_EACH)
        if txn.count(start, end, most) == most:
            sample = txn.scan(key, end, EVICTION_SAMPLE)
            sample += txn.scan(start, key, EVICTION_SAMPLE, reverse=True)
            oldest = min(sample, key=attrgetter("mod_revision"))
            txn.delete(oldest.key)
            txn.cancel_timer(oldest.key)
    if session or earlier is None:
        txn.put(key, msgspec.msgpack.encode((state, session)))
    txn.set_timer(key, KEPT_MS)


def recall(txn: DomainTxn, domain: str, request: OwnTicket) -> TicketState | None:
    """Return the state of a request's ticket if it has finished, and otherwise None."""
    if not applies(txn, domain, request.ticket):
        return None
    for user in dict.fromkeys((session_record(txn, request.session).actor, txn.meta.actor)):
        for name in (request.name, *getattr(request, "also", ())):
            if record := txn.get(_key(domain, user, request.namespace, name, request.ticket)):
                state, session = _decode(record.value)
                if session in (0, request.session):
                    reason = f"this ticket was {state}; use a new one for each acquisition"
                    return TicketState(request.ticket, state, reason=reason)
    return None


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Restart the timer of a record that a restore has brought back."""
    if record.key.startswith(PREFIXES):
        txn.set_timer(record.key, KEPT_MS)
