"""Groups: ranked participants that meet at barriers and are notified of losses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from .._base.arguments import Bytes, Duration, check_non_negative_int, check_timeout, check_ttl
from .._base.targets import target_in
from .._base.unused_warnings import warn_if_unused
from .._base.work import Work
from .._grants.serving import admitted
from .._parts.listing import Grants
from .._parts.part import WorkerPart
from ..errors import InvalidRequest, NotFound
from ..latches import Latch
from ..protocol._owners import SHARDS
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
from ._shards import Part, ShardWorker
from ._shares import Share

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterable
    from contextlib import AbstractAsyncContextManager

    from .._connection.connection import ClusterConnection
    from ..protocol._owners import Target
    from ..sessions import OpenSession, Sessions

__all__ = ["Groups", "GroupMember"]

FunctionT = TypeVar("FunctionT", bound="Callable[..., Any]")


class Groups(WorkerPart, Grants[GroupInfo]):
    """Groups of processes that work together; `Client.groups`."""

    _kind = "groups"
    _get_request = GroupGet
    _list_request = GroupList

    def __init__(self, connection: ClusterConnection, sessions: Sessions, namespace: str) -> None:
        super().__init__(connection, sessions, namespace)
        self._shards: set[str] = set()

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

    def shards(
        self, name: str, parts: int, *, ttl: Duration = DEFAULT_TTL
    ) -> Callable[[FunctionT], FunctionT]:
        """Run a function once for each part that this process owns, while the client is connected.

        Example::

            @client.groups.shards("rooms", 64)
            async def own(part):
                await load_rooms(part.number)
                await part.serve()

        The parts are divided evenly among the processes that declare this. The function is
        cancelled when its part moves or is lost, and the part is released once it has ended. If it
        raises or returns, it is restarted after a pause that doubles from 1 s to 60 s. The process
        hands all parts over on SIGTERM, and while none of the client's instances gets traffic.

        Args:
            name: Name of the shards, which is that of their group. Each part is a lock, named
                ``rooms/0``, ``rooms/1`` and so on.
            parts: Number of parts. All programs must pass the same value.
            ttl: Seconds after which the cluster releases the parts of an unresponsive process.

        Returns:
            A decorator that returns the function unchanged. The function takes the `Part`.

        Raises:
            InvalidRequest: An argument is invalid, or the name already has a function. Errors that
                only the cluster detects, such as `LimitDiffers`, are raised by `Client.connect`.
        """
        target_in(SHARDS, name)
        check_non_negative_int(parts, "parts")
        check_parts(parts or -1)
        seconds = check_ttl(ttl)

        def declare(function: FunctionT) -> FunctionT:
            work = Work(function, is_async=True, argument="function")
            if name in self._shards:
                raise InvalidRequest(f"name: shards {name!r} already have a function", field="name")

            def start() -> asyncio.Task[None]:
                worker = ShardWorker(self, name, parts, seconds, work)
                return self._connection.loop.create_task(worker.run(self._expect_answer()))

            self._shards.add(name)
            self._add_task(start)
            return function

        return declare

    def part(self, name: str, key: Bytes) -> AbstractAsyncContextManager[Part]:
        """Give a route the part that a key belongs to, and keep it until the block ends.

        Example::

            async with client.groups.part("rooms", room) as part:
                await client.kv.put(f"rooms/{room}", text, guard=part)

        Enter it once, before the request has any effect, because a refused request is sent again.
        If the part is lost, the block is cancelled, and raises `LockLost`.

        Args:
            name: Name of the shards.
            key: The key that the caller has passed to `to_owner`.

        Raises:
            Misdirected: This process does not serve the part; see `Part.serve`.
            InvalidRequest: This client has no function for these shards.
        """
        return admitted(self._connection, self._target(name, key))

    def _target(self, name: str, key: Bytes) -> Target:
        if name not in self._shards:
            raise InvalidRequest(
                f"name: this client has not declared shards {name!r}", field="name"
            )
        return target_in(SHARDS, name, key)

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
        session ends. A process hands its parts over to the others while the client's instances are
        draining, or an operator has put them into maintenance.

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
        change = await self._connection.call(GroupRemove(self._namespace, name, ticket, reason))
        if not change.changed:
            raise NotFound(f"ticket {ticket!r} is not a participant in group {name!r}", name=name)
        return change
