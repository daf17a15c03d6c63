"""The released commits, unpacked once."""

import pytest

from tests.releases.released import FORMATS, Release, release_of


@pytest.fixture(scope="session", params=sorted(FORMATS), ids="format{}".format)
def release(request: pytest.FixtureRequest) -> Release:
    """Each release, by the newest format that it knows."""
    return release_of(request.param)
