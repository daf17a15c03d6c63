"""What locks and other grants have in common: tickets, and the fields of requests and results.

A ticket lives in the cluster, not on a connection. It is read, watched and cancelled by its id;
asking again with the same id returns its current state.
"""

from __future__ import annotations

from msgspec import Struct

from .kv import Id
from .requests import RepeatableRequest

QUEUED = "queued"
GRANTED = "granted"
CANCELLED = "cancelled"
EXPIRED = "expired"
"""The ticket's deadline passed, or its session ended, before the grant."""
RELEASED = "released"
"""The grant has ended; ``reason`` says how."""
_SESSION_ENDED = "the session has ended"
"""The ``reason`` of a ticket that ended with its session; clients match this text."""
_SDK_TICKET = "sdk-"
"""Begins the tickets of clients that retry by request id; their end needs no record."""
_TICKET_AFTER_FAILURE = f"{_SDK_TICKET}failed-"
"""Begins the ticket of a candidate whose previous term has failed; members report repetitions."""
_TICKET_WITH_PARTS = f"{_SDK_TICKET}parts-"
"""Begins the ticket of a participant that owns parts; members report the crash of the last one."""
HOLDS_MAX = 32
"""The most grants that a request can list in ``holds``."""
HELD_KINDS = ("locks", "semaphores", "elections")
"""The kinds of grants that ``holds`` can list."""
AWAITED_KINDS = ("locks", "semaphores")
"""The kinds that `WaitList` covers."""
SHARED_KINDS = ("semaphores", "groups")
"""The kinds that several owners hold at once, so that a token alone fences nobody out."""
GRANT_DOMAINS = ("locks", "semaphores", "elections", "groups", "jobs", "schedules")
"""The domains that grant something, and therefore have a history of holders."""


class ChangeResult(Struct, array_like=True):
    """Answer to a change that may find nothing to change.

    Attributes:
        revision: The revision of the change.
        changed: Whether anything changed.
    """

    revision: int
    changed: bool = True


class TicketState(Struct, array_like=True):
    """The state of a ticket.

    Attributes:
        ticket: Its id.
        state: ``queued``, ``granted``, ``cancelled``, ``expired`` or ``released``.
        token: Fencing token, if granted; 0 otherwise.
        position: Place in the queue, 1 for the next to be granted; 0 if not queued.
        reason: Why it ended, unless its owner ended it. For a granted ticket, why its owner is
            asked to leave; empty if it is not.
    """

    ticket: str
    state: str
    token: int = 0
    position: int = 0
    reason: str = ""


class TicketReport(TicketState):
    """A ticket's state; the latest hand-over gave ``within_ms``, and has ``hand_over`` as ID."""

    within_ms: int = 0
    hand_over: int = 0


class Named(Struct, array_like=True):
    """Fields of requests about a lock, an election, a schedule and so on."""

    namespace: str
    name: str


class NamedTicket(Named):
    """Fields of requests about a ticket."""

    ticket: str


class ReadTicket(NamedTicket):
    """Fields of requests that read a ticket; with ``follow`` its later states are streamed."""

    follow: bool = False


class NamedOwner(Named):
    """Fields of requests made on behalf of an owner within a session."""

    session: Id
    owner: str


class OwnGrant(NamedOwner):
    """Fields of requests that only the holder may make, which the fencing token proves."""

    token: int


class HandOverGrant(Named):
    """Fields of requests that ask a holder to leave.

    Attributes:
        to: Host of the waiter that should take over; empty for the next in the queue.
        within_ms: A holder that has not left after this time is replaced.
        reason: The reason, which is sent to the holder.
        token: Only if it is still held with this token; 0 for any holder.
    """

    to: str = ""
    within_ms: int = 30_000
    reason: str = ""
    token: int = 0


class HandOverResult(Struct, array_like=True):
    """The grant to be handed over, and its intended successor.

    Attributes:
        revision: The revision of the request.
        token: The fencing token of the current holder.
        successor: Owner of the waiter that is now first in the queue.
        host: The successor's host.
    """

    revision: int
    token: int
    successor: str
    host: str


class ReadGrant(Named):
    """Fields of requests that read one lock, election or the like, now or at a revision."""

    revision: int = 0
    serializable: bool = False
    max_staleness_ms: int = 0


class ListGrants(Struct, array_like=True):
    """Fields of requests that list objects by name prefix, now or at a revision.

    With a ``limit`` the answer is a page of at most that many. Pass its ``next`` as ``page`` to get
    the following one; ``next`` is empty on the last page.
    """

    namespace: str
    prefix: str = ""
    revision: int = 0
    serializable: bool = False
    max_staleness_ms: int = 0
    limit: int = 0
    page: str = ""


class GrantHolder(Struct, array_like=True):
    """Fields of the holder of a grant."""

    token: int
    session: Id
    owner: str
    ticket: str
    since_ms: int


class Awaited(Struct, array_like=True):
    """The lock, semaphore or election that a holder waits for; ``kind`` is its domain.

    For a set of locks, ``also`` names the others.
    """

    kind: str
    namespace: str
    name: str
    also: list[str] = []


class GrantWaiter(Struct, array_like=True):
    """Fields of a waiter for a grant."""

    ticket: str
    session: Id
    owner: str
    since_ms: int
    timeout_ms: int | None = None


class WaitList(RepeatableRequest["WaitListResult"], tag="cluster.waits"):
    """List the holders and waiters of locks and semaphores, longest wait first.

    Attributes:
        namespace: The namespace.
        limit: The most locks and semaphores to return.
    """

    namespace: str = "default"
    limit: int = 50


class WaitParty(Struct, array_like=True):
    """A holder or a waiter.

    Attributes:
        session: Its session.
        owner: Its name within that session.
        ticket: Its ticket.
        application: The application name of the session.
        host: Its host name.
        pid: Its process id.
        since_ms: Unix time since which it holds or waits, by the cluster's clock.
        timeout_ms: Its timeout; None if it has none, and for a holder.
        also: The other locks that it holds or asks for together with this one.
        waits_with: For a holder that waits for something else, the ticket of that wait.
    """

    session: Id
    owner: str
    ticket: str
    application: str
    host: str
    pid: int
    since_ms: int
    timeout_ms: int | None = None
    also: list[str] = []
    waits_with: str = ""


class Awaiting(Struct, array_like=True):
    """A lock or semaphore that has waiters.

    Attributes:
        kind: ``locks`` or ``semaphores``.
        name: Its name.
        waiting: The number of waiters.
        holders: Its holders; only some of them if there are many.
        waiters: The first waiters, and all waiters that hold something else.
    """

    kind: str
    name: str
    waiting: int
    holders: list[WaitParty]
    waiters: list[WaitParty]


class WaitListResult(Struct, array_like=True):
    """Answer to `WaitList`; ``total`` counts all locks and semaphores that have waiters."""

    awaited: list[Awaiting]
    total: int = 0
