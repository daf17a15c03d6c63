"""Rate limits: what all clients together may use of something in a while."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from ..errors import InvalidRequest
from .requests import ChangeRequest, RepeatableRequest
from .tickets import (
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

UNITS_MAX = 1_000_000_000
"""The most units of a rate or a burst."""
PER_MS_MAX = 86_400_000
"""The longest time that a rate is about: a day."""


def check_units(field: str, units: Any, least: int, most: int, what: str = "") -> None:
    """Check a number of units or milliseconds.

    Args:
        field: What it is called.
        units: The number.
        least: The least that is allowed.
        most: The most that is allowed.
        what: Why that is the most, for people.

    Raises:
        InvalidRequest: It is none, or out of range.
    """
    if type(units) is not int or not least <= units <= most:
        range = f"a whole number from {least} to {what}{most}"
        raise InvalidRequest(f"{field}: must be {range}, not {units!r}", field=field)


def check_rate(rate: int, per_ms: int, burst: int, units: int = 1) -> None:
    """Check a rate, and how many units somebody wants at a time.

    Raises:
        InvalidRequest: There is no such rate, or so many units can never be had.
    """
    check_units("rate", rate, 1, UNITS_MAX)
    check_units("per_ms", per_ms, 1, PER_MS_MAX)
    check_units("burst", burst, 1, UNITS_MAX)
    check_units("units", units, 1, burst, "the burst, which is ")


class EndedBatch(Struct, array_like=True):
    """A batch that its owner has done with, and how much of it was used."""

    owner: str
    token: int
    used: int


class LimitTake(NamedOwner, ChangeRequest[TicketState], tag="limits.take"):
    """Take a batch of units or join the queue; answers with a `TicketState`.

    ``rate`` units come back every ``per_ms``, and no more than ``burst`` gather. Whoever asks first
    decides these three; later requests have to name the same. Once the limit was resized, that
    counts, whatever they name. ``ended`` are batches of the same session that end with this
    request, as with `LimitSettle`. The other fields are those of `LockAcquire`.
    """

    rate: int
    per_ms: int
    burst: int
    units: int = 1
    ticket: str = ""
    timeout_ms: int | None = None
    follow: bool = False
    ended: list[EndedBatch] = []

    @property
    def permits(self) -> int:
        """What a semaphore calls units."""
        return self.units


class LimitSettle(OwnGrant, ChangeRequest["LimitResult"], tag="limits.settle"):
    """End a batch, and tell how much of it was used; the rest is there for others at once."""

    used: int


class LimitCancel(NamedTicket, ChangeRequest["LimitResult"], tag="limits.cancel"):
    """Withdraw a ticket: leave the queue, or give back a batch of which nothing was used."""


class LimitResize(Named, ChangeRequest["LimitResult"], tag="limits.resize"):
    """Set how many units come back in which time, and how many of them gather at most."""

    rate: int
    per_ms: int
    burst: int


class LimitTicket(ReadTicket, RepeatableRequest[TicketState], tag="limits.ticket"):
    """Read the state of a ticket, and follow it as with `LockTicket`."""


class LimitGet(ReadGrant, RepeatableRequest["LimitInfo"], tag="limits.get"):
    """Read a rate limit: the rate, who has units, and the queue."""


class LimitList(ListGrants, RepeatableRequest["LimitListResult"], tag="limits.list"):
    """List the rate limits in use, and those that were resized."""


class LimitHolder(GrantHolder):
    """Who has a batch of units."""

    units: int = 1
    application: str = ""
    host: str = ""
    pid: int = 0


class LimitWaiter(GrantWaiter):
    """Who waits for a batch of units."""

    units: int = 1
    application: str = ""
    host: str = ""
    pid: int = 0


class LimitInfo(Struct, array_like=True):
    """A rate limit, who has a batch, and the queue in the order of service.

    Attributes:
        rate: How many units come back in ``per_ms``; 0 if the limit is not in use.
        burst: How many gather at most.
        taken: How many units are in batches that have not ended.
        free: How many were free when the cluster last counted. It counts all the time while
            somebody waits, and now and then otherwise.
        holders: Who has a batch, the first 1000; a list of limits leaves them out.
        queue: Who waits, the first 1000; a list leaves them out, too.
        waiting: How many wait.
    """

    namespace: str
    name: str
    rate: int = 0
    per_ms: int = 0
    burst: int = 0
    taken: int = 0
    free: int = 0
    holders: list[LimitHolder] = []
    queue: list[LimitWaiter] = []
    waiting: int = 0


class LimitResult(ChangeResult):
    """Answer to settle, cancel and resize: the revision, and whether it changed anything."""


class LimitListResult(Struct, array_like=True):
    """Answer to `LimitList`."""

    limits: list[LimitInfo]
    next: str = ""
