"""The warnings that operators get about an unreachable shared log."""

from __future__ import annotations

import pytest

from coordinator.engines.shared.core.ports import LogFull, LogUnreachable
from coordinator.engines.shared.retry import ThrottledWarnings


async def test_warnings_are_throttled_and_mention_retries(caplog: pytest.LogCaptureFixture) -> None:
    """Warnings are throttled, and mention a retry only when the log is unreachable."""
    complaints = ThrottledWarnings()
    complaints.warn(LogUnreachable("nobody answers"))
    complaints.warn(LogUnreachable("nobody answers"))
    ThrottledWarnings().warn(LogFull("no space"))
    assert [record.getMessage() for record in caplog.records] == [
        "the shared log: nobody answers; retrying",
        "the shared log: no space",
    ]
