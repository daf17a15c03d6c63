"""Checks that an abandoned write is not proposed long after its outcome was reported as unknown."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.replica.effects import Proposal
from coordinator_sdk.errors import NotApplied, error_from_wire
from coordinator_sdk.protocol.kv import Put
from tests.simulation.client import Client
from tests.simulation.network import Broken
from tests.simulation.record import Record

LATE_SECONDS = 10.0
"""How long a write may still be proposed after its outcome was reported as unknown."""


class GivenUp:
    """Checks every leader's proposals for abandoned writes.

    Args:
        record: Where broken promises are noted.
    """

    def __init__(self, record: Record) -> None:
        self._record = record
        self._moments: dict[tuple[int, int], float] = {}

    async def give_up(self, client: Client, body: Put) -> None:
        """Send a write, and never retry it."""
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
        """Check what is appended to a log."""
        now = self._record.now()
        for proposal in proposals:
            acknowledged_at = self._moments.get((proposal.client, proposal.sequence))
            if acknowledged_at is not None and now > acknowledged_at + LATE_SECONDS:
                late = now - acknowledged_at
                self._record.violate(f"a change was proposed {late:.1f} s after it was given up")

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Check the proposals of all members during the block."""
        note_before = RaftSequencer._track_in_flight

        def note(order: RaftSequencer, proposals: list[Proposal], first: int) -> Any:
            self.look(proposals)
            note_before(order, proposals, first)

        RaftSequencer._track_in_flight = note  # type: ignore[method-assign, assignment]
        try:
            yield
        finally:
            RaftSequencer._track_in_flight = note_before  # type: ignore[method-assign]
