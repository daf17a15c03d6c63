"""A Python client keeps no objects, tasks or threads for a primitive that it has given up."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest

from coordinator_sdk import TLS, Client, Password, sync
from coordinator_sdk._blocking.wrappers import unwrap
from coordinator_sdk._parts.part import ClientPart
from coordinator_sdk.topics._pruning import POSITIONS_UNCHECKED_MAX
from tests.leaks.batches import AT_ONCE, SIZES, assert_stops_growing, repeat
from tests.leaks.census import Census
from tests.leaks.primitives import CYCLES, KEPT_OPEN, NOT_REPEATED, Cycle, Step, using
from tests.support import production
from tests.support.waiting import until


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with production.ProductionCluster(tmp_path_factory.mktemp("leaks"), size=1) as cluster:
        yield cluster.members[0].url


@pytest.fixture(params=[Client, sync.Client], ids=["asynchronous", "synchronous"])
async def client(request: pytest.FixtureRequest, url: str) -> AsyncIterator[Any]:
    login = Password(production.USER, production.PASSWORD)
    async with using(request.param(url, tls=TLS(production.certificate("ca")), auth=login)) as one:
        yield one


async def run_batch(client: Any, step: Step, count: int, at_once: int) -> None:
    """Repeat a step: in tasks, or for a synchronous client in threads that end with the batch."""

    def run_blocking(name: str) -> None:
        with pytest.raises(StopIteration):
            step(name).__await__().send(None)

    if isinstance(client, Client):
        await repeat(step, count, at_once)
    else:
        loop = asyncio.get_running_loop()
        with ThreadPoolExecutor(at_once) as pool:
            await repeat(
                lambda name: loop.run_in_executor(pool, run_blocking, name), count, at_once
            )
    gc.collect()  # Weak collections hold an object with a cycle until then.


async def assert_no_leak(client: Any, step: Step, size: int, at_once: int) -> None:
    caches = [unwrap(client).jobs._function_names]  # NAMES_KEPT
    take_census = partial(Census, client, step, caches=caches.copy, packages=["coordinator_sdk"])
    await assert_stops_growing(partial(run_batch, client, step, at_once=at_once), take_census, size)


def test_every_part_of_a_client_has_a_cycle_or_a_reason() -> None:
    client = Client()
    parts = {name for name in dir(client) if isinstance(getattr(client, name, None), ClientPart)}
    assert parts - {each.__name__ for each in (*CYCLES, *KEPT_OPEN)} == NOT_REPEATED.keys()


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("cycle", CYCLES)
async def test_a_second_batch_adds_nothing(client: Any, cycle: Cycle, size: int) -> None:
    await assert_no_leak(client, partial(cycle, client), size, AT_ONCE)


@pytest.mark.parametrize(
    ("client", "size"),
    [
        # The synchronous client wraps the same objects, so only the nightly run has it too.
        pytest.param(kind, *size.values, marks=size.marks, id=f"{name}-{size.values[0]}")
        for name, kind, sizes in (("async", Client, SIZES), ("sync", sync.Client, SIZES[1:]))
        for size in sizes
    ],
    indirect=["client"],
)
@pytest.mark.parametrize("opened", KEPT_OPEN)
async def test_an_object_that_stays_open_stops_growing(client: Any, opened: Any, size: int) -> None:
    async with opened(client) as step:
        await assert_no_leak(client, step, size, at_once=1)


@pytest.mark.slow
@pytest.mark.parametrize("client", [Client], indirect=True)
async def test_a_subscription_keeps_the_positions_of_existing_topics_only(client: Client) -> None:
    async def use_topic(name: str) -> None:
        await client.topics.publish(f"passing.{name}", name)
        await client.topics.delete(f"passing.{name}")

    count = 2 * POSITIONS_UNCHECKED_MAX
    async with client.topics.subscribe("passing.>", credit=2 * count) as subscription:
        kept = await client.topics.publish("passing.kept", "")
        await repeat(use_topic, count)
        for _ in range(1 + count):
            await anext(subscription)
        await until(lambda: subscription._messages._pruning._task is None)
        assert len(subscription._messages.point.positions) < count * 3 // 4
        assert subscription._messages.point.positions["passing.kept"] == kept.sequence
