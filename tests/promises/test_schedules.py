"""Promises about schedules."""

from __future__ import annotations

import random
from typing import Any

import pytest

from coordinator.api.reading import NowView
from coordinator.domains.schedules import model
from coordinator.domains.schedules.due_runs import DueRuns
from coordinator.wire.command import FORMAT, MemberPublish
from coordinator_sdk.protocol.schedules import (
    DONE,
    RUNNING,
    ScheduledRunInfo,
    ScheduleFinish,
    ScheduleJoin,
    ScheduleSet,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED
from tests.replica.member import MEMBER, Member

NAME = ("default", "tick")
DAY_MS = 86_400_000


class Leader(Member):
    """A leader with an arbitrary clock, which serves as the node of its planner."""

    def __init__(self) -> None:
        super().__init__()
        self.execute(MemberPublish(MEMBER, "m", [], 1, FORMAT, ["http://127.0.0.1:2380"]))
        self.plan_anew()

    def plan_anew(self) -> None:
        """Begin as a leader does that has just been elected."""
        node: Any = self
        self.due_runs = DueRuns(node)

    @property
    def term(self) -> int:
        return self.machine.term

    @property
    def keyspace(self) -> Any:
        return self.machine.keyspace

    def pass_time(self, ms: int) -> None:
        """Let time pass, and tell what is due."""
        self.advance(ms)
        self.due_runs.tick()
        self.settle()

    def history(self) -> list[ScheduledRunInfo]:
        return model.schedule_view(NowView(self.keyspace), *NAME).runs


@pytest.mark.parametrize("tries", [1, 2])
@pytest.mark.parametrize("seed", [1, 2])
def test_41_a_planned_time_has_one_run(tries: int, seed: int):
    """With changing leaders, clocks that jump by days in both directions, and workers that die, no
    planned time starts more often than it may, and none is handled a second time."""
    rng, leader = random.Random(seed), Leader()
    leader.execute(ScheduleSet(*NAME, "1s", tries=tries, keep=3))
    tokens: dict[int, set[int]] = {}
    ended: set[int] = set()
    worker, begun = 0, 0
    for step in range(200):
        leader.pass_time(rng.choice((200, 1000, 3000)))
        if rng.random() < 0.1:
            leader.wall_ms += rng.choice((-DAY_MS, -5000, -500, 500, 5000, DAY_MS))
        if rng.random() < 0.1:
            leader.restart(saves=rng.random() < 0.5)
            leader.plan_anew()
        if not worker:
            worker = step + 1
            leader.open_session(worker, DAY_MS)
        state = leader.execute(ScheduleJoin(*NAME, worker, "me", f"t{worker}"))
        for run in leader.history():
            if run.state == RUNNING:
                assert run.planned_ms not in ended
                tokens.setdefault(run.planned_ms, set()).add(run.token)
            elif run.ended_ms:
                ended.add(run.planned_ms)
        if state.state != GRANTED:
            continue
        begun += 1
        if rng.random() < 0.7:
            leader.execute(ScheduleFinish(*NAME, worker, "me", state.token, DONE))
        leader.execute(SessionClose(worker))
        worker = 0
    assert begun > 30
    assert max(map(len, tokens.values())) == tries
