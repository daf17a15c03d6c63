"""Fixtures for the tests of the command-line programs."""

from collections.abc import Iterator

import pytest

from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl


@pytest.fixture
def ctl(server: CoordinatorProcess) -> Iterator[Ctl]:
    """Run coordctl against the file's server, and end its background processes after the test."""
    client = Ctl(server.url.removeprefix("http://"))
    yield client
    client.end()
