"""Where instances are in the simulation, and what a probe finds there."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from coordinator_sdk.protocol.services import Instance


async def ask(instance: Instance, options: object) -> str:
    """Find out whether an instance works."""
    await asyncio.sleep(0.02)
    return trouble_at(instance.port)


def trouble_at(port: int) -> str:
    """Say why nobody answers at a port; nobody ever does at odd ones."""
    return f"port {port} is closed" if port % 2 else ""
