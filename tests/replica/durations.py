"""Long durations, and writes that keep the replicated clock moving through them."""

from __future__ import annotations

from coordinator_sdk.protocol.kv import Put
from tests.support.stepped import SteppedMember

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
YEAR_MS = 365 * DAY_MS


def keep_writing(member: SteppedMember, ms: int, step_ms: int = 5000) -> None:
    for _ in range(ms // step_ms):
        member.advance(step_ms)
        member.execute(Put(b"k", b"v"))
