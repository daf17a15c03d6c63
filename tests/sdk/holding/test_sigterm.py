"""The table's row for SIGTERM: what ends a term of `Elections.run`; this process is the judge."""

from __future__ import annotations

import itertools
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from coordinator_sdk import sync
from coordinator_sdk.protocol.sessions import SessionInfo
from coordinator_sdk.testing import CoordinatorProcess
from tests.sdk.holding.leader import OWN_STATUS
from tests.support.marks import VARIANT
from tests.support.waiting import block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

PROGRAM = Path(__file__).with_name("leader.py")
CLIENTS = ["async", "sync", "thread"]


class Candidate(subprocess.Popen[str]):
    """A running `leader.py`."""

    def wait_for(self, event: str) -> float:
        """Skip to the next report of an event, and return its time."""
        assert self.stdout is not None
        for line in self.stdout:
            if line.split()[0] == event:
                return float(line.split()[1])
        raise AssertionError(f"the program has ended before {event!r}")

    def remaining_events(self) -> dict[str, float]:
        """Wait for its end, and return the last time of each event that has not been read."""
        assert self.stdout is not None
        events = {event: float(moment) for event, moment in map(str.split, self.stdout)}
        self.wait()
        return events


@contextmanager
def candidate(url: str, client: str, way: str = "plain") -> Iterator[Candidate]:
    command = [sys.executable, str(PROGRAM), url, "a", client, way]
    with Candidate(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        try:
            program.wait_for("ready")
            yield program
        finally:
            program.kill()


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    with CoordinatorProcess(tmp_path / "data") as member:
        yield member.url


@pytest.fixture
def judge(url: str) -> Iterator[sync.Client]:
    with sync.Client(url) as client:
        yield client


def sessions_of(judge: sync.Client, program: Candidate) -> list[SessionInfo]:
    return [session for session in judge.sessions.list() if session.pid == program.pid]


def terminate_leader(judge: sync.Client, leader: Candidate) -> dict[str, float]:
    """Succeed a leader, check that it had stopped by then, and return its last events."""
    with ThreadPoolExecutor(1) as pool:
        successor = pool.submit(judge.elections.run, "a", lambda: time.monotonic(), timeout=60)
        block_until("the candidacy", lambda: judge.elections.get("a").waiting)
        leader.terminate()
        events = leader.remaining_events()
        assert max(events.values()) < successor.result()
    assert leader.returncode == -signal.SIGTERM
    assert "returned" not in events
    return events


@pytest.mark.parametrize(
    ("client", "way"),
    [*((client, "plain") for client in CLIENTS), ("async", "asleep"), ("sync", "asleep")],
)
def test_a_leader_cleans_up_and_then_resigns(
    url: str, judge: sync.Client, client: str, way: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with candidate(url, client, way) as leader:
        leader.wait_for("step")
        assert sessions_of(judge, leader)
        assert "cleaned" in terminate_leader(judge, leader)
        # An expiry would count toward the alert about crashed programs.
        block_until("the end of its session", lambda: not sessions_of(judge, leader))
    assert "Traceback" not in capfd.readouterr().err


@pytest.mark.parametrize("client", CLIENTS)
def test_a_candidate_withdraws(url: str, judge: sync.Client, client: str) -> None:
    with judge.elections.lead("a"), candidate(url, client) as waiting:
        block_until("the candidacy", lambda: judge.elections.get("a").waiting)
        waiting.terminate()
        assert (waiting.remaining_events(), waiting.returncode) == ({}, -signal.SIGTERM)
        block_until("the withdrawal", lambda: not judge.elections.get("a").waiting)
        block_until("the end of its session", lambda: not sessions_of(judge, waiting))


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("is_elected", [True, False])
def test_the_rest_of_the_program_keeps_its_lock(
    url: str, judge: sync.Client, client: str, is_elected: bool
) -> None:
    """The lock shares the term's session, and the program may use it until the process ends."""
    if not is_elected:
        judge.elections.lead("a").campaign()
    with candidate(url, client, "holder") as holder:
        if is_elected:
            holder.wait_for("step")
            terminate_leader(judge, holder)
        else:
            block_until("the candidacy", lambda: judge.elections.get("a").waiting)
            holder.terminate()
            assert (holder.remaining_events(), holder.returncode) == ({}, -signal.SIGTERM)
            block_until("the withdrawal", lambda: not judge.elections.get("a").waiting)
        assert judge.locks.get("a").holders


@pytest.mark.parametrize("client", CLIENTS)
def test_a_frozen_cluster_does_not_keep_a_candidate_alive(tmp_path: Path, client: str) -> None:
    with CoordinatorProcess(tmp_path / "data") as member, sync.Client(member.url) as judge:
        judge.elections.lead("a").campaign()
        with candidate(member.url, client) as waiting:
            block_until("the candidacy", lambda: judge.elections.get("a").waiting)
            member.pause()
            try:
                waiting.terminate()
                assert (waiting.remaining_events(), waiting.returncode) == ({}, -signal.SIGTERM)
            finally:
                member.resume()


@pytest.mark.parametrize(
    ("client", "way"),
    [*itertools.product(CLIENTS, ["chained", "unless-handled"]), ("sync", "chained-after-job")],
)
def test_a_later_handler_finds_the_default_action(url: str, client: str, way: str) -> None:
    with candidate(url, client, way) as leader:
        leader.wait_for("step")
        leader.terminate()
        assert "cleaned" not in leader.remaining_events()
        assert leader.returncode == OWN_STATUS


@pytest.mark.parametrize("client", ["async", "sync"])
def test_a_program_can_restore_the_default_action(url: str, client: str) -> None:
    """Handlers do that to end the process themselves, or to let a second signal end it."""
    with candidate(url, client, "restored") as leader:
        leader.wait_for("step")
        leader.terminate()
        assert "cleaned" not in leader.remaining_events()
        assert leader.returncode == -signal.SIGTERM


@pytest.mark.parametrize("client", ["async", "sync"])
def test_a_handler_that_c_code_has_set_stays(
    url: str, client: str, capfd: pytest.CaptureFixture[str]
) -> None:
    """The module `signal` reports the default action for it, as for `gevent.signal_handler`."""
    with candidate(url, client, "handler-in-c") as leader:
        leader.wait_for("step")
        leader.terminate()
        block_until("its traceback", lambda: "leader.py" in capfd.readouterr().err)
        assert leader.poll() is None


@pytest.mark.parametrize("client", CLIENTS)
def test_a_function_that_does_not_stop_keeps_its_term(
    url: str, judge: sync.Client, client: str
) -> None:
    """A successor would otherwise run beside it until the process has ended."""
    with candidate(url, client, "stubborn") as leader:
        block_until("the term", lambda: judge.elections.get("a").leader)
        leader.wait_for("step")
        leader.terminate()
        leader.remaining_events()
        assert leader.returncode == -signal.SIGTERM
        assert judge.elections.get("a").leader is not None


@pytest.mark.parametrize("client", ["async", "sync"])
def test_a_programs_own_handler_decides(url: str, judge: sync.Client, client: str) -> None:
    with candidate(url, client, "handler") as leader:
        leader.wait_for("step")
        token = judge.elections.get("a").leader.token
        leader.terminate()
        leader.wait_for("signaled")
        for _ in range(50):
            leader.wait_for("step")
        assert judge.elections.get("a").leader.token == token


def test_the_workers_of_a_leader_finish_first(url: str, judge: sync.Client) -> None:
    judge.topics.publish("a", "x")
    with candidate(url, "async", "consumer") as leader:
        leader.wait_for("step")
        leader.terminate()
        for _ in range(50):  # A leader that was canceled at once would resign meanwhile.
            judge.kv.put("turn", "x")
        print(file=leader.stdin, flush=True)
        assert "handled" in leader.remaining_events()
        assert leader.returncode == -signal.SIGTERM
        block_until("the resignation", lambda: judge.elections.get("a").leader is None)
        block_until("the end of its sessions", lambda: not sessions_of(judge, leader))


@pytest.mark.slow
@pytest.mark.parametrize(
    "terminations", [6, pytest.param(200, marks=[*VARIANT, pytest.mark.timeout(900)])]
)
def test_no_two_leaders_work_at_once(url: str, judge: sync.Client, terminations: int) -> None:
    """The signal also hits processes that are just being elected, or starting their function."""
    seed = random.randrange(2**32)
    moments = random.Random(seed)
    for number in range(terminations):
        with ThreadPoolExecutor(2) as pool:
            term = judge.elections.lead("a", timeout=60).campaign()
            with candidate(url, CLIENTS[number % len(CLIENTS)]) as leader:
                block_until("the candidacy", lambda: judge.elections.get("a").waiting)
                successor = pool.submit(
                    judge.elections.run, "a", lambda: time.monotonic(), timeout=60
                )
                block_until("the successor", lambda: judge.elections.get("a").waiting == 2)
                pool.submit(term.resign)
                time.sleep(moments.choice([0.005, 0.02, 0.1]) * moments.random())
                leader.terminate()
                events = leader.remaining_events()
            assert max(events.values(), default=0) < successor.result(), seed
            assert leader.returncode == -signal.SIGTERM, seed
            assert set(events) in (set(), {"cleaned"}, {"step", "cleaned"}), seed
