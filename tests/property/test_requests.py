"""No valid request stops a member, gets ``internal``, or is lost in a restart.

A seed does not fix a trial. CI therefore fails only on a violation, and the tests of how far a
trial gets run at night.
"""

from types import SimpleNamespace

import pytest

from coordinator.recipes.schedules import api as schedules_api
from coordinator.recipes.schedules.timetable import timetable_of
from tests.property.requests.trial import Coverage, Trial, Violation


@pytest.mark.medium
@pytest.mark.timeout(180)
async def test_a_member_survives_valid_requests(tmp_path):
    """A trial finds no violation, while time passes and the member restarts."""
    coverage = Coverage()
    for seed in (1, 2):
        await Trial(seed, tmp_path / str(seed), coverage).run(steps=600)
    assert coverage.restarts >= 2  # Each trial ends with a restart.


@pytest.mark.nightly
async def test_the_generated_requests_reach_every_operation(tmp_path):
    """Every operation gets generated requests, and most operations succeed."""
    coverage = Coverage()
    for seed in (1, 2):
        await Trial(seed, tmp_path / str(seed), coverage).run(steps=600)
    assert coverage.operations - coverage.sent.keys() == set()
    assert len(coverage.succeeded) > len(coverage.operations) * 2 / 3


@pytest.mark.provokes_failures
@pytest.mark.nightly
@pytest.mark.timeout(300)
async def test_a_schedule_that_cannot_be_planned_would_be_found(tmp_path, monkeypatch):
    """Without the check of a cron expression in its own zone, the generated requests find one.

    The trial ends at the violation, and its limit is far above the few hundred steps that it needs
    on average.
    """

    def check_in_utc_only(every, zone):
        return SimpleNamespace(after=lambda at_ms: 0, offset_s=timetable_of(every, zone).offset_s)

    monkeypatch.setattr(schedules_api, "timetable_of", check_in_utc_only)
    with pytest.raises(Violation, match=r"Planning a schedule failed .* never runs"):
        await Trial(1, tmp_path, Coverage()).run(steps=15_000, only="schedules.")
