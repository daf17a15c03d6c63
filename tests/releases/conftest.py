"""The released commits, unpacked once."""

import pytest

from tests.releases.released import RELEASES, Release, release_id, release_of


@pytest.fixture(scope="session", params=RELEASES, ids=release_id)
def release(request: pytest.FixtureRequest) -> Release:
    """Each release."""
    return release_of(request.param)
