"""One participant in a group, from joining to leaving."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any

from .._base.arguments import Duration, check_timeout
from .._connection.calls import note_failure
from .._connection.losses import LossEvent
from .._grants.grants import Grant
from .._grants.ticket import FREE, HELD
from .._parts.callback_stream import CallbackStream
from .._parts.release_retry import release_in_background
from .._parts.reopening import Reopener
from .._parts.timeouts import GRACE_SECONDS, NO_TIMEOUT, deadline_after, seconds_until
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

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..protocol.requests import ChangeRequest
    from ..sessions import Session


class GroupMember(Grant):
    """A participant in a group; created by `Groups.join`.

    Use it in ``async with``: on entry it joins and waits until the group is complete, and on exit
    it leaves. All participants then share one `generation`, and each has its own `rank`.

    When a participant joins, leaves or is lost, `changed` is set, and every barrier of the
    generation raises `GenerationChanged` instead of waiting for a participant that is gone. `rank`,
    `size` and `generation` keep their values until you call `regroup` to continue with the current
    participants.

    A membership can be lost like a lock: if the process is paused, the cluster is unreachable for
    longer than the TTL, or an operator removes it. Then the body is cancelled, and ``async with``
    raises `MembershipLost`. A write with ``guard=member`` is refused once the rank may belong to
    another process.

    Attributes:
        rank: From 0 to ``size - 1``.
        size: The number of participants.
        generation: Increases with every change of membership; the same for all participants.
        changed: Set when the membership has changed.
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
        self.changed: asyncio.Event = LossEvent(None)
        self._barriers_passed = 0
        self._is_at_barrier = False
        self._group_state = GroupState(0)
        self._state_stream: CallbackStream[GroupState] | None = None
        self._stream_error: Exception | None = None
        self._arrival: GroupArrive | None = None
        self._arrival_error: BaseException | None = None
        self._is_arrival_answered = False
        self._waiters: list[asyncio.Future[None]] = []

    def check(self) -> None:
        """Raise if the membership has changed; this only reads the clock, and sends nothing.

        Raises:
            GenerationChanged: A participant has joined or left.
            MembershipLost: This participant was lost.
            NotHeld: It has not joined, or has left.
        """
        super().check()
        if self.changed.is_set():
            raise self._changed_error()

    async def barrier(self, name: str = "", *, timeout: Duration | None = None) -> None:
        """Wait until all participants have reached this barrier.

        Example::

            for epoch in range(10):
                await train(epoch, member.rank, member.size)
                await member.barrier(f"epoch-{epoch}")

        All participants must reach the same barriers in the same order. Finish with a barrier,
        because a participant that leaves early changes the membership for the others.

        Args:
            name: All participants must pass the same name; this detects participants that are out
                of step.
            timeout: How long to wait; 0 checks once. A participant that times out still counts
                as arrived, and can resume waiting with the same call.

        Raises:
            GenerationChanged: A participant joined or left before all had arrived.
            AcquireTimeout: Some participants are still missing; ``coordctl group show`` lists them.
            Conflict: The others wait at a barrier with another name.
            WouldDeadlock: Another task is already waiting at a barrier with this participant.
        """
        timeout = check_timeout(timeout)
        if not self.held or self._session is None:
            super().check()
        if self._is_at_barrier:
            raise WouldDeadlock(
                f"this participant in group {self.name!r} is already waiting at a barrier",
                name=self.name,
            )
        self._is_at_barrier = True
        try:
            await self._pass_barrier(name, deadline_after(timeout))
        except TimeoutError:
            raise AcquireTimeout(
                f"barrier {name!r} of group {self.name!r}: not all {self.size} participants "
                f"arrived within {timeout:g} s; `coordctl group show` lists the missing ones",
                name=self.name,
            ) from None
        finally:
            self._is_at_barrier = False

    async def regroup(self, *, timeout: Duration | None = None) -> None:
        """Continue with the current participants, waiting until there are enough of them.

        Example::

            async with client.groups.join("training/42", size=8) as member:
                while True:
                    try:
                        await train(member)
                        break
                    except GenerationChanged:
                        await member.regroup()

        This updates `rank`, `size` and `generation`. It does nothing if the membership is
        unchanged.

        Args:
            timeout: How long to wait; 0 does not wait.

        Raises:
            AcquireTimeout: Some participants are still missing.
        """
        timeout = check_timeout(timeout)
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
        # A member in reserve has no token.
        return super()._make_release(session) if self._token else self._make_cancel()

    def _is_blocked_by(self, held: list[Grant]) -> bool:
        return False

    async def _acquire(self, timeout: Duration | None = None, caller: object = None) -> None:
        """Join, and wait until the group is complete."""
        timeout = check_timeout(self._timeout if timeout is None else timeout)
        deadline = deadline_after(timeout)
        await super()._acquire(timeout, caller)
        self._group_state, self._stream_error = GroupState(0), None
        follow = GroupFollow(self._namespace, self.name, self._ticket)
        reopener = Reopener(
            self._connection, f"a participant misses the changes of group {self.name!r}"
        )
        on_error = partial(self._on_stream_error, reopener)
        self._state_stream = CallbackStream(follow, self._on_state, on_error)
        self._connection.open(self._state_stream, NO_TIMEOUT)
        try:
            await self._wait_for_answer(lambda: self._group_state.revision > 0, deadline)
            async with asyncio.timeout(seconds_until(deadline)):
                await self._wait_for_rank()
        except BaseException as error:
            if self._state == HELD and self._session is not None:
                self._stop_following(self._session)
                release_in_background(self._connection, self._make_cancel())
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
            # No barrier of a new generation can have passed without this member.
            self._barriers_passed = 0
        self.rank, self.size, self.generation = state.rank, state.members, state.generation
        self._token = state.token
        self.changed.clear()

    def _incomplete_error(self, timeout: float | None) -> AcquireTimeout:
        return AcquireTimeout(
            f"group {self.name!r} did not have {self._wanted_size or 'any'} participants within "
            f"{timeout:g} s; `coordctl group show` lists the current participants",
            name=self.name,
        )

    # ------------------------------------------------------------- the barrier

    async def _pass_barrier(self, name: str, deadline: float | None) -> None:
        session, generation, number = self._session, self.generation, self._barriers_passed + 1
        assert session is not None
        previous = self._arrival
        if (
            previous is not None
            and (previous.generation, previous.number) == (generation, number)
            and previous.barrier != name
        ):
            raise Conflict(
                f"this participant has arrived at barrier {previous.barrier!r} of group "
                f"{self.name!r} and has not waited for the others: wait at that barrier before "
                f"you use barrier {name!r}",
                name=self.name,
                barrier=previous.barrier,
            )
        self._arrival_error, self._is_arrival_answered = None, False
        self._arrival = GroupArrive(
            self._namespace, self.name, session.id, self._owner, generation, number, name
        )
        self._send_arrival(self._arrival)

        def has_passed() -> bool:
            state = self._group_state
            return state.passed_generation == generation and state.passed >= number

        def is_decided() -> bool:
            has_changed = self._group_state.generation != generation
            return has_passed() or has_changed or bool(self._arrival_error)

        await self._wait_for_answer(lambda: self._is_arrival_answered or is_decided(), deadline)
        async with asyncio.timeout(seconds_until(deadline)):
            await self._wait_until(is_decided)
        if has_passed():
            self._barriers_passed = number
        elif self._arrival_error is not None:
            raise self._arrival_error
        else:
            raise self._changed_error()

    def _send_arrival(self, arrival: GroupArrive) -> None:
        """Report the arrival, even if the caller stops waiting for the answer."""

        def answered(answer: asyncio.Future[GroupState]) -> None:
            error = None if answer.cancelled() else answer.exception()
            if error is None:
                self._is_arrival_answered |= self._arrival is arrival
                self._on_state(answer.result())
                self._wake()
            elif self._arrival is not arrival or isinstance(error, GenerationChanged):
                return  # the stream reports the change
            elif isinstance(error, OutcomeUnknown) and self.held:
                self._send_arrival(arrival)  # arriving twice counts once
            elif isinstance(error, NotHeld):
                self._lose(str(error))
            else:
                self._arrival_error, self._arrival = error, None
                self._wake()

        self._connection.call_uncancellable(arrival, NO_TIMEOUT).add_done_callback(answered)

    def _changed_error(self) -> GenerationChanged:
        return GenerationChanged(
            f"the participants in group {self.name!r} have changed since generation "
            f"{self.generation}: call `regroup` to continue with the current ones",
            name=self.name,
        )

    # ------------------------------------------------------------- group updates

    def _on_state(self, state: GroupState) -> None:
        """Handle a state of the group, unless a newer one has already arrived."""
        if state.revision >= self._group_state.revision:
            self._group_state = state
            if self.generation and state.generation != self.generation:
                self.changed.set()
            self._wake()

    def _on_stream_error(self, reopener: Reopener, error: Exception) -> None:
        if isinstance(error, NotHeld):
            self._lose(error.details.get("reason") or str(error))
        elif self._state_stream is not None and reopener.reopen_later(self._state_stream):
            # Only the current waits fail, because the stream may be open again for later ones.
            for waiter in self._waiters:
                if not waiter.done():
                    waiter.set_exception(error)
                    note_failure(waiter)
            self._wake()
        else:
            self._stream_error = error
            self._wake()

    async def _wait_for_answer(self, is_met: Callable[[], bool], deadline: float | None) -> None:
        """Wait for the cluster's first answer even beyond the deadline, so that 0 tries once."""
        left = seconds_until(deadline)
        async with asyncio.timeout(None if left is None else left + GRACE_SECONDS):
            await self._wait_until(is_met)

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait until a condition holds, checking it after every update of the group.

        Raises:
            MembershipLost: This participant was lost meanwhile.
        """
        while not condition():
            if self.lost.is_set():
                raise self._lost_error()
            if self._stream_error is not None:
                raise self._stream_error
            waiter = self._connection.loop.create_future()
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
            self._connection.close_stream(self._state_stream)
            self._state_stream = None

    def _lose(self, reason: str) -> None:
        super()._lose(reason)
        self._wake()
