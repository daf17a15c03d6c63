"""The ``top`` command: show the status of all members, live or line by line in a pipe."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from typing import TYPE_CHECKING

from coordinator.cli import output, tables
from coordinator.cli.cluster import endpoint
from coordinator.cli.errors import REFUSALS, UsageError
from coordinator.cli.values import integer, seconds
from coordinator_sdk import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import Client
    from coordinator_sdk.protocol.cluster import ClusterStatusResult

TITLES = (
    *("MEMBER", "ROLE", "TERM", "REVISION", "BEHIND", "READS/S", "WRITES/S"),
    *("KEYS", "SPACE", "CLIENTS", "WATCHES", "LEASES", "UP", "ALARMS"),
)

StatusSample = tuple[float, "ClusterStatusResult | None"]


def add(command_set: CommandSet) -> None:
    """Add the command."""
    parser = command_set.command(
        "top", top, "", "show the status of all members, refreshed periodically"
    )
    parser.add_argument("--interval", type=seconds, default=1.0, help="time between refreshes")
    parser.add_argument("--count", type=integer, default=0, help="exit after this many refreshes")


async def top(context: Context) -> None:
    """Show the status of all members until a signal."""
    flags = context.flags
    if flags.interval <= 0:
        raise UsageError("--interval: must be positive")
    async with contextlib.AsyncExitStack() as stack:
        first = await stack.enter_async_context(context.client())
        members = await context.members(first)
        clients = {
            member.name or f"{member.member:x}": context.client(*member.client_urls)
            for member in members
            if member.client_urls
        }
        for client in clients.values():
            stack.push_async_callback(client.close)
        screen = None
        if sys.stdout.isatty() and context.write_out == "simple":
            from rich.live import Live

            screen = stack.enter_context(Live(auto_refresh=False, screen=True))
        before: dict[str, StatusSample] = {}
        polls = 0
        while True:
            now = await _poll(clients, context.dial_timeout)
            rows = [_row(name, before.get(name), sample) for name, sample in now.items()]
            if screen is not None:
                screen.update(tables.rich_table(TITLES, rows), refresh=True)
            elif context.is_json:
                output.say_json({name: output.plain(status) for name, (_, status) in now.items()})
            else:
                output.say(*output.columns(TITLES, rows), "")
            before, polls = now, polls + 1
            if polls == flags.count:
                return
            await asyncio.sleep(flags.interval)


async def _poll(clients: Mapping[str, Client], timeout: float) -> dict[str, StatusSample]:
    async def ask(client: Client) -> StatusSample:
        try:
            await client.connect()
            async with asyncio.timeout(timeout):
                return time.monotonic(), await client.cluster.status()
        except REFUSALS:
            raise
        except (CoordinatorError, TimeoutError):
            return time.monotonic(), None

    samples = await asyncio.gather(*map(ask, clients.values()))
    return dict(zip(clients, samples, strict=True))


def _row(name: str, before: StatusSample | None, now: StatusSample) -> tuple[object, ...]:
    at, status = now
    if status is None:
        return (name, "unreachable", *[""] * (len(TITLES) - 2))
    reads = writes = "-"
    if before is not None and before[1] is not None and at > before[0]:
        elapsed = at - before[0]
        reads = f"{max(status.reads - before[1].reads, 0) / elapsed:.0f}"
        writes = f"{max(status.writes - before[1].writes, 0) / elapsed:.0f}"
    share = status.bytes_used / max(status.bytes_quota, 1)
    return (
        *(name, status.role, status.term, status.revision, status.index - status.applied_index),
        *(reads, writes, status.live_keys),
        f"{share:.0%} ({endpoint.size(status.bytes_used)})",
        *(status.connections, status.watches, status.leases),
        *(output.span(status.uptime_ms / 1000), " ".join(status.alarms)),
    )
