"""Keep the last hour's samples of selected metrics, for charts."""

from __future__ import annotations

import math
from array import array
from collections import deque
from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.monitoring import ClusterMetricsResult

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from coordinator.metrics import Metrics

SAMPLE_MS: Final = 10_000
SAMPLES_MAX: Final = 360
METRICS: Final = (
    "coordinator_connections",
    "coordinator_leases",
    "coordinator_raft_term",
    "coordinator_requests_in_flight",
    "coordinator_requests_total",
    "coordinator_websockets",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_watcher_total",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_committed_total",
    "grpc_server_handled_total",
    "grpc_server_started_total",
    "process_cpu_seconds_total",
    "process_open_fds",
    "process_resident_memory_bytes",
)
"""The metrics that are sampled, each as the sum over its labels."""


class MetricSamples:
    """Samples of the last hour.

    Args:
        metrics: The member's metrics.
        others: Functions that read additional values, by name.
    """

    def __init__(self, metrics: Metrics, others: Mapping[str, Callable[[], float | None]]) -> None:
        self._metrics = metrics
        self._others = others
        self.names = (*METRICS, *others)
        self._samples: deque[tuple[int, array[float]]] = deque(maxlen=SAMPLES_MAX)

    def sample(self, now_ms: int) -> None:
        """Take a sample."""
        values = [self._metrics.total(name) for name in METRICS]
        values += [read() for read in self._others.values()]
        row = array("d", [math.nan if value is None else value for value in values])
        self._samples.append((now_ms, row))

    def read(self, names: Sequence[str], after_ms: int) -> ClusterMetricsResult:
        """Return the samples taken after ``after_ms``, of the named metrics or of all."""
        rows = [sample for sample in self._samples if sample[0] > after_ms]
        thousandths: dict[str, list[int | None]] = {}
        for name in names or self.names:
            at = self.names.index(name)
            thousandths[name] = [
                None if math.isnan(row[at]) else round(row[at] * 1000) for _, row in rows
            ]
        return ClusterMetricsResult([time_ms for time_ms, _ in rows], thousandths)
