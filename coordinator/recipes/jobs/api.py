"""The API of jobs: request checks, operations and HTTP routes."""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING

from coordinator.api.checks import TTL_MS_MAX, check_between
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import check_session, invalid
from coordinator.api.reading import KeyRange, View
from coordinator.api.registry import Change, ListQuery, Live, Query
from coordinator.api.route import Route
from coordinator.api.session_quota import admit_record
from coordinator.api.states import follow_state
from coordinator.api.totals.grants import GrantTally
from coordinator.recipes.jobs import model
from coordinator.recipes.jobs.commands import DOMAIN
from coordinator.recipes.jobs.model import RUNNERS
from coordinator.recipes.jobs.totals import JobTally
from coordinator_sdk import errors
from coordinator_sdk.protocol.jobs import (
    OUTCOME_BYTES_MAX,
    JobAbandon,
    JobFinish,
    JobFollow,
    JobForget,
    JobGet,
    JobInfo,
    JobList,
    JobStart,
)

if TYPE_CHECKING:
    from coordinator.api.connection import Connection

_RUNNER = {"session": "0000000000000a1b", "owner": "web-1"}


def _check_finish(request: JobFinish) -> None:
    check_session(request)
    if not request.token:
        raise invalid("token", "must be the fencing token of the run")
    if len(request.outcome) > OUTCOME_BYTES_MAX:
        raise invalid(
            "outcome",
            f"must be at most {OUTCOME_BYTES_MAX} bytes; store a larger result under a key, and "
            "use the key's name as the outcome",
        )
    check_between("expire_after_ms", request.expire_after_ms, 0, TTL_MS_MAX)
    if request.error == "":
        raise invalid("error", "must describe why the run failed; omit it if the run succeeded")
    try:
        json.loads(request.outcome)
    except (ValueError, RecursionError):
        raise invalid("outcome", "must be JSON") from None


def _get(view: View, request: JobGet) -> JobInfo:
    job = model.job_view(view, request.namespace, request.name)
    if job.runner is None and job.last is None:
        raise errors.NotFound(
            f"there is no job {request.name!r}: it is not running and has no recorded outcome",
            name=request.name,
        )
    return job


def _keys(request: JobGet | JobFollow) -> tuple[bytes, ...]:
    return (
        RUNNERS.holder_key(request.namespace, request.name),
        model.job_key(request.namespace, request.name),
    )


def _get_ranges(request: JobGet) -> list[KeyRange]:
    return [(key, key + b"\0") for key in _keys(request)]


def _follow(connection: Connection, id: int, request: JobFollow) -> None:
    """Stream the state of a job: now, and after each change."""

    def read(view: View) -> JobInfo:
        return model.job_view(view, request.namespace, request.name)

    follow_state(connection, id, request, _keys(request), read)


def _list_ranges(request: JobList) -> list[KeyRange]:
    kinds = ("holder", "job")
    return [RUNNERS.all_of(kind, request.namespace, request.prefix) for kind in kinds]


API = DomainApi(
    DOMAIN,
    {
        JobStart: Change(
            check_session,
            admit=admit_record,
            route=Route(
                "POST /jobs/{name:path}/start",
                "Start a run, unless the job is done or running elsewhere",
                raises=(errors.SessionNotFound,),
                example=_RUNNER | {"work": "alembic upgrade head"},
            ),
        ),
        JobFinish: Change(
            _check_finish,
            route=Route(
                "POST /jobs/{name:path}/finish",
                "Finish a run and store its outcome",
                raises=(errors.NotHeld,),
                example=_RUNNER | {"token": 42, "outcome": '{"tables": 7}'},
                descriptions={
                    "error": "Why the run failed; omit it if the job is done.",
                    "expire_after_ms": "Removes the outcome or error after this time.",
                },
            ),
        ),
        JobAbandon: Change(
            check_session,
            route=Route(
                "POST /jobs/{name:path}/abandon",
                "Abandon a run without an outcome",
                example=_RUNNER,
            ),
        ),
        JobFollow: Live(
            _follow,
            fresh=True,
            route=Route("GET /jobs/{name:path}/follow", "Stream the state of a job"),
        ),
        JobList: ListQuery(
            model.job_list, ranges=_list_ranges, route=Route("GET /jobs", "List the jobs")
        ),
        JobGet: Query(
            _get,
            ranges=_get_ranges,
            route=Route(
                "GET /jobs/{name:path}",
                "Read a job: current runner and last run",
                raises=(errors.NotFound,),
            ),
        ),
        JobForget: Change(
            route=Route(
                "DELETE /jobs/{name:path}",
                "Delete the outcome of the last run, so that the job can run again",
                raises=(errors.NotFound, errors.Conflict),
            )
        ),
    },
    tallies=(partial(GrantTally, "jobs", has_queues=False), JobTally),
    searchable_kinds=("job", "holder"),
)
