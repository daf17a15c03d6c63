"""The rules of rate limits: permits that are used up, and refilled over time. Pure.

A rate limit is a semaphore whose permits are called units. The holder of a batch returns the units
that it has not used; used ones are refilled at the limit's rate. Tickets, waiters and their order
are those of `coordinator.state.grants.permits`.

No entry reads a clock. Now and then the leader proposes a reading of its own clock, and units are
refilled for the time between two such entries of one term. The first entry of a term only sets the
starting point, so no time is counted twice; `refills` dates it back for a limit that was idle.

Refills come only once per tick of the leader, and a small burst overflows in between. So while
clients keep waiting for such a limit, `CATCH_UP_MS` worth of units may accumulate beyond its burst.
That is within the second of slack that the guarantee allows.

====================================  ======================================================
``(ns, limits, limit, name)``          rate and burst, and what is left
``("", limits, due, ns, name)``        marks it for a refill: somebody waits or was
                                       refused, or much was used since the last refill
``(ns, limits, holder | waiter ...)``  batches, waiters and tickets, as with semaphores
====================================  ======================================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from coordinator.state import growth
from coordinator.state.domain import store_record
from coordinator.state.grants import finished_tickets
from coordinator.state.grants.grant_records import (
    Limit,
    decode_permit_holder,
    decode_waiter,
    is_held_by,
)
from coordinator.state.grants.permits import PermitQueue
from coordinator.wire import features, systemkey
from coordinator.wire.records import record_encoder
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.limits import (
    UNITS_MAX,
    LimitResult,
    LimitSettle,
    _refusal_reason,
    check_rate,
)
from coordinator_sdk.protocol.tickets import EXPIRED, TicketState

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.limits import LimitCharge, LimitResize, LimitTake

BURST_PARTS = 4
"""A refill is due once 1 / `BURST_PARTS` of the burst is used; sooner if somebody waits."""
CATCH_UP_MS = 500
"""The refill time that may accumulate beyond a small burst while clients keep waiting."""
SMALL_BURST_MS = 2000
"""A burst is small if it is refilled within this time."""
REFILL_DELAY_MS = 100
"""The usual time until the leader's next refill."""
REFILL_LAG_MS = 3 * REFILL_DELAY_MS
"""How late units can be, because their use and their refill each wait for a tick."""
WAITERS_COUNTED_MAX = 100
"""Most waiters whose units count towards the time after which to retry."""
_BY_CLIENTS, _BY_OPERATOR = 1, 0
"""The values of `LimitRecord.named`: who has set the rate."""


class LimitRefill(Struct, array_like=True, tag="limits.refill"):
    """A reading of the leader's clock, by which a limit is refilled."""

    namespace: str
    name: str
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
        wall_ms: The log's wall clock at the last refill; used for estimates, never to add units.
        is_contended: Whether anybody was waiting at the last refill.
        asked_ms: The log's wall clock at the last request that was not refused.
        is_tried: Whether that was a try, and nobody else had or awaited units. A try uses its
            units at once, so all of ``used`` is at least that old, however late it is reported.
    """

    rate: int
    per_ms: int
    burst: int
    used: int = 0
    term: int = 0
    clock_ms: int = 0
    rest: int = 0
    wall_ms: int = 0
    is_contended: bool = False
    asked_ms: int = 0
    is_tried: bool = False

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

    @property
    def catch_up(self) -> int:
        """Units beyond the burst that the next refill may add."""
        is_small = self.burst * self.per_ms <= self.rate * SMALL_BURST_MS
        return self.rate * CATCH_UP_MS // self.per_ms if is_small and self.is_contended else 0

    def refill(self, term: int, clock_ms: int, wall_ms: int = 0) -> None:
        """Add the units for the time that the leader of a term has measured.

        The wall clock only tells at which point of that time a try has used its units.
        """
        if self.is_tried and term == self.term and wall_ms > self.asked_ms:
            used, before_ms = self.used, self.clock_ms
            self.refill(term, clock_ms - (wall_ms - self.asked_ms))
            if self.clock_ms > before_ms and self.limit + used >= self.burst + self.catch_up:
                self.rest = 0  # A full bucket saves no fraction of a unit.
        if term != self.term:
            self.term, self.clock_ms, self.rest = term, clock_ms, 0
        elif clock_ms > self.clock_ms:
            parts = (clock_ms - self.clock_ms) * self.rate + self.rest
            units, self.rest = divmod(parts, self.per_ms)
            self.clock_ms = clock_ms
            # Assume that all recent use happened just now, so that the refill is never too large.
            capacity = self.burst + self.catch_up
            self.limit = min(capacity, self.limit + self.used + units) - self.used
        self.used = 0

    def spend(self, units: int, used: int) -> None:
        """End a batch of ``units``, of which ``used`` were used."""
        self.taken -= units
        self.limit -= used
        self.used += used

    def full_in_ms(self) -> int:
        """Return an upper bound of the time until the limit is full, if no more is used."""
        return max(0, self.burst - self.limit) * self.per_ms // self.rate + 1

    def free_in_ms(self, units: int, term: int, wall_ms: int) -> int:
        """Estimate the time until ``units`` are free; 0 if a refill now would provide them."""
        now = replace(self)
        passed_ms = max(0, wall_ms - self.wall_ms) * bool(self.wall_ms)
        now.refill(term, self.clock_ms + passed_ms, wall_ms)
        if now.free >= units:
            return 0
        missing = (units - now.free) * self.per_ms - now.rest
        return missing // self.rate + REFILL_DELAY_MS


encode_budget = record_encoder(LimitRecord, fields=10)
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
    _waits_for_recovery = False  # Units exclude nobody.

    def acquire(self, txn: DomainTxn, request: LimitTake) -> TicketState:
        """End the batches that a request reports as ended, then grant or queue a new one."""
        for ended in request.ended:
            scope = request.namespace, request.name, request.session
            claim = LimitSettle(*scope, ended.owner, ended.token, ended.used)
            if is_held_by(held := txn.get(self.grant_key(claim)), claim):
                self._finish(txn, request, decode_permit_holder(held.value).ticket)
                self._end_batch(txn, request.namespace, request.name, held, ended.used)
        if request.try_once and txn.format >= features.LIMIT_TRY_ONCE:
            if retry_after_ms := self._refuse_try(txn, request):
                return TicketState(request.ticket, EXPIRED, reason=_refusal_reason(retry_after_ms))
        return self._acquire_permits(txn, request, self._note_request)

    def _note_request(self, txn: DomainTxn, request: LimitTake) -> LimitRecord:
        budget = self._require_limit(txn, request)
        if txn.format >= features.LIMIT_REFILL_FROM_TRY:
            budget.asked_ms = txn.meta.clock_ms
            budget.is_tried = request.try_once and not budget.taken
            budget.is_tried &= self._is_queue_empty(txn, request.namespace, request.name)
        return budget

    def _refuse_try(self, txn: DomainTxn, request: LimitTake) -> int:
        """Return after how many milliseconds to retry; 0 if the units have accrued already."""
        namespace, name = request.namespace, request.name
        if txn.get(self.ticket_key(namespace, name, request.ticket)) is not None:
            return 0
        budget = self._require_limit(txn, request)
        waiters = txn.scan(*self.waiters(namespace, name), limit=WAITERS_COUNTED_MAX)
        units = request.units + sum(decode_waiter(each.value).permits for each in waiters)
        wait_ms = budget.free_in_ms(units, txn.meta.term, txn.meta.clock_ms)
        accrued = (txn.meta.clock_ms - budget.asked_ms) * budget.rate // budget.per_ms
        if budget.asked_ms and accrued >= request.units and wait_ms <= REFILL_LAG_MS:
            wait_ms = 0  # The callers are below the rate, and only the refills are late.
        if len(waiters) == WAITERS_COUNTED_MAX:
            wait_ms = max(wait_ms, REFILL_DELAY_MS)
        due = due_key(namespace, name)
        if wait_ms and (budget.used or budget.term != txn.meta.term) and txn.get(due) is None:
            txn.put(due, b"")  # Used units start to come back only with a refill.
        return wait_ms

    def charge(self, txn: DomainTxn, request: LimitCharge) -> Struct:
        """Deduct units that were used without a batch; waiters wait until the debt is paid off."""
        namespace, name = request.namespace, request.name
        budget = self._limit(txn, namespace, name) or _new_limit(request)
        units = min(request.units, budget.limit + UNITS_MAX)  # Keeps the idle timer within 64 bits.
        if units <= 0:
            return self._result(txn.revision - 1, False)
        budget.spend(0, units)
        budget.is_tried = False
        self._store_limit(txn, namespace, name, budget)
        return self._result(txn.revision, True)

    def settle(self, txn: DomainTxn, request: LimitSettle) -> Struct:
        """End a batch, and grant its unused units to waiters.

        Raises:
            NotHeld: The caller holds no batch with this token.
        """
        held, ticket = self._require_holder(txn, request)
        self._finish(txn, request, ticket)
        self._end_batch(txn, request.namespace, request.name, held, request.used)
        return self._result(txn.revision, True)

    def _end_batch(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, used: int
    ) -> None:
        batch = decode_permit_holder(held.value)
        txn.delete(held.key)
        txn.delete(self.ticket_key(namespace, name, batch.ticket))
        self._settle(txn, namespace, name, batch.permits, min(used, batch.permits))

    def _end_grant(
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

    def refill(self, txn: DomainTxn, request: LimitRefill) -> None:
        """Refill a limit, and grant the waiters for which there are enough units now."""
        budget = self._limit(txn, request.namespace, request.name)
        if budget is not None and request.term == txn.meta.term:
            budget.refill(request.term, request.clock_ms, txn.meta.clock_ms)
            if txn.format >= features.LIMIT_CATCH_UP:
                budget.wall_ms = txn.meta.clock_ms
                budget.is_contended = not self._is_queue_empty(txn, request.namespace, request.name)
                if not budget.is_contended:
                    budget.limit = min(budget.limit, max(budget.burst, budget.taken))
            self._grant_waiters(txn, request.namespace, request.name, budget)

    def resize(self, txn: DomainTxn, request: LimitResize) -> Struct:
        """Set rate and burst, and grant the waiters for which there are enough units now."""
        namespace, name = request.namespace, request.name
        pace = request.rate, request.per_ms, request.burst
        budget = self._limit(txn, namespace, name) or _new_limit(request)
        if not budget.named and budget.pace == pace:
            return self._result(txn.revision - 1, False)
        if txn.get(self.limit_key(namespace, name)) is None:
            growth.require_space(txn)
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
                txn.put(
                    key, encode_budget(LimitRecord(_BY_OPERATOR, budget.burst, 0, *budget.pace))
                )

    def on_return(self, txn: DomainTxn, record: KeyValue) -> None:
        """Restart the idle timer of a limit that a restore has brought back."""
        finished_tickets.on_return(txn, record)
        if systemkey.unpack(record.key)[2] == "limit":
            txn.set_timer(record.key, decode_budget(record.value).full_in_ms())

    def on_removal(self, txn: DomainTxn, record: KeyValue) -> None:
        """Delete the refill mark of a limit whose namespace is being removed."""
        super().on_removal(txn, record)
        namespace, _, kind, name, *_ = map(str, systemkey.unpack(record.key))
        if kind == "limit":
            txn.delete(due_key(namespace, name))

    def _limit(self, txn: DomainTxn, namespace: str, name: str) -> LimitRecord | None:
        record = txn.get(self.limit_key(namespace, name))
        return None if record is None else decode_budget(record.value)

    def _require_limit(self, txn: DomainTxn, request: LimitTake) -> LimitRecord:
        """Return the limit that a request names, or a new one; refuse another rate."""
        name, pace = request.name, (request.rate, request.per_ms, request.burst)
        budget = self._limit(txn, request.namespace, name)
        if txn.format >= features.LIMIT_CATCH_UP and (budget is None or budget.named):
            check_rate(*pace, request.units)  # Only a resize can allow more than the named burst.
        if budget is None:
            return _new_limit(request)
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

    def _delete_limit(self, txn: DomainTxn, namespace: str, name: str) -> None:
        super()._delete_limit(txn, namespace, name)
        txn.delete(due_key(namespace, name))

    def _store_limit(self, txn: DomainTxn, namespace: str, name: str, limit: Limit) -> None:
        """Write the limit, its refill mark and its idle timer."""
        assert isinstance(limit, LimitRecord)
        key = self.limit_key(namespace, name)
        store_record(txn, key, encode_budget(limit))
        has_waiters = not self._is_queue_empty(txn, namespace, name)
        # A try starts the clock at once, not only when it is reported.
        tried = limit.taken if limit.is_tried and limit.term != txn.meta.term else 0
        is_due = has_waiters or (limit.used + tried) * BURST_PARTS >= limit.burst
        store_record(txn, due_key(namespace, name), b"" if is_due else None)
        if not has_waiters and not limit.taken:  # Else the timer is set when the last batch ends.
            txn.set_timer(key, limit.full_in_ms())


def _new_limit(request: LimitTake | LimitCharge | LimitResize) -> LimitRecord:
    return LimitRecord(_BY_CLIENTS, request.burst, 0, request.rate, request.per_ms, request.burst)


def _describe_rate(rate: int, per_ms: int, burst: int) -> str:
    return f"{rate} per {per_ms / 1000:g} s with a burst of {burst}"


BUDGETS = BudgetQueue("limits", LimitResult)
