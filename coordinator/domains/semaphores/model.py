"""The API's views of semaphores. Pure.

See `coordinator.state.grants.permits` for their records and rules.
"""

from __future__ import annotations

from coordinator.state.domain import Records
from coordinator.state.grants.deadlocks import blocked, fill_waits
from coordinator.state.grants.grant_records import decode_limit, decode_permit_holder, decode_waiter
from coordinator.state.grants.grant_views import WAITERS_SHOWN_MAX, GrantView, client_struct
from coordinator.state.grants.permits import SemaphoreQueue
from coordinator.wire import systemkey
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.semaphores import (
    SemaphoreHolder,
    SemaphoreInfo,
    SemaphoreResult,
    SemaphoreWaiter,
)

SEMAPHORES = SemaphoreQueue("semaphores", SemaphoreResult)


class SemaphoreView(GrantView[SemaphoreInfo, SemaphoreHolder]):
    """Builds the `SemaphoreInfo` that clients get."""

    listed = "limit"

    def __init__(self) -> None:
        self.queue = SEMAPHORES

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        key = SEMAPHORES.limit_key(namespace, name)
        holders, waiters = SEMAPHORES.holders(namespace, name), SEMAPHORES.waiters(namespace, name)
        holders_waits = blocked(SEMAPHORES.domain, namespace, name)
        return [(key, key + b"\0"), holders, waiters, holders_waits]

    def show(self, records: Records, namespace: str, name: str) -> SemaphoreInfo:
        """Return a semaphore with its holders and waiters; one that is not in use has limit 0."""
        info = self._summary(records, namespace, name)
        info.holders = [
            client_struct(SemaphoreHolder, record, decode_permit_holder(record.value))
            for record in records.scan(
                *SEMAPHORES.holders(namespace, name), limit=WAITERS_SHOWN_MAX
            )
        ]
        fill_waits(records, SEMAPHORES.domain, namespace, name, info.holders)
        info.queue = [
            client_struct(SemaphoreWaiter, record, decode_waiter(record.value))
            for record in records.scan(
                *SEMAPHORES.waiters(namespace, name), limit=WAITERS_SHOWN_MAX
            )
        ]
        return info

    def summary(self, records: Records, namespace: str, held: KeyValue) -> SemaphoreInfo:
        """Return a semaphore without its holders and waiters."""
        return self._summary(records, namespace, str(systemkey.unpack(held.key)[3]))

    def _summary(self, records: Records, namespace: str, name: str) -> SemaphoreInfo:
        info = SemaphoreInfo(namespace, name)
        record = records.get(SEMAPHORES.limit_key(namespace, name))
        if record is not None:
            limit = decode_limit(record.value)
            info.limit, info.taken = limit.limit, limit.taken
            info.waiting = records.count(*SEMAPHORES.waiters(namespace, name))
        return info


VIEW = SemaphoreView()
