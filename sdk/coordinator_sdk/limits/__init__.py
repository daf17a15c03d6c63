"""Rate limits that all clients share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ParamSpec, Self, TypeVar
from weakref import WeakValueDictionary

from .._base.argument_errors import name_argument
from .._base.arguments import Duration, check_seconds, check_timeout, to_milliseconds
from .._base.decorators import wrap_in_async_with
from .._base.unused_warnings import WarnsIfUnused, warn_if_unused
from .._parts.listing import Grants
from ..errors import InvalidRequest
from ..protocol.limits import (
    UNITS_MAX,
    LimitGet,
    LimitInfo,
    LimitList,
    LimitRemove,
    LimitResize,
    LimitResult,
    check_rate,
    check_units,
)
from ._batches import BatchPool, LimitRate

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

    from .._connection.connection import ClusterConnection
    from ..sessions import Sessions
    from ._batches import Batch

__all__ = ["Budget", "RateLimits", "Used"]

P = ParamSpec("P")
T = TypeVar("T")
STOP, SHARE = "stop", "share"


class Used(WarnsIfUnused):
    """Units taken for the duration of an ``async with``; created by `Budget.take`.

    Attributes:
        units: The number of units taken.
    """

    def __init__(self, budget: Budget, units: int, timeout: float | None) -> None:
        self.units = units
        self._budget = budget
        self._timeout = timeout
        self._pool: BatchPool | None = None
        self._batch: Batch | None = None
        self._used = units

    def _unused_warning(self) -> str:
        return f"limit {self._budget.name!r} was never awaited: use take() in `async with`"

    def actual(self, units: int) -> None:
        """Report how many units the call really used, before the body ends.

        Unused units are returned for others to use. Any excess is deducted for all clients when
        the body ends.

        Raises:
            InvalidRequest: ``units`` is not a valid number of units.
        """
        check_units("actual", units, 0, UNITS_MAX)
        self._used = units

    async def __aenter__(self) -> Self:
        self._creation_site = None
        if self._pool is not None:
            raise InvalidRequest(
                f"limit {self._budget.name!r}: the result of take() cannot be reused; call `take` "
                "again for each block"
            )
        self._pool = self._budget._pool()
        self._batch = await self._pool.take(self.units, self._timeout)
        return self

    async def __aexit__(self, *exc: object) -> None:
        assert self._pool is not None
        self._pool.finish_call(self._batch, self.units, self._used)


class Budget:
    """A rate-limited resource that all clients share, such as model tokens or API calls.

    Created by `RateLimits.rate`. Any number of tasks can use one object. Units that a task takes
    are deducted for all clients, and refill over time. Waiters are served in request order.

    Attributes:
        name: Name of the rate limit.
    """

    def __init__(self, limits: RateLimits, name: str, pace: LimitRate, away: str) -> None:
        self.name = name
        self._limits = limits
        self._pace = pace
        self._away = away
        self._cached_pool: BatchPool | None = None

    def take(self, units: int = 1, *, timeout: Duration | None = None) -> Used:
        """Take units for a call, waiting until enough are available.

        Example::

            async with budget.take(1_200) as used:
                used.actual(await call_model())

        Args:
            units: How many to take; an estimate can be corrected with `Used.actual`.
            timeout: Maximum seconds to wait; None to wait forever, 0 to try once.

        Raises:
            InvalidRequest: ``units`` is invalid; on entry, if it is more than the burst.
            AcquireTimeout: On entry, if the units were not available in time. Its ``retry_after``
                estimates the wait in seconds, allowing for other waiters and excess use.
        """
        check_units("units", units, 1, UNITS_MAX)  # Only the cluster knows the burst in force.
        return warn_if_unused(Used(self, units, check_timeout(timeout)))

    async def __aenter__(self) -> Self:
        """Take one unit."""
        pool = self._pool()
        pool.finish_call(await pool.take(1, None), 1, 1)
        return self

    async def __aexit__(self, *exc: object) -> None:
        """Do nothing: the unit counts as used."""

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorate an asynchronous function so that each call takes one unit.

        Raises:
            InvalidRequest: The function is not asynchronous.
        """
        return wrap_in_async_with(lambda: self, function, f"limit {self.name!r}")

    def _pool(self) -> BatchPool:
        """Return the pool that this process's budgets with the same name and settings share."""
        self._limits._connection.loop  # noqa: B018 - in a new event loop the client gets a new connection
        pool = self._cached_pool
        if pool is None or not pool.uses(self._limits._connection):
            pool = self._cached_pool = self._limits._pool(self.name, self._pace, self._away)
        return pool

    def __repr__(self) -> str:
        pace = self._pace
        return f"<Budget {self.name!r} {pace.rate} per {pace.per_ms / 1000:g} s>"


class RateLimits(Grants[LimitInfo]):
    """Rate limits that all clients share; `Client.limits`."""

    _kind = "limits"
    _get_request = LimitGet
    _list_request = LimitList

    def __init__(self, connection: ClusterConnection, sessions: Sessions, namespace: str) -> None:
        super().__init__(connection, sessions, namespace)
        self._pools: WeakValueDictionary[tuple[Any, ...], BatchPool] = WeakValueDictionary()

    def rate(
        self,
        name: str,
        rate: int,
        *,
        per: Duration = 1.0,
        burst: int | None = None,
        away: str = STOP,
    ) -> Budget:
        """Create a budget that all clients share; nothing is sent until units are taken.

        Example::

            budget = client.limits.rate("openai-tokens", 90_000, per=60)
            async with budget.take(1_200) as used:
                used.actual(await call_model())

        Args:
            name: Name of the rate limit.
            rate: Units refilled every ``per`` seconds. All programs must pass the same value, or
                `LimitDiffers` is raised; `resize` changes it while they run.
            per: The period in seconds, up to a day.
            burst: How many unused units can accumulate and then be used at once; ``rate`` by
                default.
            away: What to do while the cluster is unreachable: ``stop`` waits for it; ``share``
                continues at the rate that this process had before.

        Raises:
            InvalidRequest: The rate or ``away`` is invalid.
        """
        check_seconds(per, "per")
        pace = LimitRate(rate, to_milliseconds(per, "per"), rate if burst is None else burst)
        try:
            check_rate(pace.rate, pace.per_ms, pace.burst)
        except InvalidRequest as error:
            raise name_argument(error) from None
        if away not in (STOP, SHARE):
            raise InvalidRequest(f"away: must be {STOP!r} or {SHARE!r}, not {away!r}", field="away")
        return Budget(self, name, pace, away)

    async def resize(
        self, name: str, rate: int, *, per: Duration = 1.0, burst: int | None = None
    ) -> LimitResult:
        """Change a rate, even while programs use it.

        From then on the rate that programs pass is ignored, and the new rate stays until the next
        resize, or `remove`.

        Args:
            name: Name of the rate limit; it need not be in use.
            rate: Units refilled every ``per`` seconds.
            per: The period in seconds, up to a day.
            burst: How many unused units can accumulate; ``rate`` by default.

        Raises:
            InvalidRequest: The rate is invalid.
        """
        check_seconds(per, "per")
        burst = rate if burst is None else burst
        return await self._connection.call(
            LimitResize(self._namespace, name, rate, to_milliseconds(per, "per"), burst)
        )

    async def remove(self, name: str) -> LimitResult:
        """Remove a rate limit; the next request recreates it with a full burst.

        Returns:
            The result; ``changed`` is False if there was no such rate limit.

        Raises:
            Conflict: It has open batches or waiters.
        """
        return await self._connection.call(LimitRemove(self._namespace, name))

    def _settle(self) -> None:
        """Settle the open batches; called when the client closes."""
        for pool in list(self._pools.values()):
            if pool.uses(self._connection):
                pool.flush()

    def _pool(self, name: str, pace: LimitRate, away: str) -> BatchPool:
        key = self._connection, name, pace, away
        pool = self._pools.get(key)
        if pool is None:
            pool = self._pools[key] = BatchPool(self, name, pace, continues_offline=away == SHARE)
        return pool
