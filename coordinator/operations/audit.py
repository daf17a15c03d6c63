"""Show who changed a key, an object of a domain, or users and roles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.connection import Connection
from coordinator.api.field_rules import check_choice, invalid
from coordinator.api.login.authorization import authorize
from coordinator.api.registry import Live, Operation
from coordinator.api.revisions import authors_of, newest_in_turns
from coordinator.api.route import Route
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.permissions.audit_log import AUTH_KEPT, AuditRecord
from coordinator.state.permissions.core_rules import may_read_whole_history
from coordinator.wire import systemkey
from coordinator_sdk.protocol.audit import Blame, BlameLine, BlameResult

if TYPE_CHECKING:
    from coordinator.api.domain_api import DomainApi
    from coordinator.node.node import Node
    from coordinator.state.keyspace.space import Space

AUTH: Final = "auth"
"""The pseudo-domain of users, roles and API keys."""
LINES_MAX: Final = 1000
"""Changes in one answer."""
CHANGES_PER_TURN: Final = 1000
"""How many changes are scanned in one turn."""

_Change = tuple[int, int, str, str]
"""A change: revision, position in the revision, kind, and the affected record of the object."""
Parts = Mapping[str, tuple[str, Sequence[str]]]
"""Maps the name of a sub-resource, such as consumer groups, to its domain and record kinds. Only
changes of the first kind are reported."""


def operations(domains: Sequence[DomainApi]) -> dict[type[Any], Operation]:
    """Return the operation that shows who changed a key, or an object of one of ``domains``."""
    names = [domain.domain.name for domain in domains]
    parts: Parts = {
        name: (domain.domain.name, kinds)
        for domain in domains
        for name, kinds in domain.parts.items()
    }

    starts = {name: start for domain in domains for name, start in domain.history_starts.items()}

    def check(op: Blame) -> None:
        if bool(op.key) == bool(op.domain):
            raise invalid("key", "specify either a key or a domain, but not both")
        if op.domain:
            check_choice("domain", op.domain, (*names, *parts, AUTH))

    async def serve(connection: Connection, id: int, op: Blame) -> None:
        node, since = connection.node, 0
        requester = authorize(node, connection.caller, op) if op.domain in starts else None
        if requester is not None and not may_read_whole_history(requester, op):
            since = starts[op.domain](requester, op.namespace, op.name) or node.revision + 1
        result = await blame(node, op, parts, since)
        connection.answer(id, connection.node.revision, result)

    route = Route(
        "GET /cluster/blame",
        "Show who changed a key, a lock, a service, a topic, an election or a job",
        descriptions={
            "key": "The key, unless `domain` is given.",
            "domain": "A domain such as `locks`, or `consumers`, or `auth`; used with `name`.",
        },
    )
    return {Blame: Live(serve, check, fresh=True, route=route)}


async def blame(node: Node, op: Blame, parts: Parts, since: int = 0) -> BlameResult:
    """Find the changes that a request asks for, and their authors, from revision ``since`` on."""
    limit = min(op.limit or LINES_MAX, LINES_MAX)
    if op.domain == AUTH:
        return await _blame_auth(node, op, limit)
    keyspace = node.keyspace
    changes = _of_key(keyspace.stores[USER], op.key, "") if op.key else _of_object(node, op, parts)
    before = op.before or keyspace.revision + 1
    newest = await newest_in_turns(node, changes, limit + 1, before, CHANGES_PER_TURN)
    first = keyspace.compact_revision
    newest = [change for change in newest if change[0] >= max(first, since)]
    authors = await authors_of(node, [change[0] for change in newest])
    lines = [
        _line(revision, kind, what, authors[revision]) for revision, _, kind, what in newest[:limit]
    ]
    return BlameResult(lines, first, len(newest) > limit)


async def _blame_auth(node: Node, op: Blame, limit: int) -> BlameResult:
    """Find who changed users, roles and API keys, which have their own revisions."""
    newest = node.machine.auth.revision
    first = max(1, newest + 1 - AUTH_KEPT)
    before = min(op.before or newest + 1, newest + 1)
    lines: list[BlameLine] = []
    while before > first and len(lines) <= limit:
        start = max(first, before - LINES_MAX)
        # The audit log stores these revisions negated, to tell them from the keyspace's.
        records = await node.audit_records([-revision for revision in range(start, before)])
        for key in sorted(records):
            author = records[key]
            if op.name and op.name not in _names(author.about):
                continue
            lines.append(_line(-key, "change", author.about, author))
        before = start
    return BlameResult(lines[:limit], first if first > 1 else 0, len(lines) > limit)


def _line(revision: int, kind: str, what: str, author: AuditRecord) -> BlameLine:
    fields = author.actor, author.origin, author.cause, author.operation, author.trace
    return BlameLine(revision, kind, what, *fields, author.clock_ms)


def _names(about: str) -> list[str]:
    return [part.partition(" ")[2] for part in about.split(", ")]


def _of_key(store: Space, key: bytes, what: str) -> Iterator[_Change]:
    """Yield the changes of one key in the kept history, from a copy taken at the first step."""
    live, versions = store.live.get(key), tuple(store.history.get(key, ()))
    if live is not None:
        yield live.mod_revision, store.subs.get(key, 0), "put", what
    for version in versions:
        kind = "put" if version.version else "delete"
        yield version.mod_revision, version.sub, kind, what


def _of_object(node: Node, op: Blame, parts: Parts) -> Iterator[_Change]:
    """List the changes of all records of one object, such as a lock."""
    store = node.keyspace.stores[SYSTEM]
    domain, kinds = parts.get(op.domain, (op.domain, ()))
    others = {kind for whole, of_part in parts.values() if whole == op.domain for kind in of_part}
    start, end = systemkey.children(op.namespace, domain)
    while True:
        # Skip from one record kind to the next, without scanning the records of other objects.
        names = next(store.all_chunks(start, end, 1), None)
        if names is None:
            return
        kind = systemkey.unpack(names[0])[2]
        start = systemkey.children(op.namespace, domain, kind)[1]
        if kind in others or (kinds and kind != kinds[0]):
            continue
        of_object = systemkey.children(op.namespace, domain, kind, op.name)
        for chunk in store.all_chunks(*of_object, 1000):
            for key in chunk:
                rest = systemkey.unpack(key)[4:]
                yield from _of_key(store, key, "/".join(map(str, (kind, *rest))))
