"""What locks and elections have in common: tickets, and the fields of requests and views.

A ticket lives in the cluster, not on a connection. Its state is read, watched and
cancelled by its id; asking again with the same id returns its current state.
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
HOLDS_MAX = 32
"""How much an asker can say that it holds."""
HELD_KINDS = ("locks", "semaphores", "elections")
"""Of which kinds that can be."""
AWAITED_KINDS = ("locks", "semaphores")
"""Of which kinds `WaitList` tells who waits for whom."""
GRANT_DOMAINS = ("locks", "semaphores", "elections", "groups", "jobs", "schedules")
"""The domains whose things are granted to somebody, and which so have a history of who had them."""


class ChangeResult(Struct, array_like=True):
    """Answer to a change that may find nothing to change.

    Attributes:
        revision: That of the change.
        changed: Whether there was anything to change.
    """

    revision: int
    changed: bool = True


class TicketState(Struct, array_like=True):
    """Where a ticket stands.

    Attributes:
        ticket: Its id.
        state: ``queued``, ``granted``, ``cancelled``, ``expired`` or ``released``.
        token: Fencing token, if granted; 0 otherwise.
        position: Place in the queue, 1 for the next to be granted; 0 if not queued.
        reason: Why it ended, if it did not end by its owner's wish. Of a granted one, why its
            owner is asked to leave; empty if nobody asks.
    """

    ticket: str
    state: str
    token: int = 0
    position: int = 0
    reason: str = ""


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
        to: Host of the waiter that is to follow; empty for the next in the queue.
        within_ms: After that long, a holder that is still there is replaced.
        reason: Why; it is told to the holder.
        token: Only if it is still held with this token; 0 for whoever holds it.
    """

    to: str = ""
    within_ms: int = 30_000
    reason: str = ""
    token: int = 0


class HandOverResult(Struct, array_like=True):
    """Who is asked to leave, and who follows unless it has gone by then.

    Attributes:
        revision: The revision of the request.
        token: The fencing token that is going to end.
        successor: Owner of the waiter that is first now.
        host: Where that one runs.
    """

    revision: int
    token: int
    successor: str
    host: str


class ReadGrant(Named):
    """Fields of requests that read one lock, election or schedule, as it is or was."""

    revision: int = 0
    serializable: bool = False
    max_staleness_ms: int = 0


class ListGrants(Struct, array_like=True):
    """Fields of requests that list what has a name that begins so, as it is or was.

    With a ``limit`` the answer is a page of so many at most. Its ``next`` is the ``page`` to ask
    for after it; it is empty with the last one.
    """

    namespace: str
    prefix: str = ""
    revision: int = 0
    serializable: bool = False
    max_staleness_ms: int = 0
    limit: int = 0
    page: str = ""


class GrantHolder(Struct, array_like=True):
    """Who holds a lock or leads."""

    token: int
    session: Id
    owner: str
    ticket: str
    since_ms: int


class Awaited(Struct, array_like=True):
    """What somebody waits for: a lock, permits or a leadership, by the domain that it is in.

    Who waits for several locks at once wants those in ``also``, too.
    """

    kind: str
    namespace: str
    name: str
    also: list[str] = []


class GrantWaiter(Struct, array_like=True):
    """Who waits for a lock or stands for election."""

    ticket: str
    session: Id
    owner: str
    since_ms: int
    timeout_ms: int | None = None


class WaitList(RepeatableRequest["WaitListResult"], tag="cluster.waits"):
    """Ask who waits for whom, over locks and semaphores; what has been awaited longest comes first.

    Attributes:
        namespace: Where.
        limit: How many locks and semaphores to give.
    """

    namespace: str = "default"
    limit: int = 50


class WaitParty(Struct, array_like=True):
    """Somebody who holds something, or waits for it.

    Attributes:
        session: Its session.
        owner: Its name within that session.
        ticket: What it holds or waits with.
        application: The program of the session.
        host: Its machine.
        pid: Its process.
        since_ms: Unix time since when, by the cluster's clock.
        timeout_ms: How long it waits at most; None for as long as it takes, and for a holder.
        also: What it wants, or has, together with this.
        waits_with: Of a holder that waits for something else itself: the ticket.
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
    """A lock or semaphore that somebody waits for.

    Attributes:
        kind: ``locks`` or ``semaphores``.
        name: Its name.
        waiting: How many wait.
        holders: Who has it, as far as they are few.
        waiters: The first of those who wait, and all who hold something else meanwhile.
    """

    kind: str
    name: str
    waiting: int
    holders: list[WaitParty]
    waiters: list[WaitParty]


class WaitListResult(Struct, array_like=True):
    """Answer to `WaitList`; ``total`` tells how many locks and semaphores are awaited."""

    awaited: list[Awaiting]
    total: int = 0
