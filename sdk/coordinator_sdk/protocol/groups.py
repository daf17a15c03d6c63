"""Groups: participants with ranks, generations and barriers."""

from __future__ import annotations

from msgspec import Struct

from ..errors import InvalidRequest
from .kv import Id
from .requests import ChangeRequest, RepeatableRequest, StreamRequest
from .tickets import (
    ChangeResult,
    ListGrants,
    NamedOwner,
    NamedTicket,
    OwnGrant,
    ReadGrant,
    ReadTicket,
    TicketState,
)

SIZE_MAX = 100_000
"""The largest size of a group."""
PARTS_MAX = 10_000
"""The most parts that a group can divide its work into."""
RESERVE = -1
"""The rank of a member that waits for another one to leave."""


def check_size(size: int) -> None:
    """Validate the size of a group; 0 stands for any number of participants.

    Raises:
        InvalidRequest: It is out of range.
    """
    if not 0 <= size <= SIZE_MAX:
        raise InvalidRequest(
            f"size: must be from 1 to {SIZE_MAX}, or 0 for any number, not {size}",
            field="size",
        )


def check_parts(parts: int) -> None:
    """Validate the number of parts that a group divides its work into; 0 for none.

    Raises:
        InvalidRequest: It is out of range.
    """
    if not 0 <= parts <= PARTS_MAX:
        raise InvalidRequest(
            f"parts: must be from 1 to {PARTS_MAX}, not {parts}",
            field="parts",
        )


_WITHDRAWN = "/withdrawn"
"""Follows the name of some shards, to name the group of their processes that get no traffic."""


def part_owner(owner: str, serial: int | str = "") -> str:
    """Return the owner name for the locks on a participant's parts, by which a removal finds them.

    Args:
        owner: The participant's owner name.
        serial: Distinguishes the participant's requests; empty for their common prefix.
    """
    return f"{owner}/{serial}"


class GroupJoin(NamedOwner, ChangeRequest[TicketState], tag="groups.join"):
    """Join a group; answers with a `TicketState`, which is granted at once.

    ``size`` is the number of participants, 0 for any number; ``parts`` is the number of parts that
    they divide their work into, 0 for none. The first participant sets both, and later requests
    must match. Participants beyond the size go into the reserve. The other fields are as in
    `LockAcquire`.
    """

    size: int = 0
    ticket: str = ""
    reason: str = ""
    follow: bool = False
    parts: int = 0


class GroupLeave(OwnGrant, ChangeRequest["GroupResult"], tag="groups.leave"):
    """Leave a group; ``token`` is any token that this participant has had.

    A participant in reserve has no token, and leaves with ``groups.remove`` instead.
    """


class GroupRemove(NamedTicket, ChangeRequest["GroupResult"], tag="groups.remove"):
    """Remove a participant from its group, and send it the ``reason``.

    With a reason, the participant's parts of the work are released in the same revision.
    """

    reason: str = ""


class GroupArrive(NamedOwner, ChangeRequest["GroupState"], tag="groups.arrive"):
    """Arrive at a barrier; answers at once, with the participant's `GroupState`.

    The barrier has passed as soon as a `GroupState` says so. All participants must name the same
    barrier. Arriving again at the same barrier changes nothing.

    Attributes:
        generation: The generation that the participant belongs to.
        number: The barrier's number in that generation, from 1.
        barrier: The barrier's name.
    """

    generation: int
    number: int
    barrier: str = ""


class GroupTicket(ReadTicket, RepeatableRequest[TicketState], tag="groups.ticket"):
    """Read whether a participant is still in its group; ``follow`` as in `LockTicket`."""


class GroupFollow(NamedTicket, StreamRequest["GroupState"], tag="groups.follow"):
    """Stream one participant's view of a group: now, and after each change.

    A slow reader skips to the latest state. The stream ends with `NotHeld` if the ticket is not, or
    no longer, a participant's.
    """


class GroupGet(ReadGrant, RepeatableRequest["GroupInfo"], tag="groups.get"):
    """Read a group: its participants, and who is missing at the barrier."""


class GroupList(ListGrants, RepeatableRequest["GroupListResult"], tag="groups.list"):
    """List the groups that have participants."""


class GroupState(Struct, array_like=True):
    """One participant's view of a group.

    Attributes:
        revision: The revision of this state; higher than that of any earlier one.
        generation: The revision at which this generation began; 0 while the group is incomplete.
        members: How many participants have a rank.
        rank: From 0 to ``members - 1``; -1 in reserve.
        token: The fencing token of that rank.
        passed_generation: The generation in which the last barrier passed.
        passed: How many barriers have passed in that generation.
    """

    revision: int
    generation: int = 0
    members: int = 0
    rank: int = RESERVE
    token: int = 0
    passed_generation: int = 0
    passed: int = 0


class GroupPlace(Struct, array_like=True):
    """A participant in a group. ``has_arrived`` is true while it waits at the barrier."""

    rank: int
    token: int
    session: Id
    owner: str
    ticket: str
    since_ms: int
    has_arrived: bool = False
    reason: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0


class GroupInfo(Struct, array_like=True):
    """A group and its participants.

    Attributes:
        size: The number of participants that it requires; 0 for any number.
        generation: The revision at which this generation began; 0 while the group is incomplete.
        members: How many participants have a rank.
        reserve: How many participants are in reserve; left out in a list of groups.
        barrier: Name of the barrier at which participants are waiting.
        arrived: How many are waiting there.
        places: The participants by rank, then the reserve, the first 1000 of both; left out in a
            list of groups.
        parts: The number of parts that they divide their work into; 0 for none.
    """

    namespace: str
    name: str
    size: int = 0
    generation: int = 0
    members: int = 0
    reserve: int = 0
    barrier: str = ""
    arrived: int = 0
    places: list[GroupPlace] = []
    parts: int = 0


class GroupResult(ChangeResult):
    """Answer to leave and remove."""


class GroupListResult(Struct, array_like=True):
    """Answer to `GroupList`."""

    groups: list[GroupInfo]
    next: str = ""
