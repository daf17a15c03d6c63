"""Locks: held alone or shared, fair, fenced."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from msgspec import Struct

from ..errors import InvalidRequest
from .kv import Guard, Id, Txn, TxnResult
from .requests import OVERLOOKED, ChangeRequest, RepeatableRequest
from .tickets import (
    Awaited,
    GrantHolder,
    GrantWaiter,
    HandOverGrant,
    HandOverResult,
    ListGrants,
    Named,
    NamedTicket,
    OwnGrant,
    ReadGrant,
    ReadTicket,
    TicketState,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

SHARED_LOCKS = "shared-locks"
"""Feature of members that know `LockAcquire.shared` and ``also``; others would overlook them."""

AT_ONCE_MAX = 32
"""How many locks can be taken at once."""


def check_set(names: Sequence[str], field: str = "also") -> None:
    """Check the names of locks that are to be taken at once.

    Args:
        names: All of them.
        field: Where the caller has named them.

    Raises:
        InvalidRequest: They are too many, or one of them is there twice.
    """
    if len(names) > AT_ONCE_MAX:
        raise InvalidRequest(f"{field}: at most {AT_ONCE_MAX} locks at once", field=field)
    for place, name in enumerate(names):
        if name in names[:place]:
            raise InvalidRequest(f"{field}: {name!r} is named twice", field=field)


class LockAcquire(ChangeRequest[TicketState], tag="locks.acquire"):
    """Take the lock or join its queue; answers with a `TicketState`.

    ``timeout_ms`` None waits for ever, 0 does not wait. ``ticket`` empty lets the server
    name it. With ``follow``, later states of the ticket arrive as stream items of this
    request: the grant and, for clients that greet with the feature ``grants``, how it ended.

    ``holds`` is what the asker holds and keeps until it is granted: locks, permits, leaderships.
    If waiting would close a circle of those who wait for each other, the request is refused.

    ``shared`` lets others hold it at the same time who say so, too.

    ``also`` are other locks to take with it: all are granted in one revision, with one token, and
    end in one revision, whichever of them is released, cancelled or lost.
    """

    fields_since: ClassVar = {"holds": OVERLOOKED, "shared": 3, "also": 3}

    namespace: str
    name: str
    session: Id
    owner: str
    ticket: str = ""
    timeout_ms: int | None = None
    reason: str = ""
    follow: bool = False
    holds: list[Guard] = []
    shared: bool = False
    also: list[str] = []


class LockRelease(OwnGrant, ChangeRequest["LockReleaseResult"], tag="locks.release"):
    """Give the lock back. Whoever can go on is granted in the same revision."""


class LockShare(OwnGrant, ChangeRequest[TicketState], tag="locks.share"):
    """Go on with others who share the lock, after holding it alone.

    Answers with the ticket's state, which has another token: the former one ends in the revision in
    which others are let in. Who shares the lock already keeps its token.
    """


def is_of_single_keys(txn: Txn) -> bool:
    """Tell whether a transaction compares, reads and writes single keys as they are now."""
    return not any(
        isinstance(op, Txn) or getattr(op, "range_end", b"") or getattr(op, "revision", 0)
        for op in (*txn.compare, *txn.success, *txn.failure)
    )


class LockTxn(Named, ChangeRequest[TxnResult], tag="locks.txn"):
    """Take the lock, run a transaction and give the lock back, all in one revision.

    Refused with `Conflict` if somebody has the lock or waits for it: then take it, and guard the
    transaction by it. ``txn`` reads and writes single keys. ``also`` are other locks to take.
    """

    txn: Txn
    also: list[str] = []


class LockCancel(NamedTicket, ChangeRequest["LockReleaseResult"], tag="locks.cancel"):
    """Withdraw a ticket: leave the queue, or give the lock back if it is granted already."""


class LockForceRelease(Named, ChangeRequest["LockReleaseResult"], tag="locks.force_release"):
    """Take the lock from its holder, or from all who share it.

    ``token`` 0 means whichever holds it now; ``ticket`` names one of those who share it.
    """

    fields_since: ClassVar = {"ticket": 3}

    reason: str
    token: int = 0
    ticket: str = ""


class LockHandOver(HandOverGrant, ChangeRequest[HandOverResult], tag="locks.hand_over"):
    """Ask the holder to give the lock back, and settle who has it next."""


class LockTicket(ReadTicket, RepeatableRequest[TicketState], tag="locks.ticket"):
    """Read the state of a ticket.

    With ``follow``, later states of the ticket arrive as stream items of this request, the
    last of them neither ``queued`` nor ``granted``.
    """


class LockGet(ReadGrant, RepeatableRequest["LockInfo"], tag="locks.get"):
    """Read a lock: holders and queue."""


class LockList(ListGrants, RepeatableRequest["LockListResult"], tag="locks.list"):
    """List the locks that are held."""


class LockHolder(GrantHolder):
    """Who holds a lock.

    Attributes:
        waits_for: What it waits for itself, with this in hand.
        asked_to_leave: Why, if somebody wants it to be handed over.
        also: The locks that it has taken with it, and gives back with it.
    """

    reason: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0
    waits_for: Awaited | None = None
    asked_to_leave: str = ""
    also: list[str] = []


class LockWaiter(GrantWaiter):
    """Who waits for a lock.

    Attributes:
        shared: Whether it would hold it together with others.
        also: The locks that it wants with it: it gets all of them at once.
    """

    reason: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0
    shared: bool = False
    also: list[str] = []


class LockInfo(Struct, array_like=True):
    """A lock, who holds it, and its queue in the order of service.

    Attributes:
        holder: Who holds it; of those who share it, the first one that still does.
        queue: Who waits, the first 1000; a list of locks leaves them out.
        waiting: How many wait.
        shared: Whether others may join those who hold it.
        holders: All who hold it, the longest first; `LockGet` shows 1000 at most.
    """

    namespace: str
    name: str
    holder: LockHolder | None = None
    queue: list[LockWaiter] = []
    waiting: int = 0
    shared: bool = False
    holders: list[LockHolder] = []

    def __post_init__(self) -> None:
        """Name the holder among the holders: members of older releases know only one."""
        if self.holder is not None and not self.holders:
            self.holders = [self.holder]


class LockReleaseResult(Struct, array_like=True):
    """Answer to release, cancel and force-release."""

    revision: int
    released: bool = True


class LockListResult(Struct, array_like=True):
    """Answer to `LockList`."""

    locks: list[LockInfo]
    next: str = ""
