"""The client side of a rate limit: fetches units in batches, and hands them to local tasks."""

from __future__ import annotations

import asyncio
import math
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from .._connection.connection import now
from .._parts.timeouts import NO_TIMEOUT
from ..errors import AcquireTimeout, CoordinatorError, LimitDiffers, SessionLost
from ..protocol.limits import EndedBatch, LimitCancel, LimitSettle, LimitTake, LimitTicket
from ..sessions import DEFAULT_TTL
from .grants import FREE, HELD, Grant, may_ask_again

if TYPE_CHECKING:
    from .._connection.connection import ClusterConnection
    from ..limits import RateLimits
    from ..sessions import Session

SPENDING_SECONDS: Final = 1.0
"""Longest time that a batch is spent; its unused units are then returned."""
TIMEOUT_SECONDS_MIN: Final = 0.5
"""Shortest timeout of a caller: the cluster needs time to answer even a single try."""
RETRY_SECONDS: Final = 0.5
"""Pause before retrying after a transient error."""
ENDED_MAX: Final = 100
"""Most ended batches that one request can report."""
OFFLINE_POLL_SECONDS: Final = 0.05
"""How often to check whether the cluster is unreachable, and waiters may proceed without it."""


class LimitRate(Struct, frozen=True):
    """A limit's settings: ``rate`` units every ``per_ms``, of which ``burst`` can accumulate."""

    rate: int
    per_ms: int
    burst: int

    @property
    def per_second(self) -> float:
        """Units refilled per second."""
        return self.rate * 1000 / self.per_ms

    @property
    def burst_seconds(self) -> float:
        """Time to refill the whole burst."""
        return self.burst / self.per_second


class Batch(Grant):
    """Units that the cluster has deducted for this process.

    Attributes:
        units: Its initial size.
        free: Units that are not taken, or were returned.
        calls: Number of running calls that took units from it.
        granted_at: When it was granted.
        timer: Fires when its spending time, and later its refund time, is over.
    """

    _kind = "limits"
    _noun = "limit"
    _lost_error_type = SessionLost
    _cancel_request = LimitCancel
    _ticket_request = LimitTicket

    def __init__(
        self, limits: RateLimits, name: str, pace: LimitRate, units: int, ended: list[LimitSettle]
    ) -> None:
        super().__init__(limits, name, None, DEFAULT_TTL, None, None)
        self.units = self.free = units
        self.calls = 0
        self.granted_at = 0.0
        self.timer: asyncio.TimerHandle | None = None
        self._pace = pace
        self._ended = ended

    def _make_acquire(self, session: int, timeout_ms: int | None) -> LimitTake:
        pace = self._pace
        return LimitTake(
            namespace=self._namespace,
            name=self.name,
            session=session,
            owner=self._owner,
            rate=pace.rate,
            per_ms=pace.per_ms,
            burst=pace.burst,
            units=self.units,
            ticket=self._ticket,
            timeout_ms=timeout_ms,
            follow=True,
            ended=[
                EndedBatch(settle.owner, settle.token, settle.used)
                for settle in self._ended
                if settle.session == session
            ],
        )

    def _make_release(self, session: Session) -> LimitSettle:
        token, used = self._token, self.units - self.free
        return LimitSettle(self._namespace, self.name, session.id, self._owner, token, used)

    def end(self) -> LimitSettle | None:
        """End the batch; return the settlement to send to the cluster, or None if it was lost."""
        session = self._session
        if self._state != HELD or session is None:
            return None
        settle = self._make_release(session)
        self._stop_following(session)
        self._state, self._token = FREE, 0
        return settle


class Demand(Struct, eq=False):
    """Units to fetch for a waiting task or, without ``answer``, to pay off a debt.

    A call leaves a debt if it used more units than it took.
    """

    units: int
    answer: asyncio.Future[Batch | None] | None


class BatchPool:
    """Fetches batches of one rate limit, and serves this process's tasks from them in order.

    Args:
        limits: The part of the client that it belongs to.
        name: Name of the limit.
        pace: The rate as the program declares it.
        continues_offline: Whether to keep the recent rate while the cluster is unreachable.
    """

    def __init__(
        self, limits: RateLimits, name: str, pace: LimitRate, *, continues_offline: bool
    ) -> None:
        self._limits = limits
        self._link = limits._link
        self._loop = limits._link.loop  # Timers may still fire after the client is closed.
        self._name = name
        self._requested_pace = pace
        self._pace = pace
        """The declared rate, unless the cluster reported that an operator has lowered it."""
        self._refund_seconds = pace.burst_seconds / 2
        """How long a batch stays open for refunds. All open batches together may hold at most the
        burst, so closing after half of its refill time leaves enough for other clients."""
        self._continues_offline = continues_offline
        self._batch: Batch | None = None
        """The batch that is being spent."""
        self._last: Batch | None = None
        self._waiting: deque[Demand] = deque()
        self._fetch_task: asyncio.Task[None] | None = None
        self._ended: list[LimitSettle] = []
        """Settlements to report, with the next request or by the timer."""
        self._report_timer: asyncio.Handle | None = None
        # While the cluster is unreachable: the rate to keep, and when the next waiter is due.
        self._per_second = 0.0
        self._next_at = 0.0
        self._offline_timer: asyncio.TimerHandle | None = None

    def uses(self, link: ClusterConnection) -> bool:
        """Return whether it belongs to this connection; a forked process has a new one."""
        return self._link is link

    # ------------------------------------------------------------- serving tasks

    async def take(self, units: int, timeout: float | None) -> Batch | None:
        """Take units, waiting for them if necessary.

        Returns:
            The batch that they came from; None if the cluster is unreachable.

        Raises:
            AcquireTimeout: Not enough units became free in time.
        """
        batch = self._batch
        if batch is not None and not self._waiting and self._spend(batch, units):
            return batch
        answer: asyncio.Future[Batch | None] = self._loop.create_future()
        demand = Demand(units, answer)
        self._waiting.append(demand)
        self._ensure_fetching()
        try:
            async with asyncio.timeout(
                None if timeout is None else max(timeout, TIMEOUT_SECONDS_MIN)
            ):
                return await answer
        except BaseException as error:
            self._withdraw(demand, answer)
            if isinstance(error, TimeoutError):
                raise AcquireTimeout(
                    f"limit {self._name!r}: {units} units were not free within {timeout:g} s",
                    name=self._name,
                ) from None
            raise

    def finish_call(self, batch: Batch | None, units: int, used: int) -> None:
        """Settle a call that took ``units``: refund what it did not use, or record its debt."""
        if batch is not None:
            batch.calls -= 1
            batch.free += max(0, units - used)
            self._end_if_done(batch)
        owed = used - units
        while owed > 0:  # Debts are paid before any other task gets units.
            self._waiting.appendleft(Demand(min(owed, self._pace.burst), None))
            owed -= self._pace.burst
        if used > units:
            self._ensure_fetching()

    def _spend(self, batch: Batch, units: int) -> bool:
        if batch.free < units or not batch.held:
            return False
        batch.free -= units
        batch.calls += 1
        return True

    def _withdraw(self, demand: Demand, answer: asyncio.Future[Batch | None]) -> None:
        """Remove a waiter, or return the units that it has just been given."""
        if demand in self._waiting:
            self._waiting.remove(demand)
            if not self._waiting and self._fetch_task is not None:
                self._fetch_task.cancel()
        elif answer.done() and not answer.cancelled() and answer.exception() is None:
            self.finish_call(answer.result(), demand.units, 0)

    # ------------------------------------------------------------- fetching batches

    def _ensure_fetching(self) -> None:
        """Start the task that fetches batches, and the offline timer, unless they are running."""
        if self._fetch_task is None or self._fetch_task.cancelling():
            work = self._fetch_batches()
            self._fetch_task = self._loop.create_task(work, name=f"limit {self._name}")
        if self._continues_offline and self._offline_timer is None:
            self._offline_timer = self._loop.call_later(OFFLINE_POLL_SECONDS, self._serve_offline)

    async def _fetch_batches(self) -> None:
        """Fetch batches one after another while there are waiters."""
        try:
            while self._waiting:
                if self._batch is not None:
                    self._stop_spending(self._batch)
                ended, self._ended = self._ended[:ENDED_MAX], self._ended[ENDED_MAX:]
                batch = Batch(
                    self._limits, self._name, self._requested_pace, self._next_batch_size(), ended
                )
                try:
                    await batch._acquire()
                except BaseException as error:
                    self._ended += ended  # The cluster may not have received them.
                    self._report_ended()
                    if not isinstance(error, CoordinatorError):
                        raise
                    await self._handle_refusal(error, batch.units)
                else:
                    self._begin(batch)
        finally:
            if self._fetch_task is asyncio.current_task():
                self._fetch_task = None

    def _next_batch_size(self) -> int:
        """Return how many units to request: those of the waiters, plus the recent consumption."""
        first, last = self._waiting[0].units, self._last
        most = max(first, min(self._pace.burst // 2, math.ceil(self._pace.per_second)))
        units = sum(demand.units for demand in islice(self._waiting, most))
        if last is not None and now() - last.granted_at < 2 * SPENDING_SECONDS:
            units += last.units - last.free
        return min(units, most)

    def _begin(self, batch: Batch) -> None:
        """Start spending a new batch, and update the rate to keep while offline."""
        at, last, pace = now(), self._last, self._pace
        if last is None:
            per_second = batch.units / pace.burst_seconds
        else:
            per_second = (last.units - last.free) / max(at - last.granted_at, SPENDING_SECONDS)
        self._per_second = min(per_second, pace.per_second)
        self._next_at = batch.granted_at = at
        self._batch = self._last = batch
        while self._waiting:
            demand = self._waiting[0]
            if demand.answer is None or not demand.answer.done():
                if not self._spend(batch, demand.units):
                    break
                if demand.answer is None:
                    batch.calls -= 1
                else:
                    demand.answer.set_result(batch)
            self._waiting.popleft()
        seconds = min(SPENDING_SECONDS, self._refund_seconds)
        batch.timer = self._loop.call_later(seconds, self._stop_spending, batch)
        self._end_if_done(batch)

    async def _handle_refusal(self, error: CoordinatorError, units: int) -> None:
        """Fail the waiters that can never be served, or pause before the next try."""
        if isinstance(error, LimitDiffers) and error.details.get("burst", units) < units:
            # An operator has lowered the limit below what the program declares.
            details = error.details
            self._pace = pace = LimitRate(details["rate"], details["per_ms"], details["burst"])
            self._fail(error, [each for each in self._waiting if each.units > pace.burst])
        elif self._link.closed or not may_ask_again(error):
            self._fail(error, list(self._waiting))
        else:
            await asyncio.sleep(RETRY_SECONDS)

    def _fail(self, error: CoordinatorError, refused: list[Demand]) -> None:
        for demand in refused:
            self._waiting.remove(demand)
            if demand.answer is not None and not demand.answer.done():
                demand.answer.set_exception(error)

    # ------------------------------------------------------------- settling batches

    def _stop_spending(self, batch: Batch) -> None:
        """Stop handing out a batch's units, and give its running calls some time to finish."""
        self._batch = None
        if batch.timer is not None:
            batch.timer.cancel()
        seconds = batch.granted_at + self._refund_seconds - now()
        batch.timer = self._loop.call_later(seconds, self._end, batch)
        self._end_if_done(batch)

    def _end_if_done(self, batch: Batch) -> None:
        """End a batch that has no running calls and nothing more to hand out."""
        if not batch.calls and (batch is not self._batch or not batch.free):
            self._end(batch)

    def _end(self, batch: Batch) -> None:
        """End a batch and schedule its settlement; at once if others can use the rest."""
        if self._batch is batch:
            self._batch = None
        if batch.timer is not None:
            batch.timer.cancel()
        settle = batch.end()
        if settle is None:
            return
        self._ended.append(settle)
        if self._report_timer is not None and batch.free:
            self._report_timer.cancel()
            self._report_timer = None
        if self._report_timer is None:
            seconds = 0 if batch.free else SPENDING_SECONDS
            self._report_timer = self._loop.call_later(seconds, self._report_ended)

    def flush(self) -> None:
        """End the current batch unless calls are using it, and send all settlements now."""
        if self._batch is not None:
            self._stop_spending(self._batch)
        if self._report_timer is not None:
            self._report_timer.cancel()
        self._report_ended()

    def _report_ended(self) -> None:
        ended, self._ended, self._report_timer = self._ended, [], None
        for settle in ended:
            self._link.send_and_forget(settle, NO_TIMEOUT)

    # ------------------------------------------------------------- while the cluster is unreachable

    def _serve_offline(self) -> None:
        """Let waiters pass at the recent rate if the cluster is unreachable or has no leader."""
        self._offline_timer = None
        if not self._waiting:
            return
        if not self._link.connected or self._link.leaderless is not None:
            at = now()
            while self._waiting and self._per_second and self._next_at <= at:
                demand = self._waiting.popleft()
                # Idle time is made up for by one second at most.
                self._next_at = max(self._next_at, at - 1) + demand.units / self._per_second
                if demand.answer is not None and not demand.answer.done():
                    demand.answer.set_result(None)
        self._offline_timer = self._loop.call_later(OFFLINE_POLL_SECONDS, self._serve_offline)
