"""Identify the process of a session for a finding, even after the session has ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.revisions import values_of
from coordinator.state.keyspace.records import SYSTEM, Version
from coordinator.state.sessions import records as sessions
from coordinator_sdk.protocol.monitoring import FindingProcess

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue


def process_of(node: Node, session: int) -> FindingProcess | None:
    """Return the process of a session that is live or has only just ended."""
    value = _last_value(node, session)
    return None if value is None else _decode(value)


def ttl_of(node: Node, session: int) -> int:
    """Return the TTL of such a session in milliseconds; 0 if it is unknown."""
    value = _last_value(node, session)
    return 0 if value is None else sessions.decode(value).ttl_ms


async def past_process_of(node: Node, session: int) -> FindingProcess | None:
    """Return the process of any session in the history, which may have to be read from disk."""
    if (record := _last_record(node, session)) is None:
        return None
    [value] = await values_of(node, [record])
    return None if value is None else _decode(value)


def _last_value(node: Node, session: int) -> bytes | None:
    record = _last_record(node, session)
    if isinstance(record, Version):
        record = node.keyspace.resolve(record)
    return None if record is None else record.value


def _last_record(node: Node, session: int) -> KeyValue | Version | None:
    store, key = node.keyspace.stores[SYSTEM], sessions.key(session)
    earlier = (each for each in reversed(store.history.get(key, [])) if each.version)
    return store.live.get(key) or next(earlier, None)


def _decode(value: bytes) -> FindingProcess:
    session = sessions.decode(value)
    # The port of an outgoing connection would be mistaken for one on which the process listens.
    address = session.origin.rpartition(":")[0].strip("[]")
    return FindingProcess(session.application, session.host, session.pid, address, session.actor)
