"""Elects a new leader quickly when there is evidence that the old one's process has ended.

With such evidence a follower forgets the leader, so that it may vote for another, and campaigns
after a short random delay that keeps candidates from colliding. Without evidence it does the same
after one election timeout of silence; the Raft core alone would wait for up to two, to keep
candidates apart. Pre-vote and quorum still decide, so a false alarm costs only a round of messages.

Between distant members, the random delay is shorter than a round trip. Two rules keep campaigns
from interrupting each other even then:

- Only pre-votes are retried, with backoff. A real election gets the whole election timeout, unless
  a rejection shows that the vote is split.
- A member that grants a pre-vote withdraws its own campaign. If two have asked each other, the one
  with the longer log continues, or else the one with the higher id.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.raft import StateType
from coordinator.raft.messages import NO_ONE

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from coordinator.raft import RawNode
    from coordinator.wire.raft import Message

FIRST_DELAY_MS: Final = (0, 50)
"""Shortest and longest delay before the first campaign."""
RETRY_DELAY_MS: Final = (50, 150)
"""Shortest and longest delay before the first retry."""
BACKOFF_MAX: Final = 8
"""The delay doubles with each retry, up to this multiple."""


class Failover:
    """Campaigns when the leader has died.

    Args:
        raw: The Raft core.
        draw: Source of the random delays.
        call_later: The event loop's ``call_later``.
        schedule: Requests a turn of the node's loop.
    """

    def __init__(
        self,
        raw: RawNode,
        draw: random.Random,
        *,
        call_later: Callable[[float, Callable[[], None]], object],
        schedule: Callable[[], None],
    ) -> None:
        self._raw = raw
        self._draw = draw
        self._call_later = call_later
        self._schedule = schedule
        self._series: object | None = None
        """Identifies the current series of campaigns; timers of an earlier series do nothing."""
        self._withdrawn_for: set[tuple[int, int]] = set()
        """The members and terms for which this one has withdrawn since it last had a leader."""
        self.is_stopped = False

    def process_died(self, member: int) -> None:
        """Campaign soon if the member whose process has ended was the leader."""
        raw = self._raw
        if raw.lead != member or raw.is_leader:
            return
        raw.forget_leader()
        self._schedule()
        self._start_series(FIRST_DELAY_MS)

    def tick(self) -> None:
        """Replace a silent leader, and retry an unanswered pre-vote or a split vote early."""
        raft = self._raw.raft
        if raft.lead:
            self._withdrawn_for.clear()
            if raft.election_elapsed >= raft.election_timeout:
                self.process_died(raft.lead)
        elif self._series is None and (raft.state == StateType.PRE_CANDIDATE or self._is_split()):
            self._start_series(RETRY_DELAY_MS)

    def on_pre_vote(self, request: Message) -> None:
        """Withdraw in favor of a member whose request for a pre-vote the core has just granted."""
        raft = self._raw.raft
        own_log = (raft.log.last_term, raft.log.last_index)
        rival_log = (request.log_term, request.index)
        if raft.lead or request.term <= raft.term or rival_log < own_log:
            return
        if raft.state == StateType.CANDIDATE and not self._is_split():
            return
        has_precedence = (own_log, raft.id) > (rival_log, request.from_)
        if raft.state == StateType.PRE_CANDIDATE and has_precedence:
            return
        # Each rival gets one chance: one that can send but not receive would ask forever.
        if (request.from_, request.term) not in self._withdrawn_for:
            self._withdrawn_for.add((request.from_, request.term))
            self._series = None
            raft.become_follower(raft.term, NO_ONE)

    def _is_split(self) -> bool:
        """Return whether this member is a candidate that a voter has rejected."""
        raft = self._raw.raft
        _, rejections, _ = raft.tracker.tally_votes()
        return raft.state == StateType.CANDIDATE and rejections > 0

    def _start_series(self, span_ms: tuple[int, int]) -> None:
        self._series = object()
        campaign = partial(self._campaign, self._series, self._raw.term, 1)
        self._call_later(self._draw.uniform(*span_ms) / 1000, campaign)

    def _campaign(self, series: object, term: int, backoff: int) -> None:
        raw = self._raw
        if series is not self._series:
            return
        # A new term means that an election is in progress, which a campaign would interrupt.
        if self.is_stopped or raw.lead or raw.term != term:
            self._series = None
            return
        raw.campaign()
        self._schedule()
        retry = partial(self._campaign, series, term, min(2 * backoff, BACKOFF_MAX))
        self._call_later(backoff * self._draw.uniform(*RETRY_DELAY_MS) / 1000, retry)
