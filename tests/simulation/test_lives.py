"""Restored clusters, members that stand still and leaders that remove themselves; and the mistakes
that each of these scenarios has to find."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from coordinator.raft.tracker import ProgressTracker
from coordinator.replica import restore
from coordinator.replica.deadlines import CHECK_MS, LeaderClock
from coordinator.replica.entry import EntryTxn
from coordinator.replica.machine import Machine
from tests.simulation.lives import restores
from tests.simulation.removals import Removals
from tests.simulation.standstills import Standstills, seeds

SEEDS = 25


@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_two_lives_of_a_cluster_meet(seed: int):
    """However often and in whatever order backups are restored, also side by side, no revision,
    fencing token or sequence is given out twice, each is higher than all before, and members that
    restore the same backup for themselves are equal."""
    assert restores(seed) == []


def forget_the_clock(machine: Machine, told_ms: int, entry: bytes) -> None:
    """A life begins 2^40 above its backup, whatever other lives there were."""
    machine.keyspace.skip_revisions(restore.REVISIONS_SKIPPED)
    machine.life = machine.keyspace.revision
    machine.is_just_restored = False


def look_at_this_machine(machine: Machine, told_ms: int, entry: bytes) -> None:
    """Every member begins where its own clock stands."""
    _BEGIN_LIFE(machine, told_ms + next(_SKEW) % 2, entry)


_BEGIN_LIFE = restore.begin_life
_SKEW = itertools.count()


@pytest.mark.parametrize(
    ("owner", "name", "mistake"),
    [
        (restore, "begin_life", forget_the_clock),
        (restore, "begin_life", look_at_this_machine),
        (EntryTxn, "life", 0),
    ],
    ids=["the same for each life", "the time of each member", "sequences go on as in the backup"],
)
def test_lives_that_meet_are_found(
    owner: Any, name: str, mistake: Any, monkeypatch: pytest.MonkeyPatch
):
    """A restore that gives out anything again, planted, is found."""
    monkeypatch.setattr(owner, name, mistake)
    assert any(restores(seed) for seed in range(SEEDS))


def first_seeds(size: int, count: int) -> list[int]:
    return list(itertools.islice(seeds(size), count))


@pytest.mark.parametrize("seed", [*first_seeds(1, 4), *first_seeds(3, 2)])
def test_nobody_loses_a_session_because_a_member_stood_still(seed: int):
    """Whoever renews keeps its session through any pauses of leaders, short ones in a row and long
    ones; whoever stops loses it within its TTL and a second."""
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
def test_a_clock_that_counts_wrongly_is_found(
    mistake: Callable[..., None], monkeypatch: pytest.MonkeyPatch
):
    """A leader that takes the time of a standstill from leases, or gives back too much, planted,
    is found."""
    monkeypatch.setattr(LeaderClock, "set_time", mistake)
    assert any(Standstills(seed).play().violations for seed in first_seeds(1, 6))


def test_a_leader_that_removed_itself_answers_nothing_old():
    """Leaders that remove or demote themselves and are cut off answer no linearizable read with
    less than others have committed; in an ordinary group they answer."""
    runs = [Removals(seed) for seed in range(100)]
    assert [run.play() for run in runs] == [[]] * 100
    assert sum(run.answered for run in runs) > 1000


def test_a_removed_leader_that_trusts_itself_is_found(monkeypatch: pytest.MonkeyPatch):
    """A leader that takes another single voter for itself, planted, is found."""
    monkeypatch.setattr(
        ProgressTracker, "decides_alone", lambda self, member: len(self.config.voters) == 1
    )
    assert any(Removals(seed).play() for seed in range(100))
