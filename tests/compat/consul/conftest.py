"""Fixtures that serve Consul's API."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator_sdk.testing import CoordinatorProcess, running
from tests.compat.consul.servers import running_agent, running_consul


@pytest.fixture
def member() -> Iterator[CoordinatorProcess]:
    """Start an empty cluster of one member."""
    with running() as process:
        yield process


@pytest.fixture
def agent(member: CoordinatorProcess, tmp_path: Path) -> Iterator[str]:
    """Start an agent, and return its address."""
    with running_agent(tmp_path, member.url) as (address, _):
        yield address


@pytest.fixture
def consul(tmp_path: Path) -> Iterator[str]:
    """Start a real Consul, and return its address."""
    with running_consul(tmp_path) as address:
        yield address


@pytest.fixture(params=["agent", "consul"])
def address(request: pytest.FixtureRequest) -> str:
    """Return each server in turn; the run against Consul shows that the test itself is right."""
    return str(request.getfixturevalue(request.param))
