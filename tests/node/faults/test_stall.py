"""A member counts as stalled only if it makes no progress while the majority does."""

from __future__ import annotations

from coordinator.node.faults.serving import Cause
from coordinator.node.faults.stall import (
    FOLLOWER_ALLOWANCE_MS_MAX,
    STATE_WRITE_MS_MAX,
    Progress,
    StallDetector,
)

LIMIT_MS = 2000
TICK_MS = 100


class Member:
    """A detector with scripted positions, and each change of its verdict."""

    def __init__(self, *, leads: bool = True) -> None:
        self.stall = StallDetector(LIMIT_MS)
        self.now_ms = 0
        self.leads = leads
        self.is_busy = self.is_held = self.is_left_behind = False
        self.changes: list[Cause | None] = []

    def stay(self, ms: int, applied: int, committed: int, received: int) -> None:
        stall = self.stall
        progress = Progress(
            applied=applied,
            committed=committed,
            received=received,
            is_left_behind=self.is_left_behind,
        )
        for _ in range(ms // TICK_MS):
            self.now_ms += TICK_MS
            before = stall.cause
            stall.log_write.tick(self.now_ms, applied if applied < received else None)
            stall.state_write.tick(self.now_ms, 0 if self.is_held else None)
            stall.tick(
                self.now_ms, progress, leads=self.leads, is_busy=self.is_busy, is_held=self.is_held
            )
            if stall.cause is not before:
                self.changes.append(stall.cause)


def test_a_hung_disk_is_a_stall_until_it_keeps_up_again():
    """The syncs that a very slow disk finishes now and then do not bring clients back."""
    member = Member()
    for index in range(5):
        member.stay(2 * LIMIT_MS, index, index + 1, index + 1)
        assert member.stall.should_resign
    assert member.changes == [Cause.LOG_DISK]
    member.stay(LIMIT_MS, 5, 5, 5)
    assert member.changes == [Cause.LOG_DISK, None]


def test_the_last_of_equally_slow_disks_has_not_stalled():
    """It may finish a whole sync after the majority."""
    member = Member()
    for index in range(10):
        member.stay(2 * LIMIT_MS, index, index, index + 1)
        member.stay(2 * LIMIT_MS, index, index + 1, index + 1)
    assert member.changes == []


def test_a_stall_outlasts_a_slowdown_of_the_majority():
    """Clients stay away, but no other member would lead better any more."""
    member = Member()
    member.stay(2 * LIMIT_MS, 0, 1, 1)
    member.stay(20 * LIMIT_MS, 0, 1, 2)
    assert member.changes == [Cause.LOG_DISK]
    assert not member.stall.should_resign


def test_a_follower_that_misses_commits_is_still_detected():
    """Entries that never seem to commit do not excuse it forever."""
    member = Member(leads=False)
    member.stay(FOLLOWER_ALLOWANCE_MS_MAX + LIMIT_MS, 0, 1, 2)
    assert member.changes == [Cause.LOG_DISK]


def test_a_busy_or_idle_member_has_not_stalled():
    """It may be idle, work through a long backlog, or apply one large entry."""
    member = Member()
    member.stay(5 * LIMIT_MS, 0, 0, 0)
    for index in range(10):
        member.stay(LIMIT_MS, index, 100, 100)
    member.is_busy = True
    member.stay(5 * LIMIT_MS, 10, 100, 100)
    assert member.changes == []


def test_a_process_pause_is_not_a_stall():
    """Writes that finished during the pause have not been reported yet."""
    member = Member()
    member.stay(LIMIT_MS // 2, 0, 1, 1)
    member.now_ms += 10 * LIMIT_MS
    member.stay(2 * TICK_MS, 0, 1, 1)
    assert member.changes == []


def test_only_a_long_wait_for_a_snapshot_is_a_stall():
    """The member serves again as soon as it has installed the snapshot."""
    member = Member(leads=False)
    member.is_left_behind = True
    member.stay(LIMIT_MS, 0, 0, 0)
    assert member.changes == []
    member.stay(LIMIT_MS, 0, 0, 0)
    member.stay(TICK_MS, 9, 9, 9)
    assert member.changes == [Cause.NOT_APPLYING, None]


def test_a_slow_state_database_causes_no_election_among_slow_disks():
    """The last commit shows that the other members are no better off."""
    member = Member()
    member.stay(2 * LIMIT_MS, 0, 0, 1)
    member.is_held = True
    member.stay(2 * STATE_WRITE_MS_MAX, 1, 1, 1)
    assert member.changes == [Cause.STATE_DATABASE]
    assert not member.stall.should_resign
