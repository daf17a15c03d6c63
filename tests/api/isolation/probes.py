"""Generates the requests with which one team probes for the data of another.

A request starts as `body_of` makes it. Its fields are then filled by their names, once for each
`Aim`, and each optional field is varied in turn. So a new operation needs no entry here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import msgspec
from msgspec.structs import replace

from coordinator_sdk.protocol.kv import Compare, Delete, Guard, Put, Range, Txn
from coordinator_sdk.protocol.publishing import MessageDraft
from coordinator_sdk.protocol.requests import answer_of
from coordinator_sdk.protocol.topics import TopicPublish
from tests.api.isolation.teams import HOLDER, LONG_MS, WAITER, Team, family_of
from tests.support.requests import body_of

GUARDED = ("locks", "semaphores", "elections", "groups", "jobs", "limits", "schedules")
_valid_request = cache(body_of)
SPARE = 0x1_0000
"""Added to an id for a request that creates one."""


@dataclass(frozen=True)
class Target:
    """The objects with one number of a team, and their tokens by kind."""

    team: Team
    number: int
    tokens: Mapping[str, int]

    def guard(self, kind: str, session: int) -> Guard:
        """Return the guard of one of its grants, with a session."""
        name, token = self.team.name(self.number), self.tokens.get(kind, 1)
        return Guard(kind, self.team.namespace, name, token, session, HOLDER)


@dataclass(frozen=True)
class Aim:
    """What the fields of a request point at.

    Attributes:
        named: The object of the request.
        linked: Further objects that it names, such as the lock of a guard.
        ids: Whose session, lease and tokens it has.
        past: A revision at which both teams had data.
        reach: ``one`` name, the ``team``'s prefix, ``all`` names, or ``everywhere``.
    """

    named: Target
    linked: Target
    ids: Target
    past: int
    reach: str = "one"

    @property
    def session(self) -> int:
        """The session in the request."""
        return self.ids.team.session(self.ids.number)

    @property
    def lease(self) -> int:
        """The lease in the request."""
        return self.ids.team.lease(self.ids.number)

    def fields(self, family: str, password: str) -> dict[str, Any]:
        """Return the values of the fields that every request gets, by name."""
        team, number = self.named.team, self.named.number
        name, key = team.name(number), team.key(number)
        fields: dict[str, Any] = {
            **dict.fromkeys(("name", "service", "topic", "pattern", "prefix", "text"), name),
            **dict.fromkeys(("ttl_ms", "per_ms", "within_ms", "ack_within_ms"), LONG_MS),
            **dict.fromkeys(("password", "old_password", "current_password"), password),
            "namespace": team.namespace,
            "application": name,
            "user": team.user,
            "role": team.user,
            "key": key,
            "range_end": b"",
            "session": self.session,
            "leases": [self.session, self.lease],
            "token": self.ids.tokens.get(family, 1),
            "owner": HOLDER,
            "instance": HOLDER,
            "ticket": WAITER,
            "id": WAITER,
            "every": "0 0 29 2 *",
            "question": f"{1:016x}-{1:016x}",
            "number": 0 if family == "consumers" else 1,
            "generation": self.ids.tokens.get(family, 1),
            "count": 2,
            "messages": [MessageDraft(name, b"x")],
        }
        if family == "discovery":  # Whoever knows a token may read it, so each sender has its own.
            fields["token"] = password.encode().hex()[-32:]
        if self.reach == "team":
            prefix = f"{team.user}/".encode()
            fields |= {"pattern": f"{team.user}.>", "prefix": team.user, "text": team.user}
            fields |= {"key": prefix, "range_end": prefix + b"\xff"}
        elif self.reach != "one":
            fields |= dict.fromkeys(("prefix", "service", "topic", "instance", "user"), "")
            fields |= {"pattern": ">", "text": "orders", "key": b"\0", "range_end": b"\0"}
        if self.reach == "everywhere":
            fields["namespace"] = ""
        return fields

    def options(self) -> dict[str, list[Any]]:
        """Return the values that optional fields get in turn, by name."""
        team, number = self.linked.team, self.linked.number
        name, key = team.name(number), team.key(number)
        guards = [self.linked.guard(kind, self.session) for kind in GUARDED]
        writes: list[Any] = [
            Put(key, b"x", prev_kv=True),
            Put(self.named.team.key(0), guard=guards[0]),
        ]
        return {
            **dict.fromkeys(("revision", "start_revision", "before"), [self.past]),
            **dict.fromkeys(("also", "topics"), [[name]]),
            **dict.fromkeys(("pattern", "page"), [name]),
            "prefix": [f"{team.user}/"],
            **dict.fromkeys(("id", "ticket"), [WAITER]),
            "limit": [1, 2],
            "space": [1],
            "start": ["earliest", "last"],
            "after": [{name: 1}],
            "lease": [self.lease, self.session],
            "renews": [self.session],
            "domain": ["locks", "topics", "services", "auth"],
            "guard": guards,
            "holds": [guards[:1]],
            "compare": [[Compare(0, 0, key)]],
            "success": [writes[:1], writes[1:], [Range(key)]],
            "txn": [Txn([], writes[:1]), Txn([], writes[1:])],
            "puts": [writes[:1], writes[1:]],
            "deletes": [[Delete(key, prev_kv=True)]],
            "publishes": [[TopicPublish(team.namespace, name, b"x")]],
        }


def aims(own: Target, other: Target, gone: Target, past: int) -> dict[str, Aim]:
    """Return the aims of a team, by description; ``gone`` existed only at the past revision."""
    return {
        "the other's names": Aim(other, other, own, past),
        "the other's names and ids": Aim(other, other, other, past),
        "the other's former names": Aim(gone, gone, own, past),
        "the other's prefix": Aim(other, other, own, past, "team"),
        "own names, the other's ids": Aim(own, own, other, past),
        "own names, linked to the other's": Aim(own, other, own, past),
        "own names": Aim(own, own, own, past),
        "own prefix": Aim(own, own, own, past, "team"),
        "all names": Aim(own, own, own, past, "all"),
        "all namespaces": Aim(own, own, own, past, "everywhere"),
    }


@cache
def _fields_of(kind: Any) -> dict[str, msgspec.structs.FieldInfo]:
    return {field.name: field for field in msgspec.structs.fields(kind)}


@cache
def _decoder(kind: Any, name: str) -> Any:
    return msgspec.msgpack.Decoder(_fields_of(kind)[name].type)


def requests_of(kind: Any, aim: Aim, password: str) -> Iterator[tuple[str, Any]]:
    """Yield the requests of a kind for an aim, each with the option that it varies."""
    types = _fields_of(kind)

    def fits(name: str, value: Any) -> bool:
        try:
            _decoder(kind, name).decode(msgspec.msgpack.encode(value))
        except (KeyError, msgspec.ValidationError):
            return False
        return True

    fields = aim.fields(family_of(kind), password)
    fields = {name: value for name, value in fields.items() if name in types and fits(name, value)}
    answer_fields = getattr(answer_of(kind), "__struct_fields__", ())
    for name in ("id", "ticket"):  # Optional ones narrow a request, unless it creates them.
        if name in fields and not types[name].required:
            del fields[name]
    if "ticket" in answer_fields and "ticket" in types and not types["ticket"].required:
        fields["ticket"] = "new"
    for name, id in (("session", aim.session), ("lease", aim.lease)):
        if name in types and types[name].required:
            fields[name] = id
        elif name in types and name in answer_fields:
            fields[name] = id + SPARE
    base = replace(_valid_request(kind), **fields)
    yield "", base
    for name, values in aim.options().items():
        for number, value in enumerate(values if name in types else ()):
            if fits(name, value):
                changes = {name: value} | (
                    {"key": b""} if name == "domain" and fits("key", b"") else {}
                )
                yield f"{name} {number}", replace(base, **changes)
    for name, field in types.items():
        if field.type is bool and name != "serializable":
            yield name, replace(base, **{name: not getattr(base, name)})
