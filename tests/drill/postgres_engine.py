"""Replicas on a PostgreSQL that crashes, fails over, makes them wait, or takes no changes."""

from __future__ import annotations

import asyncio
import random
import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import asyncpg

from coordinator.engines.postgres.log import SESSIONS_MAX
from tests.drill.postgres_events import postgres_events
from tests.drill.shared_engine import engine_drill, how_they_ended, replicas, write_to_all
from tests.engines.postgres.servers import (
    Pair,
    administer,
    end_sessions,
    interrupt_commits,
    locked_log,
    open_folder,
    pause,
    put_back,
    take_no_changes,
)

SECONDS = 600.0
TTL = 60.0
"""A session is renewed after a third of its TTL, so it survives an outage of the other two thirds.
The longest outage here is the longest of `WAIT_SECONDS` plus a failover, more than 20 seconds."""
STILL_SECONDS = (0.5, 2.0, 5.0)
WAIT_SECONDS = (4.0, 8.0, 15.0)
"""How long the database makes the replicas wait; each is longer than the timeout of a call."""
FAULTS = (
    *("crash", "fail over", "stand still", "hang up"),
    *("stop the standby", "interrupt commits and fail over", "lock the log"),
)
STOPPING = ("take no changes",)
BUSIEST_REPLICA = """
SELECT count(*) FROM pg_stat_activity WHERE usename = 'coordinator'
GROUP BY application_name ORDER BY 1 DESC LIMIT 1
"""


class TroubledPostgres:
    """A primary with a synchronous standby, to which one thing after the other happens.

    Args:
        pair: The servers.
        seed: Chooses how long things last.
        wait_seconds: The durations to choose from when replicas are made to wait.

    Attributes:
        commits_interrupted: How many waits for the standby were cancelled or terminated.
        most_sessions: The most database sessions that one replica was seen with.
    """

    def __init__(self, pair: Pair, seed: int, wait_seconds: tuple[float, ...]) -> None:
        self._pair = pair
        self._chance = random.Random(seed)
        self._wait_seconds = wait_seconds
        self.commits_interrupted = self.most_sessions = 0

    async def count_sessions(self) -> None:
        """Sample the sessions of each replica, whenever the primary answers, until cancelled."""
        while True:
            with suppress(OSError, asyncpg.PostgresError, asyncpg.InterfaceError):
                sessions = await administer(self._pair.primary, BUSIEST_REPLICA)
                self.most_sessions = max(self.most_sessions, sessions or 0)
            await asyncio.sleep(0.5)

    async def _interrupt_commits(self, seconds: float) -> None:
        """Make commits visible that the standby lacks, and then lose them in a failover."""
        pair, until = self._pair, time.monotonic() + seconds
        pair.standby.stop(signal.SIGQUIT)
        while time.monotonic() < until:
            function = self._chance.choice(("pg_cancel_backend", "pg_terminate_backend"))
            self.commits_interrupted += await interrupt_commits(pair.primary, function)
            await asyncio.sleep(0.1)
        await pair.promote_stopped_standby()
        await pair.add_standby()

    async def trouble(self, fault: str, afterwards: Callable[[], Awaitable[None]]) -> None:
        """Cause a fault, end it, and wait for what others are to achieve then.

        Args:
            fault: One of `FAULTS` or `STOPPING`.
            afterwards: Waits for others.
        """
        primary, seconds = self._pair.primary, self._chance.choice(self._wait_seconds)
        if fault == "crash":
            primary.stop(signal.SIGQUIT)
            await asyncio.to_thread(primary.start)
        elif fault == "fail over":
            await self._pair.fail_over()
        elif fault == "stand still":
            processes = pause(primary)
            await asyncio.sleep(self._chance.choice(STILL_SECONDS))
            for process in processes:
                process.resume()
        elif fault == "hang up":
            await end_sessions(primary)
        elif fault == "stop the standby":
            self._pair.standby.stop(signal.SIGQUIT)
            await asyncio.sleep(seconds)
            await asyncio.to_thread(self._pair.standby.start)
        elif fault == "interrupt commits and fail over":
            await self._interrupt_commits(seconds)
        elif fault == "lock the log":
            async with locked_log(primary):
                await asyncio.sleep(seconds)
        else:
            async with take_no_changes(primary):
                await asyncio.sleep(2 * self._chance.random())
        await afterwards()


async def postgres_engine(scratch: Path, seconds: float = SECONDS, seed: int = 1) -> dict[str, Any]:
    """Run the faults of a synchronous pair, and then the events of a hosted database."""
    report = await postgres_faults(scratch, seconds, seed)
    (scratch / "events").mkdir()
    events = await postgres_events(scratch / "events")
    return report | {"events": events, "passed": report["passed"] and events["passed"]}


async def postgres_faults(scratch: Path, seconds: float, seed: int = 1) -> dict[str, Any]:
    """Use three replicas among faults of their PostgreSQL and of their own; then put it back."""
    with open_folder() as folder:
        pair = Pair(folder)
        try:
            await pair.start()
            url = pair.url + "?application_name={name}"
            options = ("--engine", "postgres", "--postgres-url", url)
            async with replicas(scratch, options) as processes:
                waits = tuple(each for each in WAIT_SECONDS if each < seconds) or WAIT_SECONDS[:1]
                troubled = TroubledPostgres(pair, seed, waits)
                counting = asyncio.create_task(troubled.count_sessions())
                try:
                    report = await engine_drill(
                        processes, troubled.trouble, FAULTS, STOPPING, seconds, seed, ttl=TTL
                    )
                finally:
                    counting.cancel()
                    with suppress(asyncio.CancelledError):
                        await counting
                async with put_back(pair.primary):
                    await write_to_all(processes, "lost")
                report["after_it_was_put_back"] = await how_they_ended(processes)
        finally:
            pair.stop()
    report["commits_interrupted"] = troubled.commits_interrupted
    report["most_database_sessions_of_a_replica"] = troubled.most_sessions
    report["passed"] = (
        report["passed"]
        and report["after_it_was_put_back"] == "all stopped"
        and troubled.commits_interrupted > 0
        and 0 < troubled.most_sessions <= SESSIONS_MAX
    )
    return report
