"""Checks that a job has one run at a time, completes once, and takes no stale run's outcome."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from coordinator.recipes.jobs import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.jobs import JobFinish, JobStart

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event
    from tests.simulation.record import Record, Revision

NOTED = b"once/"
"""Below it lies the token of the run of a job that wrote last under its guard."""
EXPIRY_SHARE = 0.5
"""How much of its expiry a record must last at least; the members' clocks run at other speeds."""


@dataclass
class _Job:
    """One job as the history tells it.

    Attributes:
        token: That of the live run, 0 for none.
        last_token: That of the last run that began.
        is_done: Whether an outcome is kept.
        kept_token: The token of the run whose outcome or error is kept.
        kept_until: The time before which that record must not expire.
    """

    token: int = 0
    last_token: int = 0
    is_done: bool = False
    kept_token: int = 0
    kept_until: float = 0.0


def check_jobs(record: Record) -> list[str]:
    """Follow every job through the history, and compare what clients were told."""
    found: list[str] = []
    jobs: dict[str, _Job] = {}
    begun: set[tuple[str, int]] = set()
    ended: set[tuple[str, int]] = set()
    for revision in record.revisions:
        before = {name: job.token for name, job in jobs.items()}
        for space, event in revision.events:
            key = event.kv.key
            if space != SYSTEM:
                if key.startswith(NOTED) and event.kv.version:
                    name = key.removeprefix(NOTED).decode()
                    if int(event.kv.value) != jobs.setdefault(name, _Job()).token:
                        found.append(f"revision {revision.number}: {name} wrote for a run too late")
                continue
            _, domain, kind, *names = (str(part) for part in systemkey.unpack(key))
            if domain != "jobs":
                continue
            name = names[0]
            job = jobs.setdefault(name, _Job())
            if kind == "holder":
                found += _runs(job, revision, event, name)
                begun.add((name, job.token))
            elif event.kv.version:
                run = model.decode(event.kv.value)
                if run.token != before.get(name, 0) or job.token:
                    found.append(
                        f"revision {revision.number}: {name} has an outcome of run {run.token}, "
                        f"{before.get(name, 0)} was live, {job.token} is"
                    )
                job.is_done = not run.error
                job.kept_token = run.token
                job.kept_until = (
                    revision.at + EXPIRY_SHARE * (run.expire_after_ms or math.inf) / 1000
                )
                ended.add((name, run.token))
            else:
                is_forgotten = (name, job.kept_token) in record.forgotten_runs
                if not is_forgotten and revision.at < job.kept_until:
                    found.append(f"revision {revision.number}: {name} has expired too early")
                job.is_done = False
    for ack in record.answered:
        if type(ack.body) is JobStart and ack.result.token:
            if (ack.body.name, ack.result.token) not in begun:
                found.append(f"{ack.body.name}: nobody began run {ack.result.token}")
        elif type(ack.body) is JobFinish and (ack.body.name, ack.body.token) not in ended:
            found.append(f"{ack.body.name}: the outcome of run {ack.body.token} is missing")
    return found


def _runs(job: _Job, revision: Revision, event: Event, name: str) -> list[str]:
    """Take in that a run began or ended."""
    if not event.kv.version:
        job.token = 0
        return []
    found, token = [], event.kv.create_revision
    if job.token or token <= job.last_token:
        found.append(f"revision {revision.number}: {name} began run {token} during {job.token}")
    if job.is_done:
        found.append(f"revision {revision.number}: {name} began run {token} although it is done")
    job.token = job.last_token = token
    return found
