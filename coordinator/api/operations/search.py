"""Find names: of what the domains have, of sessions, members, documents and keys.

The names are compared where they lie, in the keys of the records, in turns with what others ask
for; only those that fit are decoded. So a search costs little beside very many of them, and it ends
after a bounded number: then it tells so, and names that begin with the text are found all the same.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coordinator.api.auth.authorization import authorize
from coordinator.api.checks import check_between
from coordinator.api.http.routes import Route
from coordinator.api.listing import list_field
from coordinator.api.registry import ListQuery, Live, Operation
from coordinator.keyspace.records import SYSTEM, USER
from coordinator.replica.grant_records import decode_holder
from coordinator.sessions import records as sessions
from coordinator.wire import systemkey
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.cluster import ClusterMembers
from coordinator_sdk.protocol.requests import answer_of
from coordinator_sdk.protocol.search import FoundName, NameSearch, SearchResult
from coordinator_sdk.protocol.sessions import SessionList

if TYPE_CHECKING:
    from coordinator.access.rules import Requester
    from coordinator.api.connection import Connection
    from coordinator.api.domain_api import DomainApi
    from coordinator.keyspace.space import Space
    from coordinator.node.node import Node

TEXT_MAX: Final = 200
"""Characters of a text that is looked for."""
LIMIT_MAX: Final = 200
RECORDS_MAX: Final = 1_000_000
"""So many records one search looks at."""
RECORDS_PER_TURN: Final = 2000
CONFIG: Final = "config/"
"""What the keys of documents begin with."""

_WORD: Final = re.compile(r"[\W_]")
_EXACT, _BEGINS, _WORD_BEGINS, _WITHIN, _ABOUT = range(5)


class Name(NamedTuple):
    """A name that fits; the best is the smallest.

    Attributes:
        rank: How well it fits.
        length: Of two that fit alike, the shorter one is better.
        kind: What it is, as the domains are called.
        name: The name.
        part: The instance of a service, or the id of a session.
        about: What else is known, such as who holds it.
    """

    rank: int
    length: int
    kind: str
    name: str
    part: str = ""
    about: str = ""


class _Text:
    """What is looked for, in a form that is quickly compared with very many names."""

    def __init__(self, text: str) -> None:
        self.given = text
        self.folded = text.casefold()
        self._raw = self.folded.encode()
        self._is_ascii = text.isascii()
        self.is_hex = re.fullmatch(r"[0-9a-f]+", self.folded) is not None

    def may_be_in(self, data: bytes) -> bool:
        """Tell whether it is worth while to decode something."""
        return self._raw in data.lower() or not (self._is_ascii or data.isascii())

    def may_be_in_some(self, parts: list[bytes]) -> bool:
        """Tell it of many at once, which is much quicker than one by one."""
        return self.may_be_in(b"\xff".join(parts))

    def rank(self, name: str) -> int | None:
        """Rank how well a name matches, ignoring case; None if it does not."""
        text, name = self.folded, name.casefold()
        at = name.find(text)
        if at < 0:
            return None
        if at == 0:
            return _EXACT if len(name) == len(text) else _BEGINS
        while at > 0:
            if _WORD.match(name[at - 1]):
                return _WORD_BEGINS
            at = name.find(text, at + 1)
        return _WITHIN


Portions = Iterator[tuple[list[Name], int]]
"""What fits among some records, and how many these were."""
Visible = Callable[[list[Name]], list[Name]]
"""Leaves out the names that somebody may not see."""
Look = tuple[Portions, Visible | None]
"""Where to look, and what the caller may see of that; None for all."""


def operations(domains: Sequence[DomainApi]) -> dict[type[Any], Operation]:
    """Return the operation that searches names."""
    route = Route(
        "GET /cluster/search",
        "Find names of services, locks, topics, sessions, keys and all else",
        descriptions={
            "text": "A part of the name, in any letter case.",
            "limit": f"The best so many; at most {LIMIT_MAX}.",
        },
    )
    return {NameSearch: Live(partial(_answer, domains), _check, route=route)}


async def _answer(
    domains: Sequence[DomainApi], connection: Connection, id: int, op: NameSearch
) -> None:
    node = connection.node
    best: list[Name] = []
    left = RECORDS_MAX
    async with node.turns:
        for portions, visible in _sources(domains, connection, op):
            for names, scanned in portions:
                best = _best(op.limit, best + (visible(names) if visible else names))
                left -= scanned
                await node.turns.next()
                if left <= 0 or connection.is_closed:
                    break
    result = SearchResult([FoundName(*name[2:]) for name in best], left > 0)
    connection.answer(id, node.revision, result)


def _sources(
    domains: Sequence[DomainApi], connection: Connection, op: NameSearch
) -> Iterator[Look]:
    """Yield the sources that the caller may search, the smallest first."""
    node, text = connection.node, _Text(op.text.strip())
    requester = authorize(node, connection.caller, op)
    system, user = node.keyspace.stores[SYSTEM], node.keyspace.stores[USER]

    def hidden_by(hide: Callable[..., list[Name]], *arguments: Any) -> Visible | None:
        return None if requester is None else partial(hide, requester, *arguments)

    if _may(node, requester, ClusterMembers()):
        yield _members(node, text), None
    for domain in domains:
        parts = [(part, kinds[:1]) for part, kinds in domain.parts.items()]
        for title, kinds in [(domain.domain.name, domain.found_by), *parts]:
            request, named_by = _list_request(domain, title, op.namespace)
            if request is None or not _may(node, requester, request):
                continue
            visible = hidden_by(_listed, node, request, partial(_of_domain, named_by))
            for kind in kinds:
                place = op.namespace, domain.domain.name, kind
                if kind == "instance":
                    yield _instances(system, place, text, op.limit), visible
                else:
                    yield _records(system, place, text, title), visible
    if _may(node, requester, SessionList()):
        visible = hidden_by(_listed, node, SessionList(), _of_session)
        yield _sessions(system, text, op.limit), visible
    documents = f"{CONFIG}{op.namespace.replace('%', '%25').replace('/', '%2F')}/"
    visible = hidden_by(_readable, documents)
    yield _first_keys(user, text, op.limit), visible
    yield _keys(user, text, op.limit, documents), visible


def _best(limit: int, names: list[Name]) -> list[Name]:
    """Give the best names, each thing once."""
    chosen: dict[tuple[str, str, str], Name] = {}
    for name in sorted(names):
        if len(chosen) == limit:
            break
        chosen.setdefault((name.kind, name.name, name.part), name)
    return list(chosen.values())


def _check(op: NameSearch) -> None:
    if not 0 < len(op.text.strip()) <= TEXT_MAX:
        raise InvalidRequest(f"text: from 1 to {TEXT_MAX} characters", field="text")
    check_between("limit", op.limit, 1, LIMIT_MAX)


# ----------------------------------------------------------------- where names are


def _members(node: Node, text: _Text) -> Portions:
    members = node.members()
    names = [
        Name(rank, len(member.name), "members", member.name, f"{member.member:016x}")
        for member in members
        if (rank := text.rank(member.name)) is not None
    ]
    yield names, len(members)


def _records(store: Space, place: tuple[str, str, str], text: _Text, title: str) -> Portions:
    """Look at the names of one kind of records; those of holders also tell who holds."""
    start, end = systemkey.children(*place)
    is_held = place[2] == "holder"
    chunks = store.all_chunks if is_held else store.live_chunks
    for keys in chunks(start, end, RECORDS_PER_TURN):
        names: list[Name] = []
        if not is_held and not text.may_be_in_some([key[len(start) :] for key in keys]):
            yield names, len(keys)
            continue
        for key in keys:
            record = store.live.get(key)
            value = record.value if is_held and record is not None and record.lease else b""
            if not (text.may_be_in(key[len(start) :]) or text.may_be_in(value)):
                continue
            name = str(systemkey.unpack(key)[3])
            rank = text.rank(name)
            holder = decode_holder(value) if value else None
            if rank is None:
                if holder is None or text.rank(f"{holder.owner} {holder.application}") is None:
                    continue
                rank = _ABOUT
            about = f"held by {holder.owner}" if holder else "not held now" if is_held else ""
            names.append(Name(rank, len(name), title, name, about=about))
        yield names, len(keys)


def _instances(store: Space, place: tuple[str, str, str], text: _Text, limit: int) -> Portions:
    """Look at services and their instances; of one service no more than so many instances."""
    start, end = systemkey.children(*place)
    service, of_service, left = "", b"", 0
    for keys in store.live_chunks(start, end, RECORDS_PER_TURN):
        names: list[Name] = []
        if of_service and keys[-1].startswith(of_service):  # One service has them all.
            if not (left and text.may_be_in_some([key[len(of_service) :] for key in keys])):
                yield names, len(keys)
                continue
        for key in keys:
            if not of_service or not key.startswith(of_service):
                service = str(systemkey.unpack(key)[3])
                of_service, left = systemkey.pack(*place, service), limit
                if (rank := text.rank(service)) is not None:
                    names.append(Name(rank, len(service), place[1], service))
                if systemkey.pack(*place, service, text.given) in store.live:
                    exact = Name(_EXACT, len(text.given), place[1], service, text.given)
                    names.append(exact)
            if left and text.may_be_in(key[len(of_service) :]):
                instance = str(systemkey.unpack(key)[4])
                if (rank := text.rank(instance)) is not None:
                    names.append(Name(rank, len(instance), place[1], service, instance))
                    left -= 1
        yield names, len(keys)


def _sessions(store: Space, text: _Text, limit: int) -> Portions:
    """Look at the process, user and id of sessions."""
    for keys in store.live_chunks(*sessions.every(), RECORDS_PER_TURN):
        names: list[Name] = []
        records = [record.value for key in keys if (record := store.live.get(key)) is not None]
        if not (text.is_hex or text.may_be_in_some(records)):
            yield names, len(keys)
            continue
        for key in keys:
            record = store.live.get(key)
            id = key[-8:].hex()
            is_id = id.startswith(text.folded)
            if record is None or not (is_id or text.may_be_in(record.value)):
                continue
            session = sessions.decode(record.value)
            process = f"{session.application}@{session.host}/{session.pid}"
            rank = _BEGINS if is_id else text.rank(f"{process} {session.actor}")
            if rank is not None:
                name = Name(rank, len(process), "sessions", process, id, session.actor)
                names.append(name)
                if len(names) == limit:
                    break
        yield names, len(keys)


def _first_keys(store: Space, text: _Text, limit: int) -> Portions:
    """Give the first keys that begin with the text as it was given."""
    start = text.given.encode()
    keys = next(store.live_chunks(start, start + b"\xff" * 8, limit), [])
    yield [name for key in keys if (name := _key_name(key, text)) is not None], len(keys)


def _keys(store: Space, text: _Text, limit: int, documents: str) -> Portions:
    """Look at all keys; those in the folder of the documents are these."""
    folder = documents.encode()
    for keys in store.live_chunks(b"", None, RECORDS_PER_TURN):
        names: list[Name] = []
        for key in keys if text.may_be_in_some(keys) else ():
            if len(names) < 2 * limit and text.may_be_in(key):
                if (name := _key_name(key, text)) is not None:
                    names.append(name)
                if key.startswith(folder) and b"#" not in key:
                    document = key[len(folder) :].decode("utf-8", "replace")
                    if (rank := text.rank(document)) is not None:
                        names.append(Name(rank, len(document), "config", document))
        yield names, len(keys)


def _key_name(key: bytes, text: _Text) -> Name | None:
    try:
        name = key.decode()
    except UnicodeDecodeError:
        return None
    rank = text.rank(name)
    return None if rank is None else Name(rank, len(name), "keys", name)


# ----------------------------------------------------------------- who may see them


def _list_request(domain: DomainApi, title: str, namespace: str) -> tuple[Any, str]:
    """Give the request that lists what a domain has, and the field of its items with the name."""
    tag = f"{title}.list"
    for kind, operation in domain.operations.items():
        if isinstance(operation, ListQuery) and kind.__struct_config__.tag == tag:
            return kind(namespace=namespace), operation.named_by
    return None, ""


def _may(node: Node, requester: Requester | None, request: Any) -> bool:
    """Tell whether somebody may make a request."""
    allows = node.machine.rules[type(request)].allows
    return requester is None or allows is None or allows(requester, request)


def _listed(
    requester: Requester,
    node: Node,
    request: Any,
    item_of: Callable[[Name], dict[str, str]],
    names: list[Name],
) -> list[Name]:
    """Give the names that a list would show to somebody, by the rule of that list."""
    hide = node.machine.rules[type(request)].hide
    items = [SimpleNamespace(listed=name, **item_of(name)) for name in names]
    if hide is not None:
        hide(requester, request, SimpleNamespace(**{list_field(answer_of(type(request))): items}))
    return [item.listed for item in items]


def _of_domain(named_by: str, name: Name) -> dict[str, str]:
    return {named_by: name.name}


def _of_session(name: Name) -> dict[str, str]:
    return {"actor": name.about, "application": name.name.partition("@")[0]}


def _readable(requester: Requester, documents: str, names: list[Name]) -> list[Name]:
    """Give the keys and documents that somebody may read."""
    may_read = requester.rights.may_read
    return [
        name
        for name in names
        if may_read(((documents if name.kind == "config" else "") + name.name).encode())
    ]
