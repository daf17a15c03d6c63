"""The records of teams and of removals. Pure.

=================================  =========================================================
``("", namespaces, team, ns)``     the key prefix and the roles that were made for a namespace
``("", namespaces, removal, ns)``  the namespace is being removed; also the key of its timer
=================================  =========================================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey
from coordinator_sdk.errors import InvalidRequest, NotFound

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn, Records

DOMAIN: Final = "namespaces"
TEAM: Final = "team"
REMOVAL: Final = "removal"


class Team(Struct, array_like=True):
    """The key prefix and the roles that were made for a namespace."""

    prefix: str
    roles: list[str]


class Removal(Struct, array_like=True):
    """The progress of a removal.

    Attributes:
        actor: The user who asked for it, for the audit log of the roles.
        origin: The address that the request came from.
        ranges: The ranges of keys that are still to be deleted.
    """

    actor: str
    origin: str
    ranges: list[tuple[bytes, bytes]]


encode: Final = msgspec.msgpack.Encoder().encode
decode_team: Final = msgspec.msgpack.Decoder(Team).decode
decode_removal: Final = msgspec.msgpack.Decoder(Removal).decode


def team_key(namespace: str) -> bytes:
    """Return the key of a namespace's `Team`."""
    return systemkey.pack("", DOMAIN, TEAM, namespace)


def removal_key(namespace: str) -> bytes:
    """Return the key of a namespace's `Removal`."""
    return systemkey.pack("", DOMAIN, REMOVAL, namespace)


def all_of(kind: str) -> tuple[bytes, bytes]:
    """Return the range of all teams, or of all removals."""
    return systemkey.children("", DOMAIN, kind)


def namespace_of(key: bytes) -> str:
    """Return the namespace that the record of a team or a removal is about."""
    return str(systemkey.unpack(key)[3])


def read_team(records: Records | DomainTxn, namespace: str) -> Team | None:
    """Read what was made for a namespace; None if it was not set up for a team."""
    stored = records.get(team_key(namespace))
    return None if stored is None else decode_team(stored.value)


def check_named(namespace: str) -> None:
    """Refuse the empty name, under which the cluster keeps sessions and its own records.

    Raises:
        InvalidRequest: It is empty.
    """
    if not namespace:
        raise InvalidRequest("namespace: must not be empty", field="namespace")


def being_removed(namespace: str) -> NotFound:
    """Return the error for a request in a namespace that is being removed."""
    return NotFound(f"namespace {namespace!r} is being removed", namespace=namespace)
