"""Job commands, applied to an in-memory state machine."""

from __future__ import annotations

import pytest

from coordinator.recipes.jobs import model
from coordinator.recipes.jobs.commands import DOMAIN
from coordinator_sdk.errors import Conflict, GuardFailed, NotFound, NotHeld, SessionNotFound
from coordinator_sdk.protocol.jobs import (
    JobAbandon,
    JobFinish,
    JobForget,
    JobInfo,
    JobList,
    JobStart,
    JobStartResult,
)
from coordinator_sdk.protocol.kv import Guard
from tests.domains.fake_txn import FakeMachine, whole

JOB = ("default", "schema")


@pytest.fixture
def machine() -> FakeMachine:
    """Return a machine with two sessions."""
    return FakeMachine(DOMAIN, sessions=2)


def start(machine: FakeMachine, session: int, owner: str = "me") -> JobStartResult:
    answer: JobStartResult = machine.apply(JobStart(*JOB, session, owner, "migrate"))
    return answer


def state(machine: FakeMachine) -> JobInfo:
    return model.job_view(machine, *JOB)


def test_only_the_first_caller_runs_the_job(machine: FakeMachine) -> None:
    """One call gets a token; the others learn who runs the job, and change nothing."""
    token = start(machine, 1).token
    assert token == machine.published
    second = start(machine, 2)
    assert (second.token, second.job.state) == (0, "running")
    assert second.job.runner is not None
    assert (second.job.runner.token, second.job.runner.work) == (token, "migrate")
    assert machine.published == token


def test_starting_again_returns_the_same_run(machine: FakeMachine) -> None:
    """The same session and owner get their existing run; another owner gets none."""
    token = start(machine, 1).token
    assert start(machine, 1).token == token
    assert start(machine, 1, "other").token == 0
    assert start(machine, 2).token == 0, "the same owner's name in another session"


def test_an_outcome_ends_the_run_in_one_revision(machine: FakeMachine) -> None:
    """The outcome is kept in the revision that ends the run; afterwards nobody runs the job."""
    token = start(machine, 1).token
    result = machine.apply(JobFinish(*JOB, 1, "me", token, b"7"))
    assert len(machine.log[result.revision]) == 2
    job = state(machine)
    assert (job.state, job.runner) == ("done", None)
    assert job.last is not None
    assert (job.last.token, job.last.outcome, job.last.work) == (token, b"7", "migrate")
    late = start(machine, 2)
    assert (late.token, late.job) == (0, job)


def test_only_the_live_runner_stores_an_outcome(machine: FakeMachine) -> None:
    """Another session, owner or token is rejected; so is a run whose session has ended."""
    token = start(machine, 1).token
    for session, owner, claimed in ((2, "me", token), (1, "other", token), (1, "me", token + 1)):
        with pytest.raises(NotHeld):
            machine.apply(JobFinish(*JOB, session, owner, claimed))
    machine.end_session(1)
    assert state(machine).state == "pending"
    with pytest.raises(NotHeld):
        machine.apply(JobFinish(*JOB, 1, "me", token))
    second = start(machine, 2).token
    assert second > token
    with pytest.raises(NotHeld):
        machine.apply(JobFinish(*JOB, 1, "me", token))
    assert state(machine).state == "running"


def test_finishing_twice_changes_nothing(machine: FakeMachine) -> None:
    """A run that has ended with an outcome keeps it, whatever is reported later."""
    token = start(machine, 1).token
    first = machine.apply(JobFinish(*JOB, 1, "me", token, b"7"))
    again = machine.apply(JobFinish(*JOB, 1, "me", token, b"8"))
    assert (again.revision, again.changed) == (first.revision, False)
    job = state(machine)
    assert job.last is not None
    assert job.last.outcome == b"7"


def test_a_failure_is_kept_and_the_next_call_starts_a_new_run(machine: FakeMachine) -> None:
    """How the last run failed can be read until another one ends."""
    token = start(machine, 1).token
    machine.apply(JobFinish(*JOB, 1, "me", token, b"null", "ValueError: no"))
    assert state(machine).state == "failed"
    second = start(machine, 2)
    assert second.token > token
    assert second.job.last is not None
    assert (second.job.last.token, second.job.last.error) == (token, "ValueError: no")
    machine.apply(JobFinish(*JOB, 2, "me", second.token))
    assert state(machine).state == "done"


def test_an_abandoned_run_leaves_nothing(machine: FakeMachine) -> None:
    """The next caller runs the job; abandoning another owner's run, or none, changes nothing."""
    token = start(machine, 1).token
    for session, owner, claimed in ((2, "me", 0), (1, "other", 0), (1, "me", token + 1)):
        assert not machine.apply(JobAbandon(*JOB, session, owner, claimed)).changed
    assert machine.apply(JobAbandon(*JOB, 1, "me")).changed
    assert state(machine).state == "pending"
    assert not machine.apply(JobAbandon(*JOB, 1, "me")).changed
    assert start(machine, 2).token > token


def test_a_run_guards_writes_until_it_ends(machine: FakeMachine) -> None:
    """The token of a run passes as a guard until the run has ended."""
    token = start(machine, 1).token
    guard = Guard("jobs", *JOB, token, 1, "me")
    machine.check_guard(guard)
    machine.apply(JobFinish(*JOB, 1, "me", token))
    with pytest.raises(GuardFailed):
        machine.check_guard(guard)


def test_a_job_can_be_forgotten_once_its_run_has_ended(machine: FakeMachine) -> None:
    """A finished job is forgotten, unless it is running, never ran, or has run again since."""
    with pytest.raises(NotFound):
        machine.apply(JobForget(*JOB))
    token = start(machine, 1).token
    with pytest.raises(Conflict, match="is running"):
        machine.apply(JobForget(*JOB))
    machine.apply(JobFinish(*JOB, 1, "me", token))
    with pytest.raises(Conflict, match="run again"):
        machine.apply(JobForget(*JOB, token - 1))
    machine.apply(JobForget(*JOB, token))
    assert state(machine).state == "pending"
    assert start(machine, 2).token > token


def test_a_run_needs_a_live_session(machine: FakeMachine) -> None:
    """No job is run under a session that has ended."""
    with pytest.raises(SessionNotFound):
        start(machine, 3)


def test_the_job_list_omits_outcomes(machine: FakeMachine) -> None:
    """Running and finished jobs are listed by name, without their outcomes."""
    token = start(machine, 1).token
    machine.apply(JobFinish(*JOB, 1, "me", token, b"7"))
    machine.apply(JobStart("default", "other", 1, "me"))
    jobs = whole(model.job_list(machine, JobList("default", prefix="")))
    assert [(job.name, job.state) for job in jobs] == [("other", "running"), ("schema", "done")]
    assert jobs[1].last is not None
    assert jobs[1].last.outcome == b""
    assert [
        job.name for job in whole(model.job_list(machine, JobList("default", prefix="sch")))
    ] == ["schema"]


def test_an_outcome_expires(machine: FakeMachine) -> None:
    """Its timer removes it, and the next caller runs the job."""
    machine.apply(JobFinish(*JOB, 1, "me", start(machine, 1).token, expire_after_ms=500))
    last = state(machine).last
    assert last is not None
    assert last.expire_after_ms == 500
    machine.run_timer(model.job_key(*JOB))
    assert state(machine).last is None
    assert start(machine, 2).token


@pytest.mark.parametrize("is_forgotten", [False, True])
def test_an_expiry_ends_with_its_record(machine: FakeMachine, is_forgotten: bool) -> None:
    """The timer of a failed run does not remove the outcome of the next one."""
    machine.apply(JobFinish(*JOB, 1, "me", start(machine, 1).token, b"null", "broken", 500))
    assert machine.timers
    if is_forgotten:
        machine.apply(JobForget(*JOB))
    machine.apply(JobFinish(*JOB, 1, "me", start(machine, 1).token))
    assert not machine.timers
