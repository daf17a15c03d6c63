"""Jobs as clients use them: operations, followers, routes."""

from __future__ import annotations

import pytest

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.jobs import (
    JobFinish,
    JobFollow,
    JobForget,
    JobInfo,
    JobStart,
)

JOB = ("default", "schema")


async def test_jobs_work_over_http(small):
    """A job is started, finished, read, listed and forgotten over HTTP."""
    runner = {"session": f"{1:016x}", "owner": "web-1"}
    async with small.http() as http:
        assert (await http.get("/v1/jobs/schema")).status_code == 404
        started = (await http.post("/v1/jobs/schema/start", json=runner)).json()
        assert started["job"]["state"] == "running"
        other = {"session": f"{2:016x}", "owner": "web-2"}
        elsewhere = (await http.post("/v1/jobs/schema/start", json=other)).json()
        assert (elsewhere["token"], elsewhere["job"]) == (0, started["job"])
        end = {**runner, "token": started["token"], "outcome": '{"tables": 7}'}
        finished = await http.post("/v1/jobs/schema/finish", json=end)
        assert finished.json()["changed"]
        job = (await http.get("/v1/jobs/schema")).json()
        assert (job["state"], job["last"]["outcome"]) == ("done", '{"tables": 7}')
        before = await http.get(f"/v1/jobs/schema?revision={started['token']}")
        assert before.json() == started["job"]
        assert [one["name"] for one in (await http.get("/v1/jobs")).json()["jobs"]] == ["schema"]
        assert (await http.delete("/v1/jobs/schema")).json()["changed"]
        assert (await http.get("/v1/jobs/schema")).status_code == 404


@pytest.mark.parametrize(
    ("outcome", "rule"),
    [(b"no json", "must be JSON"), (b"\xff", "must be JSON"), (b'"%s"' % (b"x" * 65_536), "65536")],
)
async def test_an_outcome_must_be_json_of_at_most_64_kib(small, outcome: bytes, rule: str):
    """An outcome that is not JSON, or too long, is rejected before the log; the run continues."""
    client = small.connect()
    token = client.ask(JobStart(*JOB, 1, "me")).token
    revision = small.node.revision
    with pytest.raises(InvalidRequest, match=f"outcome: .*{rule}"):
        client.ask(JobFinish(*JOB, 1, "me", token, outcome))
    assert small.node.revision == revision


async def test_a_run_needs_session_and_token(small):
    """A request without the session or the token of the run is rejected, naming the field."""
    client = small.connect()
    with pytest.raises(InvalidRequest, match="session"):
        client.ask(JobStart(*JOB, 0, "me"))
    with pytest.raises(InvalidRequest, match="token"):
        client.ask(JobFinish(*JOB, 1, "me", 0))


def states(client, id: int) -> list[str]:
    """The states that a follower was told."""
    return [job.state for job in client.items(id, JobInfo)]


async def test_a_follower_is_notified_of_every_state(small):
    """A follower gets the job's state, then each start and end, with the outcome."""
    runner, follower = small.connect(), small.connect()
    id = follower.send_request(JobFollow(*JOB))
    token = runner.ask(JobStart(*JOB, 1, "me")).token
    runner.ask(JobFinish(*JOB, 1, "me", token, b"7"))
    runner.ask(JobForget(*JOB))
    assert states(follower, id) == ["pending", "running", "done", "pending"]
    last = follower.items(id, JobInfo)[2].last
    assert (last.token, last.outcome) == (token, b"7")
    follower.cancel_stream(id)
    assert len(small.node.hub) == 0


async def test_a_follower_is_notified_of_a_lost_runner(small):
    """The end of the runner's session is reported to clients that wait for the outcome."""
    runner, follower = small.connect(), small.connect()
    runner.ask(JobStart(*JOB, 1, "me"))
    id = follower.send_request(JobFollow(*JOB))
    small.node.end_session(1)
    assert states(follower, id) == ["running", "pending"]


async def test_a_slow_follower_gets_the_newest_state(small):
    """Unread states do not pile up: a slow client gets the job's current state."""
    runner, follower = small.connect(), small.connect()
    id = follower.send_request(JobFollow(*JOB))
    follower.set_full(True)
    for _ in range(3):
        token = runner.ask(JobStart(*JOB, 1, "me")).token
        runner.ask(JobFinish(*JOB, 1, "me", token, b"null", "failed"))
    assert states(follower, id) == ["pending"]
    follower.set_full(False)
    assert states(follower, id) == ["pending", "failed"]
