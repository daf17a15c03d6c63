"""The operations that all kinds of grants share: acquire, release, show, follow a ticket.

A waiter costs the hub one listener on its ticket's key, which changes only when the ticket is
granted or ends. A holder that follows its grant listens to the holder's key instead.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from coordinator.api.checks import check_between, check_name
from coordinator.api.field_rules import check_choice, check_count, invalid
from coordinator.api.login.authorization import authorize
from coordinator.api.login.caller import Caller
from coordinator.api.reading import KeyRange, NowView, View
from coordinator.api.registry import Change, ListQuery, Live, Query, chosen_id
from coordinator.api.route import Route, WaitingRoute
from coordinator.api.session_quota import admit_record
from coordinator.state.grants.grant_records import decode_sole_holder, decode_ticket
from coordinator.state.grants.planned_handover import timer_keys
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.sessions import records
from coordinator_sdk import errors
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.locks import check_set
from coordinator_sdk.protocol.tickets import (
    _SESSION_ENDED,
    CANCELLED,
    EXPIRED,
    GRANTED,
    HELD_KINDS,
    HOLDS_MAX,
    QUEUED,
    RELEASED,
    TicketReport,
    TicketState,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from coordinator.api.connection import Connection
    from coordinator.state.grants.grant_views import GrantView
    from coordinator.state.grants.queue import GrantQueue
    from coordinator_sdk.protocol.kv import Guard

NAMESPACE_REMOVED = "its namespace was removed"
FOLLOW_AFTER_SECONDS = 0.05
"""A grant that is held for longer gets a stream, which reports its end to the client."""
FOLLOWED_PER_TURN = 64
"""How many of these streams are opened in one turn of the event loop."""
VALUE_BYTES_MAX = 65_536
"""The largest value of a grant, which is what a leader proclaims."""
WITHIN_MS_MAX = 3_600_000
"""The longest time that a hand-over may give the holder to leave."""
ACQUIRE_ERRORS = (errors.SessionNotFound, errors.WouldDeadlock, errors.AlreadyExists)
TICKET_DESCRIPTIONS = {
    "ticket": "Repeating a request with the same ticket returns its state. Default: a new one.",
    "timeout_ms": "How long the ticket may stay queued; 0 does not queue. Default: no limit.",
    "holds": (
        "Grants that the caller holds while it waits; a wait that would deadlock is rejected."
    ),
}


@dataclass(eq=False)
class TicketFollower:
    """A stream of the states of one ticket.

    Attributes:
        connection: The client's connection.
        id: The request that opened the stream.
        queue: The queue that the ticket is for.
        request: The request that names the ticket.
        state: The state last sent to the client.
        token: The fencing token last sent, if the ticket was granted.
        reason: The reason last sent.
        open_states: The states in which the stream stays open.
    """

    connection: Connection
    id: int
    queue: GrantQueue
    request: Any
    state: str
    token: int = 0
    reason: str = ""
    open_states: tuple[str, ...] = (QUEUED, GRANTED)
    _session: int = 0
    _key: bytes = b""

    def open(self) -> None:
        """Listen to the key that changes next: the ticket's while it waits, then the holder's."""
        node, queue, request = self.connection.node, self.queue, self.request
        if not self._session:
            self._session = queue.sessions(NowView(node.keyspace), request)[0]
        if self.state == QUEUED:
            self._key = queue.ticket_key(request.namespace, request.name, request.ticket)
        else:
            self._key = queue.followed_key(NowView(node.keyspace), request)
        node.hub.listeners.add(self._key, self)

    @property
    def is_still_queued(self) -> bool:
        """Whether a ticket that was queued at `open` still is; cheaper than `now`."""
        record = self.connection.node.keyspace.get(SYSTEM, self._key)
        return record is not None and decode_ticket(record.value).state == QUEUED

    def key_changed(self) -> None:
        """Send the new state; a failure ends only this stream."""
        try:
            self.send_state()
        except Exception as error:
            self.connection.fail_streams([self.id], error)

    def cancel(self) -> None:
        """End the stream; the ticket is not changed."""
        self.connection.node.hub.listeners.remove(self)

    def credit(self, amount: int) -> None:
        """Ignore credit: only the current state is sent."""

    def send_state(self) -> None:
        """Send the state if it has changed, and end the stream after the last one."""
        connection, state = self.connection, self.now()
        last_sent = self.state, self.token, self.reason
        is_same = (state.state, state.token, state.reason) == last_sent
        # A repeated hand-over changes only the deadline.
        if (is_same and not isinstance(state, TicketReport)) or connection.is_closed:
            return
        self.state, self.token, self.reason = state.state, state.token, state.reason
        connection.send([self.id], state)
        self.cancel()
        if state.state in self.open_states:
            self.open()
            return
        connection.close_stream(self.id)
        if state.state == GRANTED and connection.grants is not None:
            connection.grants.add(state.token, self.queue, self.id, self.request)

    def now(self) -> TicketState:
        """Read the current state of the ticket."""
        view, request = NowView(self.connection.node.keyspace), self.request
        state = _read_ticket(self.connection, self.queue, request)
        if state.state == RELEASED and not state.reason:
            if view.get(records.key(self._session)) is None:
                state.reason = _SESSION_ENDED
                if self.state == QUEUED:
                    state.state = EXPIRED
            elif request.namespace in self.connection.node.machine.removing:
                state.reason = NAMESPACE_REMOVED
                if self.state == QUEUED:
                    state.state = CANCELLED
        return state


class NewGrants:
    """A client's recent grants, whose end has to be reported to it.

    Most grants are released within moments, so only those held for longer get a stream.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._grants: dict[tuple[bytes, int, str], tuple[int, GrantQueue, int, Any]] = {}
        self._is_scheduled = False

    def add(self, token: int, queue: GrantQueue, id: int, request: Any) -> None:
        """Reopen the stream of request ``id`` soon, unless the grant is released first."""
        key = queue.grant_key(request), request.session, request.owner
        if key in self._grants and self._grants[key][0] != token:
            # The client did not release the previous grant: report its end.
            self._open_stream(*self._grants.pop(key))
        self._grants[key] = token, queue, id, request
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(FOLLOW_AFTER_SECONDS, self.follow)

    def discard(self, queue: GrantQueue, claim: Any) -> None:
        """Forget a grant that the client has released."""
        self._grants.pop((queue.grant_key(claim), claim.session, claim.owner), None)

    def cancel(self, id: int) -> None:
        """Do not reopen the stream of request ``id``, which the client has cancelled."""
        for key, (_, _, request_id, _) in self._grants.items():
            if request_id == id:
                del self._grants[key]
                return

    def follow(self) -> None:
        """Open the streams of the grants that have not been released, a few in each turn."""
        self._follow_first(len(self._grants))

    def _follow_first(self, count: int) -> None:
        grants = self._grants
        self._is_scheduled = False  # So that an exception does not stop later grants' streams.
        for key in list(islice(grants, min(count, FOLLOWED_PER_TURN))):
            if key in grants:
                self._open_stream(*grants.pop(key))
        if self._is_scheduled or not grants:
            return
        self._is_scheduled = True
        if count > FOLLOWED_PER_TURN:
            self._connection.node.turns.soon(partial(self._follow_first, count - FOLLOWED_PER_TURN))
        else:
            asyncio.get_running_loop().call_later(FOLLOW_AFTER_SECONDS, self.follow)

    def _open_stream(self, token: int, queue: GrantQueue, id: int, request: Any) -> None:
        connection = self._connection
        if connection.is_closed:
            return
        follower = TicketFollower(connection, id, queue, request, GRANTED, token)
        try:
            authorize(connection.node, connection.caller, request)
            connection.open_stream(id, follower, request)
        except CoordinatorError as error:
            connection.fail_answered(id, error)
            return
        connection.mark_answered(id)
        follower.open()
        follower.send_state()


class GrantApi:
    """Builds the operations, with their routes, that all domains of grants share.

    Args:
        view: Shows the grants of the domain.
        owner: The owner to use in the documentation's examples.
    """

    def __init__(self, view: GrantView[Any, Any], owner: str = "worker-1") -> None:
        self._view = view
        self._queue = view.queue
        self._path = f"/{view.queue.domain}/{{name:path}}"
        self._example_owner = {"session": "0000000000000a1b", "owner": owner}

    def acquire(
        self,
        summary: str,
        *,
        verb: str = "acquire",
        check: Callable[[Any], None] | None = None,
        raises: Sequence[type[CoordinatorError]] = ACQUIRE_ERRORS,
        example: Mapping[str, Any] | None = None,
        descriptions: Mapping[str, str] | None = None,
        waiting: WaitingRoute | None = None,
    ) -> Change:
        """Declare the operation that acquires or queues; ``check`` must call `check_grant`."""
        route = Route(
            f"POST {self._path}/{verb}",
            summary,
            raises=raises,
            example=self._example_owner | dict(example or {}),
            descriptions=TICKET_DESCRIPTIONS | dict(descriptions or {}),
            waiting=waiting,
        )
        return Change(
            check or check_grant, _name_ticket, admit=_admit, after=self._follow, route=route
        )

    def release(self, summary: str, *, verb: str = "release", **details: Any) -> Change:
        """Declare the operation that releases a grant; ``details`` are as for `change`."""
        return replace(self.change(verb, summary, **details), after=self._released)

    def change(
        self,
        verb: str,
        summary: str,
        *,
        check: Callable[[Any], None] | None = None,
        raises: Sequence[type[CoordinatorError]] = (errors.NotHeld,),
        example: Mapping[str, Any] | None = None,
        descriptions: Mapping[str, str] | None = None,
    ) -> Change:
        """Declare an operation on a held grant, which the caller proves with its fencing token."""
        route = Route(
            f"POST {self._path}/{verb}",
            summary,
            raises=raises,
            example=self._example_owner | {"token": 42} | dict(example or {}),
            descriptions=descriptions or {},
        )
        return Change(check or check_grant, route=route)

    def hand_over(self, summary: str) -> Change:
        """Declare the operation that asks a holder to leave for a successor."""
        route = Route(
            f"POST {self._path}/hand-over",
            summary,
            raises=(errors.NotFound, errors.NotHeld, errors.Conflict),
            example={"within_ms": 30_000, "reason": "deploy"},
        )
        return Change(_check_hand_over, route=route)

    def cancel(self, summary: str, **example: Any) -> Change:
        """Declare the operation that withdraws a ticket."""
        ticket = {"ticket": "3f2a.7"}
        return Change(route=Route(f"POST {self._path}/cancel", summary, example=ticket | example))

    def ticket(self, summary: str = "Read the state of a ticket") -> Live:
        """Declare the operation that reads, and optionally follows, the state of a ticket."""
        route = Route(f"GET {self._path}/tickets/{{ticket}}", summary)
        return Live(self._serve_ticket, fresh=True, route=route)

    def list_held(self, summary: str) -> ListQuery:
        """Declare the operation that lists the held grants."""
        route = Route(f"GET /{self._queue.domain}", summary)
        return ListQuery(self._held, ranges=self._ranges_of_all, route=route)

    def get(self, summary: str) -> Query:
        """Declare the operation that shows one grant and its queue."""
        return Query(
            self._get, ranges=self._ranges_of_one, route=Route(f"GET {self._path}", summary)
        )

    def _follow(self, connection: Connection, id: int, request: Any, state: TicketState) -> None:
        if not request.follow or connection.is_cancelled(id):
            return
        if state.state == GRANTED:
            if connection.grants is not None:
                connection.grants.add(state.token, self._queue, id, request)
        elif state.state == QUEUED:
            follower = TicketFollower(
                connection, id, self._queue, request, QUEUED, open_states=(QUEUED,)
            )
            connection.open_stream(id, follower, request, is_admitted=True)
            follower.open()
            if not follower.is_still_queued:
                # The ticket left the queue later in its batch, or since a retry's first attempt.
                connection.node.soon(follower.key_changed)

    def _released(self, connection: Connection, id: int, request: Any, result: object) -> None:
        """Open no stream for a grant that the client itself has released."""
        if connection.grants is not None:
            connection.grants.discard(self._queue, request)

    def _serve_ticket(self, connection: Connection, id: int, request: Any) -> None:
        view = NowView(connection.node.keyspace)
        state = _read_ticket(connection, self._queue, request)
        if request.follow and state.state in (QUEUED, GRANTED) and not connection.is_cancelled(id):
            follower = TicketFollower(
                connection, id, self._queue, request, state.state, state.token, state.reason
            )
            connection.open_stream(id, follower, request)
            follower.open()
        connection.answer(id, view.revision, state)

    def _get(self, view: View, request: Any) -> Any:
        return self._view.show(view, request.namespace, request.name)

    def _ranges_of_one(self, request: Any) -> list[KeyRange]:
        return self._view.ranges(request.namespace, request.name)

    def _held(self, view: View, request: Any) -> Iterator[list[Any]]:
        return self._view.held(view, request.namespace, request.prefix, request.page)

    def _ranges_of_all(self, request: Any) -> list[KeyRange]:
        kinds = (self._view.listed, "waiter")
        return [self._queue.all_of(kind, request.namespace, request.prefix) for kind in kinds]


def _read_ticket(connection: Connection, queue: GrantQueue, request: Any) -> TicketState:
    """Read a ticket, with the time that a hand-over gives its holder.

    `TicketState` cannot have that field, because its bytes are stored for retries.
    """
    node, namespace, name = connection.node, request.namespace, request.name
    view = NowView(node.keyspace)
    state = queue.ticket(view, namespace, name, request.ticket)
    is_asked = state.state == GRANTED and state.reason
    if is_asked and (held := view.get(queue.holder_key(namespace, name))):
        for each in (name, *decode_sole_holder(held.value).also):
            for key in timer_keys(queue.domain, namespace, each, state.token):
                if timer := node.machine.timers.records.get(key):
                    hand_over = state.reason, timer.duration_ms, timer.generation
                    return TicketReport(state.ticket, GRANTED, state.token, 0, *hand_over)
    return state


def check_grant(request: Any) -> None:
    """Validate a request's session, token, value, ``holds`` and ``also``, if it has them."""
    if not request.session:
        raise invalid("session", "is required; open a session and pass its ID")
    if not getattr(request, "token", True):
        raise invalid("token", "must be the fencing token of the grant")
    if len(getattr(request, "value", b"")) > VALUE_BYTES_MAX:
        raise invalid("value", f"must be at most {VALUE_BYTES_MAX} bytes")
    if getattr(request, "holds", False):
        _check_holds(request.holds)
    if getattr(request, "also", False):
        for index, name in enumerate(request.also):
            check_name(f"also[{index}]", name)
        check_set([request.name, *request.also])


def _check_holds(holds: list[Guard]) -> None:
    check_count("holds", holds, HOLDS_MAX)
    for number, held in enumerate(holds):
        at = f"holds[{number}]"
        check_choice(f"{at}.kind", held.kind, HELD_KINDS)
        for name in ("namespace", "name", "owner"):
            check_name(f"{at}.{name}", getattr(held, name))


def _check_hand_over(request: Any) -> None:
    check_between("within_ms", request.within_ms, 1, WITHIN_MS_MAX)


def _name_ticket(request: Any, caller: Caller, id: int) -> None:
    """Derive a ticket's id from the request, so that a retry finds the same ticket."""
    if not request.ticket:
        named = f"{caller.client:x}.{id:x}" if caller.client else f"{chosen_id(caller, id):016x}"
        request.ticket = named


def _admit(connection: Connection, id: int, request: Any) -> None:
    """Check session quota and stream limits before a ticket is created.

    Raises:
        Exhausted: The user has too many records, or a stream limit is reached.
        InvalidRequest: The id names an open stream already.
    """
    if request.follow:
        connection.admit_stream(id)
    admit_record(connection, id, request)
