"""The table's row for SIGTERM: what ends a term of `Elections.run`; this process is the judge."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

import pytest

from coordinator_sdk import sync
from coordinator_sdk.protocol.sessions import SessionInfo
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.sdk.holding.candidates import Candidate
from tests.support.waiting import block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

PROGRAM = Path(__file__).with_name("leader.py")
CLIENTS = ["async", "sync", "thread"]


@contextmanager
def candidate(url: str, client: str, way: str = "plain") -> Iterator[Candidate]:
    command = [sys.executable, str(PROGRAM), url, "a", client, way]
    with Candidate(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        try:
            program.wait_for("ready")
            yield program
        finally:
            program.kill()


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    with running() as process:
        yield process


@pytest.fixture
def url(server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch) -> str:
    """Return the shared server's URL, and give the test's clients a namespace of their own."""
    monkeypatch.setenv("COORDINATOR_NAMESPACE", uuid4().hex)
    return server.url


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
        assert max(events.values(), default=0) < successor.result()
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


@pytest.mark.parametrize("client", ["async", "sync"])
@pytest.mark.parametrize("way", ["chained", "restored", "nested", "after-job"])
def test_a_leader_still_resigns_if_it_does_more(
    url: str, judge: sync.Client, client: str, way: str
) -> None:
    """It chains to the SDK's handler or restores it, leads a second election, or runs a job."""
    with candidate(url, client, way) as leader:
        leader.wait_for("step")
        assert "cleaned" in terminate_leader(judge, leader)


@pytest.mark.parametrize("client", ["async", "sync"])
def test_a_leader_can_close_its_client_in_its_cleanup(url: str, client: str) -> None:
    with candidate(url, client, "closing") as leader:
        leader.wait_for("step")
        leader.terminate()
        assert "closed" in leader.remaining_events()
        assert leader.returncode == -signal.SIGTERM


def test_a_thread_that_hangs_ends_with_its_process_after_the_ttl(
    url: str, judge: sync.Client, capfd: pytest.CaptureFixture[str]
) -> None:
    with candidate(url, "thread", "hanging") as leader:
        leader.wait_for("step")
        assert "cleaned" not in terminate_leader(judge, leader)
    assert "lead_in_thread.<locals>.lead " in capfd.readouterr().err  # The log names the function.


@pytest.mark.parametrize("client", ["async", "sync"])
def test_a_cleanup_that_hangs_ends_after_the_ttl(url: str, client: str) -> None:
    with candidate(url, client, "hanging") as leader:
        leader.wait_for("step")
        leader.terminate()
        assert leader.wait() == -signal.SIGTERM


def test_a_child_that_was_just_forked_gets_the_signal(url: str) -> None:
    with candidate(url, "sync", "forking") as leader:
        leader.wait_for("step")


@pytest.mark.parametrize("way", ["handler-in-c", "handler-in-c-during-job"])
def test_a_job_leaves_a_handler_that_c_code_has_set(
    url: str, way: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with candidate(url, "job", way) as program:
        program.terminate()
        block_until("its traceback", lambda: "leader.py" in capfd.readouterr().err)
        assert program.poll() is None


@pytest.mark.parametrize("client", ["async", "sync"])
def test_a_handler_that_c_code_has_set_stays(
    url: str, client: str, capfd: pytest.CaptureFixture[str]
) -> None:
    """The module `signal` reports the default action for it, as for `gevent.signal_handler`."""
    with candidate(url, client, "handler-in-c") as leader:
        leader.wait_for("step")
        assert capfd.readouterr().err.count("C code handles SIGTERM") == 1
        leader.terminate()
        block_until("its traceback", lambda: "leader.py" in capfd.readouterr().err)
        assert leader.poll() is None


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
