"""The ``schedule`` commands: list, show, run, pause, resume and remove schedules."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import reads
from coordinator.cli.domains import listing
from coordinator_sdk.protocol.schedules import RUNNING
from coordinator_sdk.schedules import planned_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk.protocol.schedules import ScheduledRunInfo, ScheduleInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group(
        "schedule", "manage schedules, which assign each run of a periodic task to one worker"
    )
    summary = "list schedules, each with its last run"
    listing.tabular(group.command("ls", ls, "[prefix]", summary))
    reads(
        group.command("show", show, "<name>", "show a schedule's timing, workers and recent runs")
    )
    group.command("run", run, "<name>", "start a run now, in addition to the scheduled runs")
    group.command("pause", pause, "<name>", "skip scheduled runs until the schedule is resumed")
    group.command(
        "resume", resume, "<name>", "resume a schedule, starting with its next scheduled run"
    )
    group.command("rm", remove, "<name>", "remove a schedule and its history")


def _row(schedule: ScheduleInfo) -> tuple[object, ...]:
    # A run that outlasts its period is older than the planned times that were skipped for it.
    runs = [run for run in schedule.runs if run.state == RUNNING] or schedule.runs
    last = _outcome(runs[0]) if runs else ""
    plan = schedule.name, schedule.every, _zone(schedule)
    return *plan, _next(schedule), schedule.ready, last


def lines(schedule: ScheduleInfo) -> Iterator[str]:
    """Describe the timing of a schedule, its ready workers and its runs."""
    timing = f"{schedule.every} ({_zone(schedule)})"
    yield f"{schedule.name} runs every {timing}; next: {_next(schedule)}"
    if schedule.missed:
        yield f"total missed runs: {schedule.missed}"
    if not schedule.ready and not any(run.state == RUNNING for run in schedule.runs):
        yield "no worker is ready: start a program that serves it"
    for worker in schedule.workers:
        yield f"  ready: {output.process(worker)}, for {output.since(worker.since_ms)}"
    rows = [
        (planned(run), run.state, run.tries, _duration(run))
        + (output.process(run) if run.token else "", _reason(run))
        for run in schedule.runs
    ]
    if rows:
        yield from output.columns(("PLANNED", "STATE", "TRIES", "TOOK", "WORKER", "WHY"), rows)


ls = listing.ls("schedules", ("SCHEDULE", "EVERY", "ZONE", "NEXT", "WORKERS", "LAST RUN"), _row)
show = listing.show("schedules", lines)
pause = listing.change(
    lambda client, name: client.schedules.pause(name),
    "schedule {} paused",
    "schedule {} is already paused",
)
resume = listing.change(
    lambda client, name: client.schedules.resume(name),
    "schedule {} resumed",
    "schedule {} is not paused",
)
remove = listing.change(lambda client, name: client.schedules.remove(name), "schedule {} removed")


async def run(context: Context) -> None:
    """Run a schedule now."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        moment = await client.schedules.run(name)
    value = {"name": name, "planned_ms": round(moment.timestamp() * 1000)}
    output.answer(
        context, value, f"schedule {output.clean(name)} will run as soon as a worker is ready"
    )


def planned(run: ScheduledRunInfo) -> str:
    """Format the planned time of a run, in the schedule's time zone."""
    return f"{planned_of(run):%Y-%m-%d %H:%M:%S%z}"


def _zone(schedule: ScheduleInfo) -> str:
    """Return the zone that the planned times follow; intervals always count in UTC."""
    first, *others = schedule.every.split()
    return schedule.zone if others or first.startswith("@") else "UTC"


def _reason(run: ScheduledRunInfo) -> str:
    return run.text + (f" (also {run.times - 1} earlier times)" if run.times > 1 else "")


def _next(schedule: ScheduleInfo) -> str:
    if schedule.paused:
        return "paused"
    if not schedule.next_ms:
        return "soon"
    return f"in {output.span(max(0.0, schedule.next_ms / 1000 - time.time()))}"


def _outcome(run: ScheduledRunInfo) -> str:
    return f"{run.state}, {output.since(run.ended_ms or run.started_ms or run.planned_ms)} ago"


def _duration(run: ScheduledRunInfo) -> str:
    if not run.started_ms or not run.ended_ms:
        return ""
    return output.span(max(0, run.ended_ms - run.started_ms) / 1000)
