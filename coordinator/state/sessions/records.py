"""The record of a session, kept in the system keyspace under its lease.

The record is attached to the session's lease, so it ends with the lease, and past sessions can be
read from history like any key.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey
from coordinator_sdk.errors import SessionNotFound

DOMAIN = "sessions"
_NAMESPACE = ""
"""Sessions belong to the cluster, not to a namespace."""


class SessionRecord(Struct, array_like=True):
    """The client of a session. ``opened_ms`` is Unix time by the cluster's clock."""

    session: int
    ttl_ms: int
    application: str
    host: str
    pid: int
    actor: str
    origin: str
    opened_ms: int
    metadata: dict[str, str]


encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(SessionRecord).decode


def key(session: int) -> bytes:
    """Return the system key of a session's record."""
    return systemkey.pack(_NAMESPACE, DOMAIN, "session", session)


def every() -> tuple[bytes, bytes]:
    """Return the range of all session records."""
    return systemkey.children(_NAMESPACE, DOMAIN, "session")


def not_found(session: int) -> SessionNotFound:
    """Return the error for a session that is not live."""
    return SessionNotFound(
        f"session {session:016x} does not exist or has ended", session=f"{session:016x}"
    )
