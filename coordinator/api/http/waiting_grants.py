"""The HTTP routes that wait for a lock, a permit or a leadership, and succeed only if granted.

A ticket that the member names belongs to its request, and is cancelled unless the client receives
the grant. A ticket that the client names is never cancelled here: the client may have repeated the
request at another member, and hold the grant by the time this one notices the broken connection.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.http.routes import answer_json
from coordinator.api.http.waiting import waiting
from coordinator.api.route import WaitingRoute
from coordinator_sdk.errors import (
    AcquireTimeout,
    Conflict,
    CoordinatorError,
    NotApplied,
    OutcomeUnknown,
    SessionNotFound,
)
from coordinator_sdk.protocol.tickets import _SESSION_ENDED, EXPIRED, GRANTED, QUEUED, TicketState

if TYPE_CHECKING:
    from fastapi import Request, Response

    from coordinator_sdk.protocol.tickets import NamedTicket

DESCRIPTION: Final = (
    "Succeeds only if the ticket is granted. Keep the session alive while you wait.\n"
    "\n"
    "Without `ticket`, a client that disconnects leaves the queue. If you supply your own "
    "`ticket`, it\n"
    "keeps its place: repeat the request on any member to continue waiting, or cancel the "
    "ticket.\n"
)


def waiting_for_grant(summary: str, cancel: type[NamedTicket]) -> WaitingRoute:
    """Declare the waiting form of a route that acquires; ``cancel`` withdraws its tickets."""
    return WaitingRoute(summary, DESCRIPTION, partial(_serve, cancel), (AcquireTimeout, Conflict))


async def _serve(
    cancel: type[NamedTicket], request: Request, body: Any, _timeout_ms: int | None
) -> Response:
    is_resumable = bool(body.ticket)
    body.follow = True  # The cluster counts the timeout, and the stream reports it.
    async with waiting(request, TicketState) as wait:
        state: TicketState | None = None
        try:
            state = await wait.follow(body)
            while state is not None and state.state == QUEUED:
                state = await wait.next_item()
            if wait.has_hung_up:
                wait.check()
        except CoordinatorError as error:
            if state is None and isinstance(error, NotApplied):
                raise
            if is_resumable:
                advice = "repeat the request, or cancel the ticket"
            elif await wait.undo(cancel(body.namespace, body.name, body.ticket)):
                raise
            else:
                advice = "close the session to release it"
            raise OutcomeUnknown(
                f"{error.message}; the ticket may still be queued or granted: {advice}",
                cause=error.code,
            ) from error
    assert state is not None
    if state.state != GRANTED:
        raise _refusal(body, state)
    return answer_json(request, state, wait.node.revision)


def _refusal(body: Any, state: TicketState) -> CoordinatorError:
    """Build the error for a ticket that has ended."""
    if state.reason == _SESSION_ENDED:
        session = f"{body.session:016x}"
        return SessionNotFound(f"session {session} has ended", session=session)
    kind = AcquireTimeout if state.state == EXPIRED else Conflict
    return kind(
        f"{body.name!r} is not granted: {state.reason or state.state}",
        name=body.name,
        ticket=state.ticket,
        state=state.state,
    )
