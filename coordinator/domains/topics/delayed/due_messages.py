"""The leader task for delayed messages: it proposes to publish those that are due."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.leader_tasks import RETRY_MS, WallClockMonitor, is_current_leader
from coordinator.api.reading import NowView
from coordinator.domains.topics.delayed import records
from coordinator.domains.topics.delayed.commands import (
    AHEAD_MS,
    DUE_PER_ENTRY,
    DelayedMessagesMove,
    DelayedMessagesPublish,
    is_ahead,
)
from coordinator.state.machine.skipping import SkipList

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator.state.machine.requests import Outcome

ENTRIES_MAX: Final = 2
"""Most entries with due messages in flight, so that other writes are not held up."""
CHECKED_PER_TICK: Final = 500


class DueMessages:
    """Proposes to publish what is due, while its member leads.

    A new leader, or one whose clock is set back, also scans for delays that began in the future,
    and restarts them.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._term = 0
        self._wall_clock = WallClockMonitor()
        self._unchecked: bytes | None = None
        """The key at which the scan of delays continues; None if no scan is needed."""
        self._batch = 0
        """The number of the last batch that was proposed."""
        self._is_in_flight = False
        """Whether that batch is still to be applied."""
        self._proposed_ms = 0
        self._failed = SkipList()

    def tick(self) -> None:
        """Propose what is due; to be called often."""
        node, replica = self._node, self._node.replica
        if not is_current_leader(node):
            self._term = 0
            return
        now_ms, wall_ms = replica.now_ms, replica.wall_ms
        is_new_term = node.term != self._term
        if is_new_term:
            self._term, self._is_in_flight = node.term, False
        if self._wall_clock.may_have_gone_back(now_ms, wall_ms, is_new_term=is_new_term):
            self._unchecked = records.due_at()[0]
        elif self._unchecked is None and node.machine.clock_ms > wall_ms + AHEAD_MS:
            # The cluster's clock is ahead of this one, so delays that begin now would be too long.
            self._unchecked = records.due_at()[0]
        if not self._is_in_flight or now_ms > self._proposed_ms + RETRY_MS:
            self._propose_due(now_ms, wall_ms)
        if self._unchecked is not None:
            self._unchecked = self._check_next(self._unchecked, wall_ms)

    def _propose_due(self, now_ms: int, wall_ms: int) -> None:
        view = NowView(self._node.keyspace)
        skip = self._failed.keys(now_ms)
        due = view.scan(*records.due_until(wall_ms), limit=ENTRIES_MAX * DUE_PER_ENTRY + len(skip))
        if skip:
            skipped = set(skip)
            due = [each for each in due if each.key not in skipped]
        if not due:
            return
        self._batch += 1
        self._is_in_flight, self._proposed_ms = True, now_ms
        batch = self._batch

        def on_done(outcome: Outcome | None) -> None:
            self._failed.record(outcome, now_ms)
            if batch == self._batch:
                self._is_in_flight = False

        propose, body = self._node.replica.propose_internal, DelayedMessagesPublish(wall_ms, skip)
        for _ in range(DUE_PER_ENTRY, len(due), DUE_PER_ENTRY):
            propose(body, "planned")
        propose(body, "planned", on_done)

    def _check_next(self, start: bytes, wall_ms: int) -> bytes | None:
        """Check the next page of delays; return the key to continue at, or None at the end."""
        view = NowView(self._node.keyspace)
        checked = view.scan(start, records.due_at()[1], limit=CHECKED_PER_TICK)
        for due in checked:
            try:
                must_move = is_ahead(due, wall_ms)
            except Exception as error:
                self._node.containment.report("Checking a delayed message", error, due.key)
                continue
            if must_move:
                command = DelayedMessagesMove(due.key, wall_ms)
                self._node.replica.propose_internal(command, "clock set back")
                return due.key  # The next tick finds those that this entry leaves.
        return checked[-1].key + b"\0" if len(checked) == CHECKED_PER_TICK else None
