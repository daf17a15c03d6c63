"""Restored clusters and paused members, and the mutations that each scenario must find."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from coordinator.replica.expiry.deadlines import CHECK_MS, LeaderClock
from coordinator.state.machine import restore
from coordinator.state.machine.entry import EntryTxn
from coordinator.state.machine.machine import Machine
from tests.simulation.lives import restores
from tests.simulation.standstills import Standstills, seeds

pytestmark = pytest.mark.medium

SEEDS = 25


def forget_the_clock(machine: Machine, reported_ms: int, entry: bytes) -> None:
    """A life begins 2^40 above its backup, whatever other lives there were."""
    machine.keyspace.skip_revisions(restore.REVISIONS_SKIPPED)
    machine.restore_revision = machine.keyspace.revision
    machine.is_just_restored = False


def look_at_this_machine(machine: Machine, reported_ms: int, entry: bytes) -> None:
    """Every member begins where its own clock stands."""
    _BEGIN_LIFE(machine, reported_ms + next(_SKEW) % 2, entry)


_BEGIN_LIFE = restore.begin_restored
_SKEW = itertools.count()


@pytest.mark.parametrize(
    ("owner", "name", "mistake"),
    [
        (restore, "begin_restored", forget_the_clock),
        (restore, "begin_restored", look_at_this_machine),
        (EntryTxn, "restore_revision", 0),
    ],
    ids=["the same for each life", "the time of each member", "sequences go on as in the backup"],
)
def test_a_restore_that_reissues_numbers_is_found(
    owner: Any, name: str, mistake: Any, monkeypatch: pytest.MonkeyPatch
):
    """A mutated restore that issues a number twice is found."""
    monkeypatch.setattr(owner, name, mistake)
    assert any(restores(seed) for seed in range(SEEDS))


def first_seeds(size: int, count: int) -> list[int]:
    return list(itertools.islice(seeds(size), count))


@pytest.mark.parametrize("seed", [*first_seeds(1, 4), *first_seeds(3, 2)])
@pytest.mark.slow
def test_a_paused_member_costs_no_client_its_session(seed: int):
    """A client that renews keeps its session through any leader pauses, long ones and series of
    short ones; a client that stops loses it within its TTL plus a second."""
    assert Standstills(seed).play().violations == []


@pytest.mark.parametrize("seed", first_seeds(1, 2))
def test_leases_end_in_time_however_rare_heartbeats_are(seed: int):
    """With the longest heartbeat interval sessions end within their TTL and a second as well."""
    assert Standstills(seed, heartbeat_interval_ms=10_000).play().violations == []


def count_all_time(self: LeaderClock, now_ms: int) -> None:
    """Time goes on while the leader stands still."""
    self._now_ms = self._reported_ms = now_ms


def let_nothing_end(self: LeaderClock, now_ms: int) -> None:
    """Hardly any time counts."""
    self._stalled_ms += max(0, now_ms - self._reported_ms - CHECK_MS // 100)
    self._reported_ms = now_ms
    self._now_ms = now_ms - self._stalled_ms


@pytest.mark.parametrize("mistake", [count_all_time, let_nothing_end])
@pytest.mark.slow
def test_a_clock_that_counts_wrongly_is_found(
    mistake: Callable[..., None], monkeypatch: pytest.MonkeyPatch
):
    """A mutated leader that charges a pause to leases, or credits them too much, is found."""
    monkeypatch.setattr(LeaderClock, "set_time", mistake)
    assert any(Standstills(seed).play().violations for seed in first_seeds(1, 6))
