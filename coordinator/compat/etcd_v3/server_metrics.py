"""Metrics under etcd's names that exist only for etcd's own alerts and dashboards."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.metrics import DISK_BOUNDS, Histogram, open_files, open_files_max
from coordinator.operations.health import ETCD_CLUSTER_VERSION, ETCD_VERSION

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.metrics import Labels, Metrics, Sample
    from coordinator.net.peers.traffic import LinkState
    from coordinator.server.serving import Serving

ROUND_TRIP_BOUNDS: Final = (0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.0032, *DISK_BOUNDS[3:12])
"""Buckets like etcd's, from a tenth of a millisecond to two seconds."""


def register(metrics: Metrics, serving: Serving) -> None:
    """Register these metrics."""
    node = serving.node
    cluster, replica = node.cluster, node.replica
    metrics.section = "etcd compatibility"
    gauge, counter = metrics.gauge, metrics.counter
    metrics.histogram(
        "etcd_disk_backend_commit_duration_seconds",
        "Duration of background commits to the state database.",
        cluster.commit_times,
    )
    gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "The same as `etcd_mvcc_db_total_size_in_bytes`: free space does not count.",
        lambda: node.status().bytes_used,
    )
    counter(
        "etcd_server_leader_changes_seen_total",
        "Leader changes seen by this member.",
        lambda: cluster.leader_watch.leaders_seen,
    )
    gauge(
        "etcd_server_proposals_pending",
        "Proposals waiting to be committed.",
        lambda: replica.pending,
    )
    counter(
        "etcd_server_proposals_failed_total",
        "Proposals that failed or whose outcome is unknown.",
        lambda: replica.refused,
    )
    answers = serving.health_answers
    counter("etcd_server_health_success", "Successful `/health` checks.", lambda: answers[True])
    counter("etcd_server_health_failures", "Failed `/health` checks.", lambda: answers[False])
    counter(
        "etcd_debugging_server_lease_expired_total",
        "The same as `coordinator_leases_expired_total`.",
        lambda: node.machine.leases_expired,
    )
    gauge(
        "etcd_server_is_learner",
        "Whether this member is a learner.",
        lambda: float(node.member_id in node.machine.conf_state.learners),
    )
    gauge("os_fd_used", "The same as `process_open_fds`.", open_files)
    gauge("os_fd_limit", "The same as `process_max_fds`.", open_files_max)
    _register_constants(metrics, f"{node.member_id:x}")
    _register_round_trips(metrics, cluster.links)


def _register_constants(metrics: Metrics, member: str) -> None:
    """Register the constant metrics, which have the value 1 and their information in a label."""
    for name, help, label, value in (
        ("etcd_server_id", "This member's ID.", "server_id", member),
        ("etcd_server_version", "The reported etcd version.", "server_version", ETCD_VERSION),
        (
            "etcd_cluster_version",
            "The etcd version that the cluster reports.",
            "cluster_version",
            ETCD_CLUSTER_VERSION.rpartition(".")[0],
        ),
    ):
        sample: Sample = ((label, value),), 1.0
        metrics.gauge(name, help, partial(list, [sample]), (label,))


def _register_round_trips(metrics: Metrics, links: Callable[[], list[LinkState]]) -> None:
    round_trips: dict[int, Histogram] = {}

    def sampled() -> list[tuple[Labels, Histogram]]:
        for link in links():
            if link.round_trip_s is not None:
                times = round_trips.setdefault(link.member, Histogram(ROUND_TRIP_BOUNDS))
                times.observe(link.round_trip_s)
        return [((("To", f"{member:x}"),), times) for member, times in round_trips.items()]

    metrics.histograms(
        "etcd_network_peer_round_trip_time_seconds",
        "Histogram of `coordinator_peer_round_trip_seconds`, sampled at each scrape.",
        sampled,
        ("To",),
    )
