"""What operators are told of a shared log that does not answer."""

from __future__ import annotations

import pytest

from coordinator.node.shared_log.retry import ThrottledWarnings
from coordinator.sharedlog.ports import LogFull, LogUnreachable


async def test_what_is_tried_again_says_so(caplog: pytest.LogCaptureFixture) -> None:
    """It is told once in a while, and only of a silent log that the replica goes on trying."""
    complaints = ThrottledWarnings()
    complaints.warn(LogUnreachable("nobody answers"))
    complaints.warn(LogUnreachable("nobody answers"))
    ThrottledWarnings().warn(LogFull("no space"))
    assert [record.getMessage() for record in caplog.records] == [
        "the shared log: nobody answers; trying again",
        "the shared log: no space",
    ]
