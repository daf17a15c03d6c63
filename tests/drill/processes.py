"""Processes that use the cluster, to be killed, stopped and cut off from it."""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from tests.drill.pauses import stand_still
from tests.support.tcp_proxy import Proxy

SPANS = (0.3, 1.0, 2.0, 5.0, 8.0)
"""How long a member or worker stands still, or is cut off: some outlast the sessions."""
REST_SECONDS = 5.0


async def cut_off(proxies: Sequence[Proxy], seconds: float) -> None:
    """Let nothing pass through the proxies of one process for a while."""
    for proxy in proxies:
        proxy.partition()
    try:
        await asyncio.sleep(seconds)
    finally:
        for proxy in proxies:
            proxy.thaw()


class Workers:
    """The processes that use the cluster; one that is killed is started anew.

    Args:
        module: What each of them runs.
        arguments: Those of each process.
        log: Where all of them write.
        ttl: How long their sessions live.
        proxies: Those through which each process reaches the members, if it can be cut off.
    """

    def __init__(
        self,
        module: str,
        arguments: Sequence[Sequence[str]],
        log: Path,
        ttl: float,
        proxies: Sequence[Sequence[Proxy]] = (),
    ) -> None:
        self._commands = [[sys.executable, "-m", module, *each] for each in arguments]
        self._log, self._ttl, self._proxies = log, ttl, proxies
        self._processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Workers:
        self._processes = [self._spawn(number) for number in range(len(self._commands))]
        return self

    def __exit__(self, *exc: object) -> None:
        for process in self._processes:
            process.kill()
            process.wait()

    def _spawn(self, number: int) -> subprocess.Popen[bytes]:
        command = self._commands[number]
        with self._log.open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def check(self) -> None:
        """Make sure that none has ended by itself.

        Raises:
            AssertionError: One has; with what it said.
        """
        for process in self._processes:
            assert process.poll() is None, self._log.read_text()[-4000:]

    async def trouble(self, rng: random.Random, end: float) -> Counter[str]:
        """Kill one at random, let it stand still or cut it off, again and again."""
        faults: Counter[str] = Counter()
        kinds = ("killed", "stopped", "cut off") if self._proxies else ("killed", "stopped")
        while time.monotonic() < end:
            self.check()
            number, fault = rng.randrange(len(self._processes)), rng.choice(kinds)
            faults[f"workers {fault}"] += 1
            if fault == "killed":
                self._processes[number].kill()
                self._processes[number].wait()
                self._processes[number] = self._spawn(number)
            elif fault == "stopped":
                await stand_still(self._processes[number].pid, rng.choice(SPANS))
            else:
                await cut_off(self._proxies[number], rng.choice(SPANS))
            await asyncio.sleep(self._ttl + rng.random() * REST_SECONDS)
        return faults
