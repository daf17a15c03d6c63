"""Processes that use the cluster, to be killed, stopped and cut off from it."""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import urlsplit

from tests.drill.pauses import stand_still

SPANS = (0.3, 1.0, 2.0, 5.0, 8.0)
"""How long a member or worker stands still, or is cut off: some outlast the sessions."""
REST_SECONDS = 5.0
CHUNK = 65_536


class Lines:
    """The ways of one process to all members, through which nothing passes while they are cut."""

    def __init__(self) -> None:
        self.urls: list[str] = []
        self._servers: list[asyncio.Server] = []
        self._passable = asyncio.Event()
        self._passable.set()

    async def open(self, members: Sequence[str]) -> None:
        """Open a way to each member, at the addresses in `urls`."""
        for url in members:
            port = urlsplit(url).port
            assert port is not None
            server = await asyncio.start_server(self._way_to(port), "127.0.0.1", 0)
            self._servers.append(server)
            self.urls.append(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")

    async def cut(self, seconds: float) -> None:
        """Hold everything back for a while, also that a connection has ended."""
        self._passable.clear()
        try:
            await asyncio.sleep(seconds)
        finally:
            self._passable.set()

    def close(self) -> None:
        """Take no more connections; those that there are end with the process."""
        for server in self._servers:
            server.close()

    def _way_to(self, port: int):
        async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # Close also if the member refuses, or a dead member would look like a silent one.
            with suppress(OSError), closing(writer):
                await self._passable.wait()
                inner_reader, inner_writer = await asyncio.open_connection("127.0.0.1", port)
                await asyncio.gather(
                    self._pump(reader, inner_writer), self._pump(inner_reader, writer)
                )

        return carry

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with suppress(OSError):
                while data := await reader.read(CHUNK):
                    await self._passable.wait()
                    writer.write(data)
                    await writer.drain()
            await self._passable.wait()
        finally:
            writer.close()


class Workers:
    """The processes that use the cluster; one that is killed is started anew.

    Args:
        module: What each of them runs.
        arguments: Those of each process.
        log: Where all of them write.
        ttl: How long their sessions live.
        lines: The ways of each process to the members, if they can be cut.
    """

    def __init__(
        self,
        module: str,
        arguments: Sequence[Sequence[str]],
        log: Path,
        ttl: float,
        lines: Sequence[Lines] = (),
    ) -> None:
        self._commands = [[sys.executable, "-m", module, *each] for each in arguments]
        self._log, self._ttl, self._lines = log, ttl, lines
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
        kinds = ("killed", "stopped", "cut off") if self._lines else ("killed", "stopped")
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
                await self._lines[number].cut(rng.choice(SPANS))
            await asyncio.sleep(self._ttl + rng.random() * REST_SECONDS)
        return faults
