"""A stopping member adapts to the pace of its clients. The time and the fleet are simulated."""

from __future__ import annotations

import asyncio
import math
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.server import drain

CLIENTS = 1400
FASTEST_SECONDS = drain.BATCHES_MAX * drain.PAUSE_SECONDS
SLOWEST_SECONDS = drain.BATCHES_MAX * drain.BATCH_SECONDS_MAX


class Fleet:
    """Clients that the other members take over one by one, except those that have exited."""

    def __init__(self, move_seconds: float, exited: range = range(0)) -> None:
        self.now = 0.0
        self.leaderless = range(0)
        self.longest_move = 0.0
        self.visitors = range(0)
        self._move_seconds = move_seconds
        self._exited = exited
        self._busy_until = 0.0
        self._arrivals: dict[int, float] = {}

    @property
    def is_serving(self) -> bool:
        return int(self.now) not in self.leaderless

    async def drain(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(drain, "sleep", self._sleep)
        monkeypatch.setattr(drain, "monotonic", lambda: self.now)
        node: Any = SimpleNamespace(
            machine=SimpleNamespace(members=[1, 2, 3], index=0, requests=self),
            stopped=asyncio.Event(),
            serving=self,
            connected_clients=SimpleNamespace(client_of=lambda connection: connection.client),
        )
        slot = SimpleNamespace(is_standby=False)
        connections: list[Any] = [
            SimpleNamespace(
                client=0 if client in self.visitors else client,
                slot=slot,
                shutdown=partial(self._move, client),
            )
            for client in range(1, CLIENTS + 1)
        ]
        await drain.drain(node, connections)
        for client in range(1, CLIENTS + 1):  # The server then closes all that remain.
            if client not in self._arrivals:
                self._move(client)

    def last_use(self, client: int) -> int:
        return int(self._arrivals.get(client, math.inf) <= self.now)

    async def _sleep(self, seconds: float) -> None:
        self.now += seconds

    def _move(self, client: int) -> None:
        if client not in self._exited:
            self._busy_until = max(self._busy_until, self.now) + self._move_seconds
            self._arrivals[client] = self._busy_until
            self.longest_move = max(self.longest_move, self._busy_until - self.now)


async def test_slow_clients_wait_at_the_old_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """At the full rate, the last ones would be without a member for two TTLs."""
    fleet = Fleet(move_seconds=0.02)
    await fleet.drain(monkeypatch)
    assert fleet.longest_move < 2.5


async def test_a_brief_loss_of_the_leader_keeps_the_pace(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet(move_seconds=0.02)
    fleet.leaderless = range(2, 4)
    await fleet.drain(monkeypatch)
    assert fleet.longest_move < 2.5


async def test_lock_holders_leave_before_the_visitors(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet(move_seconds=0.02)
    fleet.visitors = range(2, CLIENTS)
    await fleet.drain(monkeypatch)
    assert set(list(fleet._arrivals)[:2]) == {1, CLIENTS}


async def test_closing_standbys_does_not_block_the_loop() -> None:
    closed: list[None] = []
    standby: Any = SimpleNamespace(
        slot=SimpleNamespace(is_standby=True), shutdown=partial(closed.append, None)
    )
    closing = asyncio.create_task(drain._close_standbys([standby] * 100))
    await asyncio.sleep(0)
    assert len(closed) == drain.STANDBYS_PER_TURN
    assert await closing == []
    assert len(closed) == 100


@pytest.mark.parametrize(
    ("move_seconds", "exited", "seconds_max"),
    [
        pytest.param(0.001, range(0), FASTEST_SECONDS, id="fast"),
        pytest.param(0.001, range(0, CLIENTS, 20), FASTEST_SECONDS, id="some have exited"),
        pytest.param(1, range(0), SLOWEST_SECONDS, id="too slow"),
        pytest.param(
            0, range(CLIENTS + 1), FASTEST_SECONDS + drain.FIRST_MOVE_SECONDS_MAX, id="none arrives"
        ),
    ],
)
async def test_the_drain_is_bounded(
    monkeypatch: pytest.MonkeyPatch, move_seconds: float, exited: range, seconds_max: float
) -> None:
    fleet = Fleet(move_seconds, exited)
    await fleet.drain(monkeypatch)
    assert fleet.now <= seconds_max
