"""The records, keys and API views of locks. Pure.

A lock is a grant that several owners may share: see `coordinator.state.grants.lock_queue` for its
records and rules.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.grants.deadlocks import blocked, fill_waits
from coordinator.state.grants.grant_views import WAITERS_SHOWN_MAX, GrantView
from coordinator.state.grants.lock_queue import LockQueue
from coordinator.wire import systemkey
from coordinator_sdk.protocol.locks import LockHolder, LockInfo, LockReleaseResult, LockWaiter

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.domain import ListableRecords, Records
    from coordinator_sdk.protocol.kv import KeyValue

LOCKS = LockQueue("locks", LockReleaseResult)


class LockView(GrantView[LockInfo, LockHolder]):
    """Builds the `LockInfo` that clients get."""

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        return [
            LOCKS.holders(namespace, name),
            LOCKS.waiters(namespace, name),
            blocked(LOCKS.domain, namespace, name),
        ]

    def show(self, records: Records, namespace: str, name: str) -> LockInfo:
        """Return a lock with its holders and its queue; an unknown lock is free."""
        info = super().show(records, namespace, name)
        if info.holder is not None and not info.holder.session:  # The marker of a shared lock.
            info.holders = []
            sharers = LOCKS.holders(namespace, name)
            for record in records.scan(*sharers, limit=WAITERS_SHOWN_MAX + 1):
                self._add_holder(info, record)
            self._sort_holders(info)
            fill_waits(records, LOCKS.domain, namespace, name, info.holders)
        return info

    def held(
        self, records: ListableRecords, namespace: str, prefix: str, after: str = ""
    ) -> Iterator[list[LockInfo]]:
        """Yield the held locks with their holders, and the length of each queue."""
        last: LockInfo | None = None
        for chunk in records.chunks(*LOCKS.all_of("holder", namespace, prefix, after)):
            complete = []
            for record in chunk:
                name = str(systemkey.unpack(record.key)[3])
                if last is None or last.name != name:
                    if last is not None:
                        complete.append(last)
                    waiting = records.count(*LOCKS.waiters(namespace, name))
                    last = LockInfo(namespace, name, waiting=waiting)
                self._add_holder(last, record)
            yield [self._sort_holders(info) for info in complete if info.holders]
        if last is not None and last.holders:
            yield [self._sort_holders(last)]

    def _add_holder(self, info: LockInfo, record: KeyValue) -> None:
        """Add a holder to ``info``; a record without a session marks the lock as shared."""
        if record.lease:
            info.holders.append(self.holder(record))
        else:
            info.shared = True

    def _sort_holders(self, info: LockInfo) -> LockInfo:
        info.holders.sort(key=lambda holder: holder.token)
        info.holder = info.holders[0] if info.holders else None
        return info


VIEW = LockView(LOCKS, LockInfo, LockHolder, LockWaiter)
