"""Report who waits for whom across all locks and semaphores, including holders that wait."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.api.checks import limit_check
from coordinator.api.login.authorization import authorize, redacted
from coordinator.api.reading import View, read_long
from coordinator.api.registry import Live, Operation
from coordinator.api.route import Route
from coordinator.state.grants.deadlocks import decode_blocked
from coordinator.state.grants.grant_records import decode_holder, decode_ticket, decode_waiter
from coordinator.state.grants.visibility import readable_locks
from coordinator.state.permissions.rules import Requester, may_read_grant
from coordinator.wire import systemkey
from coordinator_sdk.protocol.tickets import (
    AWAITED_KINDS,
    QUEUED,
    Awaiting,
    WaitList,
    WaitListResult,
    WaitParty,
)

if TYPE_CHECKING:
    from coordinator.api.connection import Connection
    from coordinator.state.grants.grant_records import Holder, Waiter
    from coordinator.state.keyspace.ranges import Steps
    from coordinator_sdk.protocol.kv import KeyValue

LIMIT_MAX: Final = 200
PARTIES_SHOWN: Final = 8
"""How many holders, and how many waiters, are listed for one lock."""
BLOCKED_MAX: Final = 500
"""How many blocked holders, which hold one thing and wait for another, are read per domain."""


def operations() -> dict[type[Any], Operation]:
    """Return the operation that reports who waits for whom."""
    route = Route(
        "GET /cluster/waits",
        "List who is waiting for whom, across all locks and semaphores",
        descriptions={"limit": f"At most {LIMIT_MAX}; the longest waits come first."},
    )
    return {WaitList: Live(_answer, limit_check(LIMIT_MAX), fresh=True, route=route)}


async def _answer(connection: Connection, id: int, op: WaitList) -> None:
    node = connection.node
    result = await read_long(
        node, lambda view: _awaited(view, op, authorize(node, connection.caller, op))
    )
    connection.answer(id, node.revision, redacted(node, connection.caller, op, result))


def _awaited(view: View, op: WaitList, requester: Requester | None) -> Steps[WaitListResult]:
    """Visit each queue that the requester may read, reading only its first waiters."""
    blocked = _Blocked()
    yield from blocked.read(view, op.namespace, requester)
    awaited: list[Awaiting] = []
    total = 0
    for kind in AWAITED_KINDS:
        start, end = systemkey.children(op.namespace, kind, "waiter")
        while first := view.scan(start, end, limit=1):
            name = str(systemkey.unpack(first[0].key)[3])
            if _may_read(requester, kind, op.namespace, name):
                awaiting = _awaiting(view, (op.namespace, kind), name, blocked)
                if requester is not None:
                    for party in (*awaiting.holders, *awaiting.waiters):
                        party.also = readable_locks(requester, op.namespace, party.also)
                awaited.append(awaiting)
                total += 1
            start = systemkey.children(op.namespace, kind, "waiter", name)[1]
            if len(awaited) > 2 * LIMIT_MAX:
                awaited = _longest(awaited, op.limit)
            yield
    return WaitListResult(_longest(awaited, op.limit), total)


def _may_read(requester: Requester | None, kind: str, namespace: str, name: str) -> bool:
    return requester is None or may_read_grant(requester, kind, namespace, name)


def _longest(awaited: list[Awaiting], limit: int) -> list[Awaiting]:
    """Return the longest-awaited objects; those with a holder that itself waits come first."""

    def order(awaiting: Awaiting) -> tuple[bool, int]:
        is_chained = any(holder.waits_with for holder in awaiting.holders)
        return not is_chained, min(waiter.since_ms for waiter in awaiting.waiters)

    return sorted(awaited, key=order)[:limit]


class _Blocked:
    """An index of the holders that are waiting for another lock or semaphore.

    Attributes:
        tickets: The ticket that each one waits with, by the key of its ``blocked`` record.
        waiting: These tickets by the domain and name of what they wait for.
    """

    def __init__(self) -> None:
        self.tickets: dict[bytes, str] = {}
        self.waiting: dict[tuple[str, str], list[str]] = {}

    def read(self, view: View, namespace: str, requester: Requester | None) -> Steps[None]:
        """Index the holders of which the requester may read what they hold and what they await."""
        for kind in AWAITED_KINDS:
            room = BLOCKED_MAX
            for chunk in view.chunks(*systemkey.children(namespace, kind, "blocked")):
                for record in chunk:
                    held = str(systemkey.unpack(record.key)[3])
                    if room and _may_read(requester, kind, namespace, held):
                        room -= self._add(record, requester)
                if not room:
                    break
                yield

    def _add(self, record: KeyValue, requester: Requester | None) -> bool:
        wait = decode_blocked(record.value).wait
        for name in (wait.name, *wait.also):
            if _may_read(requester, wait.domain, wait.namespace, name):
                self.tickets[record.key] = wait.ticket
                self.waiting.setdefault((wait.domain, name), []).append(wait.ticket)
        return record.key in self.tickets


def _awaiting(view: View, scope: tuple[str, str], name: str, blocked: _Blocked) -> Awaiting:
    """Describe a lock or semaphore that has waiters."""
    namespace, kind = scope
    holders = []
    for record in view.scan(*systemkey.children(*scope, "holder", name), limit=PARTIES_SHOWN + 1):
        if record.lease:  # A record without a lease stands for all who share a lock.
            holder = decode_holder(record.value)
            key = systemkey.pack(*scope, "blocked", name, record.lease, holder.owner)
            holders.append(_party(record, holder, waits_with=blocked.tickets.get(key, "")))
    waiters = systemkey.children(*scope, "waiter", name)
    queue = {record.key: record for record in view.scan(*waiters, limit=PARTIES_SHOWN)}
    for ticket in blocked.waiting.get((kind, name), ()):
        ticket_record = view.get(systemkey.pack(*scope, "ticket", name, ticket))
        if (
            ticket_record is not None
            and (state := decode_ticket(ticket_record.value)).state == QUEUED
        ):
            waiter = view.get(systemkey.pack(*scope, "waiter", name, state.order))
            if waiter is not None:
                queue[waiter.key] = waiter
    parties = []
    for key in sorted(queue):
        waiter_record = decode_waiter(queue[key].value)
        timeout_ms, also = waiter_record.timeout_ms, waiter_record.also
        parties.append(_party(queue[key], waiter_record, timeout_ms=timeout_ms, also=also))
    return Awaiting(kind, name, view.count(*waiters), holders[:PARTIES_SHOWN], parties)


def _party(record: KeyValue, party: Holder | Waiter, **more: Any) -> WaitParty:
    process = party.application, party.host, party.pid
    return WaitParty(record.lease, party.owner, party.ticket, *process, party.since_ms, **more)
