"""Checks that each planned time has one run, with limited attempts and one worker at a time.

After every revision, each planned time that has come has a record or is counted as missed.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING

from coordinator.recipes.schedules.commands import PASSED_OVER
from coordinator.recipes.schedules.model import CONFIRMS, ScheduleRecord, decode, decode_run
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.schedules import LOST, MISSED, RUNNING, WAITING, ScheduledRunInfo

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator_sdk.protocol.kv import Event
    from tests.simulation.record import Record

TRIES = {"daily": 1, "hourly": 3}
"""The schedules there are, and how often a run of each may begin."""
PERIOD_MS = 1000


@dataclass
class _Schedule:
    """A schedule as the history tells it."""

    token: int = 0
    """Of the worker that runs it; 0 while the cluster holds it."""
    running: dict[int, int] = field(default_factory=dict)
    """The tokens of the runs that go on, by their planned times."""
    tokens: dict[int, set[int]] = field(default_factory=lambda: defaultdict(set))
    """Of each planned time, the tokens of all tries."""
    ended: set[int] = field(default_factory=set)
    queue: set[int] = field(default_factory=set)
    confirms: bool = False
    """Whether the holder is a worker that confirms its runs."""
    stored: ScheduleRecord | None = None
    open: set[int] = field(default_factory=set)
    """The planned times whose records are waiting or running."""
    written: list[ScheduledRunInfo] = field(default_factory=list)
    """The records of runs that the current revision has written."""


def check_schedules(record: Record) -> list[str]:
    """Follow every schedule through the history."""
    found: list[str] = []
    schedules: dict[str, _Schedule] = defaultdict(_Schedule)
    for revision in record.revisions:
        touched: dict[str, ScheduleRecord | None] = {}
        left: dict[str, list[int]] = defaultdict(list)
        for space, event in revision.events:
            if space == SYSTEM:
                parts = systemkey.unpack(event.kv.key)
                if parts[:2] == ("default", "schedules"):
                    name = str(parts[3])
                    touched.setdefault(name, schedules[name].stored)
                    found += _follow(schedules[name], name, parts, event, left[name])
            elif event.kv.key.startswith(b"scheduled/") and event.kv.version:
                name = event.kv.key.removeprefix(b"scheduled/").decode()
                if int(event.kv.value.split()[0]) != schedules[name].token:
                    found.append(f"revision {revision.number} wrote for a lost run of {name}")
        for name, before in touched.items():
            schedule = schedules[name]
            faults = _account(schedule, before, revision.number)
            found += [f"revision {revision.number}: {name} {fault}" for fault in faults]
            schedule.written.clear()
            is_offered = schedule.stored is not None and schedule.stored.is_offered
            is_running = bool(schedule.token) and not is_offered
            if list(schedule.running.values()) != [schedule.token] * is_running:
                found.append(
                    f"revision {revision.number}: {name} is held with token {schedule.token}, "
                    f"and what runs is {schedule.running}"
                )
            if schedule.token == revision.number and schedule.queue:
                if min(schedule.queue) < min(left[name], default=revision.number):
                    found.append(f"revision {revision.number}: {name} passes over a worker")
    return found


def _account(schedule: _Schedule, before: ScheduleRecord | None, revision: int) -> Iterator[str]:
    """Check what one revision has done with the planned times of a schedule."""
    after, written = schedule.stored, {run.planned_ms: run for run in schedule.written}.values()
    if before is None or after is None:
        return
    if schedule.open != set(after.open):
        yield f"has the open runs {after.open}, but unfinished records of {schedule.open}"
    missed = sum(run.times for run in written if run.state == MISSED)
    if after.missed - before.missed != missed:
        yield f"counts {after.missed - before.missed} missed times, but records {missed}"
    for run in written:
        is_planned = run.planned_ms % PERIOD_MS == 0
        if run.state == LOST and not run.tries:
            yield f"has lost {run.planned_ms}, which never began"
        if run.state == RUNNING and schedule.confirms and run.token == revision:
            yield f"began {run.planned_ms} without a confirmation"
        if run.state == RUNNING and run.tries == 1 and is_planned and before.is_paused:
            yield f"began {run.planned_ms} during a pause"
    if after.planned_since == before.planned_since and 0 < before.next_ms < after.next_ms:
        due = _count_unhandled(before, before.next_ms, after.next_ms)
        recorded = sum(
            run.times
            for run in written
            if run.planned_ms not in before.open and run.planned_ms % PERIOD_MS == 0
        )
        if due != recorded:
            yield f"has passed {due} planned times, and accounts for {recorded}"


def _count_unhandled(schedule: ScheduleRecord, start_ms: int, end_ms: int) -> int:
    """Count the planned times in a range that have not been handled before."""
    edges = {edge for first, last in schedule.spans for edge in (first, last + PERIOD_MS)}
    cuts = sorted({start_ms, end_ms, *(edge for edge in edges if start_ms < edge < end_ms)})
    return sum(
        (high - low) // PERIOD_MS
        for low, high in pairwise(cuts)
        if not any(first <= low <= last for first, last in schedule.spans)
    )


def _follow(
    schedule: _Schedule, name: str, parts: tuple[str | int, ...], event: Event, left: list[int]
) -> list[str]:
    exists = bool(event.kv.version)
    if parts[2] == "holder":
        is_worker = exists and decode_holder(event.kv.value).ticket
        schedule.token = event.kv.create_revision if is_worker else 0
        schedule.confirms = exists and decode_holder(event.kv.value).value.startswith(CONFIRMS)
    elif parts[2] == "schedule":
        schedule.stored = decode(event.kv.value) if exists else None
    elif parts[2] == "waiter":
        order = int(parts[4])
        if exists:
            schedule.queue.add(order)
        else:
            schedule.queue.discard(order)
            left.append(order)
    elif parts[2] == "run" and exists:
        return _follow_run(schedule, name, event)
    return []


def _follow_run(schedule: _Schedule, name: str, event: Event) -> list[str]:
    run = decode_run(event.kv.value)
    planned_ms = run.planned_ms
    found = []
    schedule.written.append(run)
    schedule.open.discard(planned_ms)
    if run.state in (WAITING, RUNNING):
        schedule.open.add(planned_ms)
    if planned_ms in schedule.ended:
        found.append(f"{name} at {planned_ms} has had its turn, and is {run.state} again")
    schedule.running.pop(planned_ms, None)
    if run.state == RUNNING:
        schedule.running[planned_ms] = run.token
        schedule.tokens[planned_ms].add(run.token)
    elif run.state != WAITING and run.text != PASSED_OVER:  # A wrong clock may have passed it.
        schedule.ended.add(planned_ms)
    # A worker that gives a run back before it has begun with it has used up no try.
    if run.tries > TRIES[name]:
        found.append(f"{name} at {planned_ms} has begun {run.tries} times")
    return found
