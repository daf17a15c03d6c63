"""A client in its own process that holds a lock, writes under it and renews a lease."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path

import msgspec
import uvloop
from msgspec import Struct

from coordinator_sdk import Client, Password
from coordinator_sdk.protocol.kv import LeaseGrant, LeaseKeepAlive
from tests.bench.growth.calls import TTL_MS
from tests.bench.meter import cpu_seconds_of
from tests.bench.report import ROOT

INTERVAL_SECONDS = 0.01
QUIET_MS = 6.0
QUIET_CALLS = 15
"""The member has settled once it has spent less than `QUIET_MS` on this many calls in a row."""
TIMEOUT_SECONDS = 900
PASSWORD = "only for the benchmark"


class Pause(Struct):
    """The most CPU time that the member has spent between two answers, for each kind of call."""

    write_ms: float
    renewal_ms: float


def root_client(url: str) -> Client:
    """Return a client of root that outwaits any pause."""
    return Client(url, auth=Password("root", PASSWORD), timeout=TIMEOUT_SECONDS)


def main_thread_ms(pid: int) -> float:
    """Return the CPU time of a process's main thread; of all threads if the system hides it."""
    try:
        return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e6
    except FileNotFoundError:
        return 1000 * cpu_seconds_of(pid)


class Probe:
    """Repeats a call, and records the longest gap between its answers on the given clock."""

    def __init__(self, call: Callable[[], Awaitable[object]], now_ms: Callable[[], float]) -> None:
        self._call = call
        self._now_ms = now_ms
        self._longest_ms = 0.0
        self._quiet_calls = 0
        self._settled = asyncio.Event()

    async def run(self) -> None:
        """Call until cancelled."""
        previous_ms = self._now_ms()
        while True:
            await self._call()
            gap_ms = self._now_ms() - previous_ms
            previous_ms += gap_ms
            self._longest_ms = max(self._longest_ms, gap_ms)
            self._quiet_calls = self._quiet_calls + 1 if gap_ms < QUIET_MS else 0
            if self._quiet_calls >= QUIET_CALLS:
                self._settled.set()
            await asyncio.sleep(INTERVAL_SECONDS)

    async def settle(self) -> None:
        """Wait until the member has finished the work that a load has left behind."""
        self._quiet_calls = 0
        self._settled.clear()
        await asyncio.wait_for(self._settled.wait(), TIMEOUT_SECONDS)

    def take(self) -> float:
        """Return the longest gap so far, and start over."""
        longest_ms, self._longest_ms = self._longest_ms, 0.0
        return round(longest_ms, 1)


async def _serve(url: str, pid: int) -> None:
    """Answer each line of input with a `Pause`."""
    async with (
        root_client(url) as writer,
        root_client(url) as renewer,
        # On a busy machine, a short TTL would expire because of other programs.
        writer.locks.lock(f"bystander-{pid}", ttl=TTL_MS / 1000) as lock,
        asyncio.TaskGroup() as tasks,
    ):
        lease = (await renewer._connection.call(LeaseGrant(TTL_MS))).lease
        clock = partial(main_thread_ms, pid)
        writes = Probe(lambda: writer.kv.put("bystander", b"x", guard=lock), clock)
        renewals = Probe(lambda: renewer._connection.call(LeaseKeepAlive([lease])), clock)
        running = [tasks.create_task(probe.run()) for probe in (writes, renewals)]
        requests = asyncio.StreamReader()
        await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(requests), sys.stdin
        )
        while await requests.readline():
            await asyncio.gather(writes.settle(), renewals.settle())
            print(msgspec.json.encode(Pause(writes.take(), renewals.take())).decode(), flush=True)
        for task in running:
            task.cancel()


@contextlib.asynccontextmanager
async def bystander(url: str, pid: int) -> AsyncIterator[Callable[[], Awaitable[Pause]]]:
    """Run the client; yield a function that returns the pause since its previous call."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", __name__, url, str(pid), stdin=pipe, stdout=pipe, cwd=ROOT
    )

    async def pause() -> Pause:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(b"\n")
        line = await process.stdout.readline()
        if not line:
            raise RuntimeError("the client that holds the lock has failed")
        return msgspec.json.decode(line, type=Pause)

    try:
        await pause()
        yield pause
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


if __name__ == "__main__":
    uvloop.run(_serve(sys.argv[1], int(sys.argv[2])))
