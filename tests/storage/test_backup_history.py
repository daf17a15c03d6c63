"""Mapping a time to a revision: the last one by then, or one from the second before."""

from pathlib import Path

import pytest

from coordinator.storage.backup_history import BackupHistory

HISTORY = BackupHistory(Path("b.db"), 7, 20_000, 90, 10, [(5_000, 12), (6_500, 40), (15_000, 88)])


@pytest.mark.parametrize(
    ("moment_ms", "revision"),
    [
        (4_999, 0),  # Nothing is known of so long ago.
        (5_000, 12),
        (5_999, 12),  # Revisions 13 to 39 may have come later in this second.
        (6_000, 39),
        (7_400, 40),
        (7_500, 87),
        (14_999, 87),
        (16_000, 90),
        (20_000, 90),
        (20_001, 0),  # The backup was made before.
    ],
)
def test_a_time_maps_to_a_revision(moment_ms: int, revision: int) -> None:
    """The revision includes nothing after that time, and everything from at least a second
    before."""
    assert HISTORY.revision_at(moment_ms) == revision


def test_restore_to_a_time_excludes_writes_during_the_backup() -> None:
    """A restore to the time at which the backup was requested includes no later change."""
    history = BackupHistory(Path("b.db"), 7, 20_000, 95, 10, HISTORY.times, 90)
    assert history.revision_at(20_000) == 90
    assert history.has(95)


def test_a_backup_of_an_earlier_release_maps_no_times() -> None:
    """Its times may lack the last minute, so it can be restored only by revision."""
    old = BackupHistory(Path("b.db"), 7, 0, 90, 10, HISTORY.times)
    assert old.revision_at(7_500) == 0
    assert old.has(10)
    assert not old.has(9)
