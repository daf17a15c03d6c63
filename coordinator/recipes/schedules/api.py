"""The API of schedules: request checks, operations and HTTP routes."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial

from msgspec import structs

from coordinator.api.checks import check_between
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import check_choice
from coordinator.api.grants import ACQUIRE_ERRORS, GrantApi, check_grant
from coordinator.api.reading import KeyRange, View
from coordinator.api.registry import Change, ListQuery, Query
from coordinator.api.route import Route
from coordinator.api.totals.grants import GrantTally
from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.commands import DOMAIN
from coordinator.recipes.schedules.due_runs import DueRuns
from coordinator.recipes.schedules.findings import EVENTS
from coordinator.recipes.schedules.timetable import timetable_of
from coordinator.recipes.schedules.totals import ScheduleTally
from coordinator_sdk import errors
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.schedules import (
    OUTCOMES,
    OVERLAPS,
    ScheduleBegin,
    ScheduleCancel,
    ScheduledRunInfo,
    ScheduleFinish,
    ScheduleGet,
    ScheduleInfo,
    ScheduleJoin,
    ScheduleList,
    SchedulePause,
    ScheduleRemove,
    ScheduleResume,
    ScheduleRun,
    ScheduleSet,
    ScheduleTicket,
)

TRIES_MAX = 100
KEEP_MAX = 100
LATE_MS_MIN = 1000
LATE_MS_MAX = 31 * 86_400_000

WORKERS = GrantApi(model.WORKERS_VIEW)


def _check_set(request: ScheduleSet) -> None:
    timetable_of(request.every, request.zone).after(time.time_ns() // 1_000_000)
    check_choice("overlap", request.overlap, OVERLAPS)
    check_between("late_ms", request.late_ms, LATE_MS_MIN, LATE_MS_MAX)
    check_between("tries", request.tries, 1, TRIES_MAX)
    check_between("keep", request.keep, 1, KEEP_MAX)


def _show_begun(view: View, request: ScheduleBegin, run: ScheduledRunInfo) -> ScheduledRunInfo:
    """Add the zone's UTC offset, which the log must not depend on."""
    if (stored := view.get(model.schedule_key(request.namespace, request.name))) is not None:
        schedule = model.decode(stored.value)
        with suppress(InvalidRequest):
            offset_s = timetable_of(schedule.every, schedule.zone).offset_s(run.planned_ms)
            return structs.replace(run, offset_s=offset_s)
    return run


def _check_finish(request: ScheduleFinish) -> None:
    check_grant(request)
    check_choice("state", request.state, OUTCOMES)


def _get(view: View, request: ScheduleGet) -> ScheduleInfo:
    return _with_offsets(model.schedule_view(view, request.namespace, request.name))


def _with_offsets(schedule: ScheduleInfo) -> ScheduleInfo:
    """Add the zone's UTC offset to each run; it stays 0 if this member lacks the zone."""
    with suppress(InvalidRequest):
        timetable = timetable_of(schedule.every, schedule.zone)
        for run in schedule.runs:
            run.offset_s = timetable.offset_s(run.planned_ms)
    return schedule


def _get_ranges(request: ScheduleGet) -> list[KeyRange]:
    key = model.schedule_key(request.namespace, request.name)
    return [
        (key, key + b"\0"),
        model.runs(request.namespace, request.name),
        model.WORKERS.waiters(request.namespace, request.name),
    ]


def _list(view: View, request: ScheduleList) -> Iterator[list[ScheduleInfo]]:
    for schedules in model.schedule_list(view, request.namespace, request.prefix, request.page):
        yield [_with_offsets(schedule) for schedule in schedules]


def _list_ranges(request: ScheduleList) -> list[KeyRange]:
    kinds = ("schedule", "run", "waiter")
    return [model.WORKERS.all_of(kind, request.namespace, request.prefix) for kind in kinds]


API = DomainApi(
    DOMAIN,
    {
        ScheduleSet: Change(
            _check_set,
            route=Route(
                "PUT /schedules/{name:path}",
                "Define a schedule, or change it",
                example={"every": "0 3 * * *", "zone": "Europe/Berlin"},
                descriptions={
                    "every": "A cron expression of five fields, a macro such as @daily, or an "
                    "interval such as 30s or 1h30m.",
                    "overlap": "What to do if the previous run is still going: skip or wait.",
                    "late_ms": "A run that cannot begin within this time is missed.",
                    "tries": (
                        "Maximum attempts per run; a run is retried if its worker is lost or stops."
                    ),
                    "keep": "Number of past runs to keep.",
                },
            ),
        ),
        ScheduleRun: Change(
            route=Route(
                "POST /schedules/{name:path}/run",
                "Run a schedule now",
                raises=(errors.NotFound, errors.AlreadyExists),
            )
        ),
        SchedulePause: Change(
            route=Route(
                "POST /schedules/{name:path}/pause",
                "Pause a schedule",
                raises=(errors.NotFound,),
            )
        ),
        ScheduleResume: Change(
            route=Route(
                "POST /schedules/{name:path}/resume",
                "Resume a paused schedule",
                raises=(errors.NotFound,),
            )
        ),
        ScheduleRemove: Change(
            route=Route(
                "DELETE /schedules/{name:path}",
                "Remove a schedule with its history",
                raises=(errors.NotFound,),
            )
        ),
        ScheduleJoin: WORKERS.acquire(
            "Join a schedule's worker queue",
            verb="join",
            raises=(errors.NotFound, *ACQUIRE_ERRORS),
            descriptions={
                "confirms": "Whether the worker confirms each start with `begin`.",
                "offer_ms": (
                    "Time that the worker needs to confirm; limited to between 500 ms and 30 s."
                ),
            },
        ),
        ScheduleBegin: replace(
            WORKERS.change("begin", "Confirm the start of a run"), show=_show_begun
        ),
        ScheduleFinish: WORKERS.release(
            "Finish a run",
            verb="finish",
            check=_check_finish,
            raises=(errors.NotFound, errors.NotHeld),
            example={"state": "done"},
            descriptions={"state": "done, failed, or stopped to let another worker retry it."},
        ),
        ScheduleCancel: WORKERS.cancel("Leave a schedule's worker queue"),
        ScheduleTicket: WORKERS.ticket(),
        ScheduleList: ListQuery(
            _list, ranges=_list_ranges, route=Route("GET /schedules", "List schedules")
        ),
        ScheduleGet: Query(
            _get,
            ranges=_get_ranges,
            route=Route(
                "GET /schedules/{name:path}",
                "Read a schedule: workers and runs",
                raises=(errors.NotFound,),
            ),
        ),
    },
    leader_task=lambda node: DueRuns(node).tick,
    tallies=(partial(GrantTally, "schedules", has_queues=False), ScheduleTally),
    searchable_kinds=("schedule",),
    events=EVENTS,
)
