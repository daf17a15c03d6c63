"""The ``check`` commands: measure how a cluster handles a load, as etcdctl does."""

from __future__ import annotations

import asyncio
import contextlib
import os
import statistics
import sys
import time
from collections import Counter
from dataclasses import dataclass, field
from itertools import repeat, takewhile
from typing import TYPE_CHECKING, Any

from coordinator.cli import output
from coordinator.cli.cluster.endpoint import metrics_of
from coordinator.cli.errors import ERROR, CommandError
from coordinator.cli.keys import kv
from coordinator_sdk import Client, CoordinatorError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterator

    from coordinator.cli.command import CommandSet, Context

DURATION_SECONDS = 60
KEY_BYTES, VALUE_BYTES = 256, 1024
SLOWEST_SECONDS, DEVIATION_SECONDS, MIN_RATE_SHARE = 0.5, 0.1, 0.9
KEYS_PER_DELETE = 10_000


@dataclass(frozen=True)
class Load:
    """A workload: writes per second (perf) or keys in total (datascale), and clients."""

    amount: int
    clients: int


PERF = {
    "s": Load(150, 50),
    "m": Load(1000, 200),
    "l": Load(8000, 500),
    "xl": Load(15_000, 1000),
}
DATASCALE = {
    "s": Load(10_000, 50),
    "m": Load(100_000, 200),
    "l": Load(1_000_000, 500),
    "xl": Load(3_000_000, 1000),
}
_NAMES = {"small": "s", "medium": "m", "large": "l", "xlarge": "xl"}


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("check", "run load tests against the cluster")
    timed = group.command(
        "perf", perf, "", "write keys for a minute and report throughput and latency"
    )
    timed.add_argument(
        "--duration", type=int, default=DURATION_SECONDS, help="number of seconds to write for"
    )
    sized = group.command("datascale", datascale, "", "write many keys and report memory usage")
    for parser, prefix in ((timed, "/etcdctl-check-perf/"), (sized, "/etcdctl-check-datascale/")):
        parser.add_argument("--prefix", default=prefix, help="prefix of the keys to write")
        parser.add_argument(
            "--load",
            default="s",
            help="writes per second: s (150), m (1,000), l (8,000) or xl (15,000)",
        )
        parser.add_argument("--auto-compact", action="store_true", help="compact at the end")
        parser.add_argument("--auto-defrag", action="store_true", help="defragment at the end")


def load_of(name: str, loads: dict[str, Load]) -> Load:
    """Return the workload that a name stands for, such as ``s`` or ``small``."""
    short = _NAMES.get(name.lower(), name.lower())
    if short not in loads:
        raise CommandError(f"--load: {name!r} is not one of s, m, l, xl")
    return loads[short]


@dataclass
class WriteResults:
    """The result of a measurement: the seconds that each write took, and the errors."""

    seconds: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)


@contextlib.asynccontextmanager
async def _clients(context: Context, count: int) -> AsyncIterator[list[Client]]:
    """Connect clients to the endpoints, round robin."""
    async with contextlib.AsyncExitStack() as stack:
        clients = []
        for number in range(count):
            endpoint = context.endpoints[number % len(context.endpoints)]
            clients.append(await stack.enter_async_context(context.client(endpoint)))
        yield clients


async def _write(
    clients: list[Client], prefix: bytes, schedule: Iterator[float], results: WriteResults
) -> None:
    """Write from all clients until all writes are done.

    Args:
        clients: The clients.
        prefix: The prefix of every key.
        schedule: The monotonic time at which each write is due.
        results: Collects the latencies and errors.
    """
    value = os.urandom(VALUE_BYTES)
    suffix_bytes = max(KEY_BYTES - len(prefix), 16)

    async def worker(client: Client) -> None:
        for due in schedule:  # All workers share the one iterator.
            wait = due - time.monotonic()
            if wait > 0:
                await asyncio.sleep(wait)
            begun = time.monotonic()
            try:
                await client.kv.put(prefix + os.urandom(suffix_bytes), value)
            except CoordinatorError as error:
                results.errors[str(error)] += 1
            else:
                results.seconds.append(time.monotonic() - begun)

    await asyncio.gather(*map(worker, clients))


async def _with_progress(what: str, total: float, done: Callable[[], float], work: Any) -> None:
    """Await ``work``, with a progress bar on standard error if that is a terminal."""
    if not sys.stderr.isatty():
        await work
        return
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn
    from rich.progress import TimeRemainingColumn as Remaining

    columns = (TextColumn("{task.description}"), BarColumn(), TaskProgressColumn(), Remaining())
    with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
        bar = progress.add_task(what, total=total)
        working = asyncio.ensure_future(work)
        try:
            while not (await asyncio.wait({working}, timeout=0.2))[0]:
                progress.update(bar, completed=done())
            working.result()
        finally:
            working.cancel()


async def _require_empty(client: Client, prefix: bytes) -> None:
    result = await client.kv.range(prefix=prefix, limit=1)
    if result.kvs:
        raise CommandError(
            f"prefix {output.decoded(prefix)!r} has keys; choose another with "
            "--prefix, or delete them first"
        )


async def _clean_up(context: Context, client: Client, prefix: bytes) -> None:
    """Delete the written keys in batches; compact and defragment if the flags ask for it."""
    while True:
        page = await client.kv.range(prefix=prefix, limit=KEYS_PER_DELETE, keys_only=True)
        if not page.kvs:
            break
        await client.kv.delete(page.kvs[0].key, range_end=page.kvs[-1].key + b"\0")
    if context.flags.auto_compact:
        revision = (await client.kv.range(prefix=prefix, limit=1)).revision
        await client.kv.compact(revision, physical=True)
        output.say(f"Compacting with revision {revision}", f"Compacted with revision {revision}")
    if context.flags.auto_defrag:
        for url in context.endpoints:
            output.say(f'Defragmenting "{url}"')
            async with context.client(url) as member:
                await member.cluster.defragment()
            output.say(f'Defragmented "{url}"')


# ---------------------------------------------------------------- perf


async def perf(context: Context) -> int:
    """Write at a fixed rate for a minute, and report whether throughput and latency passed."""
    load = load_of(context.flags.load, PERF)
    length, prefix = context.flags.duration, kv.encode(context.flags.prefix)
    if length <= 0:
        raise CommandError("--duration: must be positive")
    results = WriteResults()
    async with _clients(context, load.clients) as clients:
        await _require_empty(clients[0], prefix)
        begun = time.monotonic()
        due_times = (begun + number / load.amount for number in range(load.amount * length))
        schedule = takewhile(lambda _: time.monotonic() - begun < length, due_times)
        try:
            await _with_progress(
                f"{load.amount} writes per second from {load.clients} clients",
                length,
                lambda: time.monotonic() - begun,
                _write(clients, prefix, schedule, results),
            )
            elapsed = max(time.monotonic() - begun, length)
        finally:
            await _clean_up(context, clients[0], prefix)
    return _report_perf(context, load, results, elapsed)


def _report_perf(context: Context, load: Load, results: WriteResults, elapsed: float) -> int:
    rate = len(results.seconds) / elapsed
    slowest, deviation = (
        max(results.seconds, default=0.0),
        statistics.pstdev(results.seconds or [0.0]),
    )
    is_fast = rate >= load.amount * MIN_RATE_SHARE
    lines = [
        (is_fast, f"Throughput {'is' if is_fast else 'too low:'} {rate:.0f} writes/s"),
        *((False, f"{count} errors: {what}") for what, count in results.errors.items()),
        _at_most("Slowest request took", slowest, SLOWEST_SECONDS),
        _at_most("Stddev is", deviation, DEVIATION_SECONDS),
    ]
    passed = all(good for good, _ in lines)
    value = {
        "passed": passed,
        "writesPerSecond": round(rate, 1),
        "slowestSeconds": slowest,
        "stddevSeconds": deviation,
        "errors": results.errors,
    }
    verdicts = [f"{'PASS' if good else 'FAIL'}: {text}" for good, text in lines]
    output.answer(context, value, *verdicts, "PASS" if passed else "FAIL")
    return 0 if passed else ERROR


def _at_most(title: str, seconds: float, limit: float) -> tuple[bool, str]:
    """Return whether a time is within its limit, and the line that reports it."""
    return seconds <= limit, f"{title} {'too long: ' if seconds > limit else ''}{seconds:f}s"


# ---------------------------------------------------------------- datascale


async def datascale(context: Context) -> int:
    """Write much data, and report how much memory the member needs for it."""
    load = load_of(context.flags.load, DATASCALE)
    prefix, endpoint = kv.encode(context.flags.prefix), context.endpoints[0]
    context.endpoints = [endpoint]
    results, schedule = WriteResults(), repeat(0.0, load.amount)
    async with _clients(context, load.clients) as clients:
        await _require_empty(clients[0], prefix)
        before = await _resident_bytes(context, endpoint)
        written = f"{load.amount} keys of {VALUE_BYTES} bytes from {load.clients} clients"
        output.say(f"Start data scale check for work load [{written}].")
        try:
            await _with_progress(
                written,
                load.amount,
                lambda: len(results.seconds),
                _write(clients, prefix, schedule, results),
            )
            after = await _resident_bytes(context, endpoint)
        finally:
            await _clean_up(context, clients[0], prefix)
    if results.errors:
        errors = "; ".join(f"{count} times {what}" for what, count in results.errors.items())
        output.say("FAIL: too many errors", f"FAIL: ERROR({errors})")
        return ERROR
    megabytes = max(after - before, 0) / (1 << 20)
    output.say(f"PASS: Approximate system memory used : {megabytes:.2f} MB.")
    return 0


async def _resident_bytes(context: Context, endpoint: str) -> float:
    try:
        metrics = await metrics_of(context, endpoint)
    except OSError as error:
        raise CommandError(f"cannot read {endpoint}/metrics: {error}") from None
    for name, _, value in metrics:
        if name == "process_resident_memory_bytes":
            return value
    raise CommandError(f"{endpoint}/metrics does not report process_resident_memory_bytes")
