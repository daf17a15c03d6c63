"""A real member, in place of the model that the other tests of the SDK use."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from uuid import uuid4

import pytest

from coordinator_sdk.testing import CoordinatorProcess, running
from tests.sdk.shards.world import World


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    with running() as member:
        yield member


@pytest.fixture
async def world(server: CoordinatorProcess) -> AsyncIterator[World]:
    async with contextlib.AsyncExitStack() as stack:
        made = World(server.url, f"n{uuid4().hex}", stack)
        made.client = await made.connect()
        yield made
