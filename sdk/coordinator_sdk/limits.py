"""Rate limits: what all clients together may use of something in a while."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ParamSpec, Self, TypeVar
from weakref import WeakValueDictionary

from ._arguments import check_seconds, check_timeout, to_milliseconds
from ._decorators import wrap_in_async_with
from ._grants.grants import Grants
from ._grants.limit_batches import BatchPool, LimitRate
from ._unused import Unused, made_here
from .errors import InvalidRequest
from .protocol.limits import (
    UNITS_MAX,
    LimitGet,
    LimitInfo,
    LimitList,
    LimitResize,
    LimitResult,
    check_rate,
    check_units,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

    from ._connection.connection import ClusterConnection
    from ._grants.limit_batches import Batch
    from .sessions import Sessions

__all__ = ["Budget", "RateLimits", "Used"]

P = ParamSpec("P")
T = TypeVar("T")
STOP, SHARE = "stop", "share"


class Used(Unused):
    """Units for the length of an ``async with``; made by `Budget.take`.

    Attributes:
        units: How many were taken.
    """

    def __init__(self, budget: Budget, units: int, timeout: float | None) -> None:
        self.units = units
        self._budget = budget
        self._timeout = timeout
        self._pool: BatchPool | None = None
        self._batch: Batch | None = None
        self._used = units

    def _left_undone(self) -> str:
        return f"limit {self._budget.name!r} was never waited for: use take() in `async with`"

    def actual(self, units: int) -> None:
        """Say how many units it really took, before the body ends.

        What is left goes to others. What was used beyond is taken before anybody in this process
        gets more.

        Raises:
            InvalidRequest: It is no number of units.
        """
        check_units("actual", units, 0, UNITS_MAX)
        self._used = units

    async def __aenter__(self) -> Self:
        self._made_at = None
        if self._pool is not None:
            raise InvalidRequest(f"limit {self._budget.name!r}: call `take` once for each body")
        self._pool = self._budget._pool()
        self._batch = await self._pool.take(self.units, self._timeout)
        return self

    async def __aexit__(self, *exc: object) -> None:
        assert self._pool is not None
        self._pool.finish_call(self._batch, self.units, self._used)


class Budget:
    """What all clients together may use, such as tokens of a model or calls of an API.

    Made by `RateLimits.rate`. Any number of tasks can use one object. The units that a task takes
    are gone for everybody, and come back with time. Whoever asks first is served first.

    Attributes:
        name: Name of the limit.
    """

    def __init__(self, limits: RateLimits, name: str, pace: LimitRate, away: str) -> None:
        self.name = name
        self._limits = limits
        self._pace = pace
        self._away = away
        self._kept: BatchPool | None = None

    def take(self, units: int = 1, *, timeout: float | None = None) -> Used:
        """Take units for a call, waiting until there are enough.

        Example::

            async with budget.take(1_200) as used:
                used.actual(await call_model())

        Args:
            units: How many; a guess, if it turns out later.
            timeout: Seconds to wait at most; None to wait for ever, 0 to try once.

        Raises:
            InvalidRequest: There will never be so many at a time.
        """
        check_rate(self._pace.rate, self._pace.per_ms, self._pace.burst, units)
        check_timeout(timeout)
        return made_here(Used(self, units, timeout))

    async def __aenter__(self) -> Self:
        """Take one unit."""
        pool = self._pool()
        pool.finish_call(await pool.take(1, None), 1, 1)
        return self

    async def __aexit__(self, *exc: object) -> None:
        """Leave: the unit is used."""

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorate an asynchronous function, each call of which takes one unit.

        Raises:
            InvalidRequest: It is an ordinary function.
        """
        return wrap_in_async_with(lambda: self, function, f"limit {self.name!r}")

    def _pool(self) -> BatchPool:
        """Give what all budgets of this name in this process share."""
        self._limits._link.loop  # noqa: B018 - in another event loop it gets another connection
        pool = self._kept
        if pool is None or not pool.uses(self._limits._link):
            pool = self._kept = self._limits._pool(self.name, self._pace, self._away)
        return pool

    def __repr__(self) -> str:
        pace = self._pace
        return f"<Budget {self.name!r} {pace.rate} per {pace.per_ms / 1000:g} s>"


class RateLimits(Grants[LimitInfo]):
    """Rate limits that all clients share; `Client.limits`."""

    _kind = "limits"
    _get_request = LimitGet
    _list_request = LimitList

    def __init__(self, link: ClusterConnection, sessions: Sessions, namespace: str) -> None:
        super().__init__(link, sessions, namespace)
        self._pools: WeakValueDictionary[tuple[Any, ...], BatchPool] = WeakValueDictionary()

    def rate(
        self,
        name: str,
        rate: int,
        *,
        per: float = 1.0,
        burst: int | None = None,
        away: str = STOP,
    ) -> Budget:
        """Make a budget that all clients share; nothing is sent yet.

        Example::

            budget = client.limits.rate("openai-tokens", 90_000, per=60)
            async with budget.take(1_200) as used:
                used.actual(await call_model())

        Args:
            name: Name of the limit.
            rate: How many units come back in ``per`` seconds. All programs have to say the same, or
                `LimitDiffers` is raised; `resize` changes it while they run.
            per: Seconds, up to a day.
            burst: How many units gather while nobody uses them, and can then be used at once; as
                many as ``rate`` unless given.
            away: What to do while the cluster is away: ``stop``, or go on with the last ``share``,
                that is, as fast as this process was before.

        Raises:
            InvalidRequest: There is no such rate.
        """
        check_seconds(per, "per")
        pace = LimitRate(rate, to_milliseconds(per, "per"), rate if burst is None else burst)
        check_rate(pace.rate, pace.per_ms, pace.burst)
        if away not in (STOP, SHARE):
            raise InvalidRequest(f"away: {STOP!r} or {SHARE!r}, not {away!r}", field="away")
        return Budget(self, name, pace, away)

    async def resize(
        self, name: str, rate: int, *, per: float = 1.0, burst: int | None = None
    ) -> LimitResult:
        """Change a rate while programs use it.

        From then on it does not matter what programs say. The new rate stays until the next resize.

        Args:
            name: Name of the limit; it need not be in use.
            rate: How many units come back in ``per`` seconds.
            per: Seconds, up to a day.
            burst: How many gather; as many as ``rate`` unless given.

        Raises:
            InvalidRequest: There is no such rate.
        """
        check_seconds(per, "per")
        burst = rate if burst is None else burst
        return await self._link.call(
            LimitResize(self._namespace, name, rate, to_milliseconds(per, "per"), burst)
        )

    def _give_back(self) -> None:
        """Tell the cluster what was used of batches, when the client is closed."""
        for pool in list(self._pools.values()):
            if pool.uses(self._link):
                pool.flush()

    def _pool(self, name: str, pace: LimitRate, away: str) -> BatchPool:
        key = self._link, name, pace, away
        pool = self._pools.get(key)
        if pool is None:
            pool = self._pools[key] = BatchPool(self, name, pace, continues_offline=away == SHARE)
        return pool
