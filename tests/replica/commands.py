"""Strategies: commands whose values collide, and commands that no client would send."""

from __future__ import annotations

import types
import typing
from functools import cache
from random import Random
from typing import Any, Union, get_args, get_origin, get_type_hints

from hypothesis import strategies as st
from msgspec import NODEFAULT, Struct, structs

from coordinator_sdk.protocol.kv import (
    Compact,
    Compare,
    Delete,
    Guard,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    Txn,
)
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockHandOver,
    LockRelease,
)
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicDelete, TopicPublish

KEYS = st.sampled_from([b"a", b"b", b"c", b"d"])
LEASES = st.sampled_from([0, 0, 0, 1, 2])
SESSIONS = st.sampled_from([11, 12, 13])
NAMES = st.sampled_from(["x", "y"])
TOKENS = st.integers(1, 60)
TTLS = st.sampled_from([500, 2000, 60_000])
REVISIONS = st.integers(0, 40)

_puts = st.builds(Put, KEYS, st.binary(max_size=3), LEASES, st.booleans())
_deletes = st.builds(Delete, KEYS, st.sampled_from([b"", b"", b"c", b"\0"]), st.booleans())
_ranges = st.builds(Range, KEYS, st.sampled_from([b"", b"d", b"\0"]))
_compares = st.builds(
    Compare, st.integers(0, 4), st.integers(0, 3), KEYS, st.integers(0, 20), st.binary(max_size=3)
)
_owners = st.sampled_from(["p", "q"])
_tickets = st.sampled_from(["t1", "t2", "t3", "t4"])
_guards = st.builds(Guard, st.just("locks"), st.just("default"), NAMES, TOKENS, SESSIONS, _owners)


@st.composite
def _txns(draw: Any) -> Txn:
    """Transactions whose operations touch different keys, as the check before the log demands."""
    branches = []
    for _ in range(2):
        keys = draw(st.lists(KEYS, max_size=3, unique=True))
        branches.append(
            [draw(st.one_of(st.just(Put(key, b"t")), st.just(Delete(key)))) for key in keys]
            + draw(st.lists(_ranges, max_size=1))
        )
    return Txn(draw(st.lists(_compares, max_size=2)), *branches)


MEETING = st.one_of(
    _puts,
    _puts,
    _deletes,
    _txns(),
    st.builds(Put, KEYS, st.binary(max_size=3), guard=_guards),
    st.builds(LeaseGrant, TTLS, st.integers(1, 2)),
    st.builds(LeaseRevoke, st.integers(1, 2)),
    st.builds(SessionOpen, TTLS, SESSIONS, st.just("app")),
    st.builds(SessionClose, SESSIONS),
    st.builds(
        LockAcquire,
        st.just("default"),
        NAMES,
        SESSIONS,
        _owners,
        _tickets,
        st.sampled_from([None, 0, 300, 5000]),
    ),
    st.builds(LockRelease, st.just("default"), NAMES, SESSIONS, _owners, TOKENS),
    st.builds(LockCancel, st.just("default"), NAMES, _tickets),
    st.builds(LockForceRelease, st.just("default"), NAMES, st.just("why")),
    st.builds(LockHandOver, st.just("default"), NAMES, st.just(""), st.sampled_from([1, 3000])),
    st.builds(TopicPublish, st.just("default"), NAMES, st.binary(max_size=3)),
    st.builds(
        TopicCreate,
        st.just("default"),
        NAMES,
        st.builds(Retention, st.sampled_from([0, 8000]), st.integers(0, 3), st.integers(0, 60)),
    ),
    st.builds(TopicDelete, st.just("default"), NAMES),
    st.builds(Compact, REVISIONS),
)
"""Commands whose names, leases, sessions and tokens are few: they get in each other's way."""

_NUMBERS = [0, 1, 2, -1, 1000, (1 << 63) - 1, 1 << 63, (1 << 64) - 1, -(1 << 63)]
_TEXTS = ["", "a", "\0", "a\0b", "\ufffd\U0010ffff", "é" * 300, "a.>", "*"]
_BYTES = [b"", b"\0", b"a", b"\xff", b"\xff" * 40, b"a" * 3000]
_PLAIN: dict[Any, list[Any]] = {
    int: _NUMBERS,
    str: _TEXTS,
    bytes: _BYTES,
    bool: [False, True],
    type(None): [None],
    typing.Any: [None],
}


def anything(kind: Any, random: Random, depth: int = 2) -> Any:
    """Return some value of a type as far as decoding checks it, sensible or not."""
    origin, args = get_origin(kind), get_args(kind)
    if origin is typing.Annotated:
        return anything(args[0], random, depth)
    if origin in (Union, types.UnionType):
        kinds = [arg for arg in args if depth or not _is_struct(arg)] or args
        return anything(random.choice(kinds), random, depth)
    if origin is list:
        count = random.randint(0, 2) if depth else 0
        return [anything(args[0], random, depth - 1) for _ in range(count)]
    if origin is tuple:
        return tuple(anything(arg, random, depth) for arg in args)
    if origin is dict:
        count = random.randint(0, 1)
        return {anything(args[0], random): anything(args[1], random) for _ in range(count)}
    if _is_struct(kind):
        return a_struct(kind, random, depth - 1)
    return random.choice(_PLAIN[kind])


def _is_struct(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, Struct)


@cache
def _fields(kind: type[Struct]) -> list[tuple[str, Any, Any]]:
    hints = get_type_hints(kind, include_extras=True)
    return [(field.name, hints[field.name], field.default) for field in structs.fields(kind)]


def a_struct(kind: type[Struct], random: Random, depth: int = 2) -> Any:
    """Make a struct with any values in it; half of those that have a default have that."""
    values = {}
    for name, hint, default in _fields(kind):
        is_default = default is not NODEFAULT and random.random() < 0.5
        values[name] = default if is_default else anything(hint, random, max(depth, 0))
    try:
        return kind(**values)
    except ValueError:  # Decoding would refuse these values too.
        return a_struct(kind, random, depth)
