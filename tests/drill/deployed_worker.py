"""``python -m tests.drill.deployed_worker JOURNAL FLAG URLS``: a worker with default settings.

It runs a consumer, a schedule and jobs as an application would, and has no signal handling of its
own. Its dependency is down while the file FLAG exists. It appends a line to JOURNAL when a piece of
work begins, and another one when it ends.
"""

from __future__ import annotations

import asyncio
import os
import random
import sys
import time
from contextlib import suppress

from coordinator_sdk import Client, ReceivedMessage
from coordinator_sdk.errors import CoordinatorError

PREFIX = "workers/"
GROUP, SCHEDULE, CUSTOMER = "billing", "tick", "customer"
BEGUN, DONE, FAILED, CANCELLED = "begun", "done", "failed", "cancelled"
MESSAGE, RUN, JOB = "message", "run", "job"
WORK_SECONDS = {MESSAGE: 0.3, RUN: 1.5, JOB: 1.5}
"""The longest that each kind of work takes; long enough for most restarts to interrupt some."""


async def main(journal: str, flag: str, urls: list[str]) -> None:
    """Work until the process is stopped."""
    file = os.open(journal, os.O_WRONLY | os.O_CREAT | os.O_APPEND)

    async def work(kind: str, name: object) -> None:
        def record(event: str) -> None:
            os.write(file, f"{time.time()} {event} {kind} {name}\n".encode())

        record(BEGUN)
        try:
            await asyncio.sleep(random.random() * WORK_SECONDS[kind])
        except asyncio.CancelledError:
            record(CANCELLED)
            raise
        if os.access(flag, os.F_OK):
            record(FAILED)
            raise ConnectionRefusedError("the dependency is down")
        record(DONE)

    client = Client(*urls)

    @client.topics.handler("orders.>", group=GROUP, ordered_by=CUSTOMER, workers=5)
    async def bill(message: ReceivedMessage) -> None:
        await work(MESSAGE, f"{message.topic}/{message.sequence}")
        message.put(f"{PREFIX}effects/{message.headers[CUSTOMER]}", message.payload)

    @client.schedules.every("2s", SCHEDULE)
    async def tick(run) -> None:
        await work(RUN, round(run.planned.timestamp() * 1000))

    async def job(run) -> None:
        await work(JOB, run.name)

    async with client:
        while True:
            with suppress(CoordinatorError, ConnectionRefusedError):
                await client.jobs.once(f"report-{int(time.time())}", job)
            await asyncio.sleep(0.2)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], sys.argv[3:]))
