"""Fixtures that run a guarantee's test on one member and on three."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.promises.members import AnyMembers, simulated

SLOW_ON_THREE = {
    "test_a_holder_notices_its_loss_before_the_next_grant",
    "test_a_job_runs_once_despite_broken_connections",
    "test_a_planned_time_has_one_run",
    "test_anonymous_requests_are_rejected",
    "test_disk_space_is_reclaimed",
    "test_retention_continues_under_new_leaders_with_wrong_clocks",
}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Leave the long runs on three members to the slow tests, and all but each test's first one."""
    seen: set[str] = set()
    for item in items:
        if not isinstance(item, pytest.Function) or item.path.parent != Path(__file__).parent:
            continue
        if hasattr(item, "callspec") and item.callspec.id.startswith("three"):
            if item.originalname in seen or item.originalname in SLOW_ON_THREE:
                item.add_marker(pytest.mark.slow)
                item.add_marker(pytest.mark.timeout(180))
            seen.add(item.originalname)


@pytest.fixture(params=[1, 3], ids=["one", "three"])
def size(request: pytest.FixtureRequest) -> int:
    """The number of members."""
    count: int = request.param
    return count


@pytest.fixture
def member(size: int) -> Iterator[AnyMembers]:
    """One member, or three, in virtual time."""
    with simulated(size) as members:
        yield members
