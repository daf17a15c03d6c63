"""The checkers of the guarantees. Each takes a run's history, and returns its violations."""

from __future__ import annotations

from tests.simulation.checkers.circles import check_circles
from tests.simulation.checkers.consumers import check_consumers
from tests.simulation.checkers.groups import check_groups
from tests.simulation.checkers.handovers import check_hand_overs
from tests.simulation.checkers.jobs import check_jobs
from tests.simulation.checkers.latches import check_latches
from tests.simulation.checkers.leases import check_leases, live_sessions
from tests.simulation.checkers.limits import check_limits
from tests.simulation.checkers.locks import check_locks
from tests.simulation.checkers.probes import check_probes
from tests.simulation.checkers.reads import check_final_state, check_reads
from tests.simulation.checkers.schedules import check_schedules
from tests.simulation.checkers.semaphores import check_semaphores
from tests.simulation.checkers.topics import check_topics
from tests.simulation.checkers.watches import check_watches
from tests.simulation.checkers.writes import check_writes

__all__ = [
    "check_circles",
    "check_final_state",
    "check_hand_overs",
    "check_leases",
    "check_groups",
    "check_jobs",
    "check_consumers",
    "check_latches",
    "check_limits",
    "check_locks",
    "check_probes",
    "check_reads",
    "check_semaphores",
    "check_schedules",
    "check_topics",
    "check_watches",
    "check_writes",
    "live_sessions",
]
