"""Helpers for the tests of a member's findings."""

from __future__ import annotations

from coordinator_sdk import Client
from coordinator_sdk.testing import EmbeddedCoordinator


async def pass_a_second(server: EmbeddedCoordinator, client: Client) -> None:
    """Advance the clock by a step during which the member keeps looking for problems.

    On a shared log, a member stops looking once the log has been silent for 3 s, and skipped time
    counts as silence. The write makes the log answer before each step.
    """
    await client.kv.put("clock", "")
    server.clock.advance(1)
