"""Write the dashboards for Grafana, whose panels are listed here.

Run as ``python -m tools.grafana_dashboards``; a test fails when the files are out of date.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).resolve().parent.parent / "dashboards" / "grafana"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
COLUMNS = 24


@dataclass(frozen=True)
class Panel:
    """A panel of a dashboard.

    Attributes:
        title: What it shows.
        about: An explanation for a first-time viewer.
        unit: Grafana's name of the unit.
        queries: What it draws, as pairs of a query and the name of its lines.
        kind: Grafana's panel type.
        width: In columns, out of 24.
        is_bad_above: From this value on it is red; None for never.
    """

    title: str
    about: str
    unit: str
    queries: tuple[tuple[str, str], ...]
    kind: str = "timeseries"
    width: int = 8
    is_bad_above: float | None = None

    def written(self, number: int, place: dict[str, int]) -> dict[str, Any]:
        """Return the panel as Grafana's JSON."""
        steps: list[dict[str, Any]] = [{"color": "green", "value": None}]
        if self.is_bad_above is not None:
            steps.append({"color": "red", "value": self.is_bad_above})
        defaults = {"unit": self.unit, "min": 0, "thresholds": {"mode": "absolute", "steps": steps}}
        return {
            "id": number,
            "type": self.kind,
            "title": self.title,
            "description": self.about,
            "datasource": SOURCE,
            "gridPos": place,
            "fieldConfig": {"defaults": defaults, "overrides": []},
            "targets": [
                {"refId": chr(65 + at), "datasource": SOURCE, "expr": query, "legendFormat": name}
                for at, (query, name) in enumerate(self.queries)
            ],
        }


def stat(title: str, about: str, query: str, unit: str = "none", bad: float | None = None) -> Panel:
    """Make a small panel with one number."""
    return Panel(title, about, unit, ((query, ""),), "stat", 4, bad)


def quantile(metric: str, by: str, share: float = 0.99) -> str:
    """Return the query for a quantile of a histogram."""
    rate = f"rate({metric}_bucket{JOB}[$__rate_interval])"
    return f"histogram_quantile({share}, sum by ({by}, le) ({rate}))"


def of_members(query: str) -> str:
    """Restrict a query to members. Other programs in the job may export the same metric."""
    return f"{query} and on (instance) coordinator_raft_term{JOB}"


JOB = '{job=~"$job"}'
MEMBER = "{{instance}}"
DOMAIN = "{{domain}}"
STATE = "{{state}}"
LEADERLESS = f"1 - etcd_server_has_leader{JOB}"
QUOTA_USED = f"etcd_mvcc_db_total_size_in_bytes{JOB} / etcd_server_quota_backend_bytes{JOB}"


CLUSTER = (
    stat(
        "Members that answer",
        "Those that Prometheus reaches.",
        f"count(coordinator_raft_term{JOB}) or vector(0)",
    ),
    stat(
        "Without a leader",
        "Members that refuse changes.",
        f"sum({of_members(LEADERLESS)})",
        bad=1,
    ),
    stat(
        "States that differ", "0 in good health.", f"max(coordinator_states_differing{JOB})", bad=1
    ),
    stat(
        "No room left",
        "1 if puts are refused.",
        'max(coordinator_alarms{job=~"$job",alarm="NOSPACE"})',
        bad=1,
    ),
    stat(
        "Used of the quota",
        "At 100 % puts are refused.",
        f"max({of_members(QUOTA_USED)})",
        "percentunit",
        0.8,
    ),
    stat("Sessions", "Processes that live.", f"max(coordinator_sessions{JOB})"),
    Panel(
        "Who leads",
        "1 for the leader.",
        "none",
        ((of_members(f"etcd_server_is_leader{JOB}"), MEMBER),),
    ),
    Panel(
        "Entries committed",
        "Changes that a majority has stored.",
        "ops",
        (
            (
                of_members(f"rate(etcd_server_proposals_committed_total{JOB}[$__rate_interval])"),
                MEMBER,
            ),
        ),
    ),
    Panel(
        "Requests of clients",
        "Of all operations together, by member.",
        "ops",
        ((f"sum by (instance) (rate(coordinator_requests_total{JOB}[$__rate_interval]))", MEMBER),),
    ),
    Panel(
        "Time of operations, 99th percentile",
        "Until a request has its answer.",
        "s",
        ((quantile("coordinator_request_duration_seconds", "operation"), "{{operation}}"),),
    ),
    Panel(
        "Time to sync the log, 99th percentile",
        "Every change waits for this on a majority of the disks.",
        "s",
        ((of_members(quantile("etcd_disk_wal_fsync_duration_seconds", "instance")), MEMBER),),
    ),
    Panel(
        "Oldest unfinished disk write",
        "This keeps rising while a disk hangs.",
        "s",
        (
            (f"coordinator_log_write_pending_seconds{JOB}", "{{instance}} log"),
            (f"coordinator_state_write_pending_seconds{JOB}", "{{instance}} state database"),
        ),
    ),
    Panel(
        "Members that are not serving",
        "Their clients move to other members.",
        "short",
        ((f"sum by (cause) (coordinator_not_serving{JOB})", "{{cause}}"),),
    ),
    Panel(
        "Round trip between members",
        "As the members measure it.",
        "s",
        ((f"coordinator_peer_round_trip_seconds{JOB}", "{{instance}} to {{To}}"),),
    ),
    Panel(
        "Connections of clients",
        "Open ones.",
        "none",
        ((f"coordinator_connections{JOB}", MEMBER),),
    ),
    Panel(
        "Memory",
        "Resident memory of each member.",
        "bytes",
        ((of_members(f"process_resident_memory_bytes{JOB}"), MEMBER),),
    ),
    Panel(
        "CPU",
        "Cores that each member uses; it can use little more than one.",
        "none",
        ((of_members(f"rate(process_cpu_seconds_total{JOB}[$__rate_interval])"), MEMBER),),
    ),
    Panel(
        "Refused, by what there was too much of",
        "A client, or all together, wanted more than their share.",
        "ops",
        (
            (
                f"sum by (what) (rate(coordinator_over_share_total{JOB}[$__rate_interval]))",
                "{{what}}",
            ),
        ),
    ),
    Panel(
        "Watches and subscriptions",
        "Open streams.",
        "none",
        ((f"coordinator_streams{JOB}", MEMBER),),
    ),
    Panel(
        "Leases that expired",
        "Their programs ended without a goodbye, hang, or can't reach the cluster.",
        "ops",
        ((f"max(rate(coordinator_leases_expired_total{JOB}[$__rate_interval]))", "expired"),),
    ),
)

DOMAINS = (
    stat("Services", "Those with an instance.", f"max(coordinator_services{JOB})"),
    stat(
        "Unserved services",
        "None of their instances takes traffic.",
        f"max(coordinator_services_unserved{JOB})",
        bad=1,
    ),
    stat("Locks held", "And shared.", 'max(coordinator_holders{job=~"$job",domain="locks"})'),
    stat(
        "Longest wait for a lock",
        "Of those who wait now.",
        'max(coordinator_waiter_oldest_seconds{job=~"$job",domain="locks"})',
        "s",
        600,
    ),
    stat("Topics", "All of them.", f"max(coordinator_topics{JOB})"),
    stat(
        "Subscriber furthest behind",
        "For how long it has been so.",
        f"max(coordinator_subscription_lag_seconds{JOB})",
        "s",
        300,
    ),
    Panel(
        "Instances by status",
        "Those that are passing or warning take traffic.",
        "none",
        ((f"max by (status) (coordinator_instances{JOB})", "{{status}}"),),
    ),
    Panel(
        "Who holds something",
        "Locks, leaderships, permits, runs of jobs, places in groups.",
        "none",
        ((f"max by (domain) (coordinator_holders{JOB})", DOMAIN),),
    ),
    Panel(
        "Who waits",
        "Candidates of elections wait until the leader goes.",
        "none",
        ((f"max by (domain) (coordinator_waiters{JOB})", DOMAIN),),
    ),
    Panel(
        "Time until granted, 95th percentile",
        "Of those who were granted something.",
        "s",
        ((quantile("coordinator_wait_seconds", "domain", 0.95), DOMAIN),),
    ),
    Panel(
        "Since the last grant",
        "A leadership that begins anew all the time never gets old.",
        "s",
        ((f"max by (domain) (coordinator_holder_newest_seconds{JOB})", DOMAIN),),
    ),
    Panel(
        "Held for longest",
        "For how long the oldest holder has had it.",
        "s",
        ((f"max by (domain) (coordinator_holder_oldest_seconds{JOB})", DOMAIN),),
    ),
    Panel(
        "Runs that ended",
        "Of jobs and schedules, by outcome.",
        "ops",
        (
            (
                f"max by (domain, outcome) (rate(coordinator_runs_total{JOB}[$__rate_interval]))",
                "{{domain}}: {{outcome}}",
            ),
        ),
    ),
    Panel(
        "Messages published",
        "In all topics.",
        "ops",
        ((f"max(rate(coordinator_messages_published_total{JOB}[$__rate_interval]))", "published"),),
    ),
    Panel(
        "Subscriptions",
        "Those that are behind are sent what they missed, at their own pace.",
        "none",
        ((f"sum by (state) (coordinator_subscriptions{JOB})", STATE),),
    ),
    Panel(
        "Messages that no member has taken",
        "Of all consumer groups together; a message counts for each group that is to have it.",
        "none",
        (('max(coordinator_consumer_messages{job=~"$job",state="unread"})', "not taken"),),
    ),
    Panel(
        "Oldest message that no member has taken",
        "Of the consumer group that is furthest behind.",
        "s",
        ((f"max(coordinator_consumer_oldest_seconds{JOB})", "age"),),
        is_bad_above=600,
    ),
    Panel(
        "Messages that members have had",
        "Those that are under way, those that come again, and dead letters.",
        "none",
        (('max by (state) (coordinator_consumer_messages{job=~"$job",state!="unread"})', STATE),),
    ),
    Panel(
        "Stored bytes by kind",
        "What counts in quotas, of all namespaces together.",
        "bytes",
        ((f"max by (kind) (coordinator_usage_bytes{JOB})", "{{kind}}"),),
        width=12,
    ),
    Panel(
        "Fullest quota",
        "Of all namespaces, and of all key prefixes; `coordctl quota ls` names them.",
        "percentunit",
        ((f"max by (scope) (coordinator_quota_fullest_ratio{JOB})", "{{scope}}"),),
        width=12,
        is_bad_above=0.8,
    ),
)

DASHBOARDS = {
    "cluster": ("Coordinator: the cluster", CLUSTER),
    "domains": ("Coordinator: services, locks, topics", DOMAINS),
}


def dashboard(name: str) -> str:
    """Return a dashboard as Grafana's JSON."""
    title, panels = DASHBOARDS[name]
    written, x, y, height = [], 0, 0, 0
    for number, panel in enumerate(panels, 1):
        if x + panel.width > COLUMNS:
            x, y = 0, y + height
        height = 4 if panel.kind == "stat" else 8
        written.append(panel.written(number, {"x": x, "y": y, "w": panel.width, "h": height}))
        x += panel.width
    variables = [
        {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
        {
            "name": "job",
            "label": "Cluster",
            "type": "query",
            "datasource": SOURCE,
            "query": "label_values(coordinator_raft_term, job)",
            "refresh": 1,
        },
    ]
    content = {
        "uid": f"coordinator-{name}",
        "title": title,
        "tags": ["coordinator"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "15s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": variables},
        "panels": written,
    }
    return json.dumps(content, indent=2) + "\n"


if __name__ == "__main__":
    for name in DASHBOARDS:
        (FOLDER / f"{name}.json").write_text(dashboard(name), encoding="utf-8")
