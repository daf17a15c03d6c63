"""Notices when a member has had no leader for so long that its clients do better elsewhere."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from coordinator.node.group import LeaderState
from coordinator.raft.quorum import joint_committed
from coordinator_sdk.errors import NoLeader

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from coordinator.raft import RawNode

_log = logging.getLogger("coordinator.node")


class LeaderWatch(LeaderState):
    """Checks with every tick whether this member still has a leader, or leads a majority.

    A follower counts from the last sign of its leader, not from when it gave it up, and has the
    patience of two election timeouts: one for the others to notice, one for the vote. A leader
    that hears of no majority for one timeout is the one that the others are about to replace. It
    sends its clients there even before it gives up its office, which takes a check of the quorum,
    one in each timeout, that finds nobody.

    Args:
        raw: The consensus core.
        last_contact_ms: When each member was heard of last, in milliseconds of the replica's clock.
        timeout_ms: The election timeout.
        sleepless_ns: A clock that goes on while the machine sleeps.
    """

    def __init__(
        self,
        raw: RawNode,
        last_contact_ms: Mapping[int, int],
        *,
        timeout_ms: int,
        sleepless_ns: Callable[[], int],
    ) -> None:
        super().__init__()
        self._raw = raw
        self._last_contact_ms = last_contact_ms
        self._timeout_ms = timeout_ms
        self._limit_ms = 2 * timeout_ms
        self._leaderless_ms = 0
        self._leader_seen_ms = -1
        """When the leader was last heard of; if this member leads, a majority."""
        self._sleepless_ns = sleepless_ns
        self._leader_seen_ns = sleepless_ns()
        """The same moment on the clock that goes on while the machine sleeps."""
        self._now_ms = 0
        self._last_leader = (0, 0)
        """Who led at the last tick, and in which term."""
        self._is_lost = False
        self._was_silent = False

    @property
    def is_leaderless(self) -> bool:
        """Whether there has been no leader for so long that requests are refused."""
        if not self._is_lost:
            return False
        raw = self._raw
        # Whoever has been elected since the last tick has just heard of a majority.
        is_old_leader = raw.is_leader and self._last_leader == (raw.lead, raw.term)
        return not raw.lead or is_old_leader

    @property
    def leaderless_ms(self) -> int:
        """For how long there has been no leader, as of the last tick; 0 while there may be one.

        The state of this member may be as old as that.
        """
        return self._leaderless_ms if self._leaderless_ms and self.is_leaderless else 0

    @property
    def error(self) -> NoLeader:
        """The error for requests meanwhile: for how long, and which voters are silent."""
        incoming, outgoing = self._raw.voters
        voters = sorted({*incoming, *outgoing})
        silent = [
            voter
            for voter in voters
            if voter != self._raw.id
            and self._now_ms - self._last_contact_ms.get(voter, -self._limit_ms - 1)
            > self._limit_ms
        ]
        return NoLeader(
            f"the cluster has had no leader for {self.leaderless_ms / 1000:.0f} s: this member "
            f"hears of {len(voters) - len(silent)} of {len(voters)} voters",
            leaderless_ms=self.leaderless_ms,
            silent=[f"{voter:016x}" for voter in silent],
        )

    def tick(self, now_ms: int) -> None:
        """Check whether there is a leader, and call back if that has changed."""
        self._log_changes()
        self._now_ms = now_ms
        raw, seen_before_ms = self._raw, self._leader_seen_ms
        if self._leader_seen_ms < 0:
            self._leader_seen_ms = now_ms
        if raw.is_leader:
            self._leader_seen_ms = max(self._leader_seen_ms, self._majority_heard_ms(now_ms))
            self._limit_ms = self._timeout_ms
        elif raw.lead:
            self._leader_seen_ms = max(
                self._leader_seen_ms, self._last_contact_ms.get(raw.lead, now_ms)
            )
            self._limit_ms = 2 * self._timeout_ms
        is_silent = now_ms - self._leader_seen_ms > self._limit_ms
        if raw.is_leader:
            # After a pause of this process, what has come meanwhile is read after the first tick.
            self._is_lost = is_silent and self._was_silent
        else:
            self._is_lost = not raw.lead and (self._is_lost or is_silent)
        self._was_silent = is_silent
        was_lost = self._leaderless_ms > 0
        clock_ns = self._sleepless_ns()
        if self._leader_seen_ms != seen_before_ms:
            self._leader_seen_ns = clock_ns - 1_000_000 * (now_ms - self._leader_seen_ms)
        self._leaderless_ms = (
            max(1, (clock_ns - self._leader_seen_ns) // 1_000_000) if self._is_lost else 0
        )
        if self._is_lost != was_lost:
            self._notify(is_lost=self._is_lost)

    def _majority_heard_ms(self, now_ms: int) -> int:
        """Give since when a majority, with this member, has not been silent at once."""
        moments = {**self._last_contact_ms, self._raw.id: now_ms}
        return min(now_ms, joint_committed(*self._raw.voters, moments))

    def _log_changes(self) -> None:
        raw = self._raw
        lead, term = raw.lead, raw.term
        if lead == self._last_leader[0] and (term == self._last_leader[1] or not lead):
            return
        self.leaders_seen += lead not in (0, self._last_leader[0])
        self._last_leader = (lead, term)
        if not lead:
            _log.info("no leader in term %d", term)
        else:
            who = "this member" if lead == raw.id else f"member {lead:016x}"
            _log.info("%s leads in term %d", who, term)
