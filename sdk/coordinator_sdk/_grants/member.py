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
    _lost_error_type = MembershipLost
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
        self._barriers_passed = 0
        self._is_at_barrier = False
        self._group_state = GroupState(0)
        self._state_stream: CallbackStream[GroupState] | None = None
        self._stream_error: Exception | None = None
        self._arrival: GroupArrive | None = None
        self._arrival_error: BaseException | None = None
        self._waiters: list[asyncio.Future[None]] = []

    def check(self) -> None:
        """Make sure that the members are the same; costs nothing but a look at the clock.

        Raises:
            GenerationChanged: Somebody has come or gone.
            MembershipLost: This member was lost.
            NotHeld: It has not joined, or has left.
        """
        super().check()
        if self.changed.is_set():
            raise self._changed_error()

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
                await self._pass_barrier(name)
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
                await self._wait_for_rank()
        except TimeoutError:
            raise self._incomplete_error(timeout) from None

    # ------------------------------------------------------------- joining

    def _make_acquire(self, session: int, timeout_ms: int | None) -> GroupJoin:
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

    def _make_release(self, session: Session) -> ChangeRequest[Any]:
        return super()._make_release(session) if self._token else self._make_cancel()  # In reserve.

    def _is_blocked_by(self, held: list[Grant]) -> bool:
        return False

    async def _acquire(self, timeout: float | None = None, caller: object = None) -> None:
        """Join, and wait until the group is whole."""
        timeout = self._timeout if timeout is None else timeout
        deadline = deadline_after(timeout)
        await super()._acquire(timeout, caller)
        self._group_state, self._stream_error = GroupState(0), None
        follow = GroupFollow(self._namespace, self.name, self._ticket)
        self._state_stream = CallbackStream(follow, self._on_state, self._on_stream_error)
        self._link.open(self._state_stream, NO_TIMEOUT)
        try:
            async with asyncio.timeout(seconds_until(deadline)):
                await self._wait_for_rank()
        except BaseException as error:
            if self._state == HELD and self._session is not None:
                self._stop_following(self._session)
                self._link.send_and_forget(self._make_cancel(), NO_TIMEOUT)
                self._state, self._token = FREE, 0
            if isinstance(error, TimeoutError):
                raise self._incomplete_error(timeout) from None
            raise

    async def _wait_for_rank(self) -> None:
        await self._wait_until(
            lambda: self._group_state.generation > 0 and self._group_state.rank != RESERVE
        )
        state = self._group_state
        if state.generation != self.generation:
            self._barriers_passed = 0  # No barrier of it has passed without this member.
        self.rank, self.size, self.generation = state.rank, state.members, state.generation
        self._token = state.token
        self.changed.clear()

    def _incomplete_error(self, timeout: float | None) -> AcquireTimeout:
        return AcquireTimeout(
            f"group {self.name!r} did not have {self._wanted_size or 'any'} members within "
            f"{timeout:g} s; `coordctl group show` tells who is there",
            name=self.name,
        )

    # ------------------------------------------------------------- the barrier

    async def _pass_barrier(self, name: str) -> None:
        session, generation, number = self._session, self.generation, self._barriers_passed + 1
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
        self._arrival_error = None
        self._arrival = GroupArrive(
            self._namespace, self.name, session.id, self._owner, generation, number, name
        )
        self._send_arrival(self._arrival)

        def has_passed() -> bool:
            state = self._group_state
            return state.passed_generation == generation and state.passed >= number

        await self._wait_until(
            lambda: (
                has_passed()
                or self._group_state.generation != generation
                or bool(self._arrival_error)
            )
        )
        if has_passed():
            self._barriers_passed = number
        elif self._arrival_error is not None:
            raise self._arrival_error
        else:
            raise self._changed_error()

    def _send_arrival(self, arrival: GroupArrive) -> None:
        """Tell the cluster, even if nobody waits for the answer any more."""

        def answered(answer: asyncio.Future[GroupState]) -> None:
            error = None if answer.cancelled() else answer.exception()
            if error is None:
                self._on_state(answer.result())
            elif self._arrival is not arrival or isinstance(error, GenerationChanged):
                return  # the stream tells of the change
            elif isinstance(error, OutcomeUnknown) and self.held:
                self._send_arrival(arrival)  # arriving twice counts once
            elif isinstance(error, NotHeld):
                self._lose(str(error))
            else:
                self._arrival_error, self._arrival = error, None
                self._wake()

        self._link.firm_call(arrival, NO_TIMEOUT).add_done_callback(answered)

    def _changed_error(self) -> GenerationChanged:
        return GenerationChanged(
            f"the members of group {self.name!r} are not those of generation {self.generation} any "
            "more: `regroup` goes on with those there are",
            name=self.name,
        )

    # ------------------------------------------------------------- what becomes of the group

    def _on_state(self, state: GroupState) -> None:
        """Take in how the group stands, unless something newer is known."""
        if state.revision >= self._group_state.revision:
            self._group_state = state
            if self.generation and state.generation != self.generation:
                self.changed.set()
            self._wake()

    def _on_stream_error(self, error: Exception) -> None:
        """The cluster tells no more of the group."""
        if isinstance(error, NotHeld):
            self._lose(error.details.get("reason") or str(error))
        else:
            self._stream_error = error
            self._wake()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait until something holds that news of the group can change.

        Raises:
            MembershipLost: This member was lost meanwhile.
        """
        while not condition():
            if self.lost.is_set():
                raise self._lost_error()
            if self._stream_error is not None:
                raise self._stream_error
            waiter = self._link.loop.create_future()
            self._waiters.append(waiter)
            await waiter

    def _wake(self) -> None:
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    def _stop_following(self, session: Session) -> None:
        super()._stop_following(session)
        if self._state_stream is not None:
            self._link.close_stream(self._state_stream)
            self._state_stream = None

    def _lose(self, reason: str) -> None:
        super()._lose(reason)
        self._wake()
