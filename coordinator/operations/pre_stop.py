"""Decides whether this member can stop without costing the cluster its majority.

Several members may ask at once. Each first marks itself as leaving, and only then reads the status
of the others, so of any two, at least one sees the other's mark. Only an approval leaves the mark
in place: it ends when a request is refused, or when its caller leaves. A refused caller asks again
after a random pause.

If all working voters are leaving, the whole cluster is being shut down, and nobody waits. So that
their requests overlap, a member that only such a shutdown could release is slow to refuse.
One of only two voters does wait, because a cluster of three has two while a member is replaced.
"""

from __future__ import annotations

import asyncio
import logging
import math
from typing import TYPE_CHECKING, Final

from coordinator.node.faults.serving import Cause

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator.node.peers.member_status import ReceivedStatus

logger: Final = logging.getLogger("coordinator.prestop")

MARK_SECONDS: Final = 10.0
"""How long a mark outlives its approval. The stop signal comes sooner."""
OVERLAP_SECONDS: Final = 0.5
"""How long a request waits for those of the other voters."""
ANSWER_SECONDS: Final = 1.0
POLL_SECONDS: Final = 0.02
SILENT_SECONDS: Final = 10.0
"""A linked member whose status is older is considered broken, and not just slow."""
LAG_ENTRIES: Final = 1000
"""A member that is further behind would delay commits."""


class PreStop:
    """Answers the requests of a supervisor that is about to stop this member."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._clock = asyncio.get_running_loop().time
        self._decision: asyncio.Task[str] | None = None
        self._refused_at = -math.inf

    async def objection(self) -> str:
        """Announce the stop to the other members; return why it must wait, or an empty string.

        Canceling the call withdraws the announcement.
        """
        statuses = self._node.cluster.statuses
        if self._decision is None or not statuses.stop_requests:
            self._decision = asyncio.create_task(self._decide())
        statuses.stop_requests += 1
        try:
            objection = await asyncio.shield(self._decision)
        except asyncio.CancelledError:
            logger.info("a stop of this member was announced, but the caller has left")
            raise
        finally:
            statuses.stop_requests -= 1
            if not statuses.stop_requests:  # The others may approve stops from now on.
                self._decision.cancel()
        now = self._clock()
        if not objection:
            logger.info("a stop of this member was announced, and is approved")
        elif now > self._refused_at + MARK_SECONDS:  # A waiting caller keeps asking.
            logger.warning("a stop of this member was announced, and must wait: %s", objection)
        statuses.leaving_until = 0.0 if objection else now + MARK_SECONDS
        self._refused_at = now if objection else -math.inf
        return objection

    async def _decide(self) -> str:
        node, deadline = self._node, self._clock() + OVERLAP_SECONDS
        while node.cluster.engine == "raft" and self._is_working_voter():
            applied = node.machine.index
            answers = await self._ask_voters()
            leaving = {member for member, each in answers.items() if each.is_leaving}
            able = {member: each for member, each in answers.items() if _is_able(each, applied)}
            voters = node.machine.conf_state.voters
            majority = len(voters) // 2 + 1
            remaining = _largest_following({each: able[each] for each in able.keys() - leaving})
            if node.serving.cause is None:  # A voter that has not answered may then only be slow.
                answers = self._statuses_since(self._clock() - SILENT_SECONDS)
            if remaining >= majority or not _has_majority_to_protect(answers, leaving, majority):
                break
            # If only the others' marks are in the way, keeping this one would block them in turn.
            if _largest_following(able) >= majority or self._clock() > deadline:
                serving = f"{remaining} of {len(voters)} voters would be serving"
                return f"without this member, only {serving}"
        return ""

    def _is_working_voter(self) -> bool:
        """Whether this member counts toward a majority, which it also does during an election."""
        node = self._node
        return (
            node.member_id in node.machine.conf_state.voters
            and node.serving.cause in (None, Cause.NO_LEADER)
            and not node.machine.differs_from
        )

    def _linked_voters(self) -> set[int]:
        return set(self._node.cluster.reachable_members()) & {*self._node.machine.conf_state.voters}

    def _statuses_since(self, moment: float) -> dict[int, ReceivedStatus]:
        """Return the statuses of linked voters that were requested after a moment."""
        linked = self._linked_voters()
        return {
            member: each
            for member, each in self._node.cluster.statuses.received.items()
            if member in linked and each.at - each.round_trip > moment
        }

    async def _ask_voters(self) -> dict[int, ReceivedStatus]:
        """Return the current status of each voter that answers in time."""
        began = self._clock()
        await asyncio.sleep(POLL_SECONDS)  # Only its time tells this request from earlier ones.
        self._node.cluster.refresh_statuses()
        while True:
            answers = self._statuses_since(began)
            if answers.keys() == self._linked_voters() or self._clock() > began + ANSWER_SECONDS:
                return answers
            await asyncio.sleep(POLL_SECONDS)


def _has_majority_to_protect(
    peers: dict[int, ReceivedStatus], leaving: set[int], majority: int
) -> bool:
    """Whether a majority works, including this member, and part of it is meant to stay."""
    working = {member for member, each in peers.items() if not _is_broken(each)}
    return 1 + len(working) >= majority and not working <= leaving


def _is_broken(peer: ReceivedStatus) -> bool:
    has_fault = any(finding.kind == "not_serving" for finding in peer.findings)
    return has_fault or peer.status.differs_from != 0


def _is_able(peer: ReceivedStatus, applied: int) -> bool:
    """Whether a member serves, and has nearly caught up with an index."""
    return (
        peer.status.leader != 0
        and peer.status.applied_index >= applied - LAG_ENTRIES
        and not _is_broken(peer)
    )


def _largest_following(peers: dict[int, ReceivedStatus]) -> int:
    """Return the most votes that one of these members could get from them.

    The links matter, because the members learn a replaced pod's address at different times.
    """

    def reaches(sender: int, receiver: int) -> bool:
        reached = peers[sender].reached
        return sender == receiver or reached is None or receiver in reached

    votes = (sum(reaches(one, other) and reaches(other, one) for other in peers) for one in peers)
    return max(votes, default=0)
