"""The cluster: its members and how they stand."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ._arguments import texts
from ._connection.connection import now
from ._download import Download, Progress, SnapshotInfo
from ._part import ClientPart
from .protocol.audit import (
    Blame,
    BlameLine,
    BlameResult,
    GrantHistory,
    GrantHistoryResult,
    PastGrant,
)
from .protocol.cluster import (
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
from .protocol.maintenance import (
    Alarm,
    AlarmDisarm,
    AlarmList,
    Defragment,
    HashKeys,
    HashKeysResult,
    RevisionAt,
    RevisionAtResult,
)
from .protocol.monitoring import (
    ClusterEvent,
    ClusterEvents,
    ClusterEventsResult,
    ClusterFinding,
    ClusterFindings,
    ClusterMetrics,
)
from .protocol.search import FoundName, NameSearch, SearchResult
from .protocol.tickets import Awaiting, WaitList, WaitListResult, WaitParty

if TYPE_CHECKING:
    import os
    from collections.abc import Sequence
    from typing import BinaryIO

    from .protocol.frames import Header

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
    """How figures of a member went.

    Attributes:
        times: The moments of the samples, in seconds of Unix time.
        metrics: The value at each of them, by the name of the figure; None where there was none.
    """

    times: list[float]
    metrics: dict[str, list[float | None]]


class Cluster(ClientPart):
    """The cluster; `Client.cluster`."""

    @property
    def header(self) -> Header:
        """What the last frame of the member at hand said: cluster, member, term and revision."""
        return self._link.conversation.header

    async def status(self) -> ClusterStatusResult:
        """How the member at hand stands."""
        return await self._link.call(ClusterStatus())

    async def members(self) -> list[MemberInfo]:
        """List the members."""
        return (await self._link.call(ClusterMembers())).members

    async def blame(
        self,
        key: str | bytes = b"",
        *,
        domain: str = "",
        name: str = "",
        namespace: str = "default",
        limit: int = 0,
        before: int = 0,
    ) -> BlameResult:
        """Ask who changed a key, or what belongs to a lock, a service, a topic or an election.

        Args:
            key: The key, unless ``domain`` is given.
            domain: ``locks``, ``services``, ``topics``, ``elections``, ``discovery``, or ``auth``
                for users, roles and API keys.
            name: The name in that domain; of a user, a role or a key.
            namespace: Its namespace.
            limit: The newest so many changes; 0 for as many as one answer may hold.
            before: Only changes of revisions below this one; 0 for all.

        Returns:
            The changes that the history reaches back to, the newest first.

        Raises:
            InvalidRequest: Neither a key nor a domain is given, or both.
            PermissionDenied: The caller may not know.
        """
        raw = key.encode() if isinstance(key, str) else key
        body = Blame(raw, domain, namespace, name, limit, before)
        return await self._link.call(body)

    async def grants(
        self,
        domain: str,
        name: str,
        *,
        namespace: str = "default",
        limit: int = 0,
        before: int = 0,
    ) -> GrantHistoryResult:
        """Ask who held something, for how long, and how that ended.

        Args:
            domain: ``locks``, ``semaphores``, ``elections``, ``groups``, ``jobs`` or
                ``schedules``.
            name: The name in that domain.
            namespace: Its namespace.
            limit: The newest so many grants; 0 for as many as one answer may hold.
            before: Only grants with a fencing token below this one; 0 for all.

        Returns:
            The grants that the history reaches back to, the newest first.

        Raises:
            InvalidRequest: Nobody can hold anything in that domain.
            PermissionDenied: The caller may not know.
        """
        body = GrantHistory(domain, name, namespace, limit, before)
        return await self._link.call(body)

    async def search(
        self, text: str, *, namespace: str = "default", limit: int = 20
    ) -> SearchResult:
        """Find names of services, locks, topics, sessions, keys and all else.

        Args:
            text: A part of the name, in any letter case.
            namespace: Where services, locks and so on are looked for.
            limit: How many names to give.

        Returns:
            The names that the caller may see, the best match first.

        Raises:
            InvalidRequest: There is no text.
        """
        return await self._link.call(NameSearch(text, namespace, limit))

    async def waits(self, *, namespace: str = "default", limit: int = 50) -> WaitListResult:
        """Tell who waits for whom, over all locks and semaphores.

        Args:
            namespace: Where.
            limit: How many locks and semaphores to give.

        Returns:
            Locks and semaphores with their holders and the first of those who wait, the longest
            wait first.

        Raises:
            InvalidRequest: The limit is too high.
        """
        return await self._link.call(WaitList(namespace, limit))

    async def findings(self) -> list[ClusterFinding]:
        """Ask what is wrong now, and what to do about it; answered without a leader, too.

        Returns:
            The worst first; nothing if all is well, as far as the member at hand knows.
        """
        return (await self._link.call(ClusterFindings())).findings

    async def events(self, *, after: int = 0) -> ClusterEventsResult:
        """Ask what happened in the last hour, as the member at hand saw it.

        Args:
            after: Only events with a higher id, to go on behind those of an earlier answer.

        Returns:
            The events, the oldest first, and since when the member has looked.
        """
        return await self._link.call(ClusterEvents(after))

    async def metrics(self, names: Sequence[str] = (), *, after: float = 0) -> MetricHistory:
        """Ask how figures of the member at hand went in the last hour.

        Args:
            names: Which, such as ``coordinator_connections``; all that it keeps unless given.
            after: Only samples that were taken later, in seconds of Unix time.

        Raises:
            InvalidRequest: One of the names is not kept; the error tells which are.
        """
        body = ClusterMetrics(texts(names, "names"), round(after * 1000))
        answer = await self._link.call(body)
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
            peer_urls: Where the other members reach it, such as ``http://10.0.0.4:2380``.
            name: What people call it until it tells its own name.
            learner: Whether it gets everything without counting for quorums, until it is
                promoted. A voter counts at once, even while it is not there yet.
            promote_when_ready: Whether a learner becomes a voter by itself once it has caught
                up.

        Returns:
            The new member, and all members after the change.

        Raises:
            InvalidRequest: A URL is none.
            AlreadyExists: A member is reached there already.
            Conflict: There are too many learners, or too few of the members have come.
            Unavailable: Not all voters can be reached.
        """
        body = MemberAdd(texts(peer_urls, "peer_urls"), name, learner, promote_when_ready)
        return await self._link.call(body)

    async def remove_member(self, member: int) -> MemberChangeResult:
        """Remove a member for good; it stops by itself. The leader hands leadership over first.

        Args:
            member: Its id.

        Returns:
            The member as it was, and all members after the change.

        Raises:
            NotFound: There is no such member.
            Conflict: Too few of those that are left have come.
            Unavailable: Those that are left would have no quorum at the moment.
        """
        return await self._link.call(MemberRemove(member))

    async def promote_member(self, member: int) -> MemberChangeResult:
        """Make a voter of a learner.

        Args:
            member: Its id.

        Returns:
            The member, and all members after the change.

        Raises:
            NotFound: There is no such member.
            Conflict: It is no learner, or has not caught up yet.
        """
        return await self._link.call(MemberPromote(member))

    async def update_member(self, member: int, peer_urls: Sequence[str]) -> MemberChangeResult:
        """Change where the other members reach a member.

        Args:
            member: Its id.
            peer_urls: All its peer URLs from now on.

        Returns:
            The member, and all members after the change.

        Raises:
            InvalidRequest: A URL is none.
            NotFound: There is no such member.
            AlreadyExists: Another member is reached there.
        """
        return await self._link.call(MemberUpdate(member, texts(peer_urls, "peer_urls")))

    async def move_leader(self, to: int = 0) -> LeaderMoveResult:
        """Hand leadership over.

        Args:
            to: Id of the voter that is to lead; 0 for the one that is the most up to date.

        Returns:
            Who led before, and who leads now.

        Raises:
            Conflict: ``to`` is no voter.
            Unavailable: Nobody takes over, or it took too long.
        """
        if to:
            return await self._link.call(LeaderMove(to))
        return await self._link.call_once(LeaderMove())  # A second one would move it once more.

    async def alarms(self) -> list[Alarm]:
        """List the alarms that are raised, each with its member."""
        return (await self._link.call(AlarmList())).alarms

    async def disarm(self, member: int = 0, alarm: str = "") -> list[Alarm]:
        """End alarms. One whose cause is still there is raised again.

        Args:
            member: Whose; 0 for all members.
            alarm: ``NOSPACE`` or ``CORRUPT``; empty for both.

        Returns:
            The alarms that were ended.

        Raises:
            InvalidRequest: There is no such alarm.
        """
        return (await self._link.call(AlarmDisarm(member, alarm))).alarms

    async def hash_keys(self, revision: int = 0) -> HashKeysResult:
        """Hash everything that was live at a revision, on the member at hand.

        Members that hold the same have the same hash at the same revision.

        Args:
            revision: The revision; 0 for the newest that the member has.

        Raises:
            FutureRevision: The member has not come so far.
            Compacted: The history there is gone.
        """
        return await self._link.call(HashKeys(revision))

    async def defragment(self) -> int:
        """Have the member at hand give back the disk space that its database does not use.

        Members do so by themselves, but for what the next writes will want. This one goes on
        serving meanwhile.

        Returns:
            How many bytes smaller the file of the database is.

        Raises:
            NoSpace: There is not even room for the little that this takes.
            Unavailable: A snapshot takes the place of the database.
        """
        return (await self._link.call(Defragment())).freed_bytes

    async def revision_at(self, moment: float = 0) -> RevisionAtResult:
        """Tell which revision was the newest at a moment, for reads of the past.

        Args:
            moment: Unix time in seconds; 0 for now.

        Returns:
            The revision, 0 if the history does not reach back so far; when it happened; and what
            time it is at the member at hand.
        """
        body = RevisionAt(round(moment * 1000))
        return await self._link.call(body)

    async def snapshot(
        self, target: str | os.PathLike[str] | BinaryIO, *, on_progress: Progress | None = None
    ) -> SnapshotInfo:
        """Back up everything into one file: a SQLite database that proves itself unaltered.

        It comes from the member at hand and holds every change acknowledged before the call. No
        time limit holds for it.

        Args:
            target: The file; it appears under its name once it is complete and checked, in place
                of a former one. What is a pipe, a device or /dev/stdout is written to as it comes,
                and so is an open binary file: those are right only if this returns.
            on_progress: Takes the bytes that have come and those there will be; called from a
                thread.

        Returns:
            Size, digest and revision of the backup.

        Raises:
            ConnectFailed: The member can't be reached, or the connection broke.
            ClusterMismatch: It belongs to another cluster.
            ClientError: What came is damaged.
            NoSpace: The disk of the member is full.
            Exhausted: Another backup is being made there.
            OSError: The file can't be written.
        """
        download = Download(self._link, on_progress)
        try:
            return await asyncio.to_thread(download.run, target)
        except asyncio.CancelledError:
            download.stop()
            raise

    async def ping(self) -> float:
        """Wait for a sign of life of the member at hand; returns the seconds it took."""
        begun = now()
        await self._link.call(Ping())
        return now() - begun
