"""Stores the outcomes of a batch in the request table. Pure.

The table's accounts are updated once for consecutive commands of a client, and end as they would
with `RequestTable.record` for each command. That method itself gets every outcome that could reach
a limit of the table, so that all members drop the same outcomes at the same entry.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from coordinator.state.machine import requests
from coordinator.state.machine.requests import StoredOutcome, is_tiny

if TYPE_CHECKING:
    from coordinator.state.machine.requests import ClientOutcomes, Outcome, RequestTable
    from coordinator.wire.command import Envelope

_encode = msgspec.msgpack.Encoder().encode


class BatchOutcomes:
    """Adds results to a request table; nothing else may change the table until `settle`.

    Args:
        table: The request table.
        format: The cluster's format.
    """

    __slots__ = (
        "_bytes",
        "_client",
        "_count",
        "_format",
        "_index",
        "_outcomes",
        "_room_bytes",
        "_room_count",
        "_table",
    )

    def __init__(self, table: RequestTable, format: int) -> None:
        self._table, self._format = table, format
        self._client = self._index = 0
        self._outcomes: ClientOutcomes
        # What was added for that client and is not accounted for yet, and how much may be.
        self._count = self._bytes = self._room_count = self._room_bytes = 0

    def is_first_try(self, envelope: Envelope[Any]) -> bool:
        """Return whether a command with a request id is certainly new, and its client's own."""
        client, sequence = envelope.client, envelope.sequence
        outcomes = self._outcomes if client == self._client else self._table.outcomes_of(client)
        return (
            outcomes is not None
            and sequence not in outcomes.records
            and outcomes.floor <= sequence > outcomes.dropped_through
            and len(outcomes.records) < requests.RECORDS_PER_CLIENT
            and (not envelope.actor or envelope.actor == outcomes.actor)
        )

    def add(self, envelope: Envelope[Any], index: int, outcome: Outcome) -> None:
        """Store the result of the command at an index, for which `is_first_try` was true."""
        client, floor, result = envelope.client, envelope.floor, outcome.result
        if client != self._client or floor > self._outcomes.floor:
            self._begin(client, floor)
        raw = b""
        if not is_tiny(result):
            result, raw = None, _encode(result)
            self._bytes += len(raw)
        if (
            self._count >= self._room_count
            or self._bytes > self._room_bytes
            or len(raw) > requests.RESULT_BYTES_MAX
        ):
            self._bytes -= len(raw)
            self.settle()
            body, sequence = envelope.body, envelope.sequence
            self._table.record(client, sequence, floor, body, outcome, index, self._format)
            return
        self._index = index
        self._count += 1
        self._outcomes.records[envelope.sequence] = StoredOutcome(
            envelope.body, 0, "", outcome.revision, None, False, result, raw
        )

    def _begin(self, client: int, floor: int) -> None:
        self.settle()
        table = self._table
        outcomes = table.outcomes_of(client)
        assert outcomes is not None
        self._client, self._outcomes = client, outcomes
        if floor > outcomes.floor:
            table.raise_floor(client, outcomes, floor)
        self._room_count, self._room_bytes = table.room()

    def settle(self) -> None:
        """Bring the table's accounts up to date."""
        if self._count:
            self._table.account(
                self._client, self._outcomes, self._index, self._count, self._bytes, self._format
            )
        self._client = self._count = self._bytes = 0
