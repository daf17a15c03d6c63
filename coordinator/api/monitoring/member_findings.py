"""Detect problems of members: not serving, unreachable, out of space, or diverged."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.disk_findings import disk_advice
from coordinator.api.monitoring.domain_events import EventDescription
from coordinator.api.monitoring.formatting import counted
from coordinator.api.monitoring.space import describe_space
from coordinator.node.faults import lost_files
from coordinator.node.faults.serving import Cause
from coordinator_sdk.protocol.monitoring import BAD, INFO, WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.monitoring.event_log import EventLog
    from coordinator.node.node import Node

SILENT_MS: Final = 3000
"""A member that is not reached for longer counts as lost."""
UNANSWERED_SECONDS: Final = 5.0
"""A member that leaves requests for its status unanswered for longer is not reached."""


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
        self._asked_at: dict[int, float] = {}
        """When each member was first asked for its status since its last answer."""

    def name(self, member: int) -> str:
        """Return a member's name, or its id if it has none."""
        info = self._node.machine.members.get(member)
        return info.name if info is not None and info.name else f"{member:016x}"

    def _with_address(self, member: int) -> str:
        info = self._node.machine.members.get(member)
        address = f" ({info.peer_urls[0]})" if info is not None and info.peer_urls else ""
        return f"{self.name(member)!r}{address}"

    def _check_on(self, members: list[int]) -> str:
        """Advise on unreachable members, of which it is unknown whether they are running."""
        names = _listed([self._with_address(each) for each in sorted(members, key=self.name)])
        subject = f"member {names} is" if len(members) == 1 else f"members {names} are"
        own = self.name(self._node.member_id)
        return f"Check whether {subject} stopped, paused, or cut off from member {own!r}."

    def ask_statuses(self) -> None:
        """Ask the other members for their status and findings."""
        cluster, now = self._node.cluster, asyncio.get_running_loop().time()
        if cluster.engine == "raft":  # The replicas of a shared log send theirs unasked.
            waiting = self._unanswered()
            self._asked_at = {each: waiting.get(each, now) for each in cluster.reachable_members()}
        cluster.refresh_statuses()

    def _unanswered(self) -> dict[int, float]:
        received = self._node.cluster.statuses.received
        return {
            member: asked_at
            for member, asked_at in self._asked_at.items()
            if member not in received or received[member].at < asked_at
        }

    def responding(self) -> set[int]:
        """Return the other members that this one can send to, and that answer."""
        overdue = asyncio.get_running_loop().time() - UNANSWERED_SECONDS
        mute = {member for member, asked_at in self._unanswered().items() if asked_at < overdue}
        return set(self._node.cluster.reachable_members()) - mute

    def tick(self) -> None:
        """Log an event if the leader has changed."""
        lead = self._node.cluster.leader
        if lead and lead != self._leader:
            name = self.name(lead)
            what = f"Member {name!r} became the leader in term {self._node.term}"
            happening = EventDescription("leader", INFO, name, what)
            self._events.record(self._node.replica.wall_ms, happening)
            self._leader = lead

    def find(self, now_ms: int) -> Iterator[ClusterFinding]:
        """Yield the current problems, given Unix time."""
        node = self._node
        silent = self._silent(now_ms)
        cause = node.serving.cause
        leaderless_ms = node.serving.leaderless_ms
        if cause is not None and cause is not Cause.NO_LEADER:
            yield self._not_serving(cause)
        elif leaderless_ms:
            yield self._no_leader(now_ms - leaderless_ms)
        if cause is not Cause.NO_LINK:  # A member that cannot send would blame healthy members.
            yield from self._lost(silent, has_leader=not leaderless_ms)
        yield from self._without_space()
        if node.cluster.has_unsafe_standby:
            yield ClusterFinding(
                "async_standby",
                WARNING,
                "Commits do not wait for a standby of PostgreSQL. A failover can lose acknowledged "
                "writes",
                "Set synchronous_standby_names, and keep synchronous_commit above 'local'. If you "
                "accept the loss or never promote a standby, set --postgres-allow-async-standbys.",
            )
        for member, alarm in node.machine.alarms:
            if alarm == "CORRUPT":
                yield ClusterFinding(
                    "corrupt",
                    BAD,
                    f"The state of member {self.name(member)!r} differs from that of the others",
                    "The member is rebuilt from the others automatically. If this persists, check "
                    "its log.",
                    member=member,
                )

    def _silent(self, now_ms: int) -> dict[int, int]:
        """Return the members that have been unreachable for `SILENT_MS`, and since when."""
        reached = {*self.responding(), self._node.member_id}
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

    def _not_serving(self, cause: Cause) -> ClusterFinding:
        node = self._node
        reason = node.serving.reason
        if path := node.serving.lost_file:
            reason, advice = lost_files.describe_loss(path), lost_files.ADVICE
        elif cause is Cause.NO_LINK:
            advice = (
                "Check the firewall, DNS and peer certificate for that member's outgoing "
                "connections to the peer ports."
            )
        elif cause is Cause.NOT_APPLYING:
            advice = "Check that member's log and load. It resumes once it has caught up."
        else:
            advice = disk_advice(node)
        found = f"Member {node.name!r} is not serving: {reason}"
        return ClusterFinding("not_serving", BAD, found, advice, member=node.member_id)

    def _no_leader(self, since_ms: int) -> ClusterFinding:
        node = self._node
        if node.cluster.engine != "raft":
            name = self.name(node.member_id)
            return ClusterFinding(
                "no_leader",
                BAD,
                f"Member {name!r} cannot reach the database that stores the log. Writes and "
                "default reads fail on that member",
                "Check that the database is running and reachable from that member. Serializable "
                "reads and local copies still work.",
                since_ms,
                node.member_id,
            )
        voters = node.machine.conf_state.voters
        reached = {*node.cluster.reachable_members(), node.member_id}
        lost = [voter for voter in voters if voter not in reached]
        reachable = len(voters) - len(lost)
        counts = f"{reachable} of {len(voters)} members {'is' if reachable == 1 else 'are'}"
        if 2 * reachable > len(voters):
            problem = f"No leader, although {counts} reachable"
            advice = "An election is in progress. If this persists, check the logs and the network."
        else:
            problem, advice = f"No quorum: {counts} reachable", self._check_on(lost)
        found = f"{problem}. Writes and default reads fail"
        return ClusterFinding("no_leader", BAD, found, advice, since_ms)

    def _lost(self, silent: dict[int, int], *, has_leader: bool) -> Iterator[ClusterFinding]:
        voters = self._node.machine.conf_state.voters
        spare = sum(voter not in silent for voter in voters) - (len(voters) // 2 + 1)
        if self._node.cluster.engine != "raft":
            more = ""
        elif spare > 0:
            more = f". The cluster tolerates {counted(spare, 'more failure')}"
        else:
            more = ". One more failure causes an outage"
        linked = self._node.cluster.reachable_members()
        for member, since_ms in silent.items():
            advice = self._check_on([member])
            if member in linked:
                advice = (
                    f"Member {self._with_address(member)} is connected, but sends nothing. Check "
                    "whether it is paused, its disk hangs, or its outgoing connections are blocked."
                )
            yield ClusterFinding(
                "member_lost",
                WARNING,
                f"Member {self.name(member)!r} is not responding{more if has_leader else ''}",
                advice,
                since_ms,
                member,
            )

    def _without_space(self) -> Iterator[ClusterFinding]:
        node = self._node
        name = self.name(node.member_id)
        no_space = partial(ClusterFinding, "no_space", BAD)
        if node.is_disk_full:
            yield no_space(
                f"The disk of member {name!r} is full. Writes are rejected on that member",
                f"Free space on the disk that holds {node.config.data_dir}. The member then "
                "resumes automatically.",
                member=node.member_id,
            )
        if node.cluster.lacks_space:
            yield no_space(
                "The database that stores the log is out of space. Writes are rejected",
                "Free space in that database, or raise its quota. Writes then resume "
                "automatically.",
            )
        if node.machine.is_full:
            size = f"{node.machine.quota_bytes / (1 << 20):,.0f} MiB"
            rejected = "Writes" if node.machine.refuses_growth else "New messages"
            yield no_space(
                f"The storage quota of {size} is used up. {rejected} are rejected",
                f"Most space is taken by {describe_space(node.machine)}. Delete some of that data, "
                "or raise --quota-backend-bytes. Writes then resume automatically.",
            )
        elif node.machine.refuses_growth:
            command = "coordctl alarm disarm"
            yield no_space(
                "The NOSPACE alarm was raised manually. Writes are rejected",
                f"Clear the alarm: {command}",
                command=command,
            )


def _listed(names: list[str]) -> str:
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))
