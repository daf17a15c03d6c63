"""The cost of a member's periodic tick does not grow with the number of records and streams."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.api.monitoring import monitor
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from coordinator_sdk.protocol.kv import Watch
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.schedules import ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish, TopicSubscribe
from tests.domains.small_node import TestedConnection, turns
from tests.support.copied_records import copy_records
from tests.support.member import Running, running
from tests.support.steps import steps_of

NS, NAME, SESSION = "default", "n00000", 1
FEW, MANY = 100, 3000
TICKS = 12


def costliest_tick(member: Running, monkeypatch: pytest.MonkeyPatch) -> int:
    """Give the steps of the costliest of some ticks, in each of which all is due."""
    monkeypatch.setattr(monitor, "CHECK_MS", 0)
    monkeypatch.setattr(monitor, "DEEP_CHECK_MS", 0)
    monkeypatch.setattr(monitor, "SAMPLE_MS", 0)
    return max(steps_of(member.node._tick) for _ in range(TICKS))


@pytest.mark.medium
async def test_tick_cost_does_not_grow_with_load(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No tick scans all watchers, subscribers, holders, waiters, plans or instances."""
    async with running(tmp_path, domains=apis()) as member:
        node = member.node
        ticker = node._loop._ticker
        assert ticker is not None
        ticker.cancel()
        session = (await node.execute(SessionOpen(600_000, SESSION))).result.session
        grant = NS, NAME, session, "owner"
        for body in (
            LockAcquire(*grant),
            SemaphoreAcquire(*grant, limit=3),
            ScheduleSet(NS, NAME, "1h"),
            LatchArrive(NS, NAME, "first", 9),
            TopicPublish(NS, NAME, b"x"),
            TopicPublish(NS, NAME, b"x", id="later", delay_ms=60_000_000),
            ConsumerGroupSet(NS, NAME, NAME),
            ServiceRegister(NS, NAME, session, "first"),
        ):
            await node.execute(body)
        connection = TestedConnection(node, member.serving.dispatcher.table)
        steps, made = [], 1
        for count in (FEW, MANY):
            copy_records(member.node, NAME, made, count)
            for number in range(made, count):
                connection.send_request(Watch(b"%d" % number, progress=True))
                connection.send_request(TopicSubscribe(NS, f"n{number:05}"))
            await turns(2 * count)  # Each subscription reads in a turn of its own.
            made = count
            steps.append(costliest_tick(member, monkeypatch))
        connection.end()
    assert steps[1] < 2 * steps[0], steps
