"""Groups: members with ranks, generations and barriers."""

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
"""The most members that a group can be made for."""
PARTS_MAX = 10_000
"""The most parts that a group can divide its work into."""
RESERVE = -1
"""The rank of a member that waits until one of the others has gone."""


def check_size(size: int) -> None:
    """Check for how many members a group is to be; 0 stands for any number.

    Raises:
        InvalidRequest: There can't be so many.
    """
    if not 0 <= size <= SIZE_MAX:
        raise InvalidRequest(
            f"size: must be from 1 to {SIZE_MAX}, or 0 for any number, not {size}",
            field="size",
        )


def check_parts(parts: int) -> None:
    """Check into how many parts a group is to divide its work; 0 if it does not.

    Raises:
        InvalidRequest: There can't be so many.
    """
    if not 0 <= parts <= PARTS_MAX:
        raise InvalidRequest(
            f"parts: must be from 1 to {PARTS_MAX}, not {parts}",
            field="parts",
        )


def part_owner(owner: str, serial: int | str = "") -> str:
    """Give the owner of the locks of a member's parts: who removes a member finds them by it.

    Args:
        owner: The member's own.
        serial: Tells apart what the member asks for; empty for what all of them begin with.
    """
    return f"{owner}/{serial}"


class GroupJoin(NamedOwner, ChangeRequest[TicketState], tag="groups.join"):
    """Become a member; answers with a `TicketState`, which is granted at once.

    ``size`` is how many members the group is for, 0 for any number; ``parts`` into how many parts
    they divide their work, 0 if they do not. Whoever joins first decides both; later requests have
    to name the same. Members beyond the size stand in reserve. The other fields are those of
    `LockAcquire`.
    """

    size: int = 0
    ticket: str = ""
    reason: str = ""
    follow: bool = False
    parts: int = 0


class GroupLeave(OwnGrant, ChangeRequest["GroupResult"], tag="groups.leave"):
    """Leave a group; ``token`` is any that this member has had."""


class GroupRemove(NamedTicket, ChangeRequest["GroupResult"], tag="groups.remove"):
    """Take a member out of its group; it is told the ``reason``.

    With a reason, the parts of the work that it has are free in the same revision.
    """

    reason: str = ""


class GroupArrive(NamedOwner, ChangeRequest["GroupState"], tag="groups.arrive"):
    """Arrive at a barrier; answers at once, with how the group stands for the member.

    The barrier has passed as soon as `GroupState` says so. All members have to name the same one.
    Arriving again at the same barrier changes nothing.

    Attributes:
        generation: The one in which the member takes part.
        number: Which barrier of the generation it is: 1 for the first.
        barrier: Its name.
    """

    generation: int
    number: int
    barrier: str = ""


class GroupTicket(ReadTicket, RepeatableRequest[TicketState], tag="groups.ticket"):
    """Tell whether a member still is one, and follow that as with `LockTicket`."""


class GroupFollow(NamedTicket, StreamRequest["GroupState"], tag="groups.follow"):
    """Stream how a group stands for one member: now, and after each change.

    A slow reader gets the newest state, not each one. It ends with `NotHeld` when the ticket is not
    that of a member, or not any more.
    """


class GroupGet(ReadGrant, RepeatableRequest["GroupInfo"], tag="groups.get"):
    """Read a group: its members, and who is missing at the barrier."""


class GroupList(ListGrants, RepeatableRequest["GroupListResult"], tag="groups.list"):
    """List the groups that have members."""


class GroupState(Struct, array_like=True):
    """How a group stands for one member.

    Attributes:
        revision: Of this state; higher than that of any former one.
        generation: The revision at which the members got together; 0 while some are missing.
        members: How many there are with a rank.
        rank: From 0 to ``members - 1``; -1 in reserve.
        token: The fencing token of that rank.
        passed_generation: The generation in which the last barrier has passed.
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
    """A member of a group. ``has_arrived`` tells whether it waits at the barrier."""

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
    """A group and its members.

    Attributes:
        size: How many members it is for; 0 for any number.
        generation: The revision at which the members got together; 0 while some are missing.
        members: How many have a rank.
        reserve: How many stand in reserve; a list of groups leaves it out.
        barrier: Name of the barrier at which some wait.
        arrived: How many wait there.
        places: The members by rank, then those in reserve, the first 1000 of both; a list of groups
            leaves them out.
        parts: Into how many parts they divide their work; 0 if they do not.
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
