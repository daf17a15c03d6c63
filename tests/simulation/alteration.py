"""Injects state divergence into one member, which the cluster must detect and rebuild.

Only the hash chain is altered, as if an entry had had a different effect. Clients therefore never
read wrong data, and all other guarantees can still be checked.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass

from coordinator.wire.command import LOWEST
from tests.simulation.cluster import Cluster

ALTERED_SHARE = 0.4
"""Share of the runs, of those in which members stay, in which it happens."""
PAUSE_SECONDS = 6.0


@dataclass
class Alteration:
    """Alters the state of one member after the other.

    Args:
        may_lose_one: Whether a majority is left while one member is no use.
        altered: Takes the ids of the members.
        share: How probable it is that it happens at all.
    """

    cluster: Cluster
    rng: random.Random
    may_lose_one: Callable[[], bool]
    altered: dict[int, None]
    share: float = ALTERED_SHARE
    is_ending: bool = False

    async def work(self) -> None:
        """Do it now and then, where members stay what they are."""
        if self.rng.random() >= self.share:
            return
        while not self.is_ending:
            await asyncio.sleep(1 + self.rng.random() * PAUSE_SECONDS)
            if not self.is_ending and not self.altered and self.may_lose_one():
                self._alter()

    def _alter(self) -> None:
        host = self.rng.choice(self.cluster.wanted)
        node = host.node
        if node is None or node.machine.format < LOWEST or node.machine.differs_from:
            return
        self.cluster.counts["altered states"] += 1
        self.cluster.note(f"{host.name}: the state is altered")
        self.altered[node.member_id] = None
        node.machine.hash_chain.value = self.rng.randbytes(16)
