"""The rules of rate limits: permits that are used up, and refilled over time. Pure.

A rate limit is a semaphore whose permits are called units. The holder of a batch returns the units
that it has not used; used ones are refilled at the limit's rate. Tickets, waiters and their order
are those of `coordinator.state.grants.permits`.

No entry reads a clock. Now and then the leader proposes a reading of its own clock, and units are
refilled for the time between two such entries of one term. The first entry of a term only sets the
starting point: time that the previous leader has not reported is lost, and never counted twice.

====================================  ======================================================
``(ns, limits, limit, name)``          rate and burst, and what is left
``("", limits, due, ns, name)``        marks it for a refill: somebody waits, or
                                       much has been used since the last refill
``(ns, limits, holder | waiter ...)``  batches, waiters and tickets, as with semaphores
====================================  ======================================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

from coordinator.state.grants.grant_records import Limit, decode_permit_holder, encode, is_held_by
from coordinator.state.grants.permits import PermitQueue
from coordinator.state.grants.requests import GrantRequest
from coordinator.wire import systemkey
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.limits import LimitResult, LimitSettle

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.state.domain import DomainTxn
    from coordinator.state.grants.requests import Claim
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.limits import LimitResize, LimitTake
    from coordinator_sdk.protocol.tickets import TicketState

BURST_PARTS = 4
"""A refill is due once 1 / `BURST_PARTS` of the burst is used; sooner if somebody waits."""
_BY_CLIENTS, _BY_OPERATOR = 1, 0
"""The values of `LimitRecord.named`: who has set the rate."""


class RefillRequest(GrantRequest, Protocol):
    """Names a limit, with a reading of the clock of the leader of a term."""

    term: int
    clock_ms: int


class LimitRecord(Limit):
    """The record of a rate limit.

    Attributes:
        named: 1 if requests must name exactly this rate; 0 once an operator has set it.
        limit: Units that have not been used, including those in batches.
        taken: Units in batches.
        rate: Units that are refilled in ``per_ms``.
        burst: The most units that there can be.
        used: Units used since the last refill.
        term: The term of the last refill; 0 if there was none.
        clock_ms: The leader's clock at the last refill.
        rest: The fraction of a unit left over from the last refill, in 1 / ``per_ms`` units.
    """

    rate: int
    per_ms: int
    burst: int
    used: int = 0
    term: int = 0
    clock_ms: int = 0
    rest: int = 0

    @property
    def most(self) -> int:
        """The largest batch that can be granted."""
        return self.burst

    @property
    def free(self) -> int:
        """Units that are available for new batches."""
        return self.limit - self.taken

    @property
    def pace(self) -> tuple[int, int, int]:
        """``rate``, ``per_ms`` and ``burst``, as requests name them."""
        return self.rate, self.per_ms, self.burst

    def refill(self, term: int, clock_ms: int) -> None:
        """Add the units for the time that the leader of a term has measured."""
        if term != self.term:
            self.term, self.clock_ms, self.rest = term, clock_ms, 0
        elif clock_ms > self.clock_ms:
            parts = (clock_ms - self.clock_ms) * self.rate + self.rest
            units, self.rest = divmod(parts, self.per_ms)
            self.clock_ms = clock_ms
            # Assume that all recent use happened just now, so that the refill is never too large.
            self.limit = min(self.burst, self.limit + self.used + units) - self.used
        self.used = 0

    def spend(self, units: int, used: int) -> None:
        """End a batch of ``units``, of which ``used`` were used."""
        self.taken -= units
        self.limit -= used
        self.used += used

    def full_in_ms(self) -> int:
        """Return an upper bound of the time until the limit is full, if no more is used."""
        return (self.burst - self.limit) * self.per_ms // self.rate + 1


decode_budget = msgspec.msgpack.Decoder(LimitRecord).decode


def due_key(namespace: str, name: str) -> bytes:
    """Return the key that marks a limit for a refill."""
    return systemkey.pack("", "limits", "due", namespace, name)


def all_due() -> tuple[bytes, bytes]:
    """Return the range of all `due_key` keys."""
    return systemkey.children("", "limits", "due")


class BudgetQueue(PermitQueue):
    """The units of all rate limits, and the queues for them."""

    noun = "limit"

    def acquire(self, txn: DomainTxn, request: LimitTake) -> TicketState:
        """End the batches that a request reports as ended, then grant or queue a new one."""
        for ended in request.ended:
            scope = request.namespace, request.name, request.session
            claim = LimitSettle(*scope, ended.owner, ended.token, ended.used)
            if is_held_by(held := txn.get(self.grant_key(claim)), claim):
                self._end_batch(txn, request.namespace, request.name, held, ended.used)
        return self._acquire_permits(txn, request, self._require_limit)

    def settle(self, txn: DomainTxn, request: LimitSettle) -> Struct:
        """Release a batch, of which the request says how much was used."""
        return self.release(txn, request, request.used)

    def release(self, txn: DomainTxn, request: Claim, used: int = 0) -> Struct:
        """End a batch, and grant its unused units to waiters.

        Raises:
            NotHeld: The caller holds no batch with this token.
        """
        held = self._require_holder(txn, request)
        self._end_batch(txn, request.namespace, request.name, held, used)
        return self._result(txn.revision, True)

    def _end_batch(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, used: int
    ) -> None:
        batch = decode_permit_holder(held.value)
        txn.delete(held.key)
        txn.delete(self.ticket_key(namespace, name, batch.ticket))
        self._settle(txn, namespace, name, batch.permits, min(used, batch.permits))

    def _take_back(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, reason: str = ""
    ) -> Struct:
        """End a batch of which nothing was used."""
        self._end_batch(txn, namespace, name, held, used=0)
        return self._result(txn.revision, True)

    def _serve(self, txn: DomainTxn, namespace: str, name: str, returned: int = 0) -> None:
        """Serve the queue; the units of a session that has ended count as used."""
        self._settle(txn, namespace, name, returned, returned)

    def _settle(self, txn: DomainTxn, namespace: str, name: str, units: int, used: int) -> None:
        budget = self._limit(txn, namespace, name)
        if budget is not None:
            budget.spend(units, used)
            self._grant_waiters(txn, namespace, name, budget)

    def refill(self, txn: DomainTxn, request: RefillRequest) -> None:
        """Refill a limit, and grant the waiters for which there are enough units now."""
        budget = self._limit(txn, request.namespace, request.name)
        if budget is not None and request.term == txn.meta.term:
            budget.refill(request.term, request.clock_ms)
            self._grant_waiters(txn, request.namespace, request.name, budget)

    def resize(self, txn: DomainTxn, request: LimitResize) -> Struct:
        """Set rate and burst, and grant the waiters for which there are enough units now."""
        namespace, name = request.namespace, request.name
        pace = request.rate, request.per_ms, request.burst
        budget = self._limit(txn, namespace, name) or LimitRecord(
            _BY_CLIENTS, request.burst, 0, *pace
        )
        if not budget.named and budget.pace == pace:
            return self._result(txn.revision - 1, False)
        # A new record has no clock reading, so earlier time is not refilled at the new rate.
        resized = LimitRecord(_BY_OPERATOR, min(budget.limit, request.burst), budget.taken, *pace)
        self._grant_waiters(txn, namespace, name, resized)
        return self._result(txn.revision, True)

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """Expire a waiter, or delete an idle limit that is full again."""
        namespace, _, kind, name, *_ = map(str, systemkey.unpack(key))
        is_unused = kind == "limit" and self._is_queue_empty(txn, namespace, name)
        if not is_unused:
            super().on_timer(txn, key)
        elif (budget := self._limit(txn, namespace, name)) and not budget.taken:
            txn.delete(due_key(namespace, name))
            if budget.named:
                txn.delete(key)  # Nothing is lost: a new limit starts full.
            else:
                txn.put(key, encode(LimitRecord(_BY_OPERATOR, budget.burst, 0, *budget.pace)))

    def on_return(self, txn: DomainTxn, record: KeyValue) -> None:
        """Restart the idle timer of a limit that a restore has brought back."""
        if systemkey.unpack(record.key)[2] == "limit":
            txn.set_timer(record.key, decode_budget(record.value).full_in_ms())

    def _limit(self, txn: DomainTxn, namespace: str, name: str) -> LimitRecord | None:
        record = txn.get(self.limit_key(namespace, name))
        return None if record is None else decode_budget(record.value)

    def _require_limit(self, txn: DomainTxn, request: LimitTake) -> LimitRecord:
        """Return the limit that a request names, or a new one; refuse another rate."""
        name, pace = request.name, (request.rate, request.per_ms, request.burst)
        budget = self._limit(txn, request.namespace, name)
        if budget is None:
            return LimitRecord(_BY_CLIENTS, request.burst, 0, *pace)
        details = {
            "name": name,
            "limit": budget.rate,  # Every `LimitDiffers` has this detail.
            "rate": budget.rate,
            "per_ms": budget.per_ms,
            "burst": budget.burst,
        }
        if budget.named and budget.pace != pace:
            raise LimitDiffers(
                f"limit {name!r} is {_describe_rate(*budget.pace)}, not {_describe_rate(*pace)}: "
                "say the same everywhere, or change it with `resize`",
                **details,
            )
        if request.units > budget.burst:
            raise LimitDiffers(
                f"limit {name!r} has a burst of {budget.burst} since it was resized: "
                f"there will never be {request.units} at a time",
                **details,
            )
        return budget

    def _store_limit(self, txn: DomainTxn, namespace: str, name: str, limit: Limit) -> None:
        """Write the limit, its refill mark and its idle timer."""
        assert isinstance(limit, LimitRecord)
        key, value = self.limit_key(namespace, name), encode(limit)
        before = txn.get(key)
        if before is None or before.value != value:
            txn.put(key, value)
        has_waiters = not self._is_queue_empty(txn, namespace, name)
        due = due_key(namespace, name)
        if not has_waiters and limit.used * BURST_PARTS < limit.burst:
            txn.delete(due)
        elif txn.get(due) is None:
            txn.put(due, b"")
        if not has_waiters and not limit.taken:  # Else the timer is set when the last batch ends.
            txn.set_timer(key, limit.full_in_ms())


def _describe_rate(rate: int, per_ms: int, burst: int) -> str:
    return f"{rate} per {per_ms / 1000:g} s with a burst of {burst}"


BUDGETS = BudgetQueue("limits", LimitResult)
