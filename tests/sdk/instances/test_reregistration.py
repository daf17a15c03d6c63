"""Registrations after the cluster has been replaced."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack

import pytest

from coordinator_sdk import Client, ClusterMismatch, sync
from coordinator_sdk.testing import running
from coordinator_sdk.web import ServedPort
from tests.support.listeners import listening
from tests.support.waiting import until

pytestmark = [pytest.mark.process, pytest.mark.slow]


async def test_services_return_to_an_empty_cluster_but_locks_do_not() -> None:
    """Registrations move with their changes, and end with their client."""
    with running() as server, ExitStack() as stack:
        blocking = stack.enter_context(sync.Client(server.url))
        other = blocking.services.register("orders", instance="sync")
        async with (
            listening() as port,
            Client(server.url) as client,
            ServedPort(client, "orders", port, instance="port") as served,
        ):
            own = await client.services.register("orders", instance="async")
            await own.update(weight=7)
            await until(lambda: served.registration is not None)
            shared = served.registration
            assert shared is not None
            server.kill()
            server.wipe()
            await asyncio.to_thread(server.start)
            for registration in (own, other, shared):
                await until(lambda one=registration: one.registrations > 1)  # type: ignore[misc]
            async with Client(server.url) as caller:
                found = await caller.services.discover("orders")
            weights = {instance.instance: instance.weight for instance in found}
            assert weights == {"async": 7, "port": 1, "sync": 1}
            with pytest.raises(ClusterMismatch):
                await client.locks.lock("report").acquire()
        async with Client(server.url) as caller:
            assert [one.instance for one in await caller.services.discover("orders")] == ["sync"]
