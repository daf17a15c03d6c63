"""A part or a term that accepts requests, and is kept until they have ended."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from functools import cache
from typing import TYPE_CHECKING, Any

from .._base.cancel_scopes import cancel_scope
from .._base.targets import MISDIRECTED, header_of
from .._workers.sigterm import POLL_SECONDS
from .._workers.slot import Slot
from ..errors import InvalidRequest, Misdirected, NotHeld
from ..protocol._owners import Target, part_number
from .cancel_on_loss import INTERRUPTIONS, Body, ThreadBody
from .handover import Replaceable
from .thread_calls import ThreadCall, is_running, steps_marked, thread_calls_under

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from .._connection.connection import ClusterConnection
    from ..sessions import Session


class Serving(Replaceable):
    """A grant to which calls by name can be addressed."""

    _gate: Gate | None = None
    """Admits requests during `serve`."""

    @property
    def _place(self) -> tuple[str, int, int]:
        """Its claim, the number of that claim's parts, and its own number."""
        raise NotImplementedError

    async def serve(self) -> None:
        """Accept the calls that are addressed to it, until it must be given up.

        Call it once the state that requests need is loaded, and clean up in a ``finally`` block.
        The client's instances tell their callers. It ends only after the running requests: by
        returning if the holder is asked to leave, and otherwise through a cancellation or a loss.

        Raises:
            SessionLost: It was lost.
            NotHeld: It is not held.
            InvalidRequest: It is being served already, only ``coordctl run`` registers this
                process, or another worker serves the same shards on its port.
        """
        self.check()
        self._connection.workers.instances.check_can_announce()
        if self._gate is not None:
            raise InvalidRequest(f"{self._full_name} is being served already: call serve() once")
        self._gate = gate = Gate(self)
        self._has_served = True
        self._slot = gate.slot  # The holder may release without waiting for this call.
        ends = [asyncio.ensure_future(each.wait()) for each in (self.asked_to_leave, gate.aborted)]
        try:
            gate.open()
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            gate.close()
            await gate.wait_until_idle()
            if gate.aborted.is_set():
                raise gate.refusal or self._unusable_error()
        finally:
            for end in ends:
                end.cancel()
            gate.abort()  # After a failure, the requests may be waiting for what has failed.
            try:
                with cancel_scope(shield=True):
                    await gate.wait_until_idle()
            finally:
                self._gate = None

    def _after_requests(self, callback: Callable[[], object]) -> None:
        """Admit no more requests, and call a function once none is running."""
        if self._gate is None:
            callback()
        else:
            self._gate.close()
            self._gate.limit_to_grace()
            self._gate.when_idle(callback)

    def _cancel_function(self, task: asyncio.Task[Any]) -> None:
        """Stop the function that a campaign runs under it."""
        task.cancel()

    def _stop_following(self, session: Session) -> None:
        super()._stop_following(session)
        if self._gate is not None:
            self._gate.abort()


class Gate:
    """The requests that run under one grant.

    Attributes:
        grant: That grant.
        aborted: Set once it has ended, or its function has.
        refusal: Why the process may not serve, if that has aborted it.
        slot: Counts each request as a thread, so that a release is delayed until all have ended.
    """

    def __init__(self, grant: Serving) -> None:
        self.grant = grant
        self.aborted = asyncio.Event()
        self.refusal: InvalidRequest | None = None
        self.slot = Slot(lambda _: None, None, None)
        self._instances = grant._connection.workers.instances
        self._requests: dict[Body | ThreadBody, object] = {}
        """The running requests, with the marks of their thread calls."""
        self._steps: set[ThreadCall] = set()
        """What overdue requests were running in threads when they were canceled."""
        self._on_idle: list[Callable[[], object]] = []

    @staticmethod
    def admit(connection: ClusterConnection, target: Target, request: Body | ThreadBody) -> Gate:
        """Count a request as running until `leave`.

        Raises:
            Misdirected: This process does not serve its target.
        """
        claim = connection.workers.instances.claims.get(target.claim)
        gate: Gate | None = claim and claim.grants.get(part_number(target.key, claim.parts))
        if gate is None or not gate.grant.held:
            raise _refusal(target)
        gate._requests[request] = None
        gate.slot.hold()
        gate.slot.threads += 1
        return gate

    def leave(self, request: Body | ThreadBody, error: BaseException | None) -> None:
        """End a request.

        Raises:
            SessionLost: It was cancelled because the grant was lost.
            NotHeld: It was cancelled because the function failed or the grace period ended, or was
                refused something else.
        """
        is_cancelled = request.end()
        self._requests.pop(request, None)
        self.slot.threads -= 1
        self.slot.release()
        self._call_if_idle()
        if is_cancelled and isinstance(error, INTERRUPTIONS):
            self.grant.check()
            ended = f"the function of {self.grant._full_name} has ended"
            raise NotHeld(ended if self.aborted.is_set() else self._overdue) from error
        if isinstance(error, Misdirected):  # The caller must not take it for "nothing was done".
            raise NotHeld(f"after the request had begun, {error.message}") from error

    def open(self) -> None:
        """Admit requests."""
        self._instances.serve(*self.grant._place, self)

    def close(self) -> None:
        """Admit no more requests."""
        claim, _, number = self.grant._place
        self._instances.withdraw(claim, number, self)
        self.slot.end()

    def abort(self) -> None:
        """Admit no more requests, and cancel those that run."""
        self.close()
        self.aborted.set()
        for request in self._requests:
            request.cancel(f"{self.grant._full_name} is no longer served")

    def refuse(self, error: InvalidRequest) -> None:
        """Make `Serving.serve` raise an error."""
        self.refusal = error
        self.abort()

    def limit_to_grace(self) -> None:
        """Cancel the requests that outlast the grace period, because nobody serves meanwhile."""
        if not self._requests:
            return
        workers, loop = self.grant._connection.workers, asyncio.get_running_loop()
        slot = Slot(workers.slots.discard, self._cancel_overdue, None)
        workers.slots.add(slot)  # A shutdown cancels it after a grace period of its own.

        def on_timer() -> None:
            if workers.is_draining and not (slot.is_free or slot.is_cancelled):
                loop.call_later(POLL_SECONDS, on_timer)
            else:
                slot.cancel()

        self.when_idle(loop.call_later(workers.grace, on_timer).cancel)
        self.when_idle(slot.end)

    def _cancel_overdue(self) -> None:
        # This comes first, because canceling a call of `run_in_executor` hides its origin.
        self._steps |= steps_marked(self._requests.values())
        for request in self._requests:
            request.cancel(self._overdue)

    @property
    def _overdue(self) -> str:
        return f"{self.grant._full_name} is moving, and a request has outlasted the grace period"

    def when_idle(self, callback: Callable[[], object]) -> None:
        """Call a function once no request is running, nor the thread of an overdue one."""
        self._on_idle.append(callback)
        self._call_if_idle()

    def _call_if_idle(self) -> None:
        while self._on_idle and not self._requests:
            if is_running(self._steps):
                asyncio.get_running_loop().call_later(POLL_SECONDS, self._call_if_idle)
                return
            self._on_idle.pop(0)()

    async def wait_until_idle(self) -> None:
        """Wait until no request is running."""
        idle = asyncio.Event()
        self.when_idle(idle.set)
        await idle.wait()


@contextlib.asynccontextmanager
async def admitted(connection: ClusterConnection, target: Target) -> AsyncIterator[Any]:
    """Run the body of an ``async with`` as a request, and give it its target's grant."""
    task = asyncio.current_task()
    assert task is not None
    request = Body(task)
    gate = Gate.admit(connection, target, request)
    try:
        with thread_calls_under(gate.grant._ticket) as gate._requests[request]:
            yield gate.grant
    except BaseException as error:
        gate.leave(request, error)
        raise
    gate.leave(request, None)


def _refusal(target: Target) -> Misdirected:
    """Build the error of a route; Starlette and FastAPI send it without being told how."""
    starlette = sys.modules.get("starlette.exceptions")
    kind = Misdirected if starlette is None else _also(starlette.HTTPException)
    error = kind(
        f"this process is not {target}, or does not serve it yet; an addressed call is sent again "
        f"if the application's error handler keeps the status and the header {MISDIRECTED}"
    )
    error.headers = {MISDIRECTED: header_of(target)}
    return error


@cache
def _also(http_exception: Any) -> type[Misdirected]:
    class HttpMisdirected(http_exception, Misdirected, code=""):  # type: ignore[misc]
        def __init__(self, message: str) -> None:
            http_exception.__init__(self, Misdirected.http_status, message)
            Misdirected.__init__(self, message)

    return HttpMisdirected
