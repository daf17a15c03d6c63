"""Drives a process of either SDK through the line protocol of `sdk_worker`."""

from __future__ import annotations

import asyncio
import json
import shutil
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from tests.support.nodejs import ROOT, environment, install_client, node

LANGUAGES = ("python", "typescript")


class Worker:
    """A running worker.

    Attributes:
        process: The worker's process.
    """

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self._events: dict[str, asyncio.Queue[list[Any]]] = defaultdict(asyncio.Queue)

    def send(self, *command: Any) -> None:
        """Start a command."""
        assert self.process.stdin is not None
        self.process.stdin.write(json.dumps(command).encode() + b"\n")

    async def next(self, command: str) -> list[Any]:
        """Wait for the next event of a command."""
        return await self._events[command].get()

    async def ask(self, command: str, *arguments: Any) -> list[Any]:
        """Start a command, and wait for its first event."""
        self.send(command, *arguments)
        return await self.next(command)

    async def read(self) -> None:
        """Sort the output by command, until the process ends."""
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            command, *event = json.loads(line)
            self._events[command].put_nowait(event)
        for events in self._events.values():
            events.put_nowait(["failed", "the worker has exited"])


@asynccontextmanager
async def worker(language: str, folder: Path, urls: Sequence[str]) -> AsyncIterator[Worker]:
    """Run a worker that has connected; a script for Node is put into ``folder``."""
    command = [sys.executable, "-m", "tests.support.sdk_worker"]
    if language == "typescript":
        install_client(folder)
        command = [node(), str(shutil.copy(Path(__file__).with_name("sdk_worker.mjs"), folder))]
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, *urls, stdin=pipe, stdout=pipe, cwd=ROOT, env=environment()
    )
    started = Worker(process)
    reader = asyncio.create_task(started.read())
    try:
        assert await started.next("connect") == ["done"]
        yield started
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        await reader
