"""Planned hand-over: a holder is asked to leave, and its successor is chosen in advance. Pure.

The ordinary passing of a grant to the next waiter is in `coordinator.state.grants.queue`.

The successor moves to the head of the queue at once. So however the holder's grant ends, the
successor is granted in the same revision; if it has left by then, the next waiter is. The holder
reads the reason in its ticket. If it has not left when its time is up, it is replaced, unless
nobody waits any more.

=====================================  =====================================================
``(ns, domain, holder, name)``          says why, while the holder is asked to leave
``(ns, domain, leave, name, token)``    the key of the grant's timer; it has no record
``(..., leave, name, token, 1)``        the same, once a late successor has postponed it
=====================================  =====================================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.grants.grant_records import (
    HEAD_WAITERS,
    TicketRecord,
    decode_sole_holder,
    decode_waiter,
    encode,
    encode_sole_holder,
    is_shared_marker,
    order_of,
)
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import Conflict, NotFound
from coordinator_sdk.protocol.tickets import QUEUED, HandOverResult

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.state.domain import DomainTxn
    from coordinator.state.grants.queue import GrantQueue
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.tickets import HandOverGrant

SUCCESSORS_SEEN_MAX = 1000
"""Limit on the waiters scanned for a successor on the requested host."""

NOTICE_MS = 1000
"""How long a holder has to stop for a successor that has queued only after the hand-over began."""

NOT_LEFT = "it did not leave in time when asked to"
"""The reason in a replaced holder's ticket; the reason for the hand-over is appended.

It is stored, and the history of grants matches it, so it must not change.
"""


def _handed_over_with(txn: DomainTxn, held: KeyValue) -> Sequence[str]:
    """Return the other locks of a holder's set, which share one grace period.

    With a timer for each, the first could let the holder stay, and the second then replace it.
    """
    return decode_sole_holder(held.value).also if txn.format >= features.SET_HAND_OVERS else ()


def _is_late(txn: DomainTxn, held: KeyValue, successor: KeyValue) -> bool:
    """Return whether a holder may have gone on working because, until just now, nobody waited."""
    if txn.format < features.LATE_SUCCESSORS or successor.create_revision <= held.mod_revision:
        return False
    return txn.meta.clock_ms - decode_waiter(successor.value).since_ms < NOTICE_MS


def timer_keys(domain: str, namespace: str, name: str, token: int) -> tuple[bytes, bytes]:
    """Return the key of the timer that replaces a holder, and its key once it is postponed."""
    parts = namespace, domain, "leave", name, token
    return systemkey.pack(*parts), systemkey.pack(*parts, 1)


class HandOver:
    """Hands over the grants of one domain, such as all leaderships.

    Args:
        queue: The domain's grant queue.
    """

    def __init__(self, queue: GrantQueue) -> None:
        self._queue = queue

    def ask(self, txn: DomainTxn, request: HandOverGrant) -> HandOverResult:
        """Ask a holder to leave, and put its successor at the head of the queue.

        Raises:
            NotFound: Nobody holds it, or no waiter can be the successor.
            NotHeld: Somebody holds it, but not with the token of the request (0 means any).
            Conflict: It is shared, and no one successor can replace all its holders.
        """
        namespace, name = request.namespace, request.name
        held = txn.get(self._queue.holder_key(namespace, name))
        if held is not None and is_shared_marker(held):
            raise Conflict(
                f"{name!r} is shared: only a lock that somebody holds alone can be handed over",
                name=name,
            )
        held = self._queue.holder_for_operator(txn, request)
        successor = self._successor(txn, request, held)
        self._put_first(txn, namespace, name, successor)
        self._mark_holder(txn, held, request.reason or "hand-over")
        token = held.create_revision
        for other in _handed_over_with(txn, held):
            for key in self._timer_keys(namespace, other, token):
                txn.cancel_timer(key)
        deadline, postponed = self._timer_keys(namespace, name, token)
        txn.cancel_timer(postponed)
        txn.set_timer(deadline, request.within_ms)
        waiter = decode_waiter(successor.value)
        return HandOverResult(txn.revision, token, waiter.owner, waiter.host)

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """Replace a holder that has not left in time; pass other timers on to the queue."""
        namespace, _, kind, name, *rest = systemkey.unpack(key)
        if kind == "leave":
            self._replace(txn, str(namespace), str(name), int(rest[0]), bool(rest[1:]))
        else:
            self._queue.on_timer(txn, key)

    def _timer_keys(self, namespace: str, name: str, token: int) -> tuple[bytes, bytes]:
        return timer_keys(self._queue.domain, namespace, name, token)

    def _replace(
        self, txn: DomainTxn, namespace: str, name: str, token: int, is_postponed: bool
    ) -> None:
        """Grant the successor, if the holder with that token is still there."""
        held = txn.get(self._queue.holder_key(namespace, name))
        if held is None or held.create_revision != token:
            return
        names = name, *_handed_over_with(txn, held)
        firsts = (self._queue.first_waiter(txn, namespace, each) for each in names)
        successors = [
            first
            for first in firsts
            if first is not None and self._queue.can_follow(txn, held, first)
        ]
        if not successors:
            self._mark_holder(txn, held, "")
        elif not is_postponed and all(_is_late(txn, held, each) for each in successors):
            # Only once, because waiters with short timeouts are always late.
            _, postponed = self._timer_keys(namespace, name, token)
            txn.set_timer(postponed, NOTICE_MS)
        else:
            reason = decode_sole_holder(held.value).asked_to_leave
            self._queue.revoke_grant(txn, namespace, name, held, f"{NOT_LEFT}: {reason}")

    def _mark_holder(self, txn: DomainTxn, held: KeyValue, reason: str) -> None:
        """Record why a holder is asked to leave; an empty reason lets it stay. The token stays.

        The holder of a lock set watches only one of its locks, so all of them are marked.
        """
        namespace, _, _, name = map(str, systemkey.unpack(held.key))
        for each in (name, *decode_sole_holder(held.value).also):
            record = txn.get(self._queue.holder_key(namespace, each))
            assert record is not None, "the locks of a set end together"
            holder = decode_sole_holder(record.value)
            holder.asked_to_leave = reason
            txn.put(record.key, encode_sole_holder(holder), held.lease)

    def _successor(self, txn: DomainTxn, request: HandOverGrant, held: KeyValue) -> KeyValue:
        """Return the first waiter that can follow the holder, on the requested host if any.

        A waiter for a lock set keeps its place in all its queues: if it overtook others in one of
        them, they might deadlock.
        """
        waiters = self._queue.waiters(request.namespace, request.name)
        why = ""
        for record in txn.scan(*waiters, limit=SUCCESSORS_SEEN_MAX):
            if request.to in ("", decode_waiter(record.value).host):
                if self._queue.can_follow(txn, held, record):
                    return record
                why = " alone, and whoever waits for several locks at once can't have all of them"
        where = f" on host {request.to!r}" if request.to else ""
        raise NotFound(f"nobody{where} waits for {request.name!r}{why}", name=request.name)

    def _put_first(self, txn: DomainTxn, namespace: str, name: str, record: KeyValue) -> None:
        """Move a waiter to the head of its queue; its timeout restarts."""
        queue = self._queue
        head = queue.head(txn, namespace, name)
        if head[0].key == record.key:
            return
        order = order_of(head[0].key) - 1
        if order < 0:
            raise Conflict(f"the queue for {name!r} was changed too often", name=name)
        if len(head) == HEAD_WAITERS and record.key > head[-1].key:
            self._mark_waiting(txn, namespace, name, head[-1])
        waiter = decode_waiter(record.value)
        txn.delete(record.key)
        txn.cancel_timer(record.key)
        key = queue.waiter_key(namespace, name, order)
        txn.put(key, record.value, record.lease)
        if waiter.timeout_ms is not None:
            txn.set_timer(key, waiter.timeout_ms)
        ticket = TicketRecord(QUEUED, order, "")
        txn.put(queue.ticket_key(namespace, name, waiter.ticket), encode(ticket), record.lease)

    def _mark_waiting(self, txn: DomainTxn, namespace: str, name: str, record: KeyValue) -> None:
        """Give an owner record to a waiter that is pushed out of the head of its queue."""
        owner = decode_waiter(record.value).owner
        key = self._queue.owner_key(namespace, name, record.lease, owner)
        if txn.get(key) is None:
            txn.put(key, b"", record.lease)
