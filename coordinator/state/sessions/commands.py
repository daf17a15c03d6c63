"""Opening and closing sessions, as the state machine applies them."""

from __future__ import annotations

from typing import Protocol

from coordinator.state.sessions import records
from coordinator.state.sessions.records import SessionRecord
from coordinator_sdk.protocol.kv import KeyValue, LeaseRevokeResult
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen, SessionOpenResult


class SessionTxn(Protocol):
    """The part of an entry's transaction that the session commands need."""

    def put(self, key: bytes, value: bytes, lease: int = 0) -> KeyValue:
        """Write one system record."""

    def grant_lease(self, lease: int, ttl_ms: int, kind: str) -> int:
        """Create a lease; return its TTL in milliseconds, which may have been raised."""

    def session_exists(self, session: int) -> bool:
        """Return whether a lease exists and is a session."""

    def end_lease(self, lease: int) -> LeaseRevokeResult:
        """End a lease, and delete the keys attached to it."""

    def sender_and_time(self) -> tuple[str, str, int]:
        """Return the entry's actor, origin and clock."""


def apply_open(txn: SessionTxn, command: SessionOpen) -> SessionOpenResult:
    """Open a session: a lease, and a record that describes its client."""
    ttl_ms = txn.grant_lease(command.session, command.ttl_ms, "session")
    actor, origin, clock_ms = txn.sender_and_time()
    record = SessionRecord(
        session=command.session,
        ttl_ms=ttl_ms,
        application=command.application,
        host=command.host,
        pid=command.pid,
        actor=actor,
        origin=origin,
        opened_ms=clock_ms,
        metadata=command.metadata,
    )
    txn.put(records.key(command.session), records.encode(record), command.session)
    return SessionOpenResult(command.session, ttl_ms)


def apply_close(txn: SessionTxn, command: SessionClose) -> LeaseRevokeResult:
    """Close a session.

    Raises:
        SessionNotFound: It does not exist, or has ended already.
    """
    if not txn.session_exists(command.session):
        raise records.not_found(command.session)
    return txn.end_lease(command.session)
