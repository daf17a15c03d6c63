"""A client whose block is canceled releases everything, however often it is canceled again."""

from __future__ import annotations

import asyncio

import anyio
import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.testing import EmbeddedCoordinator
from tests.sdk.holding.kinds import KINDS

HELD = {title: kind for title, kind in KINDS.items() if kind.is_held and not kind.is_call}


@pytest.mark.parametrize("moment", ["in the block", "at its end"])
async def test_a_client_that_anyio_cancels_releases_everything(
    server: EmbeddedCoordinator, client: sync.Client, moment: str
) -> None:
    tasks = asyncio.all_tasks()
    with anyio.CancelScope() as scope:
        async with Client(server.url) as canceled:
            for title, kind in HELD.items():
                await kind.take(kind.make(canceled, title))
            socket = canceled._connection._socket
            scope.cancel()
            if moment == "in the block":
                await anyio.sleep_forever()

    assert scope.cancelled_caught
    assert socket is not None
    assert socket.lost.done()
    assert asyncio.all_tasks() == tasks
    assert [title for title, kind in HELD.items() if kind.is_held(client, title)] == []
