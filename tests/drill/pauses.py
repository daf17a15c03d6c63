"""Three members under load whose leaders stand still again and again, for moments or for long."""

from __future__ import annotations

import asyncio
import os
import random
import signal
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.errors import SessionLost
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.chaos.load import RETRY, Load
from tests.support.processes import START_SECONDS, leader_of, running

SECONDS = 600.0
PACE_SECONDS = 0.1
"""Between two changes of a client: ten minutes of history have to fit into memory."""
TTL = 10.0
KEEPERS = 12
SPANS = (0.3, 0.8, 2.0, 5.0, 12.0, 25.0)
"""How long a member stands still: less than an election takes, and more than a session lives."""
STUTTERS = 6
REST_SECONDS = 4.0
"""How long all members run between two pauses, at most."""


@dataclass
class Keepers:
    """Clients that hold a lock all the time: whoever loses it was robbed.

    Attributes:
        lost: Who lost a lock, and when.
        held: How many hold theirs.
        ttl: How long their sessions live without a sign.
    """

    urls: list[str]
    lost: list[str] = field(default_factory=list)
    held: int = 0
    ttl: float = TTL
    began: float = field(default_factory=time.monotonic)
    _is_over: asyncio.Event = field(default_factory=asyncio.Event)
    _tasks: list[asyncio.Task[None]] = field(default_factory=list)

    async def start(self, count: int) -> None:
        """Take the locks, one for each client, spread over the members."""
        self._tasks = [asyncio.create_task(self._keep(number)) for number in range(count)]
        while self.held < count:
            for task in self._tasks:
                if task.done():
                    task.result()
            await asyncio.sleep(0.01)

    async def _keep(self, number: int) -> None:
        first = number % len(self.urls)
        urls = self.urls[first:] + self.urls[:first]
        async with Client(*urls, retry=RETRY, timeout=None, connect_timeout=60) as client:
            while not self._is_over.is_set():
                try:
                    async with client.locks.lock(f"kept-{number}", ttl=self.ttl):
                        self.held += 1
                        await self._is_over.wait()
                except SessionLost as error:
                    after = time.monotonic() - self.began
                    self.lost.append(f"keeper {number} after {after:.1f} s: {error}")

    async def finish(self) -> None:
        """Give the locks back."""
        self._is_over.set()
        await asyncio.gather(*self._tasks)


async def pauses(scratch: Path, seconds: float = SECONDS, seed: int = 0) -> dict[str, Any]:
    """Stop members, mostly the leader, at random (SIGSTOP), one at a time, and let them go on."""
    rng = random.Random(seed)
    stopped: list[float] = []
    async with running(scratch / "cluster") as cluster:
        keepers = Keepers(cluster.urls)
        await keepers.start(KEEPERS)
        async with Load(cluster.url, ttl=TTL, pace=PACE_SECONDS) as load:
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                await load.until_acknowledged(20)
                member = await choose_victim(cluster, rng)
                span = rng.choice([one for one in SPANS if one < seconds / 4])
                for _ in range(STUTTERS if span < 1 else 1):
                    await stand_still(member.pid, span)
                    stopped.append(span)
                    await asyncio.sleep(0.05)
                await asyncio.sleep(rng.random() * REST_SECONDS)
            violations = await load.finish()
            notes = load.notes
        await keepers.finish()
    report: dict[str, Any] = {
        "pauses": len(stopped),
        "longest_pause_s": max(stopped),
        "paused_s": round(sum(stopped), 1),
        "acknowledged_changes": notes.acknowledged,
        "guarded_writes": notes.guarded,
        "locks_kept": KEEPERS,
        "locks_lost": keepers.lost,
        "sessions_lost": notes.sessions_lost,
        "violations": violations,
    }
    report["passed"] = not (violations or keepers.lost or notes.sessions_lost)
    return report


async def choose_victim(cluster: ClusterProcess, rng: random.Random) -> CoordinatorProcess:
    """Choose the leader, or now and then any member, once all of them are there again."""
    for member in cluster.members:
        await asyncio.to_thread(member.wait_until_ready, START_SECONDS)
    leader = await leader_of(cluster)
    return leader if rng.random() < 0.75 else rng.choice(cluster.members)


async def stand_still(pid: int, seconds: float) -> None:
    """Stop a process for a while, as if its machine hung."""
    os.kill(pid, signal.SIGSTOP)
    try:
        await asyncio.sleep(seconds)
    finally:
        os.kill(pid, signal.SIGCONT)
