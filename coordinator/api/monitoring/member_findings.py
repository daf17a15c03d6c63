"""Detect problems of members: no leader, unreachable members, no space, differing states."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.domain_events import EventDescription
from coordinator.api.monitoring.space import describe_space
from coordinator_sdk.protocol.monitoring import BAD, INFO, WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.monitoring.event_log import EventLog
    from coordinator.node.node import Node

SILENT_MS: Final = 3000
"""A member that is not reached for longer counts as lost."""


class MemberFindings:
    """Detects problems of members, and logs leader changes.

    Args:
        node: This member.
        events: Receives an event for each leader change.
    """

    def __init__(self, node: Node, events: EventLog) -> None:
        self._node = node
        self._events = events
        self._leader = node.cluster.leader
        self._silent_since_ms: dict[int, int] = {}

    def name(self, member: int) -> str:
        """Return a member's name, or its id if it has none."""
        info = self._node.machine.members.get(member)
        return info.name if info is not None and info.name else f"{member:016x}"

    def tick(self) -> None:
        """Log an event if the leader has changed."""
        lead = self._node.cluster.leader
        if lead and lead != self._leader:
            name = self.name(lead)
            verb = "leads" if self._node.cluster.engine == "raft" else "is on duty"
            happening = EventDescription(
                "leader", INFO, name, f"{name} {verb} since term {self._node.term}"
            )
            self._events.note(self._node.replica.wall_ms, happening)
            self._leader = lead

    def find(self, now_ms: int) -> Iterator[ClusterFinding]:
        """Yield the current problems, given Unix time."""
        node = self._node
        silent = self._silent(now_ms)
        leaderless_ms = node.cluster.leader_watch.leaderless_ms
        if leaderless_ms:
            yield self._no_leader(now_ms - leaderless_ms)
        yield from self._lost(silent, has_leader=not leaderless_ms)
        yield from self._without_space()
        for member, alarm in node.machine.alarms:
            if alarm == "CORRUPT":
                yield ClusterFinding(
                    "corrupt",
                    BAD,
                    f"{self.name(member)} has another state than the others",
                    "It is rebuilt from the others by itself; if this stays, its log says why.",
                    member=member,
                )

    def _silent(self, now_ms: int) -> dict[int, int]:
        """Return the members that have been unreachable for `SILENT_MS`, and since when."""
        reached = {*self._node.cluster.reachable_members(), self._node.member_id}
        self._silent_since_ms = {
            member: self._silent_since_ms.get(member, now_ms)
            for member, info in self._node.machine.members.items()
            if member not in reached and info.is_started
        }
        return {
            member: since_ms
            for member, since_ms in self._silent_since_ms.items()
            if now_ms - since_ms >= SILENT_MS
        }

    def _no_leader(self, since_ms: int) -> ClusterFinding:
        node = self._node
        if node.cluster.engine != "raft":
            name = self.name(node.member_id)
            return ClusterFinding(
                "no_leader",
                BAD,
                f"The system that keeps the log does not answer {name}. Writes are refused there",
                f"See that it runs, and why {name} can't reach it; what {name} has is served.",
                since_ms,
                node.member_id,
            )
        voters = node.machine.conf_state.voters
        reached = {*node.cluster.reachable_members(), node.member_id}
        lost = sorted(self.name(voter) for voter in voters if voter not in reached)
        reachable, own = len(voters) - len(lost), self.name(node.member_id)
        if 2 * reachable > len(voters):
            problem = f"No leader, though {reachable} of {len(voters)} members are there"
            advice = "They are electing one. If this stays, see their logs and the network."
        else:
            answer = "answers" if reachable == 1 else "answer"
            problem = f"No quorum: {reachable} of {len(voters)} members {answer}"
            missing = len(voters) // 2 + 1 - reachable
            names = _listed(lost, "or" if missing < len(lost) else "and")
            advice = f"Start {names}, or see why {own} can't reach them."
        return ClusterFinding("no_leader", BAD, f"{problem}. Writes are refused", advice, since_ms)

    def _lost(self, silent: dict[int, int], *, has_leader: bool) -> Iterator[ClusterFinding]:
        voters = self._node.machine.conf_state.voters
        spare = sum(voter not in silent for voter in voters) - (len(voters) // 2 + 1)
        if self._node.cluster.engine != "raft":
            more = ""
        elif spare > 0:
            more = f"; {spare} more may fail"
        else:
            more = "; none more may fail without an outage"
        for member, since_ms in silent.items():
            name = self.name(member)
            yield ClusterFinding(
                "member_lost",
                WARNING,
                f"{name} does not answer{more if has_leader else ''}",
                f"Start {name}, or see why {self.name(self._node.member_id)} can't reach it.",
                since_ms,
                member,
            )

    def _without_space(self) -> Iterator[ClusterFinding]:
        node = self._node
        name = self.name(node.member_id)
        no_space = partial(ClusterFinding, "no_space", BAD)
        if node.is_disk_full:
            yield no_space(
                f"The disk of {name} is full. Writes are refused there",
                f"Free space in {node.config.data_dir} or on its disk; {name} then goes on by "
                "itself.",
                member=node.member_id,
            )
        if node.cluster.lacks_space:
            yield no_space(
                "The system that keeps the log has no space left. Writes are refused",
                "Free space there, or raise its quota; the cluster then goes on by itself.",
            )
        if node.machine.is_full:
            size = f"{node.machine.quota_bytes / (1 << 20):,.0f} MiB"
            yield no_space(
                f"The quota of {size} is used up. Writes are refused",
                f"Most space is taken by {describe_space(node.machine)}. Delete some of that, or "
                "raise --quota-backend-bytes; writes then resume.",
            )
        elif node.machine.refuses_growth:
            yield no_space(
                "Somebody has raised the alarm NOSPACE. Writes are refused",
                "End it with `coordctl alarm disarm`.",
            )


def _listed(names: list[str], last: str) -> str:
    return f" {last} ".join(filter(None, (", ".join(names[:-1]), names[-1])))
