"""Let requests wait for a leader, for clients that would not retry after a refusal."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import Unavailable

if TYPE_CHECKING:
    from coordinator.node.faults.serving import ServingState

EXTRA_WAIT_SECONDS: Final = 5.0
"""How long a request waits in addition to two election timeouts, as in etcd."""


class LeaderWait:
    """Tracks whether there is a leader, and wakes the requests that wait for one.

    Args:
        leader_watch: Reports when the leader is lost and found.
        election_timeout_ms: How long an election may take.

    Attributes:
        is_needed: Whether there has been no leader for so long that requests are refused.
        timeout_s: How long a request waits.
    """

    def __init__(self, leader_watch: ServingState, election_timeout_ms: int) -> None:
        self.is_needed = False
        self._elected = asyncio.Event()
        self.timeout_s = EXTRA_WAIT_SECONDS + 2 * election_timeout_ms / 1000
        leader_watch.on_lost.append(self._on_lost)
        leader_watch.on_found.append(self._on_found)

    def _on_lost(self) -> None:
        self.is_needed = True
        self._elected.clear()

    def _on_found(self) -> None:
        self.is_needed = False
        self._elected.set()

    async def until_found(self) -> None:
        """Wait until there is a leader again.

        Raises:
            Unavailable: No leader was elected within the timeout.
        """
        if not self.is_needed:
            return
        try:
            async with asyncio.timeout(self.timeout_s):
                await self._elected.wait()
        except TimeoutError:
            raise Unavailable("no leader was elected in time") from None
