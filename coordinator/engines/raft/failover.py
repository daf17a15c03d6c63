"""Elects a new leader quickly when there is evidence that the old one's process has ended.

With such evidence a follower forgets the leader, so that it may vote for another, and campaigns
after a short random delay that keeps candidates from colliding. Without evidence it does the same
after one election timeout of silence; the Raft core alone would wait for up to two, to keep
candidates apart. Pre-vote and quorum still decide, so a false alarm costs only a round of messages.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.raft import StateType

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from coordinator.raft import RawNode

_CANDIDATES: Final = (StateType.CANDIDATE, StateType.PRE_CANDIDATE)
FIRST_DELAY_MS: Final = (0, 50)
"""Shortest and longest delay before the first campaign."""
RETRY_DELAY_MS: Final = (50, 150)
"""Shortest and longest delay before each further campaign."""
TRIES_MAX: Final = 10
"""Campaigns after a leader's death; by then the regular election timeout takes over."""
SPLIT_VOTE_TRIES_MAX: Final = 3
"""Campaigns after an election without a winner, which most likely was a split vote."""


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
        self._tries = 0  # Campaigns that are still to come.
        self._next_retry_ms = 0
        self.is_stopped = False

    def process_died(self, member: int) -> None:
        """Campaign soon if the member whose process has ended was the leader."""
        raw = self._raw
        if raw.lead != member or raw.is_leader:
            return
        raw.forget_leader()
        self._schedule()
        is_idle = not self._tries
        self._tries = TRIES_MAX
        if is_idle:
            self._campaign_after(FIRST_DELAY_MS)

    def tick(self, now_ms: int, election_timeout_ms: int) -> None:
        """Replace a silent leader, and retry a failed campaign early.

        Early retries are limited to a few per election timeout.
        """
        raw = self._raw
        if raw.lead and raw.raft.election_elapsed >= raw.raft.election_timeout:
            self.process_died(raw.lead)
        if self._tries or raw.lead or raw.raft.state not in _CANDIDATES:
            return
        if now_ms >= self._next_retry_ms:
            self._next_retry_ms = now_ms + election_timeout_ms
            self._tries = SPLIT_VOTE_TRIES_MAX
            self._campaign_after(RETRY_DELAY_MS)

    def _campaign_after(self, span_ms: tuple[int, int]) -> None:
        self._call_later(self._draw.uniform(*span_ms) / 1000, self._campaign)

    def _campaign(self) -> None:
        raw = self._raw
        if self.is_stopped or raw.lead or raw.is_leader:
            self._tries = 0
            return
        self._tries -= 1
        raw.campaign()
        self._schedule()
        if self._tries:
            self._campaign_after(RETRY_DELAY_MS)
