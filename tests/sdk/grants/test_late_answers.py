"""A timeout limits the wait for other holders; a slow cluster does not use it up."""

import asyncio

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import running

pytestmark = pytest.mark.process

STALL_SECONDS = 2.0


@pytest.mark.medium
async def test_a_stalled_member_fails_neither_a_free_lock_nor_a_job() -> None:
    """Calls that do not wait for others succeed although the member stalls for two seconds."""

    async def work() -> int:
        return 7

    with running() as server:
        async with Client(server.url) as client:
            server.pause()
            asyncio.get_running_loop().call_later(STALL_SECONDS, server.resume)
            is_acquired, outcome = await asyncio.gather(
                client.locks.lock("free").try_acquire(), client.jobs.once("new", work, timeout=0)
            )
            assert is_acquired
            assert outcome == 7
