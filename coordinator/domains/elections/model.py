"""The records, keys and API views of elections. Pure.

Leadership is a grant with a value: see `coordinator.state.grants.queue` for its records and rules.
The holder is the leader, the waiters are the candidates.

A waiting candidate takes over in the revision in which the leader leaves, so observers see no
``vacant`` change between the two leaders.
"""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.state.domain import Records
from coordinator.state.grants.grant_views import GrantView
from coordinator.state.grants.queue import ExclusiveQueue
from coordinator_sdk.protocol.elections import (
    ElectionCandidate,
    ElectionChange,
    ElectionInfo,
    ElectionLeader,
    ElectionResult,
)
from coordinator_sdk.protocol.kv import Event, EventType, KeyValue

ELECTED = "elected"
PROCLAIMED = "proclaimed"
VACANT = "vacant"

ELECTIONS = ExclusiveQueue("elections", ElectionResult)
VIEW = GrantView(ELECTIONS, ElectionInfo, ElectionLeader, ElectionCandidate)


def state_change(records: Records, revision: int, namespace: str, name: str) -> ElectionChange:
    """Return the state at ``revision`` as a change: the first item of a new observer."""
    return _change(revision, records.get(ELECTIONS.holder_key(namespace, name)))


def change(revision: int, events: Sequence[Event]) -> ElectionChange:
    """Return what one revision did to the leader's record.

    A leader's departure and its successor's election are one change: the last event counts.
    """
    last = events[-1]
    return _change(revision, last.kv if last.type == EventType.PUT else None)


def _change(revision: int, held: KeyValue | None) -> ElectionChange:
    if held is None:
        return ElectionChange(revision, VACANT)
    kind = ELECTED if held.version == 1 else PROCLAIMED
    return ElectionChange(revision, kind, VIEW.holder(held))
