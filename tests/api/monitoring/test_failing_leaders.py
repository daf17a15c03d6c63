"""Elections whose leaders keep failing, with a driven clock."""

from __future__ import annotations

import uuid
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator.cli.cluster.doctor import _reported
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionCancel, ElectionResign
from coordinator_sdk.protocol.monitoring import FindingProcess
from coordinator_sdk.protocol.tickets import _TICKET_AFTER_FAILURE
from tests.support.monitored import NS, Monitored, monitored

pytestmark = pytest.mark.medium

KIND = "election_failing"


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


def candidacy(session: int, *, has_failed: bool) -> ElectionCampaign:
    name = uuid.uuid4().hex
    ticket = f"{_TICKET_AFTER_FAILURE if has_failed else 'sdk-'}{name}"
    return ElectionCampaign(NS, "cron", session, name, _TICKET_AFTER_FAILURE.encode(), ticket)


async def lead_briefly(member: Monitored, session: int, *, has_failed: bool) -> None:
    request = candidacy(session, has_failed=has_failed)
    term = await member.call(request)
    await member.call(ElectionResign(NS, "cron", session, request.owner, term.token))


@pytest.mark.parametrize("must_wait", [False, True])
async def test_repeated_failures_are_a_warning_until_they_end(
    member: Monitored, must_wait: bool
) -> None:
    session = await member.session()
    if must_wait:
        await member.call(candidacy(await member.session(), has_failed=False))
    for _ in range(3):
        assert await member.found() == []
        request = candidacy(session, has_failed=True)
        await member.call(request)
        await member.call(ElectionCancel(NS, "cron", request.ticket))
        await member.wait(120, step=10)  # The SDKs' longest pause, and a term that keeps it.
    [finding] = await member.findings()
    assert (finding.kind, finding.domain, finding.name) == (KIND, "elections", "cron")
    assert finding.process == FindingProcess("worker.py", "host-7", 42, "127.0.0.1", "")
    assert [row.level for row in _reported([finding])] == ["warn"]
    await member.wait(40)
    assert await member.found() == []
    assert len(await member.events(f"{KIND}_over")) == 1


@pytest.mark.parametrize(
    ("has_failed", "seconds"),
    [(False, 2), (True, 160), (True, 0)],
    ids=["short terms", "rare failures", "simultaneous failures"],
)
async def test_other_changes_of_leader_are_not_reported(
    member: Monitored, has_failed: bool, seconds: int
) -> None:
    session = await member.session()
    for _ in range(4):
        await lead_briefly(member, session, has_failed=has_failed)
        await member.wait(seconds)
    await member.wait(10)
    await member.assert_never_reported(KIND)


async def test_hand_overs_between_candidates_that_failed_long_ago_are_not_reported(
    member: Monitored,
) -> None:
    requests = [candidacy(await member.session(), has_failed=True) for _ in range(4)]
    for request in requests:
        await member.call(request)
        await member.wait(160, step=10)
    for request in requests:
        await member.call(ElectionCancel(NS, "cron", request.ticket))
        await member.wait(5)
    await member.assert_never_reported(KIND)
