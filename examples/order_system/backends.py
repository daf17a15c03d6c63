"""Simulates the instances of the services ``cards`` and ``warehouse``.

They have tags and health checks like real instances, but no address, because nothing calls them.
The check of one instance always fails, so discovery leaves that instance out.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

from coordinator_sdk import Client

from . import common

INSTANCES = (
    ("cards", "cards-1", "east", ["grpc", "stable"]),
    ("cards", "cards-2", "west", ["grpc", "stable"]),
    ("cards", "cards-3", "west", ["grpc", "canary"]),
    ("warehouse", "warehouse-1", "east", ["http", "primary"]),
    ("warehouse", "warehouse-2", "west", ["http", "replica"]),
)
"""The service, name, zone and tags of each instance."""
UNHEALTHY = "cards-3"


async def check(instance: str) -> None:
    """Check an instance's health. The error's text becomes the reason for its status."""
    if instance == UNHEALTHY:
        raise ConnectionError("the card gateway is unreachable (simulated)")


async def work(client: Client) -> None:
    """Keep the instances registered until this process is stopped."""
    async with contextlib.AsyncExitStack() as registrations:
        for service, instance, zone, tags in INSTANCES:
            await registrations.enter_async_context(
                client.services.register(
                    service,
                    instance=instance,
                    zone=zone,
                    tags=tags,
                    check=partial(check, instance),
                    ttl=common.TTL_SECONDS,
                )
            )
        await asyncio.Event().wait()


if __name__ == "__main__":
    common.run(work)
