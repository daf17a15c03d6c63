"""Latches: gates that open once, when all have arrived."""

from __future__ import annotations

from msgspec import Struct

from ..errors import InvalidRequest
from .requests import ChangeRequest, RepeatableRequest, StreamRequest
from .tickets import ChangeResult, ListGrants, Named, ReadGrant

COUNT_MAX = 1000
"""For how many arrivals a latch can wait."""


def check_latch(count: int, parties: list[str]) -> None:
    """Check for how many arrivals a latch is, and for whose if they are named.

    Raises:
        InvalidRequest: There can't be so many, or the names are not as many.
    """
    if not 1 <= count <= COUNT_MAX:
        raise InvalidRequest(f"count: must be from 1 to {COUNT_MAX}, not {count}", field="count")
    if parties and not len(parties) == len(set(parties)) == count:
        raise InvalidRequest(
            f"parties: must be {count} different names, as `count` says", field="parties"
        )


class LatchArrive(Named, ChangeRequest["LatchArriveResult"], tag="latches.arrive"):
    """Arrive at a latch, which opens with the last one.

    Whoever arrives first makes it. Arriving again under the same name changes nothing.

    Attributes:
        party: Who arrives.
        count: How many have to.
        parties: Who they are; empty for anybody.
    """

    party: str
    count: int
    parties: list[str] = []


class LatchReset(Named, ChangeRequest["LatchResult"], tag="latches.reset"):
    """Forget who has arrived, so that the latch is closed again, and can be for another number."""


class LatchFollow(Named, StreamRequest["LatchState"], tag="latches.follow"):
    """Stream whether a latch is open: now, and after each change.

    With a ``count`` it ends with `LimitDiffers` if the latch is for others.
    """

    count: int = 0
    parties: list[str] = []


class LatchGet(ReadGrant, RepeatableRequest["LatchInfo"], tag="latches.get"):
    """Read a latch: who has arrived, and who is missing."""


class LatchList(ListGrants, RepeatableRequest["LatchListResult"], tag="latches.list"):
    """List the latches at which somebody has arrived."""


class LatchState(Struct, array_like=True):
    """Whether a latch is open.

    Attributes:
        is_open: Whether all have arrived.
        opened: The revision at which it has opened last, also if it was reset since; 0 for never.
    """

    is_open: bool
    opened: int = 0


class LatchArrival(Struct, array_like=True):
    """Who has arrived, at which revision and when."""

    party: str
    revision: int
    since_ms: int


class LatchInfo(Struct, array_like=True):
    """A latch.

    Attributes:
        count: For how many arrivals it waits; 0 if nobody has arrived yet.
        arrived: How many have.
        opened: The revision at which it has opened; 0 while it is closed.
        arrivals: Who has arrived, by name; a list of latches leaves them out.
        missing: Who has not, if the latch is for certain names; a list leaves them out.
    """

    namespace: str
    name: str
    count: int = 0
    arrived: int = 0
    opened: int = 0
    arrivals: list[LatchArrival] = []
    missing: list[str] = []


class LatchArriveResult(Struct, array_like=True):
    """Answer to `LatchArrive`: the revision, and how many of how many have arrived by then."""

    revision: int
    arrived: int
    count: int


class LatchResult(ChangeResult):
    """Answer to `LatchReset`."""


class LatchListResult(Struct, array_like=True):
    """Answer to `LatchList`."""

    latches: list[LatchInfo]
    next: str = ""
