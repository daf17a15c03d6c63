"""What is known about releases of etcd."""

import pytest

from coordinator.engines.etcd.releases import check_release


@pytest.mark.parametrize("release", ["3.5.0", "3.5.2", "3.3.27", "2.3.8"])
def test_releases_that_lose_writes_are_refused(release: str):
    """Members running 3.5.0 to 3.5.2 may diverge, and releases before 3.4 lack what we need."""
    (reason,) = check_release(release, has_users=False).refusals
    assert release in reason


@pytest.mark.parametrize(
    "release", ["3.5.36", "3.6.16", "3.7.1", "4.0.0", "3.6.14-rc.1", "", "dev"]
)
def test_sound_releases_cause_no_warning(release: str):
    """The newest release of each line passes, and so does a version that cannot be judged."""
    assert check_release(release, has_users=True) == ([], [])


def test_warnings_name_the_release_with_the_fix():
    """Each fault of a release is reported with the first release that fixes it."""
    verdict = check_release("3.5.22", has_users=True)
    assert verdict.refusals == []
    cures = [warning.rpartition("; ")[2] for warning in verdict.warnings]
    assert cures == [f"fixed in 3.5.{patch}" for patch in (23, 28, 33)]


def test_permission_faults_matter_only_with_users():
    """A fault in user permissions is irrelevant in an etcd without users; no 3.4 release fixes
    it."""
    assert check_release("3.4.45", has_users=False).warnings == []
    (warning,) = check_release("3.4.45", has_users=True).warnings
    assert "fixed in a newer minor release" in warning
