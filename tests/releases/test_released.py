"""Released versions are unpacked from the git history."""

from pathlib import Path

import pytest

from tests.releases.released import FORMATS, unpack


def test_a_missing_commit_fails_the_test(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A clone without a released commit causes a failure that names the remedy, not a skip."""
    monkeypatch.setitem(FORMATS, 1, "1" * 40)
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception)) as outcome:
        unpack(1, tmp_path)
    assert outcome.type is pytest.fail.Exception
    assert "git fetch --unshallow" in str(outcome.value)
