"""Findings of schedules, with a driven clock."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator_sdk.protocol.schedules import (
    ScheduleFinish,
    ScheduleGet,
    ScheduleJoin,
    SchedulePause,
    ScheduleResume,
    ScheduleSet,
)
from tests.support.monitored import NS, Monitored, monitored

pytestmark = pytest.mark.medium

KINDS = "schedule_failing", "schedule_missed", "schedule_skipped"


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def start_run(member: Monitored, session: int) -> int:
    """Wait for the next run, and return its token."""
    await member.call(ScheduleJoin(NS, "export", session, "me"))
    while True:
        for run in (await member.call(ScheduleGet(NS, "export"))).runs:
            if run.state == "running":
                return int(run.token)
        await member.wait(1)


async def run(member: Monitored, session: int, seconds: int = 0, error: str = "") -> None:
    token = await start_run(member, session)
    await member.wait(seconds)
    state = "failed" if error else "done"
    await member.call(ScheduleFinish(NS, "export", session, "me", token, state, error))


@pytest.mark.parametrize("keep", [1, 20])
async def test_a_failing_schedule(member: Monitored, keep: int) -> None:
    """It is reported without a break until a run succeeds, however short its history is."""
    await member.call(ScheduleSet(NS, "export", "10s", keep=keep))
    session = await member.session()
    for _ in range(3):
        await run(member, session, 3, "ValueError:\nno ledger")
    await member.wait(6)
    [finding] = await member.findings()
    assert finding.found.endswith("by worker.py on host-7 (pid 42), failed: ValueError: no ledger")
    assert finding.command == "coordctl schedule show export"
    assert [each.count for each in await member.events("schedule_failing")] == [1]
    await run(member, session)
    await member.wait(7)
    assert await member.found() == []


@pytest.mark.parametrize(("keep", "count"), [(3, "At least 3"), (20, "5")])
async def test_a_capped_count_is_a_lower_bound(member: Monitored, keep: int, count: str) -> None:
    """The number of failures is exact only if the history reaches back to a successful run."""
    await member.call(ScheduleSet(NS, "export", "10s", keep=keep))
    session = await member.session()
    for error in ("", *["no ledger"] * 5):
        await run(member, session, 1, error)
    await member.wait(7)
    [finding] = await member.findings()
    assert f"is failing. {count} runs in a row have failed" in finding.found


@pytest.mark.parametrize("every", ["1s", "10s", "1h"])
async def test_a_schedule_without_workers(member: Monitored, every: str) -> None:
    """It is reported until it is paused, and the runs missed before do not count after a resume."""
    await member.call(ScheduleSet(NS, "export", every))
    while not (schedule := await member.call(ScheduleGet(NS, "export"))).runs:
        left_ms = schedule.next_ms - member.node.replica.wall_ms
        await member.node.pass_time(max(left_ms, 500), ())
    await member.wait(42)
    [finding] = await member.findings()
    assert (finding.kind, finding.found.endswith("No worker is available")) == (KINDS[1], True)
    await member.call(SchedulePause(NS, "export"))
    await member.wait(40)
    assert await member.found() == []
    await member.call(ScheduleResume(NS, "export"))
    await member.wait(15)
    assert await member.found() == []


async def test_a_hung_run_causes_skips(member: Monitored) -> None:
    """The finding names the worker, and ends once the runs are on time again."""
    await member.call(ScheduleSet(NS, "export", "10s"))
    session = await member.session()
    token = await start_run(member, session)
    await member.wait(40)
    [finding] = await member.findings()
    assert "is skipping runs: worker.py on host-7 (pid 42) has been busy" in finding.found
    await member.call(ScheduleFinish(NS, "export", session, "me", token))
    for _ in range(5):
        await run(member, session)
    assert await member.found() == []


async def test_runs_that_outlast_their_interval(member: Monitored) -> None:
    """Repeated skips are reported although no run takes long."""
    await member.call(ScheduleSet(NS, "export", "5s"))
    session = await member.session()
    for _ in range(5):
        await run(member, session, 7)
    [finding] = await member.findings()
    assert finding.found.endswith("is skipping runs: its runs take longer than its interval")


async def test_a_deploy_and_one_slow_run_are_no_findings(member: Monitored) -> None:
    """Runs that are missed or skipped for some seconds are not reported."""
    await member.call(ScheduleSet(NS, "export", "2s"))
    session = await member.session()
    await run(member, session)
    await member.wait(20)
    await run(member, session, 5)
    for _ in range(25):
        await run(member, session)
    await member.assert_never_reported(*KINDS)


async def test_a_hung_run_keeps_later_runs_waiting(member: Monitored) -> None:
    """With ``overlap="wait"`` nothing is skipped, but the waiting runs become overdue."""
    await member.call(ScheduleSet(NS, "export", "10s", overlap="wait"))
    session = await member.session()
    token = await start_run(member, session)
    await member.wait(50)
    [finding] = await member.findings()
    assert finding.found.endswith("The previous run is still in progress")
    await member.call(ScheduleFinish(NS, "export", session, "me", token))
    await start_run(member, session)
    await member.wait(7)
    assert await member.found() == []
