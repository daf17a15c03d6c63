"""Clients that compete to run each job once, and take over abandoned runs."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from coordinator_sdk.protocol.jobs import JobAbandon, JobFinish, JobForget, JobStart
from coordinator_sdk.protocol.kv import Guard, Put
from tests.simulation.checkers.jobs import NOTED
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import open_session, turns

if TYPE_CHECKING:
    from tests.simulation.workload import Workload

JOBS = ("schema", "seeds")
TTLS_MS = (600, 1500)
EXPIRIES_MS = (0, 0, 500)


async def run_jobs(work: Workload, client: Client) -> None:
    """Ask for jobs, run those that nobody else runs, and tell how they end, sometimes too late."""
    while not work.is_ending:
        session = await open_session(work, client, TTLS_MS)
        if session is None:
            continue
        for _ in turns(work, session, 8):
            await _ask(work, client, session)
        session.stop_renewing()


async def _ask(work: Workload, client: Client, session: Session) -> None:
    rng, name = client.rng, client.rng.choice(JOBS)
    owner = f"run-{rng.getrandbits(32):x}"
    try:
        answer = await client.change(JobStart("default", name, session.id, owner))
    except Refused:
        return
    if not answer.token:
        if answer.job.state == "done" and rng.random() < 0.5:
            client.record.forgotten_runs.add((name, answer.job.last.token))
            await _quietly(client, JobForget("default", name, answer.job.last.token))
        await work.pause()
        return
    work.counts["runs"] += 1
    run = ("default", name, session.id, owner, answer.token)
    if rng.random() < 0.3:
        # The process stands still: others take the job over, and it does not know.
        session.stop_renewing()
        await asyncio.sleep(session.ttl_ms / 1000 * (0.5 + rng.random() * 2))
    guard = Guard("jobs", "default", name, answer.token, session.id, owner)
    await _quietly(client, Put(NOTED + name.encode(), b"%d" % answer.token, guard=guard))
    await work.pause()
    if rng.random() < 0.1:
        await _quietly(client, JobAbandon(*run))
    else:
        error = rng.choice(("", "", "it broke"))
        finish = (*run, b"%d" % answer.token, error)
        try:
            await client.change(JobFinish(*finish, EXPIRIES_MS[answer.token % len(EXPIRIES_MS)]))
        except Refused:  # Perhaps by a cluster whose format has no expiry.
            await _quietly(client, JobFinish(*finish))


async def _quietly(client: Client, body: Any) -> None:
    try:
        await client.change(body)
    except Refused:
        return
