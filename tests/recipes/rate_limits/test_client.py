"""Rate limits through the client and `coordctl`, against a real coordinator."""

from __future__ import annotations

import asyncio
import random
from datetime import timedelta
from typing import Any

import pytest

from coordinator_sdk import AcquireTimeout, Client, Conflict, InvalidRequest, LimitDiffers, sync
from coordinator_sdk.limits._batches import Demand
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]

DAY = 86_400.0
"""In so long comes back what a test uses: not while it runs."""


async def until_waiting(client: Client, name: str, count: int) -> None:
    """Wait until so many wait for a batch."""
    while (await client.limits.get(name)).waiting != count:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)


async def test_unused_units_are_returned_to_waiters(client: Client) -> None:
    """A call that took more than it used returns the difference to a waiter."""
    budget = client.limits.rate("corrected", 10, per=DAY)
    async with budget.take(10) as used:
        waiting = asyncio.create_task(budget.take(4).__aenter__())
        await until_waiting(client, "corrected", 1)
        used.actual(6)
    assert (await waiting).units == 4


async def test_units_used_beyond_the_estimate_are_charged(client: Client) -> None:
    """Units that a call used beyond what it took are charged before this client takes more."""
    budget = client.limits.rate("exceeded", 10, per=DAY)
    async with budget.take(2) as used:
        used.actual(6)
    with pytest.raises(
        AcquireTimeout, match="limit 'exceeded': 5 units were not available within 0 s"
    ):
        async with budget.take(5, timeout=0):
            pass
    async with budget.take(4):
        pass


async def test_a_closing_client_returns_its_unused_units(
    client: Client, server: CoordinatorProcess
) -> None:
    """A program that exits right after its call leaves its unused units to others."""
    async with Client(server.url) as brief:
        async with brief.limits.rate("brief", 1000, per=DAY).take(900) as used:
            used.actual(100)
    async with client.limits.rate("brief", 1000, per=DAY).take(900, timeout=0):
        pass


@pytest.mark.medium
async def test_clients_use_every_unit_exactly_once(
    client: Client, server: CoordinatorProcess
) -> None:
    """All units are used, however they were divided, and no call proceeds without one."""
    passed = 0

    async def call(budget: Any) -> None:
        nonlocal passed
        async with budget:
            passed += 1

    async with Client(server.url) as other:
        budgets = [each.limits.rate("shared", 15, per=DAY) for each in (client, other)]
        calls = [asyncio.create_task(call(budgets[number % 2])) for number in range(24)]
        while passed < 15:  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.01)
        await until_waiting(client, "shared", 2)
        assert passed == 15
        for each in calls:
            each.cancel()
        await until_waiting(client, "shared", 0)


@pytest.mark.medium
async def test_many_calls_make_few_log_entries(client: Client) -> None:
    """A process requests units in batches, not for each call."""
    budget = client.limits.rate("busy", 1_000_000)
    before = (await client.kv.put("a", "")).revision
    for _ in range(2000):
        async with budget:
            pass
    assert (await client.kv.put("a", "")).revision - before < 500


async def test_common_mistakes_get_actionable_errors(client: Client) -> None:
    """Invalid numbers are rejected at once; a different rate is rejected, naming the right one."""
    budget = client.limits.rate("told", 10, per=60, burst=5)
    with pytest.raises(InvalidRequest, match="units: must be .* to the burst, which is 5, not 6"):
        async with budget.take(6):
            pass
    wrongs: list[dict[str, Any]] = [
        {"rate": 0},
        {"rate": "9"},
        {"per": 0},
        {"burst": 0},
        {"away": "maybe"},
    ]
    for wrong in wrongs:
        with pytest.raises(InvalidRequest, match=next(iter(wrong))):
            client.limits.rate(**{"name": "told", "rate": 1, **wrong})
    async with budget.take() as used:
        with pytest.raises(InvalidRequest, match="actual"):
            used.actual(-1)
        with pytest.raises(InvalidRequest, match="again for each block"):
            await used.__aenter__()
        with pytest.raises(LimitDiffers, match="10 per 60 s with a burst of 5, not 20 per 60 s"):
            async with client.limits.rate("told", 20, per=60, burst=5):
                pass
    with pytest.raises(InvalidRequest, match="not asynchronous"):
        budget(print)  # type: ignore[arg-type]


@pytest.mark.medium
async def test_an_operators_rate_overrides_that_of_programs(client: Client) -> None:
    """After the rate is changed, programs that name another one continue, within the new burst."""
    budget = client.limits.rate("resized", 100, per=DAY)

    async def call() -> int:
        return 7

    async with budget.take(100):
        waiting = [asyncio.create_task(budget(call)()) for _ in range(3)]
        await until_waiting(client, "resized", 1)
    await client.limits.resize("resized", 5, per=0.001)
    assert await asyncio.gather(*waiting) == [7, 7, 7]
    with pytest.raises(LimitDiffers, match="a request for 50 units cannot be granted"):
        async with budget.take(50):
            pass
    assert [(info.rate, info.per_ms) for info in await client.limits.list("res")] == [(5, 1)]


@pytest.mark.medium
async def test_a_raised_limit_grants_more_than_the_declared_burst(client: Client) -> None:
    """The burst in force decides, and a request above it fails no other."""
    budget = client.limits.rate("raised", 30, per=DAY)
    large, small = (budget.take(units).__aenter__() for units in (40, 1))
    refused, granted = await asyncio.gather(large, small, return_exceptions=True)
    assert isinstance(refused, InvalidRequest)
    assert not isinstance(granted, BaseException)
    await granted.__aexit__()
    await client.limits.resize("raised", 450, per=0.001)
    async with budget.take(40):
        pass


async def test_excess_is_recorded_as_soon_as_the_call_ends(
    client: Client, server: CoordinatorProcess
) -> None:
    """The cluster has the debt while the client lives, and if it closes right after the call."""
    async with client.limits.rate("owed", 1000, per=DAY).take(10) as used:
        used.actual(900)
    await client.kv.put("sent after the charge", "")
    assert (await client.limits.get("owed")).free == 100
    async with Client(server.url) as brief:
        async with brief.limits.rate("owed", 1000, per=DAY).take(10) as used:
            used.actual(5000)
    assert (await client.limits.get("owed")).free == -4900


async def test_a_given_up_request_leaves_the_queue(client: Client) -> None:
    """The request behind it in the same process no longer waits for its units."""
    budget = client.limits.rate("given up", 100, per=DAY)
    async with budget.take(50):
        pass
    large = asyncio.create_task(budget.take(100).__aenter__())
    await until_waiting(client, "given up", 1)
    small = asyncio.create_task(budget.take(1).__aenter__())
    await asyncio.sleep(0)
    large.cancel()
    assert (await small).units == 1
    assert (await client.limits.get("given up")).waiting == 0


async def test_cancelling_a_waiter_does_not_search_the_queue(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Waiters that leave in any order are not compared with the others."""
    comparisons = 0

    def compare(one: object, other: object) -> bool:
        nonlocal comparisons
        comparisons += 1
        return one is other

    monkeypatch.setattr(Demand, "__eq__", compare)
    budget = client.limits.rate("left", 1, per=DAY)
    async with budget:
        waiters = [asyncio.create_task(budget.__aenter__()) for _ in range(300)]
    await until_waiting(client, "left", 1)
    random.Random(0).shuffle(waiters)
    for waiter in waiters:
        waiter.cancel()
    await asyncio.wait(waiters)
    await until_waiting(client, "left", 0)
    assert comparisons <= len(waiters)


async def test_a_refused_try_says_when_to_retry(client: Client) -> None:
    """The time is that in which the missing units are refilled."""
    budget = client.limits.rate("tried", 24, per=timedelta(days=1))
    async with budget.take(22, timeout=0):
        pass
    with pytest.raises(AcquireTimeout) as refused:
        async with budget.take(5, timeout=timedelta(0)):
            pass
    assert refused.value.retry_after == pytest.approx(3 * 3600, abs=60)


@pytest.mark.medium
async def test_a_timeout_says_when_the_debt_is_paid(client: Client) -> None:
    """The time includes excess use by others, but not the request that has just timed out."""
    async with client.limits.rate("indebted", 24, per=DAY, away="share").take(24) as used:
        used.actual(34)
    with pytest.raises(AcquireTimeout, match=r"within 0\.01 s") as refused:
        async with client.limits.rate("indebted", 24, per=DAY).take(2, timeout=0.01):
            pass
    assert refused.value.retry_after == pytest.approx(12 * 3600, abs=60)


@pytest.mark.medium
async def test_a_resized_limit_can_be_removed(client: Client) -> None:
    """Once it is not in use, it is removed, and programs set the rate again."""
    await client.limits.resize("removed", 5, per=DAY)
    async with client.limits.rate("removed", 9, per=DAY).take(5) as used:
        with pytest.raises(Conflict, match="is in use"):
            await client.limits.remove("removed")
        used.actual(4)
    while (await client.limits.get("removed")).taken:  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)
    assert (await client.limits.remove("removed")).changed
    assert not (await client.limits.remove("removed")).changed
    async with client.limits.rate("removed", 9, per=DAY).take(9):
        pass


async def test_errors_name_the_argument_in_seconds(client: Client) -> None:
    """Whether the SDK or the server refuses a duration, the message names the argument."""
    expected = "^per: must be from 0.001 s to 86400 s, not 172800 s$"
    with pytest.raises(InvalidRequest, match=expected):
        client.limits.rate("long", 1, per=2 * DAY)
    with pytest.raises(InvalidRequest, match=expected) as refused:
        await client.limits.resize("long", 1, per=2 * DAY)
    assert refused.value.details == {"field": "per_ms", "argument": "per"}


async def test_a_body_may_outlive_its_client(server: CoordinatorProcess) -> None:
    """After the client is closed, leaving a body and the expiry of its batch raise no error."""
    async with Client(server.url) as client:
        budget = client.limits.rate("closed", 10, per=DAY)
        used = await budget.take(2).__aenter__()
        used.actual(3)
    assert budget._cached_pool is not None
    assert used._batch is not None
    budget._cached_pool._stop_spending(used._batch)
    await used.__aexit__()


@pytest.mark.medium
def test_the_sync_client_and_coordctl_support_rate_limits(server: CoordinatorProcess) -> None:
    """The sync client has the same methods, and `coordctl` uses the same limits."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    try:
        with sync.Client(server.url) as client:
            budget = client.limits.rate("threads", 10, per=DAY)
            with budget, budget.take(4) as used:
                used.actual(3)
                assert (used.units, budget.name) == (4, "threads")
            assert budget(lambda: 7)() == 7
            taken = ctl.ok("limit", "take", "threads", "5", "--rate", "10", "--per", "24h")
            assert taken == "5 units of threads taken\n"
            with pytest.raises(AcquireTimeout), budget.take(1, timeout=0):
                pass
            output = ctl.ok("limit", "set", "threads", "20", "--per", "60s", "--burst", "30")
            assert output == "limit threads is 20 per 60s, burst 30\n"
            assert "threads  20 per 60s  30" in ctl.ok("limit", "ls", "threads")
            assert ctl.ok("limit", "show", "threads").startswith("threads: 20 per 60s, burst 30")
            assert ctl.ok("limit", "show", "none") == "none is not in use\n"
            client.limits.resize("threads", 1)
            assert [info.burst for info in client.limits.list("threads")] == [1]
            refused = ctl.run("limit", "set", "threads", "1", "--per", "48h")
            assert refused.stderr.startswith("Error: --per: must be from 0.001 s to 86400 s")
            client.limits.resize("unused", 1)
            assert ctl.ok("limit", "rm", "unused") == "limit unused removed\n"
            assert not client.limits.remove("unused").changed
    finally:
        ctl.end()


@pytest.mark.medium
async def test_calls_wait_or_use_a_local_share_during_an_outage(
    client: Client, server: CoordinatorProcess
) -> None:
    """Without the cluster calls wait, or continue as fast as before if the program opts in.

    The last test of the file: it ends the coordinator.
    """
    stops = client.limits.rate("stops", 1000)
    goes_on = client.limits.rate("goes on", 1000, away="share")
    for budget in (stops, goes_on):
        async with budget.take(500):
            pass
    server.kill()
    for _ in range(2):
        async with goes_on.take(100):
            pass
    with pytest.raises(AcquireTimeout):
        async with stops.take(1000, timeout=0):
            pass
