"""A probe's result counts even if the instance is updated while the probe is in flight."""

from __future__ import annotations

import asyncio
import socket

import pytest

from coordinator_sdk import Client
from coordinator_sdk.probes import Http
from coordinator_sdk.testing import running

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


async def test_an_instance_that_is_updated_during_every_probe_becomes_critical() -> None:
    """A process that publishes its load as a weight must not hide a failing server."""
    with (
        socket.create_server(("127.0.0.1", 0)) as target,
        running(options=["--probe-networks", "127.0.0.1/32"]) as server,
    ):
        target.setblocking(False)
        address, port = target.getsockname()
        async with Client(server.url) as client:
            registration = await client.services.register(
                "orders", address=address, port=port, probe=Http(every=1, failures=1)
            )
            for weight in range(2, 10):
                connection, _ = await asyncio.get_running_loop().sock_accept(target)
                with connection:
                    await registration.update(weight=weight)
                    if not await client.services.discover("orders"):
                        return
    pytest.fail("the instance still gets traffic after several failed probes")
