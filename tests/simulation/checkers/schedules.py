"""A planned time has one run, which begins no more often than it may; one worker runs at a time."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from coordinator.domains.schedules.model import decode_run
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.schedules import RUNNING, WAITING

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event
    from tests.simulation.record import Record

TRIES = {"daily": 1, "hourly": 3}
"""The schedules there are, and how often a run of each may begin."""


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


def check_schedules(record: Record) -> list[str]:
    """Follow every schedule through the history."""
    found: list[str] = []
    schedules: dict[str, _Schedule] = defaultdict(_Schedule)
    for revision in record.revisions:
        touched: dict[str, None] = {}
        left: dict[str, list[int]] = defaultdict(list)
        for space, event in revision.events:
            if space == SYSTEM:
                parts = systemkey.unpack(event.kv.key)
                if parts[:2] == ("default", "schedules"):
                    name = str(parts[3])
                    touched[name] = None
                    found += _follow(schedules[name], name, parts, event, left[name])
            elif event.kv.key.startswith(b"scheduled/") and event.kv.version:
                name = event.kv.key.removeprefix(b"scheduled/").decode()
                if int(event.kv.value.split()[0]) != schedules[name].token:
                    found.append(f"revision {revision.number} wrote for a lost run of {name}")
        for name in touched:
            schedule = schedules[name]
            if list(schedule.running.values()) != [schedule.token] * bool(schedule.token):
                found.append(
                    f"revision {revision.number}: {name} is held with token {schedule.token}, "
                    f"and what runs is {schedule.running}"
                )
            if schedule.token == revision.number and schedule.queue:
                if min(schedule.queue) < min(left[name], default=revision.number):
                    found.append(f"revision {revision.number}: {name} passes over a worker")
    return found


def _follow(
    schedule: _Schedule, name: str, parts: tuple[str | int, ...], event: Event, left: list[int]
) -> list[str]:
    exists = bool(event.kv.version)
    if parts[2] == "holder":
        is_worker = exists and decode_holder(event.kv.value).ticket
        schedule.token = event.kv.create_revision if is_worker else 0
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
    if planned_ms in schedule.ended:
        found.append(f"{name} at {planned_ms} has had its turn, and is {run.state} again")
    schedule.running.pop(planned_ms, None)
    if run.state == RUNNING:
        schedule.running[planned_ms] = run.token
        schedule.tokens[planned_ms].add(run.token)
    elif run.state != WAITING:
        schedule.ended.add(planned_ms)
    # A worker that gives a run back before it has begun with it has used up no try.
    if run.tries > TRIES[name]:
        found.append(f"{name} at {planned_ms} has begun {run.tries} times")
    return found
