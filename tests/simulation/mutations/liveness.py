"""Mutations that lose no data, but keep a healthy majority from serving."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from coordinator.engines.raft.sequencer import READ_RETRY_MS, RaftSequencer
from coordinator.engines.shared.core.progress import EndQuery
from coordinator.node.faults.comparison import Comparison
from coordinator.node.faults.stall import Progress, StallDetector
from coordinator.raft import RaftCore
from coordinator.state.machine import membership
from coordinator.wire.peer import ChainAt
from coordinator.wire.raft import Message


def answer_replies(take: Any) -> Any:
    """A member broadcasts its chain for any report, unless its table shows that it already has."""

    def mutant(self: Comparison, member: int, report: ChainAt) -> None:
        take(self, member, report)
        chain = self._machine.chain_at(report.index)
        if chain is not None and not self._table.knows(self._own, report.index):
            for other in membership.configured(self._machine.conf_state):
                if other != self._own:
                    self._outbox.send_chain(other, ChainAt(report.index, chain))

    return mutant


def discard_slow_reads(ask_read_index: Any) -> Any:
    """A fixed timer replaces the request for a read index, so a slow answer never counts."""

    def mutant(self: RaftSequencer) -> Any:
        if self._replica.now_ms - self._read_sent_ms >= READ_RETRY_MS:
            self._read_context = b""
        return ask_read_index(self)

    return mutant


def serve_without_applying(tick: Any) -> Any:
    """A follower counts as healthy as long as it hears from its leader."""

    def mutant(self: StallDetector, now_ms: int, progress: Progress, **facts: bool) -> None:
        if not facts["leads"]:
            progress = replace(progress, applied=progress.committed, is_left_behind=False)
        tick(self, now_ms, progress, **facts)

    return mutant


def resign_when_slow(tick: Any) -> Any:
    """A leader resigns over a slow write, without evidence that another disk is faster."""

    def mutant(self: StallDetector, now_ms: int, progress: Progress, **facts: bool) -> None:
        tick(self, now_ms, progress, **facts)
        self.should_resign = self.log_write.ms > self._limit_ms

    return mutant


def answer_polls_while_voting(answer_poll: Any) -> Any:
    """A member supports the next election while it still stores its vote for the current one."""

    def mutant(self: RaftCore, request: Message) -> None:
        is_durable, self.is_term_durable = self.is_term_durable, True
        answer_poll(self, request)
        self.is_term_durable = is_durable

    return mutant


def time_out_while_voting(wait_for_disk: Any) -> Any:
    """The election timeout allows for no disk, however long this member's own vote has taken."""
    return lambda self: None


def take_over_only_when_idle(lag_ms: Any) -> Any:
    """A replica with a read in flight never takes over the duties."""

    def mutant(self: EndQuery, now_ms: int) -> int:
        return 0 if self._in_flight is None else now_ms

    return mutant
