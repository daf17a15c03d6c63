"""Incrementally updated tallies equal a full recount."""

from __future__ import annotations

import random
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.api.reading import View
from coordinator.api.totals.follower import REFINE_STEPS_MAX, TallyFollower
from coordinator.api.totals.metrics import register, render_largest
from coordinator.api.totals.sessions import SessionTally
from coordinator.api.totals.tally import Tally
from coordinator.metrics import Metrics
from coordinator.node.node import Node
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.consumers import ConsumerGroupRemove, ConsumerGroupSet, MessageTake
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.locks import LockAcquire, LockCancel, LockForceRelease
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.services import ServiceDeregister, ServiceRegister, ServiceSetStatus
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import TopicDelete, TopicPublish
from tests.api.people import caller
from tests.support.member import running

pytestmark = pytest.mark.medium

NS = "default"


def gauges(node: Node, tallies: list[Any]) -> list[str]:
    """Write what there is now, without ages."""
    metrics = Metrics()
    register(metrics, node, tallies)
    now = {m.name for m in metrics.all() if m.kind == "gauge" and not m.name.endswith("_seconds")}
    lines = metrics.render().splitlines()
    return [line for line in lines if line.partition("{")[0].partition(" ")[0] in now]


def change(draw: random.Random, sessions: list[int]) -> Any:
    """Choose what somebody does next, with names that others use as well."""
    name, session, owner = draw.choice("ab"), draw.choice(sessions), draw.choice("xy")
    also = [draw.choice("cd")] if draw.random() < 0.2 else []
    return draw.choice(
        [
            lambda: LockAcquire(NS, name, session, owner, shared=draw.random() < 0.4, also=also),
            lambda: LockAcquire(NS, name, session, owner, f"{owner}{session}", timeout_ms=0),
            lambda: LockCancel(NS, name, f"{owner}{session}"),
            lambda: LockForceRelease(NS, name, reason="why"),
            lambda: ElectionCampaign(NS, name, session, owner, b"v"),
            lambda: SemaphoreAcquire(NS, name, session, owner, limit=2),
            lambda: ServiceRegister(NS, name, session, owner, status=draw.choice(STATUSES)),
            lambda: ServiceSetStatus(NS, name, owner, draw.choice(STATUSES)),
            lambda: ServiceDeregister(NS, name, owner),
            lambda: TopicPublish(NS, name, b"x"),
            lambda: TopicDelete(NS, name),
            lambda: ConsumerGroupSet(NS, name, draw.choice((">", name))),
            lambda: ConsumerGroupRemove(NS, name),
            lambda: MessageTake(NS, name, session),
            lambda: SessionClose(session),
        ]
    )()


STATUSES = ("passing", "warning", "critical", "maintenance")


@pytest.mark.parametrize("seed", range(3))
async def test_incremental_tallies_equal_a_recount(tmp_path: Path, seed: int) -> None:
    """After any client operations, the totals equal those of a fresh count."""
    draw = random.Random(seed)
    async with running(tmp_path, domains=apis()) as member:
        node, dispatcher = member.node, member.serving.dispatcher
        followed: TallyFollower = member.app.state.totals
        await followed.catch_up()
        sessions: list[int] = []
        for _ in range(200):
            if len(sessions) < 4:
                opened = await dispatcher.call(SessionOpen(3_600_000), caller(member, ""))
                sessions.append(opened[1].session)
            body = change(draw, sessions)
            if isinstance(body, SessionClose):
                sessions.remove(body.session)
            try:
                await dispatcher.call(body, caller(member, ""))
            except CoordinatorError:
                continue  # Much of it can't be had.
        await followed.catch_up()
        anew = [SessionTally(), *(make() for domain in apis() for make in domain.tallies)]
        await TallyFollower(node, anew).catch_up()
        counted = gauges(node, anew)
        assert gauges(node, list(followed.tallies)) == counted
        assert any(line.startswith('coordinator_holders{domain="locks"}') for line in counted)
        held = render_largest([t for t in anew if t.domain == "locks"], (), 5)
        assert held == render_largest([t for t in followed.tallies if t.domain == "locks"], (), 5)


async def test_a_failing_tally_loses_only_its_own_figures(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A failing tally loses its own figures until the next scrape, and is logged."""
    async with running(tmp_path, domains=apis()) as member:
        followed: TallyFollower = member.app.state.totals
        sessions = next(tally for tally in followed.tallies if isinstance(tally, SessionTally))
        await followed.catch_up()

        def broken(*_: object) -> None:
            raise KeyError("wrong")

        monkeypatch.setattr(sessions, "change", broken)
        opened = await member.request("POST", "/v1/sessions", {"ttl_ms": 3_600_000})
        assert opened.status == 201
        assert (await member.request("GET", "/metrics")).status == 200
        assert "Counting records for metrics failed" in caplog.text
        monkeypatch.undo()
        text = (await member.request("GET", "/metrics")).body.decode()
        assert "\ncoordinator_sessions 1\n" in text


async def test_an_unfinished_tally_does_not_block_a_scrape(tmp_path: Path) -> None:
    """A scrape does a bounded amount of a tally's outstanding work."""

    class Endless(Tally):
        domain = "topics"
        looks = 0

        def refine(self, view: View) -> bool:
            self.looks += 1
            return False

    async with running(tmp_path, domains=apis()) as member:
        endless = Endless()
        await TallyFollower(member.node, [endless]).catch_up()
        assert endless.looks == REFINE_STEPS_MAX
