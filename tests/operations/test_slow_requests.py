"""A member's list of its slowest requests and their callers."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.api.login.caller import Caller
from coordinator.api.slow_requests import KEPT_MAX, SlowRequests
from coordinator_sdk.protocol.cluster import SlowList, SlowListResult
from coordinator_sdk.protocol.kv import LeaseList, Range
from coordinator_sdk.protocol.locks import LockGet
from tests.support.member import running

CALLER = Caller(origin="10.0.0.9:1")


def test_the_slowest_requests_are_kept_with_their_caller() -> None:
    """However many requests are slow, the slowest are kept, with a name or key and the caller."""
    slow = SlowRequests()
    slow.record("kv.range", Range(b"config/"), replace(CALLER, actor="ada"), 9.5)
    for number in range(1000):
        slow.record("locks.get", LockGet("default", f"n{number}"), CALLER, 0.05 + number / 1000)
    first, second, *_ = slow.slowest(KEPT_MAX)
    assert (first.operation, first.about, first.user, first.took_us) == (
        *("kv.range", "config/", "ada"),
        9_500_000,
    )
    assert (second.about, second.peer) == ("n999", "10.0.0.9:1")
    assert len(slow.slowest(10_000)) <= 2 * KEPT_MAX


@pytest.mark.medium
async def test_requests_are_timed_after_the_first_listing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After the first listing, slow requests are recorded, also of types served before."""
    monkeypatch.setattr("coordinator.api.operation_times.SLOW_SECONDS", 0.0)
    async with running(tmp_path) as member, member.web_socket() as client:
        await client.call(Range(b"before"))
        assert (await client.call(SlowList(), SlowListResult)).requests == []
        await client.call(Range(b"looked-at"))
        await client.call(LeaseList())
        listed = await client.call(SlowList(), SlowListResult)
        measured = {(one.operation, one.about) for one in listed.requests}
        assert measured >= {("kv.range", "looked-at"), ("leases.list", "")}
        assert ("kv.range", "before") not in measured
        assert listed.since_ms
        refused = await client.call(SlowList(limit=0))
        assert refused.code == "invalid_request"
