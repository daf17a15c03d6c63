"""What is known about releases of etcd."""

import pytest

from coordinator.etcdlog.releases import check_release


@pytest.mark.parametrize("release", ["3.5.0", "3.5.2", "3.3.27", "2.3.8"])
def test_releases_that_lose_writes_are_refused(release: str):
    """Members of 3.5.0 to 3.5.2 may differ, and what is older than 3.4 lacks what we need."""
    (reason,) = check_release(release, has_users=False).refusals
    assert release in reason


@pytest.mark.parametrize(
    "release", ["3.5.36", "3.6.16", "3.7.1", "4.0.0", "3.6.14-rc.1", "", "dev"]
)
def test_nothing_is_said_about_sound_releases(release: str):
    """The newest of each line pass, and so does what can't be judged."""
    assert check_release(release, has_users=True) == ([], [])


def test_warnings_say_what_mends_them():
    """Each fault of a release is named with the first one that has it no more."""
    verdict = check_release("3.5.22", has_users=True)
    assert verdict.refusals == []
    cures = [warning.rpartition("; ")[2] for warning in verdict.warnings]
    assert cures == [f"3.5.{patch} mends it" for patch in (23, 28, 33)]


def test_rights_only_matter_to_those_who_log_in():
    """A fault of users' rights is no matter in an etcd without users; 3.4 never loses it."""
    assert check_release("3.4.45", has_users=False).warnings == []
    (warning,) = check_release("3.4.45", has_users=True).warnings
    assert "a newer line mends it" in warning
