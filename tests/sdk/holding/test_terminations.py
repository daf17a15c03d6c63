"""A process that is terminated at any moment never works beside its successor, and never hangs."""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import SessionNotFound, sync
from coordinator_sdk.testing import running
from tests.sdk.holding.busy import HOLDING_WAYS, LEADING_WAYS, TTL, WAYS
from tests.support.marks import VARIANT
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(180)]

PROGRAM = Path(__file__).with_name("busy.py")
CLIENTS = ["async", "sync"]
CASES = [
    *itertools.product(CLIENTS, WAYS, [signal.SIGTERM]),
    *itertools.product(CLIENTS, HOLDING_WAYS, [signal.SIGINT]),
]


@pytest.fixture(scope="module")
def judge() -> Iterator[sync.Client]:
    with running() as member, sync.Client(member.url) as client:
        yield client


def terminate(
    judge: sync.Client, folder: Path, case: tuple[str, str, int], delay: float | None
) -> bool:
    """Signal a program, and check its successor; return whether it has released its grant.

    Args:
        judge: The client of the program's predecessor and successor.
        folder: Receives the program's output.
        case: The program's client and way, and the signal.
        delay: Seconds from the predecessor's release to the signal; None to wait for a step.
    """
    client, way, number = case
    name, is_leader = os.urandom(8).hex(), way in LEADING_WAYS
    create: Any = judge.elections.lead if is_leader else judge.locks.lock
    read: Any = judge.elections.get if is_leader else judge.locks.get

    def succeed() -> float:
        with create(name, ttl=TTL, timeout=2 * PATIENCE_SECONDS):
            return time.monotonic()

    log, command = folder / name, [sys.executable, PROGRAM, judge.endpoint, name, client, way]
    with ThreadPoolExecutor(1) as pool, log.open("w") as output:
        program = subprocess.Popen(command, stdout=output, start_new_session=True)
        try:
            with create(name, ttl=TTL):
                block_until("the program's request", lambda: read(name).waiting)
                successor = pool.submit(succeed)
                block_until("the successor's request", lambda: read(name).waiting == 2)
            if delay is None:
                block_until("a step", lambda: "step" in log.read_text())
            else:
                time.sleep(delay)
            program.send_signal(number)
            status = program.wait(PATIENCE_SECONDS)
            if way == "thread" and delay is None:  # It must have resigned.
                successor.result()
            has_released = end_sessions(judge, program) == 0
        finally:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(program.pid, signal.SIGKILL)
        moments = [float(line.split()[1]) for line in log.read_text().splitlines()]
        assert max(moments) < successor.result(), case
    assert status == (-signal.SIGTERM if number == signal.SIGTERM else 0), case
    return has_released


def end_sessions(judge: sync.Client, program: subprocess.Popen[bytes]) -> int:
    """Stand in for the expiry of a dead program's sessions; return how many held a grant."""
    held = 0
    for session in judge.sessions.list():
        if session.pid == program.pid and session.ttl_ms == TTL * 1000:
            with contextlib.suppress(SessionNotFound):
                held += bool(judge.sessions.get(session.session).held)
                judge.sessions.end(session.session)
    return held


@pytest.mark.parametrize("case", CASES, ids=str)
def test_nothing_runs_once_the_successor_has_begun(
    judge: sync.Client, tmp_path: Path, case: tuple[str, str, int]
) -> None:
    has_released = terminate(judge, tmp_path, case, None)
    if case[1] in (*HOLDING_WAYS, "stubborn") and case[2] == signal.SIGTERM:
        assert not has_released


@pytest.mark.parametrize("client", ["uvloop", "gevent"])
def test_other_runtimes_resign_too(judge: sync.Client, tmp_path: Path, client: str) -> None:
    pytest.importorskip(client)
    terminate(judge, tmp_path, (client, "thread", signal.SIGTERM), None)


@pytest.mark.slow
@pytest.mark.parametrize(
    "count", [len(CASES), pytest.param(200, marks=[*VARIANT, pytest.mark.timeout(900)])]
)
def test_terminations_at_random_moments(judge: sync.Client, tmp_path: Path, count: int) -> None:
    """The signal also hits processes that are just being elected, or starting their work.

    The seed fixes the delays, but not what a real process has done by then.
    """
    moments = random.Random(count)
    delays = [moments.choice([0.005, 0.03, 0.3]) * moments.random() for _ in range(count)]
    with ThreadPoolExecutor(4) as pool:
        runs = [
            pool.submit(terminate, judge, tmp_path, case, delay)
            for case, delay in zip(itertools.cycle(CASES), delays)
        ]
    for run in runs:
        run.result()
