"""Semaphores: a number of permits that several owners share, fair and fenced."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from ..errors import InvalidRequest
from .kv import Guard
from .requests import OVERLOOKED, ChangeRequest, RepeatableRequest
from .tickets import (
    Awaited,
    ChangeResult,
    GrantHolder,
    GrantWaiter,
    ListGrants,
    Named,
    NamedOwner,
    NamedTicket,
    OwnGrant,
    ReadGrant,
    ReadTicket,
    TicketState,
)

LIMIT_MAX = 1_000_000
"""The most permits that a semaphore can have."""


def check_permits(limit: int, permits: int = 1) -> None:
    """Check how many permits a semaphore is to have, and how many of them somebody wants.

    Raises:
        InvalidRequest: There can't be so many.
    """
    if not 1 <= limit <= LIMIT_MAX:
        raise InvalidRequest(f"limit: must be from 1 to {LIMIT_MAX}, not {limit}", field="limit")
    if not 1 <= permits <= limit:
        raise InvalidRequest(
            f"permits: must be from 1 to the limit, which is {limit}, not {permits}",
            field="permits",
        )


class SemaphoreAcquire(NamedOwner, ChangeRequest[TicketState], tag="semaphores.acquire"):
    """Take permits or join the queue; answers with a `TicketState`.

    ``limit`` is how many permits the semaphore has. Whoever asks first decides it; later requests
    have to name the same. Once it was resized, that counts, whatever they name. The other fields
    are those of `LockAcquire`.
    """

    fields_since: ClassVar = {"holds": OVERLOOKED}

    limit: int
    permits: int = 1
    ticket: str = ""
    timeout_ms: int | None = None
    reason: str = ""
    follow: bool = False
    holds: list[Guard] = []


class SemaphoreRelease(OwnGrant, ChangeRequest["SemaphoreResult"], tag="semaphores.release"):
    """Give permits back. Whoever can go on with them is granted in the same revision."""


class SemaphoreCancel(NamedTicket, ChangeRequest["SemaphoreResult"], tag="semaphores.cancel"):
    """Withdraw a ticket: leave the queue, or give the permits back if it is granted already.

    An operator can do so with the ticket of anybody, who is told the ``reason``.
    """

    reason: str = ""


class SemaphoreResize(Named, ChangeRequest["SemaphoreResult"], tag="semaphores.resize"):
    """Change how many permits there are.

    Nobody loses any: with fewer than are taken, nobody is granted until enough have come back.
    """

    limit: int


class SemaphoreTicket(ReadTicket, RepeatableRequest[TicketState], tag="semaphores.ticket"):
    """Read the state of a ticket, and follow it as with `LockTicket`."""


class SemaphoreGet(ReadGrant, RepeatableRequest["SemaphoreInfo"], tag="semaphores.get"):
    """Read a semaphore: its permits, who has them, and the queue."""


class SemaphoreList(ListGrants, RepeatableRequest["SemaphoreListResult"], tag="semaphores.list"):
    """List the semaphores in use, and those that were resized."""


class SemaphoreHolder(GrantHolder):
    """Who has permits of a semaphore. ``waits_for``: what it waits for itself, with them."""

    permits: int = 1
    reason: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0
    waits_for: Awaited | None = None


class SemaphoreWaiter(GrantWaiter):
    """Who waits for permits of a semaphore."""

    permits: int = 1
    reason: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0


class SemaphoreInfo(Struct, array_like=True):
    """A semaphore, who has its permits, and its queue in the order of service.

    Attributes:
        limit: How many permits there are; 0 if nobody has ever asked for one.
        taken: How many of them are taken.
        holders: Who has them, the first 1000; a list of semaphores leaves them out.
        queue: Who waits, the first 1000; a list leaves them out, too.
        waiting: How many wait.
    """

    namespace: str
    name: str
    limit: int = 0
    taken: int = 0
    holders: list[SemaphoreHolder] = []
    queue: list[SemaphoreWaiter] = []
    waiting: int = 0


class SemaphoreResult(ChangeResult):
    """Answer to release, cancel and resize: the revision, and whether it changed anything."""


class SemaphoreListResult(Struct, array_like=True):
    """Answer to `SemaphoreList`."""

    semaphores: list[SemaphoreInfo]
    next: str = ""
