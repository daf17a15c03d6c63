"""The scenario that a seed selects in the liveness mode."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace

FAULTS = (
    "partition",
    "inbound cut",
    "outbound cut",
    "partial partition",
    "pause",
    "stalled disk",
    "flapping",
    "kill",
)
SLOW_SYNC_SECONDS = 3
"""The longest sync during "slow disks" and "slow election", which affect every member."""
SLOW_ELECTION_SECONDS_MIN = 40
"""The disks stay slow for longer than the failover may take."""
FAULT_SECONDS = {3: 15, 10: 15, 40: 40, 70: 20, 200: 6, 600: 4}
"""How long a fault lasts, and how often each duration is drawn."""


@dataclass(frozen=True)
class Scenario:
    """The cluster and its fault; all times are in seconds.

    Attributes:
        round_trip: Between any two members, or between a replica and its log.
        sync: The longest time that a healthy disk takes for a sync.
        hits_leader: Whether the leader, or the replica on duty, is in the faulty minority.
        heals: Whether the fault ends before the run does.
        has_slow_link: Whether the minority must then catch up over a slow link.
    """

    size: int = 3
    round_trip: float = 0.002
    sync: float = 0.004
    fault: str = "partition"
    seconds: float = 10
    hits_leader: bool = False
    heals: bool = True
    has_slow_link: bool = False

    @classmethod
    def draw(cls, seed: int) -> Scenario:
        """Return the scenario of a seed."""
        rng = random.Random(f"liveness {seed}")
        scenario = cls(
            size=rng.choice((3, 3, 3, 5)),
            round_trip=rng.choice((0.002, 0.02, 0.08, 0.15, 0.3)),
            sync=rng.choice((0.004, 0.02, 0.1)),
            fault=rng.choice(FAULTS),
            seconds=rng.choices(list(FAULT_SECONDS), list(FAULT_SECONDS.values()))[0],
            hits_leader=rng.random() < 0.5,
            heals=rng.random() < 0.85,
            has_slow_link=rng.random() < 0.3,
        )
        if rng.random() < 0.1:
            return replace(scenario, fault="slow disks", hits_leader=False, has_slow_link=False)
        if rng.random() < 0.1:
            seconds = max(scenario.seconds, SLOW_ELECTION_SECONDS_MIN)
            return replace(scenario, fault="slow election", seconds=seconds, hits_leader=True)
        return scenario

    @property
    def step(self) -> float:
        """One round trip plus the longest sync."""
        congestion = SLOW_SYNC_SECONDS if self.fault in ("slow disks", "slow election") else 0
        return self.round_trip + self.sync + congestion

    @property
    def request_bound(self) -> float:
        """The longest time that a request may take under a healthy leader."""
        return 0.5 + 4 * self.step

    @property
    def notice_bound(self) -> float:
        """The longest time that a member may keep a client without delivering what is due."""
        # An idle replica learns within a second that its log has grown, and then waits for three.
        return (2 if self.fault == "stalled disk" else 4) + self.request_bound

    @property
    def failover_bound(self) -> float:
        """The longest time from the start of a fault until the majority has such a leader."""
        return 4.5 + 4 * self.step
