"""The Prometheus metrics of a member, under etcd's names where they mean the same."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.metrics import Metrics, by_label, register_process
from coordinator.net.peers.traffic import register as register_links
from coordinator.net.tls.metrics import register as register_tls
from coordinator.node.faults.serving import Cause

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator.server.serving import Serving


def register(metrics: Metrics, serving: Serving) -> None:
    """Register the metrics of the process, the member and its clients."""
    register_process(metrics)
    node = serving.node
    peer = node.peer_credentials
    register_tls(metrics, lambda: [*serving.credentials, *([peer] if peer else [])])
    register_links(metrics, node.member_id, node.cluster.links)
    metrics.section = "This member"
    metrics.histogram(
        "etcd_disk_wal_fsync_duration_seconds",
        "Log write and sync latency; the 99th percentile should be below 64 ms.",
        node.cluster.sync_times,
    )
    gauge, counter = metrics.gauge, metrics.counter
    gauge(
        "etcd_server_has_leader",
        "Whether this member knows of a leader.",
        lambda: float(node.status().leader != 0),
    )
    gauge(
        "etcd_server_is_leader",
        "Whether this member is the leader.",
        lambda: float(node.status().leader == node.member_id),
    )
    counter(
        "etcd_server_proposals_applied_total",
        "Index of the last applied entry.",
        lambda: node.status().applied_index,
    )
    counter(
        "etcd_server_proposals_committed_total",
        "Index of the last committed entry.",
        lambda: node.status().commit_index,
    )
    _register_log(metrics, node)
    gauge("etcd_debugging_mvcc_keys_total", "Live keys.", lambda: node.status().live_keys)
    gauge("etcd_debugging_mvcc_current_revision", "Current revision.", lambda: node.revision)
    gauge(
        "etcd_debugging_mvcc_compact_revision",
        "Revision of the last compaction.",
        lambda: node.status().compact_revision,
    )
    gauge(
        "etcd_mvcc_db_total_size_in_bytes",
        "Bytes that count toward the cluster's storage quota.",
        lambda: node.status().bytes_used,
    )
    gauge("etcd_server_quota_backend_bytes", "Storage quota.", lambda: node.status().bytes_quota)
    gauge("etcd_debugging_mvcc_watcher_total", "Open watches.", lambda: node.status().watches)
    _register_states(metrics, node)
    gauge("coordinator_leases", "Leases and sessions.", lambda: node.status().leases)
    gauge("coordinator_raft_term", "Current Raft term.", lambda: node.term)
    gauge(
        "coordinator_alarms",
        "Whether an alarm is raised: NOSPACE, or CORRUPT if the members' states differ.",
        lambda: by_label("alarm", {name: name in node.alarms() for name in ("CORRUPT", "NOSPACE")}),
        ("alarm",),
    )
    _register_clients(metrics, serving)


def _register_log(metrics: Metrics, node: Node) -> None:
    metrics.gauge(
        "coordinator_not_serving",
        f"Whether this member is not serving, by cause: {', '.join(Cause)}.",
        lambda: by_label("cause", {each.value: node.serving.cause is each for each in Cause}),
        ("cause",),
    )
    metrics.gauge(
        "coordinator_log_write_pending_seconds",
        "Age of the oldest unfinished write to the log.",
        lambda: node.log_write_pending_ms / 1000,
    )
    metrics.gauge(
        "coordinator_state_write_pending_seconds",
        "Age of the oldest unfinished write to the state database.",
        lambda: node.state_write_pending_ms / 1000,
    )
    metrics.gauge(
        "coordinator_log_behind",
        "Committed entries (or shared log batches) not yet applied.",
        lambda: node.cluster.behind,
    )
    metrics.gauge(
        "coordinator_engine",
        "Storage engine for the log, named in the label.",
        lambda: by_label("engine", {node.cluster.engine: 1}),
        ("engine",),
    )
    metrics.gauge(
        "coordinator_async_standby",
        "Whether PostgreSQL has an asynchronous standby that the settings do not allow.",
        lambda: float(node.cluster.has_unsafe_standby),
    )
    metrics.gauge(
        "coordinator_members_reached",
        "Reachable members, including this one.",
        lambda: 1 + len(node.cluster.reachable_members()),
    )


def _register_states(metrics: Metrics, node: Node) -> None:
    metrics.gauge(
        "coordinator_states_compared_index",
        "Latest log index at which this member's state matched the majority's.",
        lambda: node.cluster.comparison.index,
    )
    metrics.gauge(
        "coordinator_states_differing",
        "Members whose state differs from the majority's, or all voters if no majority agrees.",
        lambda: node.cluster.comparison.differing,
    )
    metrics.counter(
        "coordinator_states_rebuilt_total",
        "Times that this member's state was rebuilt after diverging.",
        lambda: node.cluster.comparison.times_diverged,
    )


def _register_clients(metrics: Metrics, serving: Serving) -> None:
    metrics.section = "Clients"
    gauge, counter = metrics.gauge, metrics.counter
    slots, quotas = serving.connection_slots, serving.quotas
    gauge("coordinator_connections", "Open connections.", lambda: slots.connections)
    counter(
        "coordinator_connections_refused_total",
        "Connections rejected by a connection limit.",
        lambda: slots.refused,
    )
    gauge(
        "coordinator_unfinished_request_bytes",
        "Bytes of partly received requests.",
        lambda: serving.partial_requests.held_bytes,
    )
    counter(
        "coordinator_unfinished_requests_dropped_total",
        "Connections closed because partly received requests used too much memory.",
        lambda: serving.partial_requests.dropped,
    )
    gauge("coordinator_streams", "Open streams, such as watches.", lambda: quotas.streams.total)
    gauge(
        "coordinator_http_streams",
        "Streams over plain HTTP.",
        lambda: quotas.http_streams.total + quotas.visitor_http_streams.total,
    )
    counter(
        "coordinator_over_share_total",
        "Connections and streams rejected by a per-user or total limit.",
        lambda: by_label("what", quotas.refused()),
        ("what",),
    )
    gauge(
        "coordinator_limit",
        "Configured connection, stream and lease limits.",
        lambda: by_label(
            "what",
            {
                "connections": serving.limits.connections,
                "streams": serving.limits.streams,
                "leases": serving.limits.leases,
            },
        ),
        ("what",),
    )
    gauge(
        "coordinator_websockets",
        "Open WebSockets, including standbys.",
        lambda: len(serving.websockets),
    )
    gauge(
        "coordinator_standby_connections",
        "Idle WebSockets that clients keep for failover.",
        lambda: len(serving.connection_slots.standbys),
    )
    gauge(
        "coordinator_requests_in_flight",
        "Unanswered WebSocket requests.",
        lambda: sum(websocket.in_flight for websocket in serving.websockets),
    )
    counter(
        "coordinator_requests_total",
        "Requests by operation.",
        lambda: by_label("operation", serving.dispatcher.served),
        ("operation",),
    )
    metrics.histograms(
        "coordinator_request_duration_seconds",
        "Request latency.",
        serving.dispatcher.times.read,
        ("operation",),
    )
