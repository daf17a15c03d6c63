"""The history of grants: who held each one, for how long, and how it ended.

Each holder has a record of the kind ``holder``, whose create revision is the fencing token; see
`coordinator.state.grants.grant_records`. The history of these records is therefore the history of
the grants. The audit log and the holder's ticket show who ended a grant, and why.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from coordinator.api.field_rules import check_choice
from coordinator.api.registry import Live, Operation
from coordinator.api.revisions import authors_of, newest_in_turns, values_of
from coordinator.api.route import Route
from coordinator.state.grants.grant_records import Holder, decode_ticket
from coordinator.state.grants.planned_handover import NOT_LEFT
from coordinator.state.keyspace.records import SYSTEM, Version
from coordinator.state.permissions.audit_log import AuditRecord
from coordinator.state.sessions import records as sessions
from coordinator.wire import systemkey
from coordinator_sdk.protocol import audit
from coordinator_sdk.protocol.audit import GrantHistory, GrantHistoryResult, PastGrant
from coordinator_sdk.protocol.tickets import _TICKET_AFTER_FAILURE, GRANT_DOMAINS

if TYPE_CHECKING:
    from coordinator.api.connection import Connection
    from coordinator.node.node import Node
    from coordinator.state.keyspace.space import Space
    from coordinator_sdk.protocol.kv import KeyValue

GRANTS_MAX: Final = 200
"""Grants in one answer."""
HOLDERS_PER_TURN: Final = 1000
"""How many grants are scanned in one turn."""

_BY_OPERATORS: Final = ("force_release", "remove")
_BY_ANYBODY: Final = ("cancel",)
"""Verbs that either the holder or an operator may have used."""
_ENDS_SESSION: Final = ("sessions.close", "leases.revoke")


class _Record(Holder):
    """A holder record of any domain; they differ in the field after the common ones.

    Attributes:
        following: Why its holder was asked to leave, or the number of its permits.
    """

    following: str | int = ""


_decode = msgspec.msgpack.Decoder(_Record).decode


class _Held(NamedTuple):
    """A grant, reconstructed from the history of its holder record."""

    token: int
    session: int
    record: KeyValue | Version
    """The last version of the record."""
    end: int
    """The revision that ended it; 0 while it is held."""


def operations() -> dict[type[Any], Operation]:
    """Return the operation that lists past grants."""
    route = Route(
        "GET /cluster/grants",
        "List the past holders of a lock, a permit, a leadership or a job",
        descriptions={
            "domain": f"One of {', '.join(GRANT_DOMAINS)}.",
            "limit": f"Number of newest grants to return; at most {GRANTS_MAX}.",
            "before": "Only grants with a fencing token below this one.",
        },
    )
    return {GrantHistory: Live(_answer, _check, fresh=True, route=route)}


def _check(op: GrantHistory) -> None:
    check_choice("domain", op.domain, GRANT_DOMAINS)


async def _answer(connection: Connection, id: int, op: GrantHistory) -> None:
    node, limit = connection.node, min(op.limit or GRANTS_MAX, GRANTS_MAX)
    held = _grants(node.keyspace.stores[SYSTEM], op)
    newest = await newest_in_turns(
        node, held, limit + 1, op.before, HOLDERS_PER_TURN, key=lambda grant: grant[:2]
    )
    shown = newest[:limit]
    values = await values_of(node, [grant.record for grant in shown])
    authors = await authors_of(node, [grant.end for grant in shown if grant.end])
    grants = [
        await _past_grant(node, op, grant, value, authors)
        for grant, value in zip(shown, values, strict=True)
        if value is not None
    ]
    if op.domain == "elections":
        await _mark_failed_terms(node, op, grants)
    result = GrantHistoryResult(grants, node.keyspace.compact_revision, len(newest) > limit)
    connection.answer(id, node.revision, result)


async def _mark_failed_terms(node: Node, op: GrantHistory, terms: list[PastGrant]) -> None:
    """A leader that fails resigns like any other, but the SDKs mark its next candidacy."""
    store = node.keyspace.stores[SYSTEM]
    records = chain(_grants(store, op), _grants(store, op, "waiter"))
    candidacies = await newest_in_turns(
        node, records, HOLDERS_PER_TURN, 0, HOLDERS_PER_TURN, key=lambda grant: grant[:2]
    )
    for term in terms:
        if term.ending != audit.RELEASED or not candidacies or term.token < candidacies[-1].token:
            continue
        own = [each for each in candidacies if each.session == term.session]
        following = [each.record for each in own if each.token > term.ended_revision][-1:]
        values = await values_of(node, following)
        if any(value and _TICKET_AFTER_FAILURE.encode() in value for value in values):
            term.ending = audit.FAILED
            term.account = _describe_ending(term)


def _grants(store: Space, op: GrantHistory, kind: str = "holder") -> Iterator[_Held]:
    """Yield the grants of one object, or its waiters, from the history of their records."""
    start, end = systemkey.children(op.namespace, op.domain, kind, op.name)
    for keys in store.all_chunks(start, end, 100):
        for key in keys:
            yield from _of_record(store, key)


def _of_record(store: Space, key: bytes) -> Iterator[_Held]:
    """Yield the successive grants stored under one key."""
    live, last = store.live.get(key), None
    for version in tuple(store.history.get(key, ())):
        if version.version:
            last = version
        elif last is not None:
            if last.lease:  # Without a lease it was shared, or held by the cluster.
                yield _Held(last.create_revision, last.lease, last, version.mod_revision)
            last = None
    if live is not None and live.lease:
        yield _Held(live.create_revision, live.lease, live, 0)


async def _past_grant(
    node: Node, op: GrantHistory, grant: _Held, value: bytes, authors: dict[int, AuditRecord]
) -> PastGrant:
    holder = _decode(value)
    past_grant = PastGrant(
        grant.token,
        holder.owner,
        grant.session,
        holder.application,
        holder.host,
        holder.pid,
        holder.since_ms,
    )
    if not grant.end:
        return past_grant
    author = authors[grant.end]
    past_grant.until_ms, past_grant.ended_revision = author.clock_ms, grant.end
    ticket = systemkey.pack(op.namespace, op.domain, "ticket", op.name, holder.ticket)
    reason = await _value_at(node, ticket, grant.end)
    past_grant.reason = decode_ticket(reason).reason if reason else ""
    verb = author.operation.rpartition(".")[2]
    is_ambiguous = author.operation in _ENDS_SESSION or verb in _BY_ANYBODY
    if verb in _BY_OPERATORS or (is_ambiguous and not await _is_own(node, grant.session, author)):
        past_grant.by = author.actor or author.origin
    if author.operation in _ENDS_SESSION:
        past_grant.ending = audit.CLOSED
    elif author.operation == "leases.expire":
        past_grant.ending = audit.EXPIRED
    elif past_grant.reason.startswith(NOT_LEFT):
        past_grant.ending = audit.REPLACED
    else:
        past_grant.ending = audit.FORCED if past_grant.by or past_grant.reason else audit.RELEASED
        if isinstance(holder.following, str):
            past_grant.reason = past_grant.reason or holder.following
    past_grant.account = _describe_ending(past_grant)
    return past_grant


def _describe_ending(grant: PastGrant) -> str:
    """Return the text of ``account``, which is part of released answers and must not change."""
    by = f" by {grant.by}" if grant.by else ""
    because = f": {grant.reason}" if grant.reason else ""
    return {
        audit.RELEASED: f"given back, as it was asked to{because}" if because else "given back",
        audit.FORCED: f"taken away{by}{because}",
        audit.REPLACED: f"taken away{because}",
        audit.CLOSED: f"its session was ended{by}" if by else "its program ended",
        audit.EXPIRED: "its program was not heard of any more",
        audit.FAILED: "its function failed",
    }[grant.ending]


async def _is_own(node: Node, session: int, author: AuditRecord) -> bool:
    """Return whether the author of a change is the session's own client."""
    values = await values_of(node, _versions(node, sessions.key(session))[-1:])
    return any(value and sessions.decode(value).origin == author.origin for value in values)


async def _value_at(node: Node, key: bytes, revision: int) -> bytes | None:
    """Return the value that a revision wrote to a key; None if it wrote none."""
    written = [record for record in _versions(node, key) if record.mod_revision == revision]
    return (await values_of(node, written[-1:]))[0] if written else None


def _versions(node: Node, key: bytes) -> list[KeyValue | Version]:
    """Return all kept versions of a record, the newest last."""
    return [each for each in node.keyspace.stores[SYSTEM].versions(key) if each.version]
