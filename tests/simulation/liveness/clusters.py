"""Clusters with default settings, lasting latency, and links whose traffic is counted."""

from __future__ import annotations

import random
from dataclasses import replace

from coordinator.config import Config
from coordinator.net.peers.limits import TransportLimits
from coordinator.wire.peer import PeerFrame, decode_frame
from tests.simulation.clock import VirtualLoop
from tests.simulation.cluster import Cluster, Host
from tests.simulation.liveness.scenario import Scenario

SLOW_BYTES_PER_SECOND = 50_000
STORM_MESSAGES = 20_000
"""Messages in one second after which the links drop everything, so that a broken run ends."""


class LivenessCluster(Cluster):
    """Members that replicate their log with Raft.

    Attributes:
        messages: How many messages the members have sent.
        slow: The machines that receive only `SLOW_BYTES_PER_SECOND`.
    """

    def __init__(self, loop: VirtualLoop, rng: random.Random, scenario: Scenario) -> None:
        super().__init__(loop, rng, scenario.size)
        self.scenario = scenario
        self.messages = 0
        self.slow: set[str] = set()
        self._busy_until: dict[tuple[str, str], float] = {}
        self._second = 0
        self._messages_before_second = 0
        self.switchboard.fate = self._carry
        self.switchboard.dial_seconds = TransportLimits().handshake_s
        for host in self.hosts:
            host.disk.latency = scenario.sync

    def _config(self, name: str, url: str, initial: str, state: str) -> Config:
        return replace(
            Config(),
            name=name,
            data_dir=name,
            advertise_client_urls=(f"http://{name}",),
            listen_peer_urls=(url,),
            initial_advertise_peer_urls=(url,),
            initial_cluster=initial,
        )

    def one_way_seconds(self) -> float:
        """Return the delay of one message on an idle link."""
        return self.scenario.round_trip / 2 * self.rng.uniform(0.9, 1)

    def _latency(self, source: str, target: str) -> float:
        backlog = self._busy_until.get((source, target), 0) - self.loop.now
        return self.one_way_seconds() + max(0, backlog)

    def _carry(self, source: str, target: str, frame: bytes) -> tuple[()] | None:
        parts = decode_frame(frame)
        count = sum(len(getattr(parts, name)) for name in PeerFrame.__struct_fields__)
        if target in self.slow:
            start = max(self.loop.now, self._busy_until.get((source, target), 0))
            self._busy_until[source, target] = start + len(frame) / SLOW_BYTES_PER_SECOND
        return None if self.count_messages(count - len(parts.clocks) - len(parts.idle)) else ()

    def count_messages(self, count: int) -> bool:
        """Count messages; return False if they are part of a storm, and must be dropped."""
        if int(self.loop.now) != self._second:
            self._second = int(self.loop.now)
            self._messages_before_second = self.messages
        self.messages += count
        if self.messages - self._messages_before_second <= STORM_MESSAGES:
            return True
        if not self.complaints:
            self.complain(f"the members sent over {STORM_MESSAGES} messages in one second")
        return False

    def cut(self, host: Host, *, inbound: bool = True, outbound: bool = True) -> None:
        """Drop a member's traffic in one or both directions."""
        for other in self.hosts:
            if inbound:
                self.switchboard.cut(other.name, host.name)
            if outbound:
                self.switchboard.cut(host.name, other.name)

    def cut_partially(self, host: Host, majority: list[Host]) -> None:
        """Separate a follower from the leader, or the leader from all that would give it a quorum.

        A leader that keeps its quorum is healthy, and those that it cannot reach are the minority.
        """
        leading = [other for other in majority if other.is_leading]
        for other in leading or majority:
            self.switchboard.cut(host.name, other.name)
            self.switchboard.cut(other.name, host.name)

    def heal(self) -> None:
        """Undo all cuts."""
        self.switchboard.heal_all()
