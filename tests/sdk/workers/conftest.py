"""One coordinator for the tests of workers, and a namespace for each test."""

from __future__ import annotations

import uuid
from collections.abc import Iterator

import pytest

from coordinator_sdk.testing import CoordinatorProcess, running


@pytest.fixture(scope="package")
def member() -> Iterator[CoordinatorProcess]:
    """Run a coordinator."""
    with running() as process:
        yield process


@pytest.fixture
def namespace() -> str:
    """Return a namespace that no other test uses."""
    return uuid.uuid4().hex
