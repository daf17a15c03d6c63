"""Three workers share a lock while PostgreSQL fails over again and again.

After a failover that loses commits, every worker must hold the lock again within one TTL of the
cluster's return. A failover that loses nothing must end no session.
"""

import asyncio
import statistics
from contextlib import asynccontextmanager, suppress
from time import monotonic

from coordinator_sdk import Client
from coordinator_sdk.errors import CoordinatorError
from tests.recovery.databases import deployed
from tests.support.waiting import until

TTL = 30
WORKERS = 3
ROUNDS = 20


class Workers:
    """Records when each worker began its last successful write, and all their sessions."""

    def __init__(self):
        self.worked_at = [0.0] * WORKERS
        self.sessions = set()

    async def run(self, number, endpoints):
        async with Client(*endpoints) as client:
            while not asyncio.current_task().cancelling():
                with suppress(CoordinatorError):
                    async with client.locks.lock("prices", ttl=TTL) as lock:
                        self.sessions.add(lock.session.id)
                        began_at = monotonic()
                        await client.kv.put("price", str(lock.token), guard=lock)
                        self.worked_at[number] = began_at
                        await asyncio.sleep(0.2)
                await asyncio.sleep(0.05)

    async def take_turns(self):
        """Wait until each has held the lock, and return how many seconds that took."""
        start = monotonic()
        await until(lambda: min(self.worked_at) > start, interval=0.05, deadline=4 * TTL)
        return monotonic() - start


@asynccontextmanager
async def working(path, *, is_synchronous):
    async with (
        deployed(path, is_synchronous=is_synchronous) as deployment,
        asyncio.TaskGroup() as group,
    ):
        workers = Workers()
        tasks = [group.create_task(workers.run(n, deployment.endpoints)) for n in range(WORKERS)]
        await workers.take_turns()
        yield deployment, workers
        for task in tasks:
            task.cancel()


async def database_failovers(scratch):
    """Run the drill, and return its report."""
    delays = []
    async with working(scratch / "lossy", is_synchronous=False) as (deployment, workers):
        for _ in range(ROUNDS):
            await deployment.stop_replication()
            await workers.take_turns()
            await deployment.lose_commits()
            delays.append(await workers.take_turns())
            await deployment.pair.add_standby()
    async with working(scratch / "lossless", is_synchronous=True) as (deployment, workers):
        for _ in range(ROUNDS):
            await deployment.fail_over()
            await workers.take_turns()
    ended = len(workers.sessions) - WORKERS
    return {
        "failovers_of_each_kind": ROUNDS,
        "resumed_after_loss_median_s": round(statistics.median(delays), 1),
        "resumed_after_loss_max_s": round(max(delays), 1),
        "sessions_ended_without_loss": ended,
        "passed": max(delays) <= TTL and not ended,
    }
