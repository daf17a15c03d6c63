"""Latches and groups through the SDK: trying once, expiry and removal."""

from __future__ import annotations

from datetime import timedelta

import pytest

from coordinator_sdk import AcquireTimeout, Client
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.timeout(60)]


@pytest.mark.medium
async def test_a_timeout_of_zero_tries_once(server: CoordinatorProcess) -> None:
    """An open latch, a complete group and its barrier pass; incomplete ones fail."""
    async with Client(server.url) as client:
        latch = client.groups.latch("once", 1)
        with pytest.raises(AcquireTimeout, match="not all 1 parties arrived"):
            await latch.wait(timeout=0)
        await latch.arrive()
        await latch.wait(timeout=timedelta(0))
        assert (await client.latches.remove("once")).changed
        assert await client.latches.list("once") == []
        async with client.groups.join("alone", size=1, timeout=0) as member:
            await member.barrier(timeout=0)
        with pytest.raises(AcquireTimeout):
            async with client.groups.join("pair", size=2, timeout=timedelta(0)):
                pass


async def test_a_latch_expires(server: CoordinatorProcess) -> None:
    """The cluster removes it."""
    async with Client(server.url) as client:
        latch = client.groups.latch("brief", 1, expire_after=timedelta(milliseconds=50))
        async with client.kv.watch(prefix=b"", system=True) as changes:
            await latch.arrive()
            while (await client.latches.get("brief")).count:
                await anext(changes)
