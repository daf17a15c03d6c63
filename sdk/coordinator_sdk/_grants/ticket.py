"""The protocol of a ticket: it joins a queue, is granted, and is then released or lost.

Nothing here knows which task or thread wants the grant, or what runs under it; `grants` adds that.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from .._base.arguments import Duration, to_milliseconds
from .._connection.calls import contained
from .._connection.connection import now
from .._connection.losses import is_handled
from .._connection.process import generator
from .._parts.release_retry import release_in_background, send_release
from ..errors import (
    AcquireTimeout,
    ClientClosed,
    CoordinatorError,
    NotApplied,
    NotFound,
    NotHeld,
    OutcomeUnknown,
    SessionLost,
    SessionNotFound,
)
from ..protocol.tickets import (
    _SDK_TICKET,
    GRANTED,
    HELD_KINDS,
    QUEUED,
    TicketState,
)
from ..sessions import Session, session_or_ttl
from .held import Held
from .ticket_stream import TicketStream

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._parts.listing import Grants
    from ..protocol.requests import ChangeRequest, RepeatableRequest
    from ..sessions import OpenSession
    from .handover import LeaveRequest

FREE, WAITING, HELD, _RELEASING = "free", "waiting", "held", "releasing"


def may_ask_again(error: CoordinatorError) -> bool:
    """Return whether a grant that was requested without a timeout may succeed on another try."""
    # Without a timeout, `AcquireTimeout` means that the ticket was cancelled.
    return error.retryable or isinstance(error, AcquireTimeout | OutcomeUnknown | SessionLost)


class Ticket(Held):
    """A place in a queue, and the grant that it becomes.

    It is free, waiting, held or releasing. Each request gets a new ticket, whose stream reports
    every change until it is free again.
    """

    _release_request: Callable[[str, str, int, str, int], ChangeRequest[Any]]
    _cancel_request: Callable[[str, str, str], ChangeRequest[Any]]
    _ticket_request: Callable[[str, str, str, bool], RepeatableRequest[Any]]

    _ticket_prefix = _SDK_TICKET
    _is_background = False
    """Whether it is requested again after each loss, and so backs off unless it has a timeout."""
    _leave_request: LeaveRequest | None = None

    def __init__(
        self,
        grants: Grants[Any],
        name: str,
        ttl: Duration,
        owner: str | None,
        session: OpenSession | None,
    ) -> None:
        super().__init__(grants, name, owner or "")
        self._session_or_ttl = session_or_ttl(session, ttl)
        self._given_owner = owner
        self._state = FREE
        self._is_token_in_doubt = False
        """Whether the cluster may have issued a new token in an answer that was lost."""

        # The place in the queue, and the stream that reports its changes.
        self._ticket = ""
        self._position = 0
        self._outcome: asyncio.Future[TicketState] | None = None
        self._stream: TicketStream | None = None

    @property
    def owner(self) -> str:
        """The name of its owner within the session."""
        return self._owner

    @property
    def session(self) -> Session | None:
        """The session that holds it; when the session ends, so does the grant."""
        return self._session and self._session._keep()

    @property
    def position(self) -> int:
        """The place in the queue while waiting, 1 for the next in line; 0 otherwise."""
        return self._position if self._state == WAITING else 0

    @property
    def _names(self) -> tuple[str, ...]:
        """The names of everything that is acquired together."""
        return (self.name,)

    def _is_granted(self) -> bool:
        return self._state == HELD and bool(self._token)

    # ------------------------------------------------------------- queueing

    def _make_acquire(self, session: int, timeout_ms: int | None) -> ChangeRequest[TicketState]:
        """Build the request that joins the queue and follows the ticket."""
        raise NotImplementedError

    def _reset(self) -> None:
        """Begin to wait, with a new ticket."""
        self._state = WAITING
        self.lost.clear()
        self._reason_lost = ""
        self._is_token_in_doubt = False
        if self._leave_request is not None:
            self._leave_request.take("")
        self._token = self._position = 0
        self._ticket = f"{self._ticket_prefix}{generator.getrandbits(64):016x}"

    async def _enqueue(self, deadline: float | None) -> tuple[Session, TicketState]:
        """Join the queue with a live session, and wait for the outcome."""
        while True:
            session = self._session_or_ttl
            if not isinstance(session, Session):
                session = self._sessions._live(session) or await self._sessions._borrow(
                    session, at_once=deadline is not None or not self._is_background
                )
                if self._kind not in HELD_KINDS:  # Closing the session may not replace its release.
                    session._keep()
            self._session = session
            try:
                return session, await self._wait_for_outcome(session, deadline)
            except SessionNotFound as error:
                session._end(str(error))
                if session is self._session_or_ttl:
                    raise

    async def _wait_for_outcome(self, session: Session, deadline: float | None) -> TicketState:
        def acquire() -> ChangeRequest[TicketState]:
            left = None if deadline is None else max(0.0, deadline - now())
            return self._make_acquire(
                session.id, None if left is None else to_milliseconds(left, "timeout")
            )

        self._outcome = self._connection.create_future()
        stream = self._stream = TicketStream(self, acquire)
        session.attach(self)
        try:
            if self._given_owner is not None:
                await self._wait_for_releases(session, self._outcome)
            if session.alive:
                self._connection.open(self._stream)
            else:
                self.session_lost(session.reason or "it has ended")
            ticket = await self._outcome
        except BaseException as error:
            self._stop_following(session)
            # A ticket that is in the queue stays there when the right to follow it is revoked.
            may_exist = stream.has_ticket or not isinstance(error, NotApplied)
            if may_exist and not self._connection.closed:
                self._cancel_ticket()
            raise
        if ticket.state != GRANTED:
            self._stop_following(session)
        return ticket

    def _accept(self, session: Session, ticket: TicketState) -> bool:
        """Begin to hold it if the outcome of `_enqueue` is a grant, and return whether it is."""
        if not session.alive:
            self._stop_following(session)
            if ticket.state == GRANTED:
                self._cancel_ticket()
            raise SessionLost(f"the session was lost: {session.reason}")
        if ticket.state != GRANTED:
            return False
        self._token = ticket.token
        self._state = HELD
        return True

    async def _wait_for_releases(self, session: Session, outcome: asyncio.Future[Any]) -> None:
        """Wait until the given owner has left the queue; the cluster admits an owner only once."""
        for key in self._owner_keys:
            while (pending := session._releases.get(key)) and not outcome.done():
                await asyncio.wait([*pending, outcome], return_when=asyncio.FIRST_COMPLETED)

    @property
    def _owner_keys(self) -> list[tuple[str, ...]]:
        return [(self._kind, self._namespace, name, self._owner) for name in self._names]

    def _track_release(self) -> Callable[[], None] | None:
        """Delay the given owner's next request until the returned function is called."""
        if self._given_owner is None or self._session is None:
            return None
        releases, keys = self._session._releases, self._owner_keys
        ended: asyncio.Future[None] = self._connection.own_loop.create_future()
        for key in keys:
            releases.setdefault(key, set()).add(ended)

        def end() -> None:
            for key in keys:
                releases[key].remove(ended)
                if not releases[key]:
                    del releases[key]
            ended.set_result(None)

        return end

    # ------------------------------------------------------------- ticket updates

    def _ticket_changed(self, ticket: TicketState) -> None:
        self._position = ticket.position
        # A granted ticket has a reason while its holder is asked to leave.
        if ticket.state == GRANTED and (ticket.reason or self._leave_request):
            self._on_leave_request(ticket)
        if self._outcome is not None and not self._outcome.done():
            if ticket.state != QUEUED:
                self._outcome.set_result(ticket)
        elif ticket.state != GRANTED:
            self._lose_soon(ticket.reason or ticket.state)
        elif self._state == HELD:
            self._token = max(self._token, ticket.token)  # Sharing a lock changes its token.

    def _on_leave_request(self, ticket: TicketState) -> None:
        """Handle a hand-over request; an empty reason withdraws it."""

    def _ticket_failed(self, error: Exception) -> None:
        if self._outcome is not None and not self._outcome.done():
            self._outcome.set_exception(error)
        elif isinstance(error, NotFound):
            self._lose_soon("the grant no longer exists in the cluster")
        elif self._stream is not None and self._session is not None:
            # Without its stream, the holder would never learn of a forced release.
            if not isinstance(error, ClientClosed) and not self._stream.reopen(self._session.ttl):
                self._give_up(f"its state can no longer be read: {error}")

    def _stop_following(self, session: Session) -> None:
        session.detach(self)
        if self._stream is not None:
            self._connection.close_stream(self._stream)
            self._stream = None

    # ------------------------------------------------------------- losing

    def session_lost(self, reason: str) -> None:
        """Handle the loss of the session: lose the grant, or stop waiting for it."""
        if self._state == WAITING:
            if self._outcome is not None and not self._outcome.done():
                is_closing = self._connection.closing
                error = SessionLost(f"the session was lost: {reason}")
                self._outcome.set_exception(
                    self._connection.not_connected() if is_closing else error
                )
            return
        session = self._session
        if self._state == HELD and session and not (session.is_ended or session._is_lost_early):
            # The cluster may still have the session.
            with contained("releasing a lost grant"):
                release_in_background(self._connection, self._make_release(session))
        self._lose(f"its session was lost: {reason}")

    def _lose_soon(self, reason: str) -> None:
        """Lose the grant; if `_acquire` has yet to wake up and mark it as held, let it do so."""
        if self._state == WAITING:
            self._connection.loop.call_soon(self._lose, reason)
        else:
            self._lose(reason)

    def _lose(self, reason: str) -> None:
        if self._state != HELD or self._session is None:
            return
        self._reason_lost = reason
        with contained("closing the stream of a lost grant"):
            self._stop_following(self._session)
        self._state = FREE
        self.lost.set()
        # A lost session reports all its losses together.
        if not is_handled(self._session.lost) and self._title:
            text = f"{self._title} was revoked: {reason}"
            self._connection.reporter.report("taken_away", text, lost=[self._title], reason=reason)

    def _give_up(self, reason: str) -> None:
        """Lose the grant although the cluster still has it, and withdraw its ticket."""
        raise NotImplementedError

    # ------------------------------------------------------------- releasing

    def _make_release(self, session: Session) -> ChangeRequest[Any]:
        return self._release_request(
            self._namespace, self.name, session.id, self._owner, self._token
        )

    def _make_cancel(self) -> ChangeRequest[Any]:
        return self._cancel_request(self._namespace, self.name, self._ticket)

    def _cancel_ticket(self) -> None:
        """Withdraw the ticket, and retry without limit, or nobody would release its grant."""
        release_in_background(self._connection, self._make_cancel(), on_end=self._track_release())

    async def _send_release(
        self, session: Session, request: ChangeRequest[Any], wait: bool
    ) -> bool:
        """Free the ticket; return False if a confirmation was awaited and did not come."""
        if not wait and self._given_owner is None and not self._is_token_in_doubt:
            release_in_background(self._connection, request, lambda: session.alive)
            self._state, self._token = FREE, 0
            return True
        self._state = _RELEASING
        session._users += 1  # `Session._in_use`, without the cost of a context manager.
        try:
            return await send_release(
                self._connection,
                request,
                lambda: session.alive,
                None if self._given_owner is None else self._track_release(),
            )
        except NotHeld as error:
            self._reason_lost = self._reason_lost or str(error)
            self.lost.set()
            raise self._lost_error() from error
        finally:
            session._users -= 1
            self._state = FREE
            self._token = 0

    def __repr__(self) -> str:
        state = "lost" if self._reason_lost else self._state
        names = ", ".join(map(repr, self._names))
        return f"<{type(self).__name__} {names} {state} token={self._token}>"
