"""Shares: divide numbered parts of some work among processes, and rebalance as they change."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from functools import lru_cache
from heapq import heappush, heapreplace
from itertools import count
from typing import TYPE_CHECKING, Any, Self

from .._base.unused_warnings import WarnsIfUnused
from .._connection.calls import crash_error, note_failure
from .._connection.losses import LossEvent, is_handled
from .._grants.ticket import HELD, may_ask_again
from .._parts.callback_stream import wait_for_item
from .._workers.own_instances import HOST_DRAINING, OwnInstances
from ..errors import CoordinatorError, NotHeld
from ..locks import Lock
from ..protocol.groups import GroupFollow, GroupState, part_owner
from ..protocol.services import DRAINING, MAINTENANCE
from ..protocol.tickets import _TICKET_WITH_PARTS
from ._participant import GroupMember

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._base.arguments import Duration
    from .._parts.listing import Grants
    from ..protocol.tickets import TicketState

__all__ = ["OwnParts", "Share"]

RETRY_SECONDS = 0.5
"""Pause before retrying after a transient error."""
WITHDRAWN = (DRAINING, MAINTENANCE, HOST_DRAINING)
"""The statuses in which an instance hands its parts over."""

_log = logging.getLogger("coordinator_sdk")
_serial = count(1)


@lru_cache(maxsize=2)
def division(parts: int, members: int) -> tuple[frozenset[int], ...]:
    """Divide numbered parts evenly among participants, so that a join or leave moves few of them.

    Each additional participant takes its share from the participants that have the most. So a join
    moves no part between the other participants, and a leave moves only the leaver's parts and
    those of the last participant. Every client computes this itself, so all must get the same
    result.

    Returns:
        The parts of each participant, by rank; participants beyond the number of parts get none.
    """
    shares = [list(range(parts))]
    sizes = [(-parts, 0)]  # A heap of (-size, rank): the largest share comes first.
    for rank in range(1, min(parts, members)):
        taken = []
        for _ in range(parts // (rank + 1)):
            size, donor = sizes[0]
            taken.append(shares[donor].pop())
            heapreplace(sizes, (size + 1, donor))
        shares.append(taken)
        heappush(sizes, (-len(taken), rank))
    return tuple(map(frozenset, shares)) + (frozenset(),) * (members - len(shares))


class OwnParts(dict[int, Lock]):
    """The parts that this process owns: maps each part's number to its lock.

    Attributes:
        changed: Set when this set is out of date: a part was lost, must be given up, or was added.
    """

    __module__ = "coordinator_sdk.shares"  # its public import path

    def __init__(self, parts: dict[int, Any]) -> None:
        super().__init__(parts)
        # All parts have the same session, so any of them tells whether its deadline has passed.
        part = next(iter(self.values()), None)
        self.changed: asyncio.Event = LossEvent(part if isinstance(part, _PartLock) else None)


class ShareMember(GroupMember):
    """The participant behind a share or a shard worker.

    It stays out of its group while the client's instances are withdrawn, and calls ``on_change``
    after every update of either.
    """

    _ticket_prefix = _TICKET_WITH_PARTS

    def __init__(
        self,
        groups: Grants[Any],
        name: str,
        parts: int,
        ttl: Duration,
        on_change: Callable[[], None],
    ) -> None:
        super().__init__(groups, name, None, ttl, None, None)
        self._groups, self._parts, self._on_change = groups, parts, on_change
        self._ttl = ttl
        self._instances: OwnInstances = self._connection.workers.instances
        self._is_joining = self._has_left = False

    def _must_hand_over(self) -> bool:
        """Return whether the status of the instances keeps it out of the group."""
        raise NotImplementedError

    @property
    def _is_wanted(self) -> bool:
        return not (self._has_left or self._must_hand_over())

    @property
    def is_settled(self) -> bool:
        """Whether it is in the group exactly if it should be."""
        return self.held == self._is_wanted

    @property
    def assigned(self) -> frozenset[int]:
        """The parts that this process should own."""
        state = self._group_state
        if not (self.held and self._is_wanted and state.generation):
            return frozenset()
        return division(self._parts, state.members)[state.rank]

    async def settle(self) -> None:
        """Join or leave the group, as the status of the instances demands."""
        if not self._has_left:
            self._instances.on_status.add(self._on_change)
        while not self.is_settled:
            self._is_joining = not self.held
            try:
                await (self._acquire() if self._is_joining else self._withdraw())
            except CoordinatorError as error:
                if not may_ask_again(error):
                    raise
                await asyncio.sleep(RETRY_SECONDS)
            finally:
                self._is_joining = False

    async def _withdraw(self) -> None:
        await self._release()

    async def leave(self) -> None:
        """Leave the group for good."""
        self._has_left = True
        self._instances.on_status.discard(self._on_change)
        if not self._is_joining:  # Otherwise `settle` leaves after joining.
            await self.settle()

    def _wake(self) -> None:
        super()._wake()
        self._on_change()


class _LoopMember(ShareMember):
    """The participant of a share; the last one stays, as no other process would do the work."""

    def _must_hand_over(self) -> bool:
        instances = self._instances
        # This also holds outside the group: at the start, and after a loss.
        if self._group_state.members <= 1:
            return instances.are_all([HOST_DRAINING])
        return instances.is_leaving or instances.are_all(WITHDRAWN)

    def _lose(self, reason: str) -> None:
        if self._state == HELD:  # The others may be lost too, so it must not count on them.
            self._group_state = GroupState(0)
        super()._lose(reason)

    async def _withdraw(self) -> None:
        """Leave in turn; participants that drain at once would each count on the others."""
        if self._has_left:
            await self._release()
            return
        follow = GroupFollow(self._namespace, self.name, self._ticket)
        async with Lock(self._groups, f"{self.name}/leaving", None, self._ttl, None, None):
            with contextlib.suppress(NotHeld):  # It has left or was removed meanwhile.
                self._on_state(await wait_for_item(self._connection, follow, lambda _: True))
                if self.held and not self._is_wanted:
                    await self._release()


class _PartLock(Lock):
    """The lock of one part; calls ``on_change`` after every update."""

    on_change: Callable[[], None]
    is_abandoned = False

    @property
    def _title(self) -> str:
        # Leaving a loop is an ordinary way to stop, so it must not raise alerts about lost locks.
        return "" if self.is_abandoned else super()._title

    def _ticket_changed(self, ticket: TicketState) -> None:
        super()._ticket_changed(ticket)
        self.on_change()

    def _lose(self, reason: str) -> None:
        super()._lose(reason)
        self.on_change()


class _Holdings:
    """The state of a share: the parts held, those waited for, and the set yielded last."""

    def __init__(
        self, groups: Grants[Any], name: str, parts: int, ttl: Duration, reason: str
    ) -> None:
        self.closed = asyncio.Event()
        self._groups, self._name = groups, name
        self._ttl, self._reason = ttl, reason
        self._member = _LoopMember(groups, name, parts, ttl, self._on_change)
        self._member._reason = reason
        self._parts: dict[int, _PartLock] = {}
        self._leaving: list[_PartLock] = []  # Dropped from the last set, but not yet released.
        self._tasks: dict[_PartLock, asyncio.Task[None]] = {}
        self._published: OwnParts | None = None
        self._change = asyncio.Event()
        self._closing = asyncio.Lock()
        self._failure: CoordinatorError | None = None

    # ------------------------------------------------------------- computing the next set

    async def next(self) -> OwnParts:
        """Release the parts that the last set dropped, and wait for the next set.

        Raises:
            StopAsyncIteration: The share was closed.
        """
        leaving, self._leaving = self._leaving, []
        await asyncio.shield(self._release(leaving))
        last = self._published
        is_due = last is None or last.changed.is_set()
        while not self.closed.is_set():
            self._change.clear()
            if last is not None and not all(part.held for part in last.values()):
                return self._publish({number: part for number, part in last.items() if part.held})
            await self._member.settle()
            wanted = self._member.assigned
            if self.closed.is_set():
                break
            if last is not None and not wanted.issuperset(last):
                # Others wait for these parts: have the caller stop working on them first.
                return self._publish({number: last[number] for number in wanted & last.keys()})
            await self._request_parts(wanted)
            if self.closed.is_set():
                break
            if self._failure is not None:
                failure, self._failure = self._failure, None
                raise failure
            # Yield only once every part is held or has its place in a queue.
            if all(part.held or part.position for part in self._parts.values()):
                held = {number: part for number, part in self._parts.items() if part.held}
                if is_due or last is None or held.keys() != last.keys():
                    return self._publish(held)
            await self._change.wait()
        await self.close()  # Release what this iteration has acquired meanwhile.
        raise StopAsyncIteration

    def _publish(self, parts: dict[int, Any]) -> OwnParts:
        for number in (self._published or {}).keys() - parts.keys():
            self._leaving.append(self._parts.pop(number))
        self._published = OwnParts(dict(sorted(parts.items())))
        self._on_change()
        return self._published

    def _on_change(self) -> None:
        """Wake `next`, and mark the last set as changed if it is out of date."""
        self._change.set()
        last, member = self._published, self._member
        if last is not None and not is_handled(last.changed):
            held = {number for number, part in self._parts.items() if part.held}
            is_reassigned = member.assigned != self._parts.keys() or not member.is_settled
            if self._leaving or held != last.keys() or is_reassigned:
                last.changed.set()

    # ------------------------------------------------------------- acquiring and releasing

    async def _request_parts(self, wanted: frozenset[int]) -> None:
        """Queue for the wanted parts, and give up all others."""
        for number in self._parts.keys() - (self._published or {}).keys():
            if self._parts[number].lost.is_set():  # It was lost before any set contained it.
                del self._parts[number]
        unwanted = [self._parts.pop(number) for number in self._parts.keys() - wanted]
        await asyncio.shield(self._release(unwanted))
        for number in sorted(wanted - self._parts.keys()):
            part = _PartLock(self._groups, f"{self._name}/{number}", None, self._ttl, None, None)
            part._reason, part.on_change = self._reason, self._on_change
            part._given_owner = part._owner = part_owner(self._member.owner, next(_serial))
            self._parts[number] = part
            self._tasks[part] = self._groups._connection.loop.create_task(
                self._acquire_part(number, part)
            )

    async def _acquire_part(self, number: int, part: _PartLock) -> None:
        try:
            await part._acquire()
        except CoordinatorError as error:
            if may_ask_again(error):
                await asyncio.sleep(RETRY_SECONDS)
            else:
                self._failure = error
            if self._parts.get(number) is part:
                del self._parts[number]
        except Exception as crash:
            self._failure = crash_error(crash)
        finally:
            del self._tasks[part]
            self._on_change()

    async def _release(self, parts: list[_PartLock]) -> None:
        """Release these parts, or stop waiting for them."""
        tasks = [self._tasks[part] for part in parts if part in self._tasks]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        held = [part._release() for part in parts if part.held]
        await asyncio.gather(*held, return_exceptions=True)

    async def abandon(self) -> None:
        """Close it, and set ``lost`` for a program that has kept some of the parts."""
        for number in self._published or ():
            if part := self._parts.get(number):
                part.is_abandoned = True
                part._give_up("its share was dropped without being closed")
                part._pass_on()
        await self.close()

    async def close(self) -> None:
        """Release all parts, and leave the group."""
        self.closed.set()
        async with self._closing:
            parts = [*self._leaving, *self._parts.values()]
            self._leaving, self._parts = [], {}
            self._on_change()
            await self._release(parts)
            await self._member.leave()


class Share(WarnsIfUnused):
    """Yields this process's parts after every change; created by `Groups.share`.

    Use it in ``async for``. The parts are released when it is closed: at the end of ``async with``,
    or by `close`. A share that is only used in a loop is also closed once the program has left
    that loop and dropped the iterator; its parts then count as lost.
    """

    __module__ = "coordinator_sdk.shares"  # its public import path

    def __init__(
        self, groups: Grants[Any], name: str, parts: int, ttl: Duration, reason: str
    ) -> None:
        self._connection = groups._connection
        self._holdings = _Holdings(groups, name, parts, ttl, reason)
        self._name = name
        self._is_begun = False
        self._is_looped_over = False
        self._is_opened = False

    def _unused_warning(self) -> str:
        return f"share of {self._name!r} was never iterated over: use it in `async for`"

    async def __anext__(self) -> OwnParts:
        self._creation_site, self._is_begun = None, True
        return await self._holdings.next()

    def __aiter__(self) -> Self:
        self._is_looped_over = True
        return self

    async def open(self) -> Self:
        """Keep it open until it is closed; the first iteration joins the group."""
        self._is_opened = True
        return self

    async def close(self) -> None:
        """Release all parts, and leave the group."""
        await self._holdings.close()

    async def __aenter__(self) -> Self:
        self._creation_site = None
        return await self.open()

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    def __del__(self) -> None:
        super().__del__()
        if not self._is_begun or self._holdings.closed.is_set() or self._connection.closed:
            return
        loop, holdings = self._connection.own_loop, self._holdings
        if loop.is_closed():
            return
        # Python tells an iterator in no other way that its loop has ended.
        if self._is_looped_over and not self._is_opened:
            loop.call_soon_threadsafe(
                lambda: loop.create_task(holdings.abandon()).add_done_callback(note_failure)
            )
        else:
            loop.call_soon_threadsafe(_warn_of_dropped, self._name)


def _warn_of_dropped(name: str) -> None:
    _log.warning(
        "the share of %r was dropped without being closed, so other processes cannot get its "
        "parts until its client closes: use it in a `with` or `async with` block",
        name,
    )
