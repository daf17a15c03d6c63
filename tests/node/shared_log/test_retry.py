"""The warnings that operators get about an unreachable shared log."""

from __future__ import annotations

import pytest

from coordinator.node.shared_log.retry import ThrottledWarnings
from coordinator.sharedlog.ports import LogFull, LogUnreachable


async def test_warnings_are_throttled_and_mention_retries(caplog: pytest.LogCaptureFixture) -> None:
    """Warnings are throttled, and mention a retry only when the log is unreachable."""
    complaints = ThrottledWarnings()
    complaints.warn(LogUnreachable("nobody answers"))
    complaints.warn(LogUnreachable("nobody answers"))
    ThrottledWarnings().warn(LogFull("no space"))
    assert [record.getMessage() for record in caplog.records] == [
        "the shared log: nobody answers; trying again",
        "the shared log: no space",
    ]
