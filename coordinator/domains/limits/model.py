"""The API's views of rate limits. Pure.

See `coordinator.domains.limits.budgets` for their records and rules.
"""

from __future__ import annotations

import msgspec

from coordinator.domains.limits.budgets import BUDGETS, decode_budget
from coordinator.state.domain import Records
from coordinator.state.grants.grant_records import PermitHolder, PermitWaiter
from coordinator.state.grants.grant_views import WAITERS_SHOWN_MAX, GrantView, client_struct
from coordinator.wire import systemkey
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.limits import LimitHolder, LimitInfo, LimitWaiter


class BatchHolder(PermitHolder):
    """The holder record of a batch, with its permits named ``units``."""

    @property
    def units(self) -> int:
        """The size of the batch."""
        return self.permits


class BatchWaiter(PermitWaiter):
    """The waiter record of a batch, with its permits named ``units``."""

    @property
    def units(self) -> int:
        """The size of the batch that it asks for."""
        return self.permits


decode_batch = msgspec.msgpack.Decoder(BatchHolder).decode
decode_batch_waiter = msgspec.msgpack.Decoder(BatchWaiter).decode


class LimitView(GrantView[LimitInfo, LimitHolder]):
    """Builds the `LimitInfo` that clients get."""

    listed = "limit"

    def __init__(self) -> None:
        self.queue = BUDGETS

    def ranges(self, namespace: str, name: str) -> list[tuple[bytes, bytes]]:
        """Return the ranges of the records that `show` reads."""
        key = BUDGETS.limit_key(namespace, name)
        holders, waiters = BUDGETS.holders(namespace, name), BUDGETS.waiters(namespace, name)
        return [(key, key + b"\0"), holders, waiters]

    def show(self, records: Records, namespace: str, name: str) -> LimitInfo:
        """Return a rate limit with its holders and waiters; one that is not in use has no rate."""
        info = self._summary(records, namespace, name)
        info.holders = [
            client_struct(LimitHolder, record, decode_batch(record.value))
            for record in records.scan(*BUDGETS.holders(namespace, name), limit=WAITERS_SHOWN_MAX)
        ]
        info.queue = [
            client_struct(LimitWaiter, record, decode_batch_waiter(record.value))
            for record in records.scan(*BUDGETS.waiters(namespace, name), limit=WAITERS_SHOWN_MAX)
        ]
        return info

    def summary(self, records: Records, namespace: str, held: KeyValue) -> LimitInfo:
        """Return a rate limit without its holders and waiters."""
        return self._summary(records, namespace, str(systemkey.unpack(held.key)[3]))

    def _summary(self, records: Records, namespace: str, name: str) -> LimitInfo:
        info = LimitInfo(namespace, name)
        record = records.get(BUDGETS.limit_key(namespace, name))
        if record is not None:
            budget = decode_budget(record.value)
            info.rate, info.per_ms, info.burst = budget.pace
            info.taken, info.free = budget.taken, budget.free
            info.waiting = records.count(*BUDGETS.waiters(namespace, name))
        return info


VIEW = LimitView()
