"""APScheduler 4 with a SQLite database; one process, as SQLite wants it."""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
from datetime import UTC, datetime

from apscheduler import AsyncScheduler, TaskDefaults
from apscheduler.datastores.sqlalchemy import SQLAlchemyDataStore
from apscheduler.triggers.date import DateTrigger
from sqlalchemy.ext.asyncio import create_async_engine

from tests.bench.measure import Figures, latencies
from tests.bench.meter import METER
from tests.bench.peers.clients.running import run

SCHEDULES = 100
SECONDS_AHEAD = 4
"""How long it takes to define them, at most."""

late: list[float] = []
have_all_run = asyncio.Event()


async def begin(due_at: float) -> None:
    """Note how late a run begins."""
    late.append(time.time() - due_at)
    if len(late) == SCHEDULES:
        have_all_run.set()


async def schedules_due(port: int, seconds: float) -> Figures:
    """Schedules come due in the same second; the times are from then to the begin of each run."""
    with tempfile.TemporaryDirectory(dir="bench-results") as folder:
        engine = create_async_engine(f"sqlite+aiosqlite:///{folder}/schedules.db")
        # By default one run of a function waits for the other; each schedule has its own elsewhere.
        beside = TaskDefaults(max_running_jobs=SCHEDULES)
        store = SQLAlchemyDataStore(engine)
        async with AsyncScheduler(store, task_defaults=beside) as scheduler:
            await scheduler.start_in_background()
            due_at = int(time.time()) + SECONDS_AHEAD
            for number in range(SCHEDULES):
                trigger = DateTrigger(datetime.fromtimestamp(due_at, UTC))
                await scheduler.add_schedule(begin, trigger, id=f"{number}", args=[due_at])
            assert not late, "they came due before all were defined"
            METER.start()
            await have_all_run.wait()
            METER.stop(SCHEDULES)
            await scheduler.stop()
        await engine.dispose()
    return {"runs_per_s": SCHEDULES / max(late), **latencies(late)}


if __name__ == "__main__":
    run({"schedules_due": schedules_due}, sys.argv[1:])
