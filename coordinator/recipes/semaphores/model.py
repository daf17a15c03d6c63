"""The API's views of semaphores. Pure.

See `coordinator.state.grants.permits` for their records and rules.
"""

from __future__ import annotations

from coordinator.state.domain import Records
from coordinator.state.grants.deadlocks import blocked, fill_waits
from coordinator.state.grants.grant_records import decode_limit
from coordinator.state.grants.grant_views import PermitView
from coordinator.state.grants.permits import SemaphoreQueue
from coordinator_sdk.protocol.semaphores import (
    SemaphoreHolder,
    SemaphoreInfo,
    SemaphoreResult,
    SemaphoreWaiter,
)

SEMAPHORES = SemaphoreQueue("semaphores", SemaphoreResult)


class SemaphoreView(PermitView[SemaphoreInfo, SemaphoreHolder]):
    """Builds the `SemaphoreInfo` that clients get."""

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        return [*super().ranges(namespace, name), blocked(SEMAPHORES.domain, namespace, name)]

    def show(self, records: Records, namespace: str, name: str) -> SemaphoreInfo:
        """Return a semaphore with its holders, what they wait for, and its waiters."""
        info: SemaphoreInfo = super().show(records, namespace, name)
        fill_waits(records, SEMAPHORES.domain, namespace, name, info.holders)
        return info

    def _summary(self, records: Records, namespace: str, name: str) -> SemaphoreInfo:
        info = SemaphoreInfo(namespace, name)
        record = records.get(SEMAPHORES.limit_key(namespace, name))
        if record is not None:
            limit = decode_limit(record.value)
            info.limit, info.taken = limit.limit, limit.taken
            info.waiting = records.count(*SEMAPHORES.waiters(namespace, name))
        return info


VIEW = SemaphoreView(SEMAPHORES, SemaphoreHolder, SemaphoreWaiter)
