"""The commands that change a job, as the state machine applies them. Pure.

An outcome can outlive its ``expire_after_ms``, because a change of the cluster's leader restarts
the timer.
"""

from __future__ import annotations

import sys

from msgspec import Struct

from coordinator.recipes.jobs import model
from coordinator.recipes.jobs.model import RUNNERS, RunRecord
from coordinator.state import growth
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.permissions.rules import allowed, listing, or_own_grant
from coordinator.state.quotas.kinds import Accounting, objects, size_with
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import Conflict, NoSpace, NotFound
from coordinator_sdk.protocol.jobs import (
    DONE,
    OUTCOME_BYTES_MAX,
    JobAbandon,
    JobFinish,
    JobFollow,
    JobForget,
    JobGet,
    JobList,
    JobResult,
    JobStart,
    JobStartResult,
)
from coordinator_sdk.protocol.kv import KeyValue

USAGE_KIND = "jobs"


class _Claim(Struct):
    """A request to run a job, in the form that a grant queue takes; it never waits."""

    namespace: str
    name: str
    session: int
    owner: str
    ticket: str
    timeout_ms: int | None = 0


def apply_start(txn: DomainTxn, command: JobStart) -> JobStartResult:
    """Begin a run, unless the job is done or runs elsewhere.

    Raises:
        SessionNotFound: The session has ended.
        NoSpace: The namespace or the cluster has no room for the outcome.
    """
    namespace, name, session = command.namespace, command.name, command.session
    job = model.job_view(txn, namespace, name)
    if job.state == DONE:
        return JobStartResult(0, job)
    if job.runner is None:
        _require_room_for_outcome(txn, namespace)
    ticket = f"{session:x}.{command.owner}"
    claim = _Claim(namespace, name, session, command.owner, ticket)
    token = RUNNERS.acquire(txn, claim, reason=command.work).token
    return JobStartResult(token, model.job_view(txn, namespace, name))


def _is_done(txn: DomainTxn, command: JobStart) -> bool:
    return model.job_view(txn, command.namespace, command.name).state == DONE


def _require_room_for_outcome(txn: DomainTxn, namespace: str) -> None:
    """Refuse a start unless the outcomes of all live runs fit: no quota refuses those later."""
    if refusal := txn.quota_refusal(namespace) or txn.quota_refusal(namespace, USAGE_KIND):
        raise refusal
    running = txn.count(*RUNNERS.all_of("holder", namespace, ""), limit=sys.maxsize)
    if refusal := txn.quota_refusal(namespace, USAGE_KIND, running * OUTCOME_BYTES_MAX):
        raise NoSpace(
            f"namespace {namespace!r} has too many running jobs: its quota leaves no room for the "
            "outcome of another",
            **refusal.details | {"kind": USAGE_KIND},
        )
    running = txn.count_attached(RUNNERS.domain, "holder")
    if not growth.has_room_to_reserve(txn, running * OUTCOME_BYTES_MAX):
        raise NoSpace(
            "the cluster has too many running jobs: its quota leaves no room for the outcome of "
            "another",
            limit="quota",
        )


def apply_finish(txn: DomainTxn, command: JobFinish) -> JobResult:
    """End a run and store its outcome; finishing the same run again changes nothing.

    Raises:
        NotHeld: That run is not the live one.
    """
    key = model.job_key(command.namespace, command.name)
    ended = txn.get(key)
    if ended is not None and model.decode(ended.value).token == command.token:
        return JobResult(ended.mod_revision, False)
    holder = decode_holder(model.end_run(txn, command).value)
    record = RunRecord(
        token=command.token,
        started_ms=holder.since_ms,
        ended_ms=txn.meta.clock_ms,
        outcome=b"" if command.error else command.outcome,
        error=_stored_error(txn, command.error or ""),
        work=holder.reason,
        application=holder.application,
        host=holder.host,
        pid=holder.pid,
        expire_after_ms=command.expire_after_ms,
        # The work is done: refusing its outcome would have it done again.
        is_overhead=txn.quota_refusal(command.namespace) is not None,
    )
    txn.put(key, model.encode(record))
    if record.expire_after_ms:
        txn.set_timer(key, record.expire_after_ms)
    elif ended is not None:
        _cancel_expiry(txn, ended)
    return JobResult(txn.revision)


def _stored_error(txn: DomainTxn, error: str) -> str:
    """Cut an error to the size that was reserved for the outcome."""
    if txn.format < features.GROWTH_BOUNDS:
        return error
    return error.encode()[:OUTCOME_BYTES_MAX].decode(errors="ignore")


def apply_abandon(txn: DomainTxn, command: JobAbandon) -> JobResult:
    """End a run without an outcome, if it is still the live one."""
    runner = txn.get(RUNNERS.holder_key(command.namespace, command.name))
    if (
        runner is None
        or runner.lease != command.session
        or decode_holder(runner.value).owner != command.owner
        or command.token not in (0, runner.create_revision)
    ):
        return JobResult(txn.revision - 1, False)
    txn.delete(runner.key)
    return JobResult(txn.revision)


def apply_forget(txn: DomainTxn, command: JobForget) -> JobResult:
    """Remove the record of the last run.

    Raises:
        NotFound: No run has ended.
        Conflict: The job is running, or has run again since the given token.
    """
    name = command.name
    key = model.job_key(command.namespace, name)
    ended = txn.get(key)
    if txn.get(RUNNERS.holder_key(command.namespace, name)) is not None:
        raise Conflict(f"job {name!r} is running: forget it when its run has ended", name=name)
    if ended is None:
        raise NotFound(f"no run of a job {name!r} has ended", name=name)
    if command.token not in (0, model.decode(ended.value).token):
        raise Conflict(f"job {name!r} has run again since", name=name)
    txn.delete(key)
    _cancel_expiry(txn, ended)
    return JobResult(txn.revision)


def _cancel_expiry(txn: DomainTxn, ended: KeyValue) -> None:
    if model.decode(ended.value).expire_after_ms:
        txn.cancel_timer(ended.key)


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Remove the record of a run that has expired."""
    ended = txn.get(key)
    # A restore may have replaced the record with one that does not expire.
    if ended is not None and model.decode(ended.value).expire_after_ms:
        txn.delete(key)


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Restart the timer of a record that a restore has brought back."""
    if systemkey.unpack(record.key)[2] == "job":
        expire_after_ms = model.decode(record.value).expire_after_ms
        if expire_after_ms:
            txn.set_timer(record.key, expire_after_ms)


def _counted_bytes(record: KeyValue) -> int:
    return 0 if model.decode(record.value).is_overhead else size_with(record, len(record.value))


MAY_RUN = allowed("job:run", owners=RUNNERS.sessions)

DOMAIN = Domain(
    RUNNERS.domain,
    commands={
        JobStart: DomainCommand(
            apply_start,
            MAY_RUN,
            is_consuming=True,
            is_session_bound=True,
            is_exclusive=True,
            starts_nothing=_is_done,
        ),
        JobFinish: DomainCommand(apply_finish, MAY_RUN, is_reserved=True),
        JobAbandon: DomainCommand(apply_abandon, or_own_grant(MAY_RUN, RUNNERS.domain)),
        JobForget: DomainCommand(apply_forget, allowed("job:operate")),
    },
    queries={
        JobGet: allowed("job:run", "job:read"),
        JobList: listing("job:read", "jobs"),
        JobFollow: allowed("job:run", "job:read"),
    },
    on_timer=on_timer,
    on_return=on_return,
    accounting=Accounting(
        kinds={"job": objects(USAGE_KIND, _counted_bytes)}, essential=(JobFinish,)
    ),
)
