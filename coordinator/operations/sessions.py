"""The operations of sessions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

from coordinator.api.connection import Connection
from coordinator.api.domain_api import DomainApi, Titles, titles_of
from coordinator.api.field_rules import invalid
from coordinator.api.listing import id_of
from coordinator.api.login.authorization import redacted
from coordinator.api.reading import View, joined, lease_times, read_long
from coordinator.api.registry import Change, ListQuery, Live, Operation, fill_id
from coordinator.api.route import Route
from coordinator.api.session_quota import admit_lease
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.sessions import records
from coordinator.wire import systemkey
from coordinator_sdk.errors import AlreadyExists, SessionNotFound
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.sessions import (
    SessionClose,
    SessionGet,
    SessionInfo,
    SessionList,
    SessionOpen,
)

METADATA_BYTES_MAX: Final = 32_768
KEYS_AT_ONCE: Final = 250
"""How many records of one session are processed in one step."""
WAITING_KINDS: Final = frozenset(("waiter", "standby"))
"""The kinds of records that show that a session waits for an object."""
REQUEST_KINDS: Final = WAITING_KINDS | {"ticket", "owner", "set", "blocked"}
"""The kinds of records that describe a request, which may not have been granted."""


def operations(domains: Iterable[DomainApi]) -> dict[type[Any], Operation]:
    """Return the operations of sessions by request type.

    Args:
        domains: The domains whose records may be attached to a session.
    """
    titles = titles_of(domains)
    return {
        SessionOpen: Change(
            _check_open,
            prepare=partial(fill_id, "session"),
            admit=admit_lease,
            route=Route(
                "POST /sessions",
                "Open a session",
                status=201,
                raises=(AlreadyExists,),
                example={"ttl_ms": 600_000, "application": "orders", "host": "web-1", "pid": 4711},
                descriptions={"session": "The session's ID; generated if omitted."},
            ),
        ),
        SessionList: ListQuery(
            partial(_items, titles),
            route=Route("GET /sessions", "List the sessions"),
            named_by="session",
            leased_by="session",
        ),
        SessionGet: Live(
            partial(_get, titles),
            fresh=True,
            route=Route("GET /sessions/{session}", "Read a session", raises=(SessionNotFound,)),
        ),
        SessionClose: Change(
            route=Route("DELETE /sessions/{session}", "Close a session", raises=(SessionNotFound,))
        ),
    }


def _check_open(op: SessionOpen) -> None:
    size = sum(len(name.encode()) + len(value.encode()) for name, value in op.metadata.items())
    if size > METADATA_BYTES_MAX:
        raise invalid(
            "metadata", f"names and values must be at most {METADATA_BYTES_MAX} bytes in total"
        )


async def _get(titles: Titles, connection: Connection, id: int, op: SessionGet) -> None:
    node = connection.node
    record = node.keyspace.get(SYSTEM, records.key(op.session))
    if record is None:
        raise records.not_found(op.session)
    (info,) = await read_long(node, lambda view: joined(_infos(titles, view, [record])))
    (info.remaining_ms,) = await lease_times(node, [op.session])
    lease = node.keyspace.leases.get(op.session)
    info.has_keys = lease is not None and bool(lease.keys[USER])
    connection.answer(id, node.revision, redacted(node, connection.caller, op, info))


def _items(titles: Titles, view: View, op: SessionList) -> Iterator[list[SessionInfo]]:
    _, end = records.every()
    for chunk in view.chunks(records.key(id_of(op.page)) + b"\0", end):
        yield from _infos(titles, view, chunk)


def _infos(titles: Titles, view: View, chunk: Iterable[KeyValue]) -> Iterator[list[SessionInfo]]:
    """Describe sessions; a session with many records yields empty batches as pause points."""
    infos = []
    for stored in chunk:
        record = records.decode(stored.value)
        namespaces: set[str] = set()
        attached: dict[str, None] = {}
        held: dict[str, None] = {}
        awaited: dict[str, None] = {}
        keys = view.lease_keys(record.session)
        for start in range(0, len(keys), KEYS_AT_ONCE):
            if start:
                yield []
            batch = keys[start : start + KEYS_AT_ONCE]
            view.records_read += len(batch)
            for namespace, kind, name in _attached(titles, batch):
                namespaces.add(namespace)
                attached[name] = None
                if kind in WAITING_KINDS:
                    awaited[name] = None
                elif kind not in REQUEST_KINDS:
                    held[name] = None
        infos.append(
            SessionInfo(
                session=record.session,
                ttl_ms=record.ttl_ms,
                remaining_ms=0,
                application=record.application,
                host=record.host,
                pid=record.pid,
                actor=record.actor,
                opened_ms=record.opened_ms,
                metadata=record.metadata,
                holds=list(attached),
                namespaces=sorted(namespaces),
                held=list(held),
                awaited=list(awaited),
            )
        )
    yield infos


def _attached(titles: Titles, keys: Iterable[bytes]) -> Iterator[tuple[str, str, str]]:
    """Yield each record's namespace and kind, and the ``domain/namespace/name`` of its object."""
    for key in keys:
        namespace, domain, kind, name, *_ = map(str, systemkey.unpack(key))
        if namespace and domain != records.DOMAIN:
            yield namespace, kind, f"{titles.get((domain, kind), domain)}/{namespace}/{name}"
