"""One member of a group, from joining to leaving."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from .._arguments import check_timeout
from .._callback_stream import CallbackStream
from .._timeouts import NO_TIMEOUT, deadline_after, seconds_until
from ..errors import (
    AcquireTimeout,
    Conflict,
    GenerationChanged,
    MembershipLost,
    NotHeld,
    OutcomeUnknown,
    WouldDeadlock,
)
from ..protocol.groups import (
    RESERVE,
    GroupArrive,
    GroupFollow,
    GroupJoin,
    GroupLeave,
    GroupRemove,
    GroupState,
    GroupTicket,
)
from .grants import FREE, HELD, Grant

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..protocol.requests import ChangeRequest
    from ..sessions import Session


class GroupMember(Grant):
    """A member of a group; made by `Groups.join`.

    Use it in ``async with``: it joins at the start, waits until the group is whole, and leaves at
    the end. All members then have one `generation`, and each has a `rank` of its own.

    When somebody joins or leaves, or its process is lost, `changed` is set, and every barrier of
    the generation raises `GenerationChanged` instead of waiting for a member that is gone. `rank`,
    `size` and `generation` stay as they are until `regroup` goes on with the members there are.

    A member can be lost as a lock can: its process stood still, the cluster was out of reach for
    longer than the TTL, or an operator has removed it. Then the body is cancelled, and
    ``async with`` raises `MembershipLost`. A write with ``guard=member`` is refused once the rank
    may be somebody else's.

    Attributes:
        rank: From 0 to ``size - 1``.
        size: How many members there are.
        generation: Higher with every change of the members, and the same for all of them.
        changed: Set when the members are not the same any more.
    """

    rank: int
    size: int
    generation: int

    _kind = "groups"
    _noun = "place in group"
    _lost_error = MembershipLost
    _release_request = GroupLeave
    _cancel_request = GroupRemove
    _ticket_request = GroupTicket
    _reason = ""
    _wanted_size = 0
    _parts = 0

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.rank = self.size = self.generation = 0
        self.changed: asyncio.Event = asyncio.Event()
        self._passed = 0
        self._is_at_barrier = False
        self._news = GroupState(0)
        self._states: CallbackStream[GroupState] | None = None
        self._failure: Exception | None = None
        self._arrival: GroupArrive | None = None
        self._refusal: BaseException | None = None
        self._waiting: list[asyncio.Future[None]] = []

    def check(self) -> None:
        """Make sure that the members are the same; costs nothing but a look at the clock.

        Raises:
            GenerationChanged: Somebody has come or gone.
            MembershipLost: This member was lost.
            NotHeld: It has not joined, or has left.
        """
        super().check()
        if self.changed.is_set():
            raise self._other_members()

    async def barrier(self, name: str = "", *, timeout: float | None = None) -> None:
        """Wait until all members have come here.

        Example::

            for epoch in range(10):
                await train(epoch, member.rank, member.size)
                await member.barrier(f"epoch-{epoch}")

        All members have to come to the same barriers in the same order. End with one: whoever
        leaves earlier changes the members for the others.

        Args:
            name: What the others have to call it, too; this finds members that are elsewhere.
            timeout: Seconds to wait at most. Who gives up has arrived all the same, and can wait on
                with the same call.

        Raises:
            GenerationChanged: Somebody has come or gone before all were here.
            AcquireTimeout: Some are still missing; ``coordctl group show`` tells who.
            Conflict: The others wait at a barrier of another name.
            WouldDeadlock: Another task of this member waits already.
        """
        check_timeout(timeout)
        if not self.held or self._session is None:
            super().check()
        if self._is_at_barrier:
            raise WouldDeadlock(
                f"this member of group {self.name!r} waits at a barrier already", name=self.name
            )
        self._is_at_barrier = True
        try:
            async with asyncio.timeout(timeout):
                await self._pass(name)
        except TimeoutError:
            raise AcquireTimeout(
                f"barrier {name!r} of group {self.name!r}: not all {self.size} members have come "
                f"within {timeout:g} s; `coordctl group show` tells who is missing",
                name=self.name,
            ) from None
        finally:
            self._is_at_barrier = False

    async def regroup(self, *, timeout: float | None = None) -> None:
        """Go on with the members there are now, once there are enough of them.

        Example::

            async with client.groups.join("training/42", size=8) as member:
                while True:
                    try:
                        await train(member)
                        break
                    except GenerationChanged:
                        await member.regroup()

        `rank`, `size` and `generation` are new then. It does nothing if the members are the same.

        Args:
            timeout: Seconds to wait at most.

        Raises:
            AcquireTimeout: Some are still missing.
        """
        check_timeout(timeout)
        super().check()
        try:
            async with asyncio.timeout(timeout):
                await self._take_part()
        except TimeoutError:
            raise self._not_whole(timeout) from None

    # ------------------------------------------------------------- joining

    def _acquire_request(self, session: int, timeout_ms: int | None) -> GroupJoin:
        return GroupJoin(
            self._namespace,
            self.name,
            session,
            self._owner,
            self._wanted_size,
            self._ticket,
            self._reason,
            follow=True,
            parts=self._parts,
        )

    def _release(self, session: Session) -> ChangeRequest[Any]:
        return super()._release(session) if self._token else self._cancel()  # In reserve.

    def _is_barred_by(self, held: list[Grant]) -> bool:
        return False

    async def _acquire(self, timeout: float | None = None, body: object = None) -> None:
        """Join, and wait until the group is whole."""
        timeout = self._timeout if timeout is None else timeout
        deadline = deadline_after(timeout)
        await super()._acquire(timeout, body)
        self._news, self._failure = GroupState(0), None
        follow = GroupFollow(self._namespace, self.name, self._ticket)
        self._states = CallbackStream(follow, self._take_in, self._fail)
        self._link.open(self._states, NO_TIMEOUT)
        try:
            async with asyncio.timeout(seconds_until(deadline)):
                await self._take_part()
        except BaseException as error:
            if self._state == HELD and self._session is not None:
                self._stop_following(self._session)
                self._link.send_and_forget(self._cancel(), NO_TIMEOUT)
                self._state, self._token = FREE, 0
            if isinstance(error, TimeoutError):
                raise self._not_whole(timeout) from None
            raise

    async def _take_part(self) -> None:
        await self._until(lambda: self._news.generation > 0 and self._news.rank != RESERVE)
        news = self._news
        if news.generation != self.generation:
            self._passed = 0  # No barrier of it has passed without this member.
        self.rank, self.size, self.generation = news.rank, news.members, news.generation
        self._token = news.token
        self.changed.clear()

    def _not_whole(self, timeout: float | None) -> AcquireTimeout:
        return AcquireTimeout(
            f"group {self.name!r} did not have {self._wanted_size or 'any'} members within "
            f"{timeout:g} s; `coordctl group show` tells who is there",
            name=self.name,
        )

    # ------------------------------------------------------------- the barrier

    async def _pass(self, name: str) -> None:
        session, generation, number = self._session, self.generation, self._passed + 1
        assert session is not None
        former = self._arrival
        if (
            former is not None
            and (former.generation, former.number) == (generation, number)
            and former.barrier != name
        ):
            raise Conflict(
                f"this member has arrived at barrier {former.barrier!r} of group {self.name!r} and "
                f"has not waited for the others: wait there before barrier {name!r}",
                name=self.name,
                barrier=former.barrier,
            )
        self._refusal = None
        self._arrival = GroupArrive(
            self._namespace, self.name, session.id, self._owner, generation, number, name
        )
        self._arrive(self._arrival)

        def has_passed() -> bool:
            news = self._news
            return news.passed_generation == generation and news.passed >= number

        await self._until(
            lambda: has_passed() or self._news.generation != generation or bool(self._refusal)
        )
        if has_passed():
            self._passed = number
        elif self._refusal is not None:
            raise self._refusal
        else:
            raise self._other_members()

    def _arrive(self, arrival: GroupArrive) -> None:
        """Tell the cluster, even if nobody waits for the answer any more."""

        def answered(answer: asyncio.Future[GroupState]) -> None:
            error = None if answer.cancelled() else answer.exception()
            if error is None:
                self._take_in(answer.result())
            elif self._arrival is not arrival or isinstance(error, GenerationChanged):
                return  # the stream tells of the change
            elif isinstance(error, OutcomeUnknown) and self.held:
                self._arrive(arrival)  # arriving twice counts once
            elif isinstance(error, NotHeld):
                self._lose(str(error))
            else:
                self._refusal, self._arrival = error, None
                self._wake()

        self._link.firm_call(arrival, NO_TIMEOUT).add_done_callback(answered)

    def _other_members(self) -> GenerationChanged:
        return GenerationChanged(
            f"the members of group {self.name!r} are not those of generation {self.generation} any "
            "more: `regroup` goes on with those there are",
            name=self.name,
        )

    # ------------------------------------------------------------- what becomes of the group

    def _take_in(self, state: GroupState) -> None:
        """Take in how the group stands, unless something newer is known."""
        if state.revision >= self._news.revision:
            self._news = state
            if self.generation and state.generation != self.generation:
                self.changed.set()
            self._wake()

    def _fail(self, error: Exception) -> None:
        """The cluster tells no more of the group."""
        if isinstance(error, NotHeld):
            self._lose(error.details.get("reason") or str(error))
        else:
            self._failure = error
            self._wake()

    async def _until(self, is_so: Callable[[], bool]) -> None:
        """Wait until something holds that news of the group can change.

        Raises:
            MembershipLost: This member was lost meanwhile.
        """
        while not is_so():
            if self.lost.is_set():
                raise self._loss()
            if self._failure is not None:
                raise self._failure
            change = self._link.loop.create_future()
            self._waiting.append(change)
            await change

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, []
        for change in waiting:
            if not change.done():
                change.set_result(None)

    def _stop_following(self, session: Session) -> None:
        super()._stop_following(session)
        if self._states is not None:
            self._link.close_stream(self._states)
            self._states = None

    def _lose(self, reason: str) -> None:
        super()._lose(reason)
        self._wake()
