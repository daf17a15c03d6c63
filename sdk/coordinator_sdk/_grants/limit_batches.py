"""What a process may use of a rate limit without asking: batches of units, and who spends them."""

from __future__ import annotations

import asyncio
import math
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from .._connection.connection import now
from .._timeouts import NO_TIMEOUT
from ..errors import AcquireTimeout, CoordinatorError, LimitDiffers, SessionLost
from ..protocol.limits import EndedBatch, LimitCancel, LimitSettle, LimitTake, LimitTicket
from ..sessions import DEFAULT_TTL
from .grants import FREE, HELD, Grant, may_ask_again

if TYPE_CHECKING:
    from .._connection.connection import ClusterConnection
    from ..limits import RateLimits
    from ..sessions import Session

SPENDING_SECONDS: Final = 1.0
"""For how long a batch is spent at most; what is left then goes back."""
TIMEOUT_SECONDS_MIN: Final = 0.5
"""How long the cluster may take to say whether there is enough."""
RETRY_SECONDS: Final = 0.5
"""When to ask again after the cluster could not answer."""
ENDED_MAX: Final = 100
"""How many former batches a request can end."""
OFFLINE_POLL_SECONDS: Final = 0.05
"""How often a process that goes on alone looks whether the next may go on."""


class LimitRate(Struct, frozen=True):
    """So many units in so long, and how many of them gather: what a program says of a limit."""

    rate: int
    per_ms: int
    burst: int

    @property
    def per_second(self) -> float:
        """How many units come back in a second."""
        return self.rate * 1000 / self.per_ms

    @property
    def burst_seconds(self) -> float:
        """How long it takes until the whole burst has come back."""
        return self.burst / self.per_second


class Batch(Grant):
    """Units that the cluster has deducted for this process.

    Attributes:
        units: How many it had at first.
        free: How many nobody has taken, or somebody has given back.
        calls: How many have taken some and have not ended.
        granted_at: When it was granted.
        timer: Ends its time.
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
            self._namespace,
            self.name,
            session,
            self._owner,
            pace.rate,
            pace.per_ms,
            pace.burst,
            self.units,
            self._ticket,
            timeout_ms,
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
        """Give it up; returns what the cluster has to be told, unless it was lost."""
        session = self._session
        if self._state != HELD or session is None:
            return None
        settle = self._make_release(session)
        self._stop_following(session)
        self._state, self._token = FREE, 0
        return settle


class Demand(Struct, eq=False):
    """Units to get from the cluster: for a task that awaits the answer, or without one, owed.

    A call owes units if it has used more than it took.
    """

    units: int
    answer: asyncio.Future[Batch | None] | None


class BatchPool:
    """Takes batches of one rate limit, and gives them to the tasks of this process in their order.

    Args:
        limits: The part of the client that it works for.
        name: Name of the limit.
        pace: What the program says of it.
        continues_offline: Whether to go on as before while the cluster is away.
    """

    def __init__(
        self, limits: RateLimits, name: str, pace: LimitRate, *, continues_offline: bool
    ) -> None:
        self._limits = limits
        self._link = limits._link
        self._loop = limits._link.loop  # Timers run out after the client was closed, too.
        self._name = name
        self._requested_pace = pace
        self._pace = pace
        """What the program says, unless the cluster has told that an operator says otherwise."""
        self._refund_seconds = pace.burst_seconds / 2
        """What is in batches can come back, so no more than the burst can be. Half the time in
        which the burst comes back leaves enough for others."""
        self._continues_offline = continues_offline
        self._batch: Batch | None = None
        """The one that is spent."""
        self._last: Batch | None = None
        self._waiting: deque[Demand] = deque()
        self._fetch_task: asyncio.Task[None] | None = None
        self._ended: list[LimitSettle] = []
        """What the cluster is to be told of former batches, with the next request or soon."""
        self._report_timer: asyncio.Handle | None = None
        # For a process that goes on alone: how fast, and when the next may go on.
        self._per_second = 0.0
        self._next_at = 0.0
        self._offline_timer: asyncio.TimerHandle | None = None

    def uses(self, link: ClusterConnection) -> bool:
        """Tell whether it works over a connection; forked processes have another one."""
        return self._link is link

    # ------------------------------------------------------------- what tasks want

    async def take(self, units: int, timeout: float | None) -> Batch | None:
        """Take units, waiting for them if need be.

        Returns:
            The batch that they are from; None if the cluster is away.

        Raises:
            AcquireTimeout: There were not enough in time.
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
        """End a call that took units, and has used fewer of them, or more."""
        if batch is not None:
            batch.calls -= 1
            batch.free += max(0, units - used)
            self._end_if_done(batch)
        owed = used - units
        while owed > 0:  # Before anybody else of this process takes more.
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
        """Forget that somebody waits, or take back what it just got."""
        if demand in self._waiting:
            self._waiting.remove(demand)
            if not self._waiting and self._fetch_task is not None:
                self._fetch_task.cancel()
        elif answer.done() and not answer.cancelled() and answer.exception() is None:
            self.finish_call(answer.result(), demand.units, 0)

    # ------------------------------------------------------------- what the cluster gives

    def _ensure_fetching(self) -> None:
        """See that those who wait get a batch."""
        if self._fetch_task is None or self._fetch_task.cancelling():
            work = self._fetch_batches()
            self._fetch_task = self._loop.create_task(work, name=f"limit {self._name}")
        if self._continues_offline and self._offline_timer is None:
            self._offline_timer = self._loop.call_later(OFFLINE_POLL_SECONDS, self._serve_offline)

    async def _fetch_batches(self) -> None:
        """Take one batch after the other, as long as somebody waits."""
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
                    self._ended += ended  # Nobody knows whether the cluster has heard of them.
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
        """Give how many units to ask for: for those who wait, and as many as came lately."""
        first, last = self._waiting[0].units, self._last
        most = max(first, min(self._pace.burst // 2, math.ceil(self._pace.per_second)))
        units = sum(demand.units for demand in islice(self._waiting, most))
        if last is not None and now() - last.granted_at < 2 * SPENDING_SECONDS:
            units += last.units - last.free
        return min(units, most)

    def _begin(self, batch: Batch) -> None:
        """Spend a batch from now on."""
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
        """Wait until it is worth asking again; those who can never be served get the error."""
        if isinstance(error, LimitDiffers) and error.details.get("burst", units) < units:
            # An operator has made the limit smaller than the program says.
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

    # ------------------------------------------------------------- what the cluster gets back

    def _stop_spending(self, batch: Batch) -> None:
        """Let nobody take more of a batch, and wait for a while for the calls that have some."""
        self._batch = None
        if batch.timer is not None:
            batch.timer.cancel()
        seconds = batch.granted_at + self._refund_seconds - now()
        batch.timer = self._loop.call_later(seconds, self._end, batch)
        self._end_if_done(batch)

    def _end_if_done(self, batch: Batch) -> None:
        """End a batch of which nobody has or can get anything any more."""
        if not batch.calls and (batch is not self._batch or not batch.free):
            self._end(batch)

    def _end(self, batch: Batch) -> None:
        """Tell the cluster what was used of a batch; at once if others can use the rest."""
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
        """End the batch that is spent, unless calls have some of it, and tell the cluster now."""
        if self._batch is not None:
            self._stop_spending(self._batch)
        if self._report_timer is not None:
            self._report_timer.cancel()
        self._report_ended()

    def _report_ended(self) -> None:
        ended, self._ended, self._report_timer = self._ended, [], None
        for settle in ended:
            self._link.send_and_forget(settle, NO_TIMEOUT)

    # ------------------------------------------------------------- while the cluster is away

    def _serve_offline(self) -> None:
        """Let tasks go on as fast as before, if the cluster is away."""
        self._offline_timer = None
        if not self._waiting:
            return
        if not self._link.connected or self._link.leaderless is not None:
            at = now()
            while self._waiting and self._per_second and self._next_at <= at:
                demand = self._waiting.popleft()
                self._next_at = max(self._next_at, at - 1) + demand.units / self._per_second
                if demand.answer is not None and not demand.answer.done():
                    demand.answer.set_result(None)
        self._offline_timer = self._loop.call_later(OFFLINE_POLL_SECONDS, self._serve_offline)
