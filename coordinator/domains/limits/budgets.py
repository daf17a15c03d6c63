"""Rate limits as the state machine applies them: permits that are used up, and come back with time.

A rate limit is a semaphore whose permits are called units. Whoever has a batch of them gives back
what it has not used; the rest comes back at the rate of the limit. So tickets, waiters and their
order are those of `coordinator.replica.permits`.

No entry reads a clock. The leader tells what its own one says, now and then, and units come back
for the time between two such entries of one term. The first one after an election only begins to
count: what the leader before has not told is lost, and never given twice.

====================================  ======================================================
``(ns, limits, limit, name)``          rate and burst, and what is left
``("", limits, due, ns, name)``        that the leader has to look at it: somebody waits, or
                                       much has been used since it last did
``(ns, limits, holder | waiter ...)``  batches, waiters and tickets, as with semaphores
====================================  ======================================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from coordinator.replica.grant_records import Limit, decode_permit_holder, encode, is_held_by
from coordinator.replica.permits import PermitQueue
from coordinator.wire import systemkey
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.limits import LimitResult, LimitSettle

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.replica.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue

BURST_PARTS = 4
"""The leader looks once one of so many equal parts of the burst has been used; sooner if somebody
waits."""


class LimitRecord(Limit):
    """The record of a rate limit.

    Attributes:
        named: Whether clients have to name this very rate; 0 once an operator has set it.
        limit: How many units have not been used, those in batches among them.
        taken: How many are in batches.
        rate: How many come back in ``per_ms``.
        burst: How many there are at most.
        used: How many were used since the leader last told the time.
        term: The term in which it did; 0 if never.
        clock_ms: What its clock said.
        rest: The part of a unit that has come back besides, in ``per_ms``-ths.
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
        """How many units somebody can get at a time."""
        return self.burst

    @property
    def free(self) -> int:
        """How many units nobody has."""
        return self.limit - self.taken

    @property
    def pace(self) -> tuple[int, int, int]:
        """Rate, time and burst, as clients name them."""
        return self.rate, self.per_ms, self.burst

    def refill(self, term: int, clock_ms: int) -> None:
        """Let units come back for the time that the leader of a term has measured."""
        if term != self.term:
            self.term, self.clock_ms, self.rest = term, clock_ms, 0
        elif clock_ms > self.clock_ms:
            parts = (clock_ms - self.clock_ms) * self.rate + self.rest
            units, self.rest = divmod(parts, self.per_ms)
            self.clock_ms = clock_ms
            # As if all that was used since had been used just now: so it is never too much.
            self.limit = min(self.burst, self.limit + self.used + units) - self.used
        self.used = 0

    def spend(self, units: int, used: int) -> None:
        """End a batch."""
        self.taken -= units
        self.limit -= used
        self.used += used

    def full_in_ms(self) -> int:
        """Give how long it takes at most until all units are back, if no more are used."""
        return (self.burst - self.limit) * self.per_ms // self.rate + 1


decode_budget = msgspec.msgpack.Decoder(LimitRecord).decode


def due_key(namespace: str, name: str) -> bytes:
    """Give the key that tells the leader to look at a limit."""
    return systemkey.pack("", "limits", "due", namespace, name)


def all_due() -> tuple[bytes, bytes]:
    """Give the range of these keys."""
    return systemkey.children("", "limits", "due")


class BudgetQueue(PermitQueue):
    """The units of all rate limits, and the queues for them."""

    noun = "limit"

    def acquire(self, txn: DomainTxn, request: Any) -> Any:
        """End the batches that a request has done with, then grant or queue the next one."""
        for ended in request.ended:
            place = request.namespace, request.name, request.session
            claim = LimitSettle(*place, ended.owner, ended.token, ended.used)
            if is_held_by(held := txn.get(self.grant_key(claim)), claim):
                self._end_batch(txn, request.namespace, request.name, held, ended.used)
        return super().acquire(txn, request)

    def release(self, txn: DomainTxn, request: Any) -> Struct:
        """End a batch, and grant those who can go on with what was not used.

        Raises:
            NotHeld: The caller does not have it with this token.
        """
        held = self._held_by(txn, request)
        self._end_batch(txn, request.namespace, request.name, held, request.used)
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
        """End a batch that its owner has never begun to use."""
        self._end_batch(txn, namespace, name, held, used=0)
        return self._result(txn.revision, True)

    def _serve(self, txn: DomainTxn, namespace: str, name: str, returned: int = 0) -> None:
        """Serve the queue; what a session had when it ended counts as used."""
        self._settle(txn, namespace, name, returned, returned)

    def _settle(self, txn: DomainTxn, namespace: str, name: str, units: int, used: int) -> None:
        budget = self._limit(txn, namespace, name)
        if budget is not None:
            budget.spend(units, used)
            self._serve_within(txn, namespace, name, budget)

    def refill(self, txn: DomainTxn, request: Any) -> None:
        """Let units come back, and grant those for whom there are enough now."""
        budget = self._limit(txn, request.namespace, request.name)
        if budget is not None and request.term == txn.meta.term:
            budget.refill(request.term, request.clock_ms)
            self._serve_within(txn, request.namespace, request.name, budget)

    def resize(self, txn: DomainTxn, request: Any) -> Struct:
        """Set rate and burst, and grant those for whom there are enough units now."""
        namespace, name = request.namespace, request.name
        pace = request.rate, request.per_ms, request.burst
        budget = self._limit(txn, namespace, name) or LimitRecord(1, request.burst, 0, *pace)
        if not budget.named and budget.pace == pace:
            return self._result(txn.revision - 1, False)
        # Time that has passed before does not count at the new rate.
        resized = LimitRecord(0, min(budget.limit, request.burst), budget.taken, *pace)
        self._serve_within(txn, namespace, name, resized)
        return self._result(txn.revision, True)

    def on_timer(self, txn: DomainTxn, key: bytes) -> None:
        """End a wait whose deadline has passed, or forget a limit that nobody has used for long."""
        namespace, _, kind, name, *_ = map(str, systemkey.unpack(key))
        is_unused = kind == "limit" and self._is_nobody_waiting(txn, namespace, name)
        if not is_unused:
            super().on_timer(txn, key)
        elif (budget := self._limit(txn, namespace, name)) and not budget.taken:
            txn.delete(due_key(namespace, name))
            if budget.named:
                txn.delete(key)  # A new one is full, too.
            else:
                txn.put(key, encode(LimitRecord(0, budget.burst, 0, *budget.pace)))

    def on_return(self, txn: DomainTxn, record: KeyValue) -> None:
        """Have a limit forgotten in time that has come back from an earlier revision."""
        if systemkey.unpack(record.key)[2] == "limit":
            txn.set_timer(record.key, decode_budget(record.value).full_in_ms())

    def _limit(self, txn: DomainTxn, namespace: str, name: str) -> LimitRecord | None:
        record = txn.get(self.limit_key(namespace, name))
        return None if record is None else decode_budget(record.value)

    def _limit_of(self, txn: DomainTxn, request: Any) -> LimitRecord:
        """Give the limit, if it has the rate that a request says."""
        name, pace = request.name, (request.rate, request.per_ms, request.burst)
        budget = self._limit(txn, request.namespace, name)
        if budget is None:
            return LimitRecord(1, request.burst, 0, *pace)
        facts = {
            "name": name,
            "limit": budget.rate,  # As of whatever has a limit.
            "rate": budget.rate,
            "per_ms": budget.per_ms,
            "burst": budget.burst,
        }
        if budget.named and budget.pace != pace:
            raise LimitDiffers(
                f"limit {name!r} is {_words(*budget.pace)}, not {_words(*pace)}: "
                "say the same everywhere, or change it with `resize`",
                **facts,
            )
        if request.units > budget.burst:
            raise LimitDiffers(
                f"limit {name!r} has a burst of {budget.burst} since it was resized: "
                f"there will never be {request.units} at a time",
                **facts,
            )
        return budget

    def _keep(self, txn: DomainTxn, namespace: str, name: str, limit: Limit) -> None:
        """Write down what is left, and whether the leader has to look at it."""
        assert isinstance(limit, LimitRecord)
        key, value = self.limit_key(namespace, name), encode(limit)
        before = txn.get(key)
        if before is None or before.value != value:
            txn.put(key, value)
        is_awaited = not self._is_nobody_waiting(txn, namespace, name)
        due = due_key(namespace, name)
        if not is_awaited and limit.used * BURST_PARTS < limit.burst:
            txn.delete(due)
        elif txn.get(due) is None:
            txn.put(due, b"")
        if not is_awaited and not limit.taken:  # Else it begins when the last batch ends.
            txn.set_timer(key, limit.full_in_ms())


def _words(rate: int, per_ms: int, burst: int) -> str:
    return f"{rate} per {per_ms / 1000:g} s with a burst of {burst}"


BUDGETS = BudgetQueue("limits", LimitResult)
