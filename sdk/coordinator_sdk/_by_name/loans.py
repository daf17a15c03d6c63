"""What a transport, an adapter or a channel asks of its client's copies, and what it gets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from .._base.arguments import Duration, to_seconds
from .._base.filters import by_version, to_tags
from ..errors import Unavailable

if TYPE_CHECKING:
    import os
    from collections.abc import Sequence

    from ..picker import Picker
    from ..protocol.services import Instance

SERVICES_MAX: Final = 256
"""How many copies one transport borrows at most. A client keeps more only while they are lent."""


class LookupTimedOut(Unavailable, code=""):
    """The caller's timeout has expired before the instances of a service were known."""


class LookupTimeouts(NamedTuple):
    """How many seconds a first call waits for the instances of a service; None for no limit.

    Attributes:
        connect: The limit while the cluster is known to be unreachable or without a leader.
        read: The limit otherwise, if it is longer. A lookup can include a handshake and a login,
            which a connect timeout for nearby instances does not allow for.
    """

    connect: float | None
    read: float | None = 0.0


class Selection:
    """The options of a borrower; see `Services.transport`."""

    def __init__(
        self,
        zone: str,
        disk: str | os.PathLike[str] | None,
        tags: Sequence[str],
        version: str,
        keep_expired: Duration,
    ) -> None:
        by_version(version)
        self.zone, self.disk, self.version = zone, disk, version
        self.tags = to_tags(tags)
        self.keep_seconds = to_seconds(keep_expired, "keep_expired")


class LentCache(Protocol):
    """The part of `Cache` that a borrower uses; closing it is up to the client."""

    def instances(self, service: str, *, statuses: Sequence[str]) -> list[Instance]:
        """See `Cache.instances`."""


class Loan:
    """A borrowed copy of one service. The client keeps it up to date while this object exists.

    Attributes:
        picker: The borrower's own picker.
        cache: The copy.
        is_provisional: Whether the copy is still opening, so that the loan is good for one call.
    """

    def __init__(self, picker: Picker, cache: LentCache) -> None:
        self.picker, self.cache = picker, cache
        self.is_provisional = False


class SyncLender(Protocol):
    """The methods with which `sync.Client` lends its copies; its stub omits private names."""

    def _borrow_copy(
        self, service: str, selection: Selection, timeouts: LookupTimeouts
    ) -> Loan: ...

    def _save_copies(self, selection: Selection) -> None: ...
