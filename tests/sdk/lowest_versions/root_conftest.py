"""Replaces ``tests/conftest.py``, which imports the server, where only the SDK is installed."""

from collections.abc import AsyncIterator, Iterator

import pytest
from hypothesis import HealthCheck, settings

from coordinator_sdk import Client
from coordinator_sdk.testing import CoordinatorProcess, running

settings.register_profile(
    "ci", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("ci")


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    """Start a coordinator for the tests of one file."""
    with running() as process:
        yield process


@pytest.fixture
async def client(server: CoordinatorProcess) -> AsyncIterator[Client]:
    """Connect a client to it."""
    async with Client(server.url) as connected:
        yield connected
