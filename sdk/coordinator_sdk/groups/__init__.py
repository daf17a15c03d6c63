"""Groups: ranked participants that meet at barriers and are notified of losses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._base.arguments import Duration, check_timeout, check_ttl
from .._base.unused_warnings import warn_if_unused
from .._parts.listing import Grants
from ..errors import NotFound
from ..latches import Latch
from ..protocol.groups import (
    GroupGet,
    GroupInfo,
    GroupList,
    GroupRemove,
    GroupResult,
    check_parts,
    check_size,
)
from ..sessions import DEFAULT_TTL
from ._participant import GroupMember
from ._shares import Share

if TYPE_CHECKING:
    from collections.abc import Iterable

    from ..sessions import OpenSession

__all__ = ["Groups", "GroupMember"]


class Groups(Grants[GroupInfo]):
    """Groups of processes that work together; `Client.groups`."""

    _kind = "groups"
    _get_request = GroupGet
    _list_request = GroupList

    def join(
        self,
        name: str,
        *,
        size: int = 0,
        timeout: Duration | None = None,
        ttl: Duration = DEFAULT_TTL,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
    ) -> GroupMember:
        """Create a participant in a group; nothing is sent until it joins.

        Example::

            async with client.groups.join("training/42", size=8) as member:
                await work_on(member.rank, member.size)
                await member.barrier("done")

        Args:
            name: Name of the group.
            size: Number of participants. None of them starts before the group is complete; extra
                participants wait in reserve to replace those that leave. All programs must pass the
                same value, or `LimitDiffers` is raised. With 0 the group has any size, and every
                join or leave starts a new generation.
            timeout: How long to wait until the group is complete; 0 checks once, and None
                waits forever.
            ttl: Seconds after which the cluster removes an unresponsive participant.
            owner: Name of the participant within the session; by default unique to this object.
            reason: Why it joins; shown to operators.
            session: The session that holds it; by default the client's shared session for ``ttl``.

        Returns:
            The participant, which has not joined yet: use it in ``async with``.

        Raises:
            InvalidRequest: ``size`` is out of range.
        """
        check_size(size)
        member = GroupMember(self, name, check_timeout(timeout), check_ttl(ttl), owner, session)
        member._wanted_size, member._reason = size, reason
        return member

    def share(
        self, name: str, parts: int, *, ttl: Duration = DEFAULT_TTL, reason: str = ""
    ) -> Share:
        """Divide numbered parts, such as shards, among all processes that call this.

        Example::

            async with client.groups.share("shards", 64) as share:
                async for parts in share:
                    while not parts.changed.is_set():
                        for number, part in parts.items():
                            await work_on(number, guard=part)
                        await asyncio.sleep(1)

        Each iteration yields the complete set of parts that this process now owns. When a process
        joins, leaves or is lost, a few parts move. Stop working on a part that is missing from a
        set before you ask for the next set, because that is when the part is released to its new
        owner. So a part never has two owners. The parts of a lost process become free when its
        session ends.

        Args:
            name: Name of the share. Each part is a lock, named ``shards/0``, ``shards/1`` and so
                on.
            parts: Number of parts. All programs must pass the same value, or the first iteration
                raises `LimitDiffers`.
            ttl: Seconds after which the cluster releases the parts of an unresponsive process.
            reason: Why the parts are needed; shown to operators.

        Raises:
            InvalidRequest: ``parts`` is out of range.
        """
        check_parts(parts or -1)  # The protocol allows 0, for a group without parts.
        return warn_if_unused(Share(self, name, parts, check_ttl(ttl), reason))

    def latch(
        self, name: str, parties: int | Iterable[str], *, expire_after: Duration | None = None
    ) -> Latch:
        """Create a latch, which opens permanently once all parties arrive; nothing is sent yet.

        Example::

            warm = client.groups.latch("warm", 3)
            await warm.arrive("cache-1")  # this process is ready
            await warm.wait()  # all three are

        Args:
            name: Name of the latch. It stays open until it is removed, so use a new name for each
                occasion, such as ``warm/2026-12``.
            parties: The number of parties, or their names, so that you can see who is missing. All
                programs must pass the same value, or `LimitDiffers` is raised.
            expire_after: The cluster removes the latch this long after its last arrival, open or
                not. By default it is kept until `Latches.remove`.

        Raises:
            InvalidRequest: ``parties`` or ``expire_after`` is invalid.
        """
        return Latch(self, name, parties, expire_after)

    async def remove(self, name: str, ticket: str, reason: str) -> GroupResult:
        """Remove a participant, such as one that hangs, from its group; it is notified at once.

        Args:
            name: Name of the group.
            ticket: The participant's ticket, as returned by `get`.
            reason: Explanation for the participant and for the history.

        Raises:
            NotFound: No participant has this ticket.
        """
        change = await self._link.call(GroupRemove(self._namespace, name, ticket, reason))
        if not change.changed:
            raise NotFound(f"ticket {ticket!r} is not a participant in group {name!r}", name=name)
        return change
