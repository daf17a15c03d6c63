"""Clients that only wait or watch, so that no timeout of a request makes them leave a member."""

from __future__ import annotations

from typing import Any

from coordinator.domains.locks.model import LOCKS
from coordinator.node.node import Node
from coordinator_sdk.protocol.kv import Watch
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from tests.simulation.cluster import Host
from tests.simulation.liveness.clusters import LivenessCluster
from tests.simulation.workload import Records

HOLDER_SESSION = 1
WAITER_SESSION = 2
"""`Load` opens and renews both sessions."""


class PassiveClient:
    """Watches all keys and waits for a lock at one member, until that member releases it.

    Args:
        cluster: Receives the complaints.
        home: The machine that the client uses first.
        standby: A machine of the majority, to which it moves.
    """

    def __init__(self, cluster: LivenessCluster, home: Host, standby: Host) -> None:
        assert home.node is not None
        assert standby.node is not None
        self._cluster = cluster
        self._name = home.name
        self._standby = standby
        self._standby_node = standby.node
        self._token = 0
        self._released_at: float | None = None
        self._watch_at(home.node)
        home.node.serving.on_lost.append(self.move)

    def _watch_at(self, node: Node) -> None:
        self._node = node
        self._heard_at = self._cluster.loop.now
        self._watcher = node.hub.watch_local(Watch(b"\0", b"\0"), self._on_events)

    def _on_events(self, revision: int, events: list[Any]) -> None:
        self._heard_at = self._cluster.loop.now

    def move(self) -> None:
        """Continue at the standby."""
        if self._node is not self._standby_node:
            self._cluster.counts["moved clients"] += 1
            self._node.hub.cancel(self._watcher.sink, self._watcher.stream)
            self._watch_at(self._standby_node)

    def queue_up(self) -> None:
        """Let another session take the lock, and queue behind it."""
        assert self._standby.life is not None
        self._standby.life.start(self._queue_up())

    async def _queue_up(self) -> None:
        execute = self._standby_node.execute
        held = await execute(LockAcquire("default", self._name, HOLDER_SESSION, "holder", "holder"))
        self._token = held.result.token
        await execute(LockAcquire("default", self._name, WAITER_SESSION, "waiter", "waiter"))

    def release_lock(self) -> None:
        """Let the holder release the lock, which passes to this client."""
        assert self._standby.life is not None
        self._standby.life.start(self._release())

    async def _release(self) -> None:
        release = LockRelease("default", self._name, HOLDER_SESSION, "holder", self._token)
        await self._standby_node.execute(release)
        self._released_at = self._cluster.loop.now

    def check(self, failover_ends: float) -> None:
        """Report a grant or an event that is overdue."""
        cluster = self._cluster
        oldest = cluster.loop.now - cluster.scenario.notice_bound
        if self._released_at is not None:
            if self._is_granted():
                cluster.counts["awaited grants"] += 1
                self._released_at = None
            elif self._released_at < oldest:
                cluster.complain(f"the waiter at {self._name} has not learned of its grant")
        if max(self._heard_at, failover_ends) < oldest:
            cluster.complain(f"the watcher at {self._name} receives no events")

    def _is_granted(self) -> bool:
        ticket = LOCKS.ticket(Records(self._node), "default", self._name, "waiter")
        return ticket.state == "granted"
