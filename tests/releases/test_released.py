"""Released versions are unpacked from the git history."""

import pytest

from tests.releases.released import FORMATS, release_of


def test_a_missing_commit_fails_the_test(monkeypatch: pytest.MonkeyPatch) -> None:
    """A clone without a released commit causes a failure that names the remedy, not a skip."""
    monkeypatch.setitem(FORMATS, 1, "1" * 40)
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception)) as outcome:
        release_of(1)
    assert outcome.type is pytest.fail.Exception
    assert "git fetch --unshallow" in str(outcome.value)
