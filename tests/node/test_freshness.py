"""Reads with bounded staleness never get state older than their bound."""

from __future__ import annotations

import time
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.node.clients.freshness import Freshness
from coordinator.node.environment import SystemEnvironment
from coordinator_sdk.errors import CoordinatorError, NoLeader


class Reader:
    """A replica whose reads are answered when a test says so, and its clock."""

    def __init__(self) -> None:
        self.waiting: list[Any] = []
        self.now_ms = 5000
        self.outcomes: list[CoordinatorError | None] = []
        environment: Any = SimpleNamespace(boottime_ns=lambda: self.now_ms * 1_000_000)
        replica: Any = SimpleNamespace(read=self.waiting.append)
        self.freshness = Freshness(replica, environment)

    def read(self) -> None:
        self.freshness.read(self.outcomes.append)

    def answer(self, error: CoordinatorError | None = None) -> None:
        self.waiting.pop(0)(error)


def test_without_a_bound_any_age_is_fresh():
    """Without a bound nothing has to be known of the state."""
    assert Reader().freshness.is_within(0)


def test_one_linearizable_read_serves_all_reads_within_the_bound():
    """The state is as old as the beginning of the last linearizable read that succeeded."""
    reader = Reader()
    assert not reader.freshness.is_within(10_000)
    reader.read()
    reader.now_ms += 300
    assert not reader.freshness.is_within(10_000), "it has not been answered"
    reader.answer()
    assert reader.outcomes == [None]
    assert reader.freshness.is_within(300)
    assert not reader.freshness.is_within(299)
    reader.now_ms += 200
    assert not reader.freshness.is_within(499)
    assert reader.freshness.is_within(500)


def test_a_failed_read_does_not_refresh_the_state():
    """Without a leader the state keeps aging, and the caller gets the error."""
    reader = Reader()
    reader.read()
    reader.answer(NoLeader("no leader"))
    assert isinstance(reader.outcomes[0], NoLeader)
    assert not reader.freshness.is_within(10_000)


def test_out_of_order_answers_do_not_age_the_state():
    """An earlier read that finishes later does not undo what is already known."""
    reader = Reader()
    reader.read()
    reader.now_ms += 100
    reader.read()
    reader.waiting.reverse()
    reader.answer()
    reader.answer()
    assert reader.freshness.is_within(1)


def test_sleep_makes_the_state_older(monkeypatch: pytest.MonkeyPatch):
    """The state's age is measured with a clock that keeps running while the machine is
    suspended."""
    slept_ns = 0
    clocks = {getattr(time, name, None) for name in ("CLOCK_BOOTTIME", "CLOCK_MONOTONIC")}

    def gettime_ns(clock: int) -> int:
        assert clock in clocks
        return 1_000_000_000 + slept_ns

    monkeypatch.setattr(time, "clock_gettime_ns", gettime_ns)
    replica: Any = SimpleNamespace(read=lambda done: done(None))
    freshness = Freshness(replica, SystemEnvironment())
    freshness.read(lambda error: None)
    assert freshness.is_within(5000)
    slept_ns = 3_600_000_000_000
    assert not freshness.is_within(5000)
