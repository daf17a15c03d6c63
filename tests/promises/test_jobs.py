"""Promises about jobs."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import Conflict, ConnectionLost, GuardFailed, NotHeld
from coordinator_sdk.protocol.jobs import JobAbandon, JobFinish, JobForget, JobStart
from coordinator_sdk.protocol.kv import Guard, Put
from coordinator_sdk.protocol.sessions import SessionClose
from tests.promises.members import AnyMembers
from tests.support import processes as chaos

pytestmark = pytest.mark.medium

JOB = ("default", "schema")


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.guarantee("jobs-finish-once")
def test_one_run_leaves_one_outcome(member: AnyMembers, seed: int) -> None:
    """Through arrivals, departures, deaths, late requests and restarts, one run is live at a time,
    only that run leaves an outcome, and a finished job is not run again until it is forgotten."""
    rng = random.Random(seed)
    live, outcome = (0, 0), b""
    past: list[tuple[int, int]] = []
    for session in range(1, 80):
        member.open_session(session, 60_000)
        answer = member.execute(JobStart(*JOB, session, "me"))
        if outcome:
            assert (answer.token, answer.job.last.outcome) == (0, outcome)
        elif live[0]:
            assert (answer.token, answer.job.runner.token) == (0, live[0])
        else:
            assert answer.token > max((token for token, _ in past), default=0)
            live = answer.token, session
            past.append(live)
        for token, runner in rng.sample(past, min(3, len(past))):
            guard = Guard("jobs", *JOB, token, runner, "me")
            if (token, runner) == live:
                member.execute(Put(b"k", b"v", guard=guard))
                continue
            assert isinstance(member.refusal(Put(b"k", b"v", guard=guard)), GuardFailed)
            if not outcome:
                late = JobFinish(*JOB, runner, "me", token, b"0", "")
                assert isinstance(member.refusal(late), NotHeld)
        action = rng.choice(("finish", "fail", "abandon", "die", "forget", "wait", "restart"))
        if action == "restart":
            member.restart(saves=rng.random() < 0.5)
        elif action == "forget":
            if outcome:
                member.execute(JobForget(*JOB))
                outcome = b""
            elif live[0]:
                assert isinstance(member.refusal(JobForget(*JOB)), Conflict)
        elif live[0] and action != "wait":
            token, runner = live
            live = 0, 0
            if action == "finish":
                outcome = b"%d" % token
                member.execute(JobFinish(*JOB, runner, "me", token, outcome))
            elif action == "fail":
                member.execute(JobFinish(*JOB, runner, "me", token, b"null", "it broke"))
                past.remove((token, runner))  # telling it again changes nothing
            elif action == "abandon":
                member.execute(JobAbandon(*JOB, runner, "me", token))
            else:
                member.execute(SessionClose(runner))
    assert len(past) > 5


@pytest.mark.process
@pytest.mark.guarantee("jobs-finish-once")
@pytest.mark.production
async def test_a_job_runs_once_despite_broken_connections(size: int, tmp_path: Path) -> None:
    """Although connections break all the time, each job is done once, and all get its outcome."""
    rng, runs = random.Random(41), []

    async def break_connections(clients: list[Client]) -> None:
        while True:
            socket = rng.choice(clients)._connection._socket
            if socket is not None:
                socket.abort(ConnectionLost("cut by the test"))
            await asyncio.sleep(rng.random() * 0.02)

    async with chaos.running(tmp_path, size) as cluster:
        clients = [Client(cluster.urls[number % size]) for number in range(3)]
        async with clients[0], clients[1], clients[2]:
            breaking = asyncio.create_task(break_connections(clients))
            for number in range(20):

                async def work(number: int = number) -> int:
                    runs.append(number)
                    await asyncio.sleep(rng.random() * 0.02)
                    return number

                asking = [client.jobs.once(f"job-{number}", work) for client in clients]
                assert await asyncio.gather(*asking) == [number] * 3
            assert not breaking.done()
            breaking.cancel()
    assert runs == list(range(20))
