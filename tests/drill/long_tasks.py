"""Tasks of 10 ms, 45 s and 5 minutes, through two outages and a message that kills its worker.

The cluster has TLS and logins. ``python -m tests.drill.long_tasks JOURNAL URLS`` is a worker.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.sessions import DEFAULT_TTL

QUEUE, FATAL = "tasks", "fatal"
SHORT, MEDIUM, LONG = "0.01", "45", "300"
PROCESSES, SLOTS = 3, 10
WAIT_SECONDS_MAX = 5.0
"""How long a short task may wait for its first start while the cluster is up."""
HANG_SECONDS = 1500.0


async def _work(journal: str, urls: list[str]) -> None:
    client, file = Client(*urls), os.open(journal, os.O_WRONLY | os.O_APPEND)

    @client.topics.handler(QUEUE, group=QUEUE, workers=SLOTS, time_limit=2 * float(LONG))
    async def run(message) -> None:
        kind, waited = message.payload.decode(), time.time() - message.published_ms / 1000
        os.write(file, f"{message.sequence} {kind} {message.tries} {waited}\n".encode())
        if kind == FATAL:
            os._exit(1)
        await asyncio.sleep(float(kind))
        message.put(f"done/{message.sequence}", kind)

    async with client:
        await asyncio.Event().wait()


async def _supervise(journal: Path, urls: list[str], environment: dict[str, str]) -> None:
    while True:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", __name__, str(journal), *urls),
            env=os.environ | environment,
            stderr=asyncio.subprocess.DEVNULL,
        )
        try:
            await process.wait()
        except asyncio.CancelledError:
            process.kill()
            await process.wait()
            raise


async def long_tasks(scratch: Path) -> dict[str, Any]:
    """Run the scenario, and report the dead letters and how long short tasks have waited."""
    # A worker does not need these, and should restart as fast as a real one.
    from tests.support import production
    from tests.support.processes import START_SECONDS, outage

    cluster, journal = production.ProductionCluster(scratch / "secured"), scratch / "tasks.journal"
    journal.touch()
    sent: Counter[str] = Counter()

    async def send(*kinds: str) -> None:
        await client.topics.publish_many([(QUEUE, kind) for kind in kinds])
        sent.update(kinds)

    async def send_short_tasks() -> None:
        for _ in range(25):
            await send(SHORT)
            await asyncio.sleep(0.2)

    def starts() -> list[list[str]]:
        return [line.split() for line in journal.read_text().splitlines()]

    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        login = Password(production.USER, production.PASSWORD)
        client = Client(*cluster.urls, tls=TLS(ca=production.certificate("ca")), auth=login)
        async with asyncio.timeout(HANG_SECONDS), client, asyncio.TaskGroup() as tasks:
            supervisors = [
                tasks.create_task(_supervise(journal, cluster.urls, production.environment()))
                for _ in range(PROCESSES)
            ]
            await send(LONG, MEDIUM, LONG, MEDIUM)
            for round_ in (1, 2, 3):
                while sum(kind != SHORT for _, kind, *_ in starts()) < 4 * round_:  # noqa: ASYNC110
                    await asyncio.sleep(0.2)
                await send_short_tasks()
                if round_ < 3:
                    await outage(cluster, 1.2 * DEFAULT_TTL)
            tries_after_outages = max(int(tries) for _, _, tries, _ in starts())
            await send(FATAL)
            while (group := await client.consumers.get(QUEUE)).under_way + group.waiting:
                await send_short_tasks()
            written = await client.kv.range(prefix="done/")
            done = Counter(one.value.decode() for one in written.kvs)
            dead = [one.payload.decode() for one in await client.consumers.dead_letters(QUEUE)]
            for supervisor in supervisors:
                supervisor.cancel()
    finally:
        cluster.kill()
    waits = [(int(tries), float(waited)) for _, kind, tries, waited in starts() if kind == SHORT]
    first = max(waited for tries, waited in waits if not tries)
    checks = {
        "an outage has used a try": tries_after_outages,
        f"the dead letters are {dead}": dead != [FATAL],
        f"not done: {dict(sent - done)}": sent - done != Counter([FATAL]),
        f"a short task has waited {first:.1f} s": first > WAIT_SECONDS_MAX,
        "a retried short task has waited for a long one": max(w for _, w in waits) > float(MEDIUM),
    }
    violations = [text for text, has_failed in checks.items() if has_failed]
    return {"done": done, "dead": dead, "longest_wait_s": round(first, 2), "violations": violations}


if __name__ == "__main__":
    asyncio.run(_work(sys.argv[1], sys.argv[2:]))
