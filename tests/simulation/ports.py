"""The simulated ports of service instances, and their responses to health probes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from coordinator_sdk.protocol.services import Instance

ANSWER_SECONDS = 0.02

PausedProbes = dict[tuple[str, int], list[float]]
"""When probes timed out because their member was paused, by instance name and port."""


class Ports:
    """Answers probes, always well within their timeout."""

    def __init__(self) -> None:
        self.paused_probes: PausedProbes = {}

    async def ask(self, instance: Instance, options: object) -> str:
        """Find out whether an instance works."""
        now = asyncio.get_running_loop().time
        began = now()
        try:
            await asyncio.sleep(ANSWER_SECONDS)
        except asyncio.CancelledError:
            # In virtual time, only a pause keeps a sleep from ending when it is due.
            if now() > began + 2 * ANSWER_SECONDS:
                self.paused_probes.setdefault((instance.instance, instance.port), []).append(now())
            raise
        return trouble_at(instance.port)


def trouble_at(port: int) -> str:
    """Say why nobody answers at a port; nobody ever does at odd ones."""
    return f"port {port} is closed" if port % 2 else ""
