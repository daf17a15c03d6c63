"""The records, keys and API views of jobs. Pure.

=============================  ================================================================
``(ns, jobs, holder, name)``    the live run; its create revision is the fencing token
``(ns, jobs, job, name)``       the last run that ended with an outcome or an error
=============================  ================================================================

A live run is a grant (`coordinator.state.grants.queue`) without a queue: it is attached to the
runner's session, and guards writes as a lock does. Clients that want the outcome watch the records.
The ``job`` record has no session, and stays until somebody forgets the job or it expires.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from itertools import groupby
from operator import itemgetter

import msgspec
from msgspec import Struct

from coordinator.state.domain import DomainTxn, ListableRecords, Records
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.grants.grant_views import client_struct
from coordinator.state.grants.queue import ExclusiveQueue
from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder
from coordinator_sdk.protocol.jobs import (
    DONE,
    FAILED,
    PENDING,
    RUNNING,
    JobFinish,
    JobInfo,
    JobList,
    JobResult,
    JobRun,
    JobRunner,
)
from coordinator_sdk.protocol.kv import KeyValue

RUNNERS = ExclusiveQueue("jobs", JobResult)


class RunRecord(Struct, array_like=True):
    """An ended run: failed if ``error`` is not empty, else done with ``outcome``.

    ``is_overhead`` says that its namespace had reached its quota when it ended.
    """

    token: int
    started_ms: int
    ended_ms: int
    outcome: bytes
    error: str
    work: str
    application: str
    host: str
    pid: int
    expire_after_ms: int = 0
    is_overhead: bool = False


def end_run(txn: DomainTxn, claim: JobFinish) -> KeyValue:
    """End the live run of a job, and return its holder record.

    Raises:
        NotHeld: The request does not name the live run.
    """
    runner = txn.get(RUNNERS.holder_key(claim.namespace, claim.name))
    RUNNERS.release(txn, claim)
    assert runner is not None, "else the release is refused"
    return runner


encode = record_encoder(RunRecord, 9)
decode = msgspec.msgpack.Decoder(RunRecord).decode


def job_key(namespace: str, name: str) -> bytes:
    """Return the key of the record of a job's last run."""
    return systemkey.pack(namespace, RUNNERS.domain, "job", name)


def job_view(records: Records, namespace: str, name: str) -> JobInfo:
    """Return the state of a job; an unknown job is pending."""
    runner = records.get(RUNNERS.holder_key(namespace, name))
    return _view(namespace, name, runner, records.get(job_key(namespace, name)))


def job_list(records: ListableRecords, request: JobList) -> Iterator[list[JobInfo]]:
    """Yield the jobs whose names begin with a prefix, by name, without their outcomes."""
    namespace, prefix, after = request.namespace, request.prefix, request.page
    running = _by_name(records, "holder", namespace, prefix, after)
    ended = _by_name(records, "job", namespace, prefix, after)
    for name, same_name in groupby(merge(running, ended, key=itemgetter(0)), itemgetter(0)):
        by_kind = {kind: record for _, kind, record in same_name}
        info = _view(namespace, name, by_kind.get("holder"), by_kind.get("job"))
        if info.last is not None:
            info.last.outcome = b""
        yield [info]


def _by_name(
    records: ListableRecords, kind: str, namespace: str, prefix: str, after: str
) -> Iterator[tuple[str, str, KeyValue]]:
    for chunk in records.chunks(*RUNNERS.all_of(kind, namespace, prefix, after)):
        for record in chunk:
            yield str(systemkey.unpack(record.key)[3]), kind, record


def _view(namespace: str, name: str, runner: KeyValue | None, ended: KeyValue | None) -> JobInfo:
    last = None if ended is None else _run(decode(ended.value))
    if runner is not None:
        return JobInfo(namespace, name, RUNNING, _runner(runner), last)
    return JobInfo(namespace, name, PENDING if last is None else last.state, None, last)


def _run(record: RunRecord) -> JobRun:
    return JobRun(
        token=record.token,
        state=FAILED if record.error else DONE,
        started_ms=record.started_ms,
        ended_ms=record.ended_ms,
        outcome=record.outcome,
        error=record.error,
        work=record.work,
        application=record.application,
        host=record.host,
        pid=record.pid,
        expire_after_ms=record.expire_after_ms,
    )


def _runner(record: KeyValue) -> JobRunner:
    holder = decode_holder(record.value)
    runner: JobRunner = client_struct(JobRunner, record, holder, work=holder.reason)
    return runner
