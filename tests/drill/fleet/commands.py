"""Run clients in a few processes, and send commands to all of them.

A command is a line of JSON with the name and arguments of a method. The answer is one line too.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import math
import os
import resource
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import uvloop

from tests.drill.fleet.independence import unshare_handshake_limit

ROOT = Path(__file__).resolve().parents[3]
CLIENTS_PER_PROCESS = 2500
JOINING_AT_ONCE = 100
POLL_SECONDS = 0.5


class ClientProcesses:
    """The processes of a fleet. Each has the clients whose number is its own, modulo their count.

    Attributes:
        clients: How many clients have joined.
    """

    def __init__(self, processes: Sequence[asyncio.subprocess.Process]) -> None:
        self.processes = processes
        self.clients = 0

    async def ask_one(self, index: int, command: str, **arguments: Any) -> Any:
        """Return the answer of one process."""
        process = self.processes[index]
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(json.dumps([command, arguments]).encode() + b"\n")
        line = await process.stdout.readline()
        assert line, f"a process of the fleet has ended during {command!r}"
        return json.loads(line)

    async def ask(self, command: str, **arguments: Any) -> list[Any]:
        """Return the answers of all processes."""
        indexes = range(len(self.processes))
        return await asyncio.gather(*(self.ask_one(one, command, **arguments) for one in indexes))

    async def join(self, clients: int, per_second: float = 0) -> float:
        """Grow the fleet to a size, by default at full speed; return the seconds that it took."""
        began = time.monotonic()
        await self.ask("join", first=self.clients, end=clients, per_second=per_second)
        self.clients = clients
        return time.monotonic() - began

    async def status(self) -> Counter[str]:
        """Return the counts of all processes together."""
        return sum(map(Counter, await self.ask("status")), Counter())

    async def until(self, condition: Callable[[Counter[str]], bool], within: float) -> bool:
        """Wait until the status meets a condition; return False if that takes too long."""
        deadline = time.monotonic() + within
        while not condition(status := await self.status()):
            if time.monotonic() > deadline:
                note(f"gave up after {within:g} s: {dict(status)}")
                return False
            await asyncio.sleep(POLL_SECONDS)
        return True

    async def until_all(self, count: str, within: float) -> bool:
        """Wait until a count of the status includes all clients."""
        return await self.until(lambda status: status[count] == self.clients, within)


def process_count(clients: int) -> int:
    """Return how many processes a fleet needs to stay below the usual limits on open files."""
    return max(2, math.ceil(clients / CLIENTS_PER_PROCESS))


@contextlib.asynccontextmanager
async def client_processes(
    module: str, clients: int, settings: Mapping[str, Any], source: Path = ROOT
) -> AsyncIterator[ClientProcesses]:
    """Start the processes for a fleet of up to ``clients``, with the SDK of a source tree."""
    count, processes = process_count(clients), []
    try:
        for index in range(count):
            arguments = json.dumps({"index": index, "processes": count, **settings})
            process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-P", "-m", module, arguments),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                env={**os.environ, "PYTHONPATH": python_path(source)},
            )
            processes.append(process)
        fleet = ClientProcesses(processes)
        await fleet.status()  # Importing is no part of any measurement.
        yield fleet
    finally:
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()


def python_path(source: Path) -> str:
    """Return the path that takes the server and the SDK from a tree, and the tests from here."""
    return os.pathsep.join(map(str, (source, source / "sdk", ROOT)))


def note(text: str) -> None:
    """Report progress; standard output is for the results."""
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


# ---------------------------------------------------------------- in a process of the fleet


class Share:
    """The clients of one process. Subclasses connect them to a system, and add commands."""

    def __init__(self, index: int, processes: int) -> None:
        self.index, self.processes = index, processes
        self.counts: Counter[str] = Counter()
        self._tasks: set[asyncio.Future[None]] = set()

    def own(self, first: int, end: int) -> range:
        """Return the numbers in a range that belong to this process."""
        return range(first + (self.index - first) % self.processes, end, self.processes)

    def spawn(self, work: Awaitable[None]) -> None:
        """Run work in the background, until the process ends."""
        self._tasks.add(asyncio.ensure_future(work))

    async def for_each(
        self, numbers: Sequence[int], work: Callable[[int], Awaitable[None]], per_second: float = 0
    ) -> None:
        """Do work for each number, a few at a time; the rate applies to the whole fleet."""
        waiting, began = enumerate(numbers), time.monotonic()

        async def take_turns() -> None:
            for place, number in waiting:
                if per_second:
                    due = began + place * self.processes / per_second
                    await asyncio.sleep(due - time.monotonic())
                await work(number)

        await asyncio.gather(*(take_turns() for _ in range(JOINING_AT_ONCE // self.processes)))

    async def join(self, first: int, end: int, per_second: float) -> None:
        """Add this process's clients in a range of numbers."""
        await self.for_each(self.own(first, end), self.add, per_second)

    async def add(self, number: int) -> None:
        """Connect one client."""
        raise NotImplementedError

    async def status(self) -> Counter[str]:
        """Count the events so far, and the clients in each state."""
        return self.counts


class _OwnAddressLoop(uvloop.Loop):
    """Connects from a loopback address of its own, as if the process ran on another machine."""

    address = ""

    async def sock_connect(self, sock: Any, address: Any) -> None:
        if sys.platform == "linux":  # Elsewhere, only 127.0.0.1 exists by default.
            sock.bind((self.address, 0))
        await super().sock_connect(sock, address)


def serve(kind: Callable[..., Share]) -> None:
    """Be a process of the fleet, until standard input ends."""
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    # A full collection of thousands of clients takes seconds, which no real program suffers.
    gc.disable()
    unshare_handshake_limit()
    settings = json.loads(sys.argv[1])

    async def answer() -> None:
        share = kind(**settings)
        while line := await asyncio.to_thread(sys.stdin.readline):
            command, arguments = json.loads(line)
            print(json.dumps(await getattr(share, command)(**arguments)), flush=True)

    loop = _OwnAddressLoop()
    loop.address = f"127.0.0.{2 + settings['index']}"
    loop.run_until_complete(answer())
    os._exit(0)  # Closing thousands of clients in order would only take time.
