"""Promises about schedules."""

from __future__ import annotations

import random

import pytest

from coordinator.api.reading import NowView
from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.due_runs import DueRuns
from coordinator_sdk.protocol.schedules import (
    DONE,
    RUNNING,
    ScheduleFinish,
    ScheduleJoin,
    ScheduleSet,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED
from tests.promises.members import AnyMembers

NAME = ("default", "tick")
DAY_MS = 86_400_000


@pytest.mark.medium
@pytest.mark.parametrize("tries", [1, 2])
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.guarantee("one-run-per-scheduled-time")
def test_a_planned_time_has_one_run(member: AnyMembers, tries: int, seed: int):
    """With changing leaders, clocks that jump by days in both directions, and workers that die, no
    planned time starts more often than it may, and none is handled a second time."""
    rng = random.Random(seed)
    member.upgrade()
    member.add_duty(DueRuns)
    member.execute(ScheduleSet(*NAME, "1s", tries=tries, keep=3))
    tokens: dict[int, set[int]] = {}
    ended: set[int] = set()
    worker, begun = 0, 0
    for step in range(200):
        member.advance(rng.choice((200, 1000, 3000)))
        if rng.random() < 0.1:
            member.shift_clock(rng.choice((-DAY_MS, -5000, -500, 500, 5000, DAY_MS)))
        if rng.random() < 0.1:
            member.restart(saves=rng.random() < 0.5)
        if not worker:
            worker = step + 1
            member.open_session(worker, DAY_MS)
        state = member.execute(ScheduleJoin(*NAME, worker, "me", f"t{worker}"))
        for run in model.schedule_view(NowView(member.machine.keyspace), *NAME).runs:
            if run.state == RUNNING:
                assert run.planned_ms not in ended
                tokens.setdefault(run.planned_ms, set()).add(run.token)
            elif run.ended_ms:
                ended.add(run.planned_ms)
        if state.state != GRANTED:
            continue
        begun += 1
        if rng.random() < 0.7:
            member.execute(ScheduleFinish(*NAME, worker, "me", state.token, DONE))
        member.execute(SessionClose(worker))
        worker = 0
    assert begun > 30
    assert max(map(len, tokens.values())) == tries
