"""The headers that address a call to the owner of a key or to a leader, and that refuse it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote, unquote, unquote_to_bytes

from ..errors import InvalidRequest
from ..protocol._owners import LEADER, SHARDS, Target, part_number
from ..protocol.groups import check_parts
from .arguments import Bytes, check_non_negative_int, to_bytes

if TYPE_CHECKING:
    from collections.abc import Mapping

TO: Final = "Coordinator-To"
"""The header that addresses a request; the transports remove it."""
MISDIRECTED: Final = "Coordinator-Misdirected"
"""The header of a refusal, which repeats what the route does not serve."""


def to_owner(name: str, key: Bytes) -> dict[str, str]:
    """Return the headers that send a call by name to the owner of a key.

    Example::

        await http.post("http://chat/rooms/lobby", headers=to_owner("rooms", "lobby"))

    Args:
        name: Name of the shards, as in `Groups.shards`.
        key: The key, which the route passes to `Groups.part`.
    """
    return {TO: header_of(target_in(SHARDS, name, key))}


def to_leader(name: str) -> dict[str, str]:
    """Return the headers that send a call by name to the leader of an election.

    The leader accepts such calls while it is in `Leadership.serve`.
    """
    return {TO: header_of(target_in(LEADER, name))}


def part_of(key: Bytes, parts: int) -> int:
    """Return the number of a key's part: the CRC-32 of its UTF-8 bytes, modulo ``parts``."""
    check_non_negative_int(parts, "parts")
    check_parts(parts or -1)
    return part_number(to_bytes(key, "key"), parts)


def target_in(kind: str, name: str, key: Bytes = b"") -> Target:
    """Validate the name of some shards or of an election, and a key."""
    if not name or not isinstance(name, str):
        raise InvalidRequest(f"name: expected a name, got {name!r}", field="name")
    return Target(kind + name, to_bytes(key, "key"))


def header_of(target: Target) -> str:
    """Return the value of both headers."""
    return f"{quote(target.claim, safe=':')}/{quote(target.key)}"


def target_of(headers: Mapping[str, Any]) -> Target | None:
    """Return what a request is addressed to; None if any instance may take it."""
    value = headers.get(TO)
    if value is None:
        return None
    claim, slash, key = str(value).partition("/")
    if not slash or not claim.startswith((SHARDS, LEADER)):
        rule = "expected the result of to_owner() or to_leader()"
        raise InvalidRequest(f"{TO}: {rule}, got {value!r}", field=TO)
    return Target(unquote(claim), unquote_to_bytes(key))
