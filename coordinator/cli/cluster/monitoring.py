"""The ``events`` and ``metrics`` commands: a member's events and metrics of the last hour."""

from __future__ import annotations

import asyncio
from datetime import datetime
from typing import TYPE_CHECKING

from coordinator.cli import output, tables
from coordinator.cli.values import seconds

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk.cluster import ClusterEvent

EVENT_TITLES = ("TIME", "LEVEL", "WHAT", "TIMES", "REVISION")
METRIC_TITLES = ("METRIC", "NOW", "LEAST", "MOST", "SAMPLES")


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    summary = "show events from the last hour"
    command = command_set.command("events", events, "", summary, 0, formats=tables.FORMATS)
    command.add_argument("--follow", action="store_true", help="keep printing new events")
    command.add_argument("--interval", type=seconds, default=1.0, help="time between polls")
    summary = "show a member's metrics for the last hour"
    command_set.command("metrics", metrics, "[name...]", summary, 0, formats=tables.FORMATS)


async def events(context: Context) -> None:
    """Print the events that a member has recorded, oldest first."""
    async with context.client() as client:
        result = await client.cluster.events()
        tables.show(context, EVENT_TITLES, list(map(_row, result.events)), result)
        if context.write_out == "simple":
            output.say(f"this member has recorded events since {moment(result.since_ms)}")
        while context.flags.follow:
            await asyncio.sleep(context.flags.interval)
            after = result.events[-1].id if result.events else 0
            newer = await client.cluster.events(after=after)
            if newer.events:
                result = newer
                tables.show(context, EVENT_TITLES, list(map(_row, result.events)), result)


def _row(event: ClusterEvent) -> tuple[object, ...]:
    return moment(event.time_ms), event.level, event.what, event.count, event.revision or "-"


async def metrics(context: Context) -> None:
    """Print the last, minimum and maximum value of each metric over the last hour."""
    names = context.arguments(0, 1000, "give at most 1000 names")
    async with context.client() as client:
        result = await client.cluster.metrics(names)
    rows = []
    for name, values in result.metrics.items():
        samples = [value for value in values if value is not None]
        if samples:
            shown = [f"{value:.10g}" for value in (samples[-1], min(samples), max(samples))]
            rows.append((name, *shown, len(samples)))
    tables.show(context, METRIC_TITLES, rows, vars(result))


def moment(milliseconds: int) -> str:
    """Format a timestamp as the local time of day."""
    return datetime.fromtimestamp(milliseconds / 1000).astimezone().strftime("%H:%M:%S")
