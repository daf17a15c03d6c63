"""Changes that are given up: nothing may begin with them long after their callers were told."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from coordinator.engines.raft.order import RaftOrder
from coordinator.replica.effects import Proposal
from coordinator_sdk.errors import NotApplied, error_from_wire
from coordinator_sdk.protocol.kv import Put
from tests.simulation.client import Client
from tests.simulation.network import Broken
from tests.simulation.record import Record

LATE_SECONDS = 10.0
"""How long after its caller was told that the outcome is unknown a change may still be proposed."""


class GivenUp:
    """Looks at every proposal of every leader.

    Args:
        record: Where broken promises are noted.
    """

    def __init__(self, record: Record) -> None:
        self._record = record
        self._moments: dict[tuple[int, int], float] = {}

    async def give_up(self, client: Client, body: Put) -> None:
        """Make a change, and never ask again what became of it."""
        client_id, sequence = await client.next_request()
        try:
            outcome = await client.link.propose(body, client_id, sequence, 0)
        except Broken:
            error: Exception | None = None
        else:
            if outcome.error is None:
                return
            error = error_from_wire(*outcome.error)
        if isinstance(error, NotApplied):
            self._record.denied.append(body)
        else:
            self._moments[client_id, sequence] = self._record.now()
            self._record.counts["changes given up"] += 1

    def look(self, proposals: list[Proposal]) -> None:
        """Look at what is put into a log."""
        now = self._record.now()
        for proposal in proposals:
            acknowledged_at = self._moments.get((proposal.client, proposal.sequence))
            if acknowledged_at is not None and now > acknowledged_at + LATE_SECONDS:
                late = now - acknowledged_at
                self._record.violate(f"a change was proposed {late:.1f} s after it was given up")

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Look at what is put into the logs of members."""
        note_before = RaftOrder._track_in_flight

        def note(order: RaftOrder, proposals: list[Proposal], first: int) -> Any:
            self.look(proposals)
            note_before(order, proposals, first)

        RaftOrder._track_in_flight = note  # type: ignore[method-assign, assignment]
        try:
            yield
        finally:
            RaftOrder._track_in_flight = note_before  # type: ignore[method-assign]
