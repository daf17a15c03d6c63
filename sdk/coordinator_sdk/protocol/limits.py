"""Rate limits: how much of something all clients together may use per period."""

from __future__ import annotations

import re
from typing import Any, ClassVar

from msgspec import Struct

from ..errors import InvalidRequest
from .requests import OVERLOOKED, ChangeRequest, RepeatableRequest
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
ENDED_MAX = 100
"""The most earlier batches that one `LimitTake` can settle."""
PER_MS_MAX = 86_400_000
"""The longest period of a rate: a day."""


def check_units(field: str, units: Any, least: int, most: int, what: str = "") -> None:
    """Validate a number of units or milliseconds.

    Args:
        field: The name of the field.
        units: The number.
        least: The minimum.
        most: The maximum.
        what: Words that introduce the maximum in the error message.

    Raises:
        InvalidRequest: It is not an integer, or is out of range.
    """
    if type(units) is not int or not least <= units <= most:
        range = f"a whole number from {least} to {what}{most}"
        raise InvalidRequest(f"{field}: must be {range}, not {units!r}", field=field)


def check_rate(rate: int, per_ms: int, burst: int, units: int = 1) -> None:
    """Validate a rate, and the number of units requested at a time.

    Raises:
        InvalidRequest: The rate is out of range, or ``units`` exceeds the burst.
    """
    check_units("rate", rate, 1, UNITS_MAX)
    check_units("per_ms", per_ms, 1, PER_MS_MAX)
    check_units("burst", burst, 1, UNITS_MAX)
    check_units("units", units, 1, burst, "the burst, which is ")


def _refusal_reason(retry_after_ms: int) -> str:
    """Return the reason of a ticket that was refused with ``try_once``."""
    # Clients of every release parse this text, so it must not change.
    return f"retry after {retry_after_ms} ms"


def _retry_after_ms(reason: str) -> int | None:
    """Return the delay that `_refusal_reason` has put into a reason; None for other reasons."""
    match = re.fullmatch(r"retry after (\d+) ms", reason)
    return None if match is None else int(match[1])


class EndedBatch(Struct, array_like=True):
    """A batch that its owner has finished with, and how many of its units were used."""

    owner: str
    token: int
    used: int


class LimitTake(NamedOwner, ChangeRequest[TicketState], tag="limits.take"):
    """Take a batch of units or join the queue; answers with a `TicketState`.

    The limit refills by ``rate`` units every ``per_ms``, up to ``burst``. The first request sets
    these three, and later ones must match; after a resize, the resized values apply regardless of
    the request. ``ended`` are batches of the same session that this request settles, as
    `LimitSettle` does. With ``try_once``, the request waits only if its units have accrued and the
    next refill will grant them; otherwise it expires at once, and its reason says when to retry.
    The other fields are as in `LockAcquire`.
    """

    fields_since: ClassVar = {"try_once": OVERLOOKED}

    rate: int
    per_ms: int
    burst: int
    units: int = 1
    ticket: str = ""
    timeout_ms: int | None = None
    follow: bool = False
    ended: list[EndedBatch] = []
    try_once: bool = False

    @property
    def permits(self) -> int:
        """The units, under the name that semaphores use."""
        return self.units


class LimitSettle(OwnGrant, ChangeRequest["LimitResult"], tag="limits.settle"):
    """End a batch, and report how much was used; the rest is available to others at once."""

    used: int


class LimitCharge(Named, ChangeRequest["LimitResult"], tag="limits.charge"):
    """Deduct units that were used without having been taken, even if fewer are free.

    ``rate``, ``per_ms`` and ``burst`` apply only if the limit is not in use.
    """

    rate: int
    per_ms: int
    burst: int
    units: int


class LimitCancel(NamedTicket, ChangeRequest["LimitResult"], tag="limits.cancel"):
    """Cancel a ticket: leave the queue, or return a batch unused."""


class LimitResize(Named, ChangeRequest["LimitResult"], tag="limits.resize"):
    """Set the rate, the period and the burst of a limit."""

    rate: int
    per_ms: int
    burst: int


class LimitRemove(Named, ChangeRequest["LimitResult"], tag="limits.remove"):
    """Remove a limit without batches and waiters; the next request sets its rate again."""


class LimitTicket(ReadTicket, RepeatableRequest[TicketState], tag="limits.ticket"):
    """Read the state of a ticket; ``follow`` as in `LockTicket`."""


class LimitGet(ReadGrant, RepeatableRequest["LimitInfo"], tag="limits.get"):
    """Read a rate limit: its rate, holders and queue."""


class LimitList(ListGrants, RepeatableRequest["LimitListResult"], tag="limits.list"):
    """List the rate limits in use, and those that were resized."""


class LimitHolder(GrantHolder):
    """The holder of a batch of units."""

    units: int = 1
    application: str = ""
    host: str = ""
    pid: int = 0


class LimitWaiter(GrantWaiter):
    """A waiter for a batch of units."""

    units: int = 1
    application: str = ""
    host: str = ""
    pid: int = 0


class LimitInfo(Struct, array_like=True):
    """A rate limit, its holders, and its queue in the order of service.

    Attributes:
        rate: Units refilled per ``per_ms``; 0 if the limit is not in use.
        burst: Maximum number of units that can accumulate.
        taken: Units in batches that have not ended.
        free: Units available at the last refill. The cluster refills continuously while there are
            waiters, and only occasionally otherwise. Negative while excess use is being repaid.
        holders: The first 1000 holders of a batch; left out in a list of limits.
        queue: The first 1000 waiters; left out in a list.
        waiting: The number of waiters.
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
    """Answer to a change other than a take: the revision, and whether anything changed."""


class LimitListResult(Struct, array_like=True):
    """Answer to `LimitList`."""

    limits: list[LimitInfo]
    next: str = ""
