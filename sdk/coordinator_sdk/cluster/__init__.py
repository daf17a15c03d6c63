"""Inspect and administer the cluster: members, history, alarms and backups."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from .._base.arguments import to_selection, to_str_list
from .._connection.connection import now
from .._parts.part import ClientPart
from ..protocol.audit import (
    Blame,
    BlameLine,
    BlameResult,
    GrantHistory,
    GrantHistoryResult,
    PastGrant,
)
from ..protocol.cluster import (
    ClusterMembers,
    ClusterStatus,
    ClusterStatusResult,
    LeaderMove,
    LeaderMoveResult,
    MemberAdd,
    MemberChangeResult,
    MemberInfo,
    MemberPromote,
    MemberRemove,
    MemberUpdate,
    Ping,
)
from ..protocol.maintenance import (
    Alarm,
    AlarmDisarm,
    AlarmList,
    Defragment,
    HashKeys,
    HashKeysResult,
    RevisionAt,
    RevisionAtResult,
)
from ..protocol.monitoring import (
    ClusterEvent,
    ClusterEvents,
    ClusterEventsResult,
    ClusterFinding,
    ClusterFindings,
    ClusterMetrics,
)
from ..protocol.search import FoundName, NameSearch, SearchResult
from ..protocol.tickets import Awaiting, WaitList, WaitListResult, WaitParty
from ._backup_download import Download, Progress, SnapshotInfo

if TYPE_CHECKING:
    import os
    from collections.abc import Sequence
    from typing import BinaryIO

    from ..protocol.frames import Header

__all__ = [
    "Awaiting",
    "BlameLine",
    "BlameResult",
    "Cluster",
    "ClusterEvent",
    "ClusterEventsResult",
    "ClusterFinding",
    "FoundName",
    "GrantHistoryResult",
    "MetricHistory",
    "PastGrant",
    "SearchResult",
    "SnapshotInfo",
    "WaitListResult",
    "WaitParty",
]


@dataclass(frozen=True)
class MetricHistory:
    """The recent samples of a member's metrics.

    Attributes:
        times: The times of the samples, in Unix seconds.
        metrics: The value at each time, by metric name; None where there was no value.
    """

    times: list[float]
    metrics: dict[str, list[float | None]]


class Cluster(ClientPart):
    """The cluster; `Client.cluster`."""

    @property
    def header(self) -> Header:
        """The header of the connected member's last frame: cluster, member, term and revision."""
        return self._connection.protocol_state.header

    async def status(self) -> ClusterStatusResult:
        """Read the status of the connected member."""
        return await self._connection.call(ClusterStatus())

    async def members(self) -> list[MemberInfo]:
        """List the members."""
        return (await self._connection.call(ClusterMembers())).members

    async def blame(
        self,
        key: str | bytes = b"",
        *,
        domain: str = "",
        name: str = "",
        namespace: str | None = None,
        limit: int = 0,
        before: int = 0,
    ) -> BlameResult:
        """Find out who changed a key, a lock, a service, a topic or an election.

        Args:
            key: The key, unless ``domain`` is given.
            domain: ``locks``, ``services``, ``topics``, ``elections``, ``discovery``, or ``auth``
                for users, roles and API keys.
            name: The name within that domain; for ``auth``, of a user, a role or an API key.
            namespace: Its namespace; the client's by default.
            limit: Maximum number of changes; 0 for as many as fit in one response.
            before: Only changes below this revision; 0 for all.

        Returns:
            The changes that are still in the history, newest first.

        Raises:
            InvalidRequest: Neither a key nor a domain is given, or both.
            PermissionDenied: The caller may not read this history.
        """
        raw = key.encode() if isinstance(key, str) else key
        body = Blame(raw, domain, self._namespace_or_own(namespace), name, limit, before)
        return await self._connection.call(body)

    async def grants(
        self,
        domain: str,
        name: str,
        *,
        namespace: str | None = None,
        limit: int = 0,
        before: int = 0,
    ) -> GrantHistoryResult:
        """Find out who held a lock or another grant, for how long, and how each grant ended.

        Args:
            domain: ``locks``, ``semaphores``, ``elections``, ``groups``, ``jobs`` or
                ``schedules``.
            name: The name in that domain.
            namespace: Its namespace; the client's by default.
            limit: Maximum number of grants; 0 for as many as fit in one response.
            before: Only grants with a fencing token below this one; 0 for all.

        Returns:
            The grants that are still in the history, newest first.

        Raises:
            InvalidRequest: The domain has no grants.
            PermissionDenied: The caller may not read this history.
        """
        body = GrantHistory(domain, name, self._namespace_or_own(namespace), limit, before)
        return await self._connection.call(body)

    async def search(
        self, text: str, *, namespace: str | None = None, limit: int = 20
    ) -> SearchResult:
        """Search the names of services, locks, topics, sessions, keys and everything else.

        Args:
            text: A part of the name; case-insensitive.
            namespace: Where to search for services, locks and the like; the client's by default.
            limit: Maximum number of names.

        Returns:
            The names that the caller may see, the best match first.

        Raises:
            InvalidRequest: The text is empty.
        """
        return await self._connection.call(
            NameSearch(text, self._namespace_or_own(namespace), limit)
        )

    async def waits(self, *, namespace: str | None = None, limit: int = 50) -> WaitListResult:
        """Report holders and waiters across all locks and semaphores.

        Args:
            namespace: The namespace to report on; the client's by default.
            limit: Maximum number of locks and semaphores.

        Returns:
            Locks and semaphores with their holders and first waiters, longest wait first.

        Raises:
            InvalidRequest: The limit is too high.
        """
        return await self._connection.call(WaitList(self._namespace_or_own(namespace), limit))

    def _namespace_or_own(self, namespace: str | None) -> str:
        return self._namespace if namespace is None else namespace

    async def findings(self) -> list[ClusterFinding]:
        """Report the current problems and their remedies; this also works without a leader.

        Returns:
            The findings, worst first; empty if the connected member detects no problem.
        """
        return (await self._connection.call(ClusterFindings())).findings

    async def events(self, *, after: int = 0) -> ClusterEventsResult:
        """Read the events of the last hour, as the connected member saw them.

        Args:
            after: Only events with a higher id, to continue after an earlier response.

        Returns:
            The events, oldest first, and the time since which the member has recorded them.
        """
        return await self._connection.call(ClusterEvents(after))

    async def metrics(self, names: Sequence[str] = (), *, after: float = 0) -> MetricHistory:
        """Read the connected member's metrics of the last hour.

        Args:
            names: The metrics, such as ``coordinator_connections``; by default all recorded
                metrics.
            after: Only samples taken after this time, in Unix seconds.

        Raises:
            InvalidRequest: A metric is not recorded. The error lists the recorded metrics.
        """
        body = ClusterMetrics(to_str_list(names, "names"), round(after * 1000))
        answer = await self._connection.call(body)
        metrics = {
            name: [None if value is None else value / 1000 for value in values]
            for name, values in answer.thousandths.items()
        }
        return MetricHistory([time_ms / 1000 for time_ms in answer.times_ms], metrics)

    async def add_member(
        self,
        peer_urls: Sequence[str],
        *,
        name: str = "",
        learner: bool = True,
        promote_when_ready: bool = False,
    ) -> MemberChangeResult:
        """Add a member, before it is started for the first time.

        Args:
            peer_urls: The URLs at which other members reach it, such as ``http://10.0.0.4:2380``.
            name: Its display name until it publishes its own.
            learner: Whether it replicates the log without counting for quorums until it is
                promoted. A voter counts at once, even before it has started.
            promote_when_ready: Whether a learner is promoted automatically once it has caught up.

        Returns:
            The new member, and all members after the change.

        Raises:
            InvalidRequest: A URL is invalid.
            AlreadyExists: Another member has one of the URLs.
            Conflict: There are too many learners, or too few members have started.
            Unavailable: Not all voters can be reached.
        """
        body = MemberAdd(to_str_list(peer_urls, "peer_urls"), name, learner, promote_when_ready)
        return await self._connection.call(body)

    async def remove_member(self, member: int) -> MemberChangeResult:
        """Remove a member permanently, which stops it. A leader transfers leadership first.

        Args:
            member: The member ID.

        Returns:
            The removed member, and all members after the change.

        Raises:
            NotFound: There is no such member.
            Conflict: Too few of the remaining members have started.
            Unavailable: The remaining members would have no quorum at the moment.
        """
        return await self._connection.call(MemberRemove(member))

    async def promote_member(self, member: int) -> MemberChangeResult:
        """Promote a learner to a voter.

        Args:
            member: The member ID.

        Returns:
            The member, and all members after the change.

        Raises:
            NotFound: There is no such member.
            Conflict: The member is not a learner, or has not caught up yet.
        """
        return await self._connection.call(MemberPromote(member))

    async def update_member(self, member: int, peer_urls: Sequence[str]) -> MemberChangeResult:
        """Change the peer URLs of a member.

        Args:
            member: The member ID.
            peer_urls: The complete new list of its peer URLs.

        Returns:
            The member, and all members after the change.

        Raises:
            InvalidRequest: A URL is invalid.
            NotFound: There is no such member.
            AlreadyExists: Another member has one of the URLs.
        """
        return await self._connection.call(
            MemberUpdate(member, to_str_list(peer_urls, "peer_urls"))
        )

    async def move_leader(self, to: int = 0) -> LeaderMoveResult:
        """Transfer the leadership of the cluster to another member.

        Args:
            to: The ID of the new leader; 0 for the most up-to-date voter.

        Returns:
            The previous leader and the new one.

        Raises:
            Conflict: ``to`` is not a voter.
            Unavailable: No member took over in time.
        """
        if to:
            return await self._connection.call(LeaderMove(to))
        return await self._connection.call_once(LeaderMove())  # A resend would move it again.

    async def alarms(self) -> list[Alarm]:
        """List the active alarms and the affected members."""
        return (await self._connection.call(AlarmList())).alarms

    async def disarm(self, member: int = 0, alarm: str | None = None) -> list[Alarm]:
        """Clear alarms. An alarm whose cause persists is raised again.

        Args:
            member: The member ID; 0 for all members.
            alarm: ``NOSPACE`` or ``CORRUPT``; by default both.

        Returns:
            The alarms that were cleared.

        Raises:
            InvalidRequest: There is no such alarm.
        """
        request = AlarmDisarm(member, to_selection(alarm, "alarm"))
        return (await self._connection.call(request)).alarms

    async def hash_keys(self, revision: int = 0) -> HashKeysResult:
        """Hash everything that was live at a revision, on the connected member.

        Members with the same data have the same hash at the same revision.

        Args:
            revision: The revision; 0 for the newest that the member has.

        Raises:
            FutureRevision: The member has not reached the revision yet.
            Compacted: The revision has been compacted.
        """
        return await self._connection.call(HashKeys(revision))

    async def defragment(self) -> int:
        """Make the connected member release the disk space that its database does not use.

        Members do this automatically, but keep some space for the next writes. The member keeps
        serving meanwhile.

        Returns:
            The number of bytes by which the database file shrank.

        Raises:
            NoSpace: The disk has too little free space for this operation.
            Unavailable: A snapshot is replacing the database.
        """
        return (await self._connection.call(Defragment())).freed_bytes

    async def revision_at(self, moment: float = 0) -> RevisionAtResult:
        """Return the revision that was the latest at a given time, for reading the past.

        Args:
            moment: Unix time in seconds; 0 for now.

        Returns:
            The revision (0 if the history does not reach back that far), its time, and the
            connected member's current time.
        """
        body = RevisionAt(round(moment * 1000))
        return await self._connection.call(body)

    async def snapshot(
        self, target: str | os.PathLike[str] | BinaryIO, *, on_progress: Progress | None = None
    ) -> SnapshotInfo:
        """Back up the whole state into one file: a SQLite database with a checksum.

        The backup comes from the connected member or, if that is not serving or has a full disk,
        from another of the given endpoints. It contains every change acknowledged before the call,
        unless only a member that has lost files can provide it. No timeout applies.

        Args:
            target: The file. It is created or replaced only after the backup is complete and
                verified. A pipe, a device, /dev/stdout or an open binary file is written as the
                data arrives, and is valid only if this call returns.
            on_progress: Called from another thread with the bytes received and the total.

        Returns:
            Size, digest and revision of the backup.

        Raises:
            ConnectFailed: The member cannot be reached, or the connection broke.
            ClusterMismatch: The member belongs to another cluster.
            ClientError: The backup was corrupted in transit.
            NoSpace: The member's disk is full.
            Exhausted: The member is already making another backup.
            OSError: The file cannot be written.
        """
        if self._connection.needs_check(self._connection.endpoint):
            await self._connection.call(
                Ping()
            )  # The endpoint of a working connection has been checked.
        return await Download(self._connection, on_progress).save(target)

    async def ping(self) -> float:
        """Ping the connected member, and return the round-trip time in seconds."""
        begun = now()
        await self._connection.call(Ping())
        return now() - begun
