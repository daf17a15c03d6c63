"""A stuck lock is reported however briefly its callers wait, and only while it has callers."""

from __future__ import annotations

import re

import httpx
import pytest

from coordinator.api.monitoring.thresholds import RECENT_MS
from coordinator.state.grants.contention import LOCKS_MAX, Contention
from coordinator_sdk import AcquireTimeout, Client
from coordinator_sdk.testing import embedded
from tests.api.monitoring.helpers import pass_a_second

pytestmark = pytest.mark.timeout(60)


@pytest.fixture
def server():
    with embedded() as started:
        yield started


async def hold_after_short_holds(client, name, *, shared=False):
    for _ in range(3):
        async with client.locks.lock(name):
            pass
    return await client.locks.lock(name, owner="holder", shared=shared).acquire()


async def give_up(lock):
    with pytest.raises(AcquireTimeout):
        await lock.acquire()


async def stuck(client):
    return {each.name for each in await client.cluster.findings() if each.kind == "lock_stuck"}


async def until_stuck(server, client, names):
    while await stuck(client) != names:
        await pass_a_second(server, client)


async def test_locks_are_stuck_only_if_callers_ask_for_them(server):
    """Single attempts, short timeouts and lock sets count; an early attempt does not."""
    async with Client(server.url) as client:
        for name in ("once", "briefly", "set", "early", "unwanted"):
            await hold_after_short_holds(client, name)
        await give_up(client.locks.lock("early", timeout=0))
        server.clock.advance(120)
        await give_up(client.locks.lock("once", timeout=0))
        await give_up(client.locks.lock("briefly", timeout=0.01))
        await give_up(client.locks.all("free", "set", timeout=0))
        await until_stuck(server, client, {"once", "briefly", "set"})
        async with httpx.AsyncClient() as http:
            metrics = (await http.get(f"{server.url}/metrics")).text
        [age] = re.findall(r'coordinator_holder_stuck_seconds\{domain="locks"\} (\S+)', metrics)
        assert float(age) >= 120


async def test_a_stuck_reader_is_reported(server):
    """A shared hold is compared with the earlier holds of the same lock."""
    async with Client(server.url) as client:
        await hold_after_short_holds(client, "report", shared=True)
        server.clock.advance(120)
        await give_up(client.locks.lock("report", timeout=0))
        await until_stuck(server, client, {"report"})
        [found] = [each for each in await client.cluster.findings() if each.name == "report"]
        assert "other callers have failed to acquire it" in found.found


@pytest.mark.medium
async def test_the_finding_lasts_between_attempts_and_then_clears(server):
    """A caller that tries every few minutes causes one finding, which ends after it stops."""
    async with Client(server.url) as client:
        lock = await hold_after_short_holds(client, "cron")
        server.clock.advance(120)
        await give_up(client.locks.lock("cron", timeout=0))
        await until_stuck(server, client, {"cron"})
        server.clock.advance(300)
        assert await stuck(client) == {"cron"}
        server.clock.advance(RECENT_MS / 1000)
        await until_stuck(server, client, set())
        assert lock.held


def test_the_notes_are_bounded():
    """Requests for ever new names cannot grow a member's memory."""
    contention = Contention()
    for number in range(2 * LOCKS_MAX):
        contention.note("default", str(number), number)
    contention.note("default", "0", 7)
    assert contention.take(1) == {("default", "0"): 7}
    assert len(contention.take(2 * LOCKS_MAX)) == LOCKS_MAX - 1
