"""Builds the client's view of a grant, such as a lock with its waiters. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Generic, TypeVar

from coordinator.state.grants.deadlocks import blocked, fill_waits
from coordinator.state.grants.grant_records import (
    decode_permit_holder,
    decode_sole_holder,
    decode_waiter,
)
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.state.domain import ListableRecords, Records
    from coordinator.state.grants.grant_records import Holder, Waiter
    from coordinator.state.grants.permits import PermitQueue
    from coordinator.state.grants.queue import GrantQueue
    from coordinator_sdk.protocol.kv import KeyValue

InfoT = TypeVar("InfoT")
HolderT = TypeVar("HolderT")

WAITERS_SHOWN_MAX = 1000
"""Limit on the waiters that a view lists; it counts all of them."""


class GrantView(Generic[InfoT, HolderT]):
    """Builds the structs that clients receive for the grants of one domain.

    Args:
        queue: The grants.
        info: Builds a grant's view from namespace, name, holder, listed waiters and waiter count.
        holder: The struct of a holder; its fields are ``token``, ``session`` and some of `Holder`.
        waiter: The struct of a waiter; its fields are ``session`` and some of `Waiter`.

    Attributes:
        listed: The kind of record that `held` scans to find the grants.
    """

    listed = "holder"

    def __init__(
        self,
        queue: GrantQueue,
        info: Callable[[str, str, HolderT | None, list[Any], int], InfoT],
        holder: type[HolderT],
        waiter: type[Any],
    ) -> None:
        self.queue = queue
        self._info = info
        self._holder = holder
        self._waiter = waiter

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        key = self.queue.holder_key(namespace, name)
        blocked_records = blocked(self.queue.domain, namespace, name)
        return [(key, key + b"\0"), self.queue.waiters(namespace, name), blocked_records]

    def show(self, records: Records, namespace: str, name: str) -> InfoT:
        """Return the view of one grant with its queue; a name without records is free."""
        held = records.get(self.queue.holder_key(namespace, name))
        waiters = self.queue.waiters(namespace, name)
        first = [
            client_struct(self._waiter, record, decode_waiter(record.value))
            for record in records.scan(*waiters, limit=WAITERS_SHOWN_MAX)
        ]
        holder = None if held is None else self.holder(held)
        if holder is not None:
            fill_waits(records, self.queue.domain, namespace, name, [holder])
        return self._info(namespace, name, holder, first, records.count(*waiters))

    def held(
        self, records: ListableRecords, namespace: str, prefix: str, after: str = ""
    ) -> Iterator[list[InfoT]]:
        """List the grants that are held, by name, with their queue lengths but without waiters.

        Args:
            records: Where to read.
            namespace: The namespace.
            prefix: Only names that begin with it.
            after: Only names that sort after this one.
        """
        for chunk in records.chunks(*self.queue.all_of(self.listed, namespace, prefix, after)):
            yield [self.summary(records, namespace, held) for held in chunk]

    def summary(self, records: Records, namespace: str, held: KeyValue) -> InfoT:
        """Return the view, without waiters, of the grant that a `listed` record belongs to."""
        name = str(systemkey.unpack(held.key)[3])
        waiting = records.count(*self.queue.waiters(namespace, name))
        return self._info(namespace, name, self.holder(held), [], waiting)

    def holder(self, record: KeyValue) -> HolderT:
        """Return the view of a holder record."""
        holder: HolderT = client_struct(self._holder, record, decode_sole_holder(record.value))
        return holder


class PermitView(GrantView[InfoT, HolderT]):
    """A `GrantView` of permits; a subclass implements `_summary`."""

    listed = "limit"
    queue: PermitQueue

    def __init__(self, queue: PermitQueue, holder: type[HolderT], waiter: type[Any]) -> None:
        self.queue, self._holder, self._waiter = queue, holder, waiter

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        queue, key = self.queue, self.queue.limit_key(namespace, name)
        return [(key, key + b"\0"), queue.holders(namespace, name), queue.waiters(namespace, name)]

    def show(self, records: Records, namespace: str, name: str) -> Any:
        """Return one with its holders and waiters; if it is not in use, its limit is 0."""
        info = self._summary(records, namespace, name)
        holders = records.scan(*self.queue.holders(namespace, name), limit=WAITERS_SHOWN_MAX)
        waiters = records.scan(*self.queue.waiters(namespace, name), limit=WAITERS_SHOWN_MAX)
        info.holders = [_party(self._holder, each, decode_permit_holder) for each in holders]
        info.queue = [_party(self._waiter, each, decode_waiter) for each in waiters]
        return info

    def summary(self, records: Records, namespace: str, held: KeyValue) -> Any:
        """Return one without its holders and waiters."""
        return self._summary(records, namespace, str(systemkey.unpack(held.key)[3]))

    def _summary(self, records: Records, namespace: str, name: str) -> Any:
        raise NotImplementedError


def _party(kind: Any, record: KeyValue, decode: Callable[[bytes], Any]) -> Any:
    """Build the struct of a holder or waiter; rate limits call its permits ``units``."""
    details = decode(record.value)
    return client_struct(kind, record, details, units=details.permits)


def client_struct(kind: Any, record: KeyValue, details: Holder | Waiter, **others: Any) -> Any:
    """Build a client struct from a record's details, token and session; ``others`` override."""
    given = {"token": record.create_revision, "session": record.lease, "waits_for": None, **others}
    names = kind.__struct_fields__
    return kind(*[given[name] if name in given else getattr(details, name) for name in names])
