"""Where instances are in the simulation, and what a probe finds there."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from coordinator_sdk.protocol.services import Instance


class Ports:
    """Answers probes, always well within their timeout.

    Attributes:
        unanswered: How many probes ended without an answer, by instance name and port. That
            happens if the member that sends them is paused for longer than the timeout. The key
            has no version, because a new registration at the same port keeps the last result.
    """

    def __init__(self) -> None:
        self.unanswered: Counter[tuple[str, int]] = Counter()

    async def ask(self, instance: Instance, options: object) -> str:
        """Find out whether an instance works."""
        self.unanswered[instance.instance, instance.port] += 1
        await asyncio.sleep(0.02)
        self.unanswered[instance.instance, instance.port] -= 1
        return trouble_at(instance.port)


def trouble_at(port: int) -> str:
    """Say why nobody answers at a port; nobody ever does at odd ones."""
    return f"port {port} is closed" if port % 2 else ""
