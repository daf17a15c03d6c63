"""Pauses members repeatedly while clients renew their sessions.

The scenario runs complete members in virtual time. A client that renews on time, and fails over
from a silent member, must keep its session. An abandoned session must eventually expire.
"""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import replace

from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.simulation.checkers.leases import live_sessions
from tests.simulation.client import Client
from tests.simulation.network import Broken
from tests.simulation.run import Run, size_of

SESSIONS = 8
TTLS_MS = (3000, 5000, 10_000)
PAUSES = (0.1, 0.25, 0.5, 1.0, 6.0, 30.0)
PAUSES_MAX = 25
PATIENCE_SECONDS = 0.7


class Standstills(Run):
    """One seed, without any fault but these.

    Args:
        seed: Decides everything.
        heartbeat_interval_ms: That of the members.
    """

    def __init__(self, seed: int, heartbeat_interval_ms: int = 50) -> None:
        super().__init__(seed)
        for host in self.cluster.hosts:
            host.config = replace(
                host.config,
                heartbeat_interval=heartbeat_interval_ms,
                election_timeout=10 * heartbeat_interval_ms,
            )
        self.lost: list[str] = []

    async def _play(self) -> None:
        for host in self.cluster.hosts:
            host.boot()
        await self._client().change(Put(b"begin", b""))
        holders = [asyncio.ensure_future(self._keep(self._client())) for _ in range(SESSIONS)]
        await asyncio.sleep(1)
        assert live_sessions(self.record)
        for _ in range(PAUSES_MAX):
            leader = self.cluster.leader or self.rng.choice(self.cluster.hosts)
            leader.pause(span := self.rng.choice(PAUSES))
            await asyncio.sleep(span + self.rng.choice((0.01, 0.1, 2.0)))
        for task in holders:
            task.cancel()
        began = self.loop.now
        await self._until_sessions_ended()
        # Nothing lives on, now that nobody renews it.
        if self.loop.now - began > max(TTLS_MS) / 1000 + 1:
            self.record.violate(f"sessions lived on for {self.loop.now - began:.1f} s")

    async def _keep(self, client: Client) -> None:
        """Keep a session alive, as the SDK does."""
        client.link._patience = PATIENCE_SECONDS
        members = itertools.cycle(self.cluster.hosts)
        session, ttl_ms = client.rng.getrandbits(62) + 1, client.rng.choice(TTLS_MS)
        await client.change(SessionOpen(ttl_ms, session, "simulation"))
        while True:
            await asyncio.sleep(ttl_ms / 3000)
            while True:
                try:
                    left_ms = await client.link.keepalive(session)
                    break
                except (Broken, CoordinatorError):
                    client.link.drop()
                    client.link._hosts = [next(members)]
                    await asyncio.sleep(0.05)
            if not left_ms:
                self.record.violate(
                    f"a session of {ttl_ms} ms was lost while its client renewed it"
                )
                return

    def _judge(self) -> list[str]:
        return []


def seeds(size: int) -> itertools.filterfalse[int]:
    """Return the seeds whose clusters have that many members."""
    return itertools.filterfalse(lambda seed: size_of(seed) != size, itertools.count(1))
