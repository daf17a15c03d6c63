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


async def test_a_new_registration_does_not_inherit_the_result_of_its_predecessor() -> None:
    """A probe that was sent before a deregistration says nothing about the next process."""
    with (
        socket.create_server(("127.0.0.1", 0)) as target,
        running(options=["--probe-networks", "127.0.0.1/32"]) as server,
    ):
        target.setblocking(False)
        address, port = target.getsockname()
        accept = asyncio.get_running_loop().sock_accept
        async with Client(server.url) as client:

            async def register():
                probe = Http(every=3, failures=1)
                return await client.services.register(
                    "orders", instance="a", address=address, port=port, probe=probe
                )

            predecessor = await register()
            with (await accept(target))[0]:
                await predecessor.deregister()
                await register()
            with (await accept(target))[0]:  # The first probe has failed by now.
                assert [each.instance for each in await client.services.discover("orders")] == ["a"]
