"""The slowest call of one client while another process sends 10,000 requests at once.

``python -m tests.bench.peers.clients.bursts NAME URL`` is that other process.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial

import uvloop

from coordinator_sdk import Client
from tests.bench.load import VALUE
from tests.bench.measure import Figures
from tests.bench.meter import METER
from tests.bench.toolbox import semaphore

BURST = 10_000
PAUSE_SECONDS = 0.005


async def lock_and_unlock(client: Client, name: str = "mine") -> None:
    """Acquire and release a lock."""
    async with client.locks.lock(name):
        pass


async def put(client: Client) -> None:
    """Write a key."""
    await client.kv.put("mine", VALUE)


async def burst(name: str, url: str) -> None:
    """Send the burst, and print a line when it has been served."""
    if name == "locks":
        async with Client(url) as client:
            await asyncio.gather(*(lock_and_unlock(client, f"burst{n}") for n in range(BURST)))
            print("done", flush=True)
    else:
        async for _ in semaphore(url, BURST):
            print("done", flush=True)


async def slowest(
    call: Callable[[Client], Awaitable[None]], name: str, port: int, seconds: float
) -> Figures:
    """Repeat a call until the burst has been served. CPU is for each request of the burst."""
    url, taken = f"http://127.0.0.1:{port}", []
    async with Client(url) as client:
        await call(client)
        METER.start()
        other = await asyncio.create_subprocess_exec(
            sys.executable, "-m", __name__, name, url, stdout=asyncio.subprocess.PIPE
        )
        try:
            assert other.stdout is not None
            done = asyncio.ensure_future(other.stdout.readline())
            while not done.done():
                began = time.perf_counter()
                await call(client)
                taken.append(time.perf_counter() - began)
                await asyncio.sleep(PAUSE_SECONDS)
        finally:
            if other.returncode is None:
                other.kill()
            await other.wait()
        assert done.result() == b"done\n", "the burst failed"
        METER.stop(BURST)
    return {"slowest_ms": 1000 * max(taken)}


BESIDE_BURSTS = {
    "slowest_lock": partial(slowest, lock_and_unlock, "locks"),
    "slowest_put": partial(slowest, put, "semaphore"),
}

if __name__ == "__main__":
    uvloop.run(burst(*sys.argv[1:]))
