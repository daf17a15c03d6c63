"""Latches: gates that open once all parties have arrived."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from ..errors import InvalidRequest
from .requests import ChangeRequest, RepeatableRequest, StreamRequest
from .tickets import ChangeResult, ListGrants, Named, ReadGrant

COUNT_MAX = 1000
"""The most arrivals that a latch can wait for."""


def check_latch(count: int, parties: list[str]) -> None:
    """Validate the count of a latch, and the names of its parties if it has any.

    Raises:
        InvalidRequest: The count is out of range, or is not the number of distinct names.
    """
    if not 1 <= count <= COUNT_MAX:
        raise InvalidRequest(f"count: must be from 1 to {COUNT_MAX}, not {count}", field="count")
    if parties and not len(parties) == len(set(parties)) == count:
        raise InvalidRequest(
            f"parties: must have exactly {count} distinct names, to match `count`", field="parties"
        )


class LatchArrive(Named, ChangeRequest["LatchArriveResult"], tag="latches.arrive"):
    """Arrive at a latch, which opens with the last arrival.

    The first arrival creates the latch. Arriving again under the same name changes nothing.

    Attributes:
        party: The name of the party that arrives.
        count: How many parties must arrive.
        parties: Their names; empty for any.
        expire_after_ms: The latch is removed this long after its last arrival. 0 leaves the setting
            unchanged; a new latch is then kept until it is removed.
    """

    fields_since: ClassVar = {"expire_after_ms": 6}

    party: str
    count: int
    parties: list[str] = []
    expire_after_ms: int = 0


class LatchReset(Named, ChangeRequest["LatchResult"], tag="latches.reset"):
    """Clear the arrivals, which closes the latch and allows a different count."""


class LatchFollow(Named, StreamRequest["LatchState"], tag="latches.follow"):
    """Stream whether a latch is open: now, and after each change.

    With a ``count``, the stream ends with `LimitDiffers` if the latch has another count or other
    parties.
    """

    count: int = 0
    parties: list[str] = []


class LatchGet(ReadGrant, RepeatableRequest["LatchInfo"], tag="latches.get"):
    """Read a latch: who has arrived, and who is missing."""


class LatchList(ListGrants, RepeatableRequest["LatchListResult"], tag="latches.list"):
    """List the latches that have arrivals."""


class LatchState(Struct, array_like=True):
    """Whether a latch is open.

    Attributes:
        is_open: Whether all parties have arrived.
        opened: The revision at which it last opened, even if it was reset since; 0 for never.
    """

    is_open: bool
    opened: int = 0


class LatchArrival(Struct, array_like=True):
    """A party that has arrived, with the revision and time of its arrival."""

    party: str
    revision: int
    since_ms: int


class LatchInfo(Struct, array_like=True):
    """A latch.

    Attributes:
        count: How many arrivals it waits for; 0 before the first arrival.
        arrived: How many parties have arrived.
        opened: The revision at which it opened; 0 while it is closed.
        arrivals: The arrivals, sorted by name; left out in a list of latches.
        missing: The named parties that have not arrived; left out in a list.
        expire_after_ms: How long it is kept after its last arrival; 0 until it is removed.
    """

    namespace: str
    name: str
    count: int = 0
    arrived: int = 0
    opened: int = 0
    arrivals: list[LatchArrival] = []
    missing: list[str] = []
    expire_after_ms: int = 0


class LatchArriveResult(Struct, array_like=True):
    """Answer to `LatchArrive`: the revision, the arrivals so far, and the latch's count."""

    revision: int
    arrived: int
    count: int


class LatchResult(ChangeResult):
    """Answer to `LatchReset`."""


class LatchListResult(Struct, array_like=True):
    """Answer to `LatchList`."""

    latches: list[LatchInfo]
    next: str = ""
