"""Every alert fires when it should, and none when all is well."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from coordinator.api.monitoring import thresholds
from coordinator.domains.services.findings import STARTING_MS
from tests.deploy import alert_drills
from tests.deploy.programs import program

RULES = "dashboards/grafana/alerts.yaml"
MINUTES = 30
"""For how long each drill goes on before the alerts are looked at."""
DAY = 86_400
EXPIRY = "coordinator_tls_expiry_timestamp_seconds"


def series(name: str, member: str = "a", **labels: str) -> str:
    """Write the name of a series of a member."""
    labels = {"job": "coordinator", "instance": member, **labels}
    return name + "{" + ",".join(f'{label}="{text}"' for label, text in labels.items()) + "}"


def histogram(name: str, quick: str, slow: str, **labels: str) -> dict[str, str]:
    """Give the buckets of a histogram: how the quick ones grow, and all."""
    return {
        series(f"{name}_bucket", le="0.128", **labels): quick,
        series(f"{name}_bucket", le="2.048", **labels): slow,
        series(f"{name}_bucket", le="+Inf", **labels): slow,
    }


def certificate(expiry: int, overdue: int) -> dict[str, str]:
    """Return the series of a member's certificate, given its times in seconds from the start."""
    labels = {"port": "client", "file": "certificate"}
    return {
        series(EXPIRY, **labels): f"{expiry}x30",
        series("coordinator_tls_renewal_overdue_timestamp_seconds", **labels): f"{overdue}x30",
    }


HEALTHY = {
    **{series("up", member): "1x30" for member in "abc"},
    **{series("etcd_server_has_leader", member): "1x30" for member in "abc"},
    **{series("etcd_network_active_peers", member, Remote="9"): "1x30" for member in "ab"},
    series("coordinator_not_serving", cause="log_disk"): "0x30",
    series("coordinator_log_write_pending_seconds"): "0.002x30",
    series("coordinator_state_write_pending_seconds"): "2x30",
    **{series("coordinator_raft_term", member): "2x30" for member in "abc"},
    series("coordinator_states_differing"): "0x30",
    **{series("coordinator_states_rebuilt_total", member): "1x30" for member in "abc"},
    series("coordinator_alarms", alarm="NOSPACE"): "0x30",
    series("etcd_mvcc_db_total_size_in_bytes"): "10x30",
    series("etcd_server_quota_backend_bytes"): "100x30",
    **histogram("etcd_disk_wal_fsync_duration_seconds", "0+60x30", "0+60x30"),
    **histogram("coordinator_request_duration_seconds", "0+60x30", "0+60x30", operation="put"),
    **certificate(expiry=2 * DAY, overdue=DAY // 4),
    series(EXPIRY, port="client", file="revocations"): f"{DAY}x30",
    series("coordinator_quota_fullest_ratio", scope="namespace"): "0.5x30",
    series("coordinator_backup_failed"): "0x30",
    series("coordinator_backup_age_seconds"): f"{DAY}x30",
    series("coordinator_connections"): "10x30",
    series("coordinator_limit", what="connections"): "100x30",
    series("process_open_fds"): "10x30",
    series("process_max_fds"): "100x30",
    series("coordinator_over_share_total", what="streams"): "3x30",
    series("coordinator_services_unavailable"): "0x30",
    series("coordinator_objects_vanished", domain="elections"): "0x30",
    series("coordinator_elections_failing"): "0x30",
    series("coordinator_consumer_groups_filling"): "0x30",
    series("coordinator_waiter_oldest_seconds", domain="locks"): "20x30",
    series("coordinator_waiter_oldest_seconds", domain="elections"): "0+60x30",
    series("coordinator_subscription_lag_seconds"): "2x30",
    series("coordinator_consumer_oldest_seconds"): "20x30",
    series("coordinator_consumer_messages", state="dead"): "3x30",
    series("coordinator_consumer_messages_lost_total", reason="missed"): "3x30",
    series("coordinator_consumer_messages", state="unread"): "0+60x30",
    series("coordinator_runs_total", domain="jobs", outcome="failed"): "4x30",
    series("coordinator_runs_total", domain="jobs", outcome="done"): "0+9x30",
    series("coordinator_leases_expired_total"): "0+1x30",
}
"""What three members tell while all is well. Elections have candidates that wait for ever."""

DRILLS: dict[str, dict[str, str]] = {
    "CoordinatorMemberDown": {
        series("up", "b"): "1x5 0x25",
        series("coordinator_raft_term", "b"): "2x5 stale",
    },
    "CoordinatorNoLeader": {
        series("etcd_server_has_leader", "b"): "0x30",
        series("coordinator_not_serving", "b", cause="no_leader"): "1x30",
    },
    "CoordinatorNotServing": {series("coordinator_not_serving", cause="log_disk"): "1x30"},
    "CoordinatorMembersApart": {series("etcd_network_active_peers", "b", Remote="9"): "0x30"},
    "CoordinatorLeaderChanges": {series("coordinator_raft_term"): "0+1x30"},
    "CoordinatorStatesDiffer": {series("coordinator_states_differing"): "1x30"},
    "CoordinatorNoSpace": {
        series("coordinator_alarms", alarm="NOSPACE"): "1x30",
        series("etcd_mvcc_db_total_size_in_bytes"): "100x30",
    },
    "CoordinatorQuotaNearlyUsed": {series("etcd_mvcc_db_total_size_in_bytes"): "90x30"},
    "CoordinatorNamespaceNearQuota": {
        series("coordinator_quota_fullest_ratio", scope="namespace"): "0.9x30"
    },
    "CoordinatorSlowDisk": histogram("etcd_disk_wal_fsync_duration_seconds", "0+30x30", "0+60x30"),
    "CoordinatorSlowRequests": histogram(
        "coordinator_request_duration_seconds", "0+30x30", "0+60x30", operation="put"
    ),
    "CoordinatorCertificateExpires": certificate(expiry=DAY, overdue=0),
    "CoordinatorRevocationListOutdated": {
        series(EXPIRY, port="client", file="revocations"): "0x30"
    },
    "CoordinatorAsyncStandby": {series("coordinator_async_standby"): "1x30"},
    "CoordinatorBackupFails": {series("coordinator_backup_failed"): "1x30"},
    "CoordinatorBackupOld": {series("coordinator_backup_age_seconds"): f"{3 * DAY}x30"},
    "CoordinatorNearLimit": {series("process_open_fds"): "90x30"},
    "CoordinatorClientsRefused": {
        series("coordinator_over_share_total", what="streams"): "0+60x30"
    },
    "CoordinatorServiceUnserved": {series("coordinator_services_unavailable"): "1x30"},
    "CoordinatorLastProcessLost": {
        series("coordinator_objects_vanished", domain="elections"): "1x30"
    },
    "CoordinatorLeadersFail": {series("coordinator_elections_failing"): "1x30"},
    "CoordinatorLongWait": {series("coordinator_waiter_oldest_seconds", domain="locks"): "0+60x30"},
    "CoordinatorSubscriberBehind": {series("coordinator_subscription_lag_seconds"): "0+60x30"},
    "CoordinatorBacklogFilling": {series("coordinator_consumer_groups_filling"): "1x30"},
    "CoordinatorConsumersBehind": {series("coordinator_consumer_oldest_seconds"): "0+60x30"},
    "CoordinatorDeadLetters": {series("coordinator_consumer_messages", state="dead"): "3x25 4x5"},
    "CoordinatorMessagesLost": {
        series("coordinator_consumer_messages_lost_total", reason="missed"): "3x25 4x5"
    },
    "CoordinatorRunsFail": {
        series("coordinator_runs_total", domain="jobs", outcome="failed"): "4x25 5x5"
    },
    "CoordinatorSessionsExpire": {series("coordinator_leases_expired_total"): "0+20x30"},
}

STRANGER = {
    series("up", "stranger"): "1x30",
    series("etcd_server_has_leader", "stranger"): "0x30",
    series("etcd_network_active_peers", "stranger", Remote="7"): "0x30",
    series("etcd_mvcc_db_total_size_in_bytes", "stranger"): "90x30",
    series("etcd_server_quota_backend_bytes", "stranger"): "100x30",
    **histogram("etcd_disk_wal_fsync_duration_seconds", "0+30x30", "0+60x30", member="stranger"),
    series("process_open_fds", "stranger"): "90x30",
    series("process_max_fds", "stranger"): "100x30",
}
"""An etcd in trouble, which the members' job scrapes too."""

OTHER_DRILLS = [
    ("", STRANGER),
    ("", {'up{job="pods",instance="stranger"}': "1x5 0x25"}),
    ("", certificate(expiry=20 * DAY, overdue=0)),
    ("CoordinatorNotServing", {series("coordinator_not_serving", cause="no_link"): "1x30"}),
    ("CoordinatorSlowDisk", {series("coordinator_log_write_pending_seconds"): "0+60x30"}),
    ("CoordinatorSlowDisk", {series("coordinator_state_write_pending_seconds"): "0+60x30"}),
    (
        "CoordinatorCertificateExpires",
        {series("coordinator_tls_client_expiry_timestamp_seconds", serial="1F"): f"{DAY}x30"},
    ),
    (
        "CoordinatorLongWait",
        {series("coordinator_holder_stuck_seconds", domain="locks"): "0+60x30"},
    ),
    ("CoordinatorNearLimit", {series("coordinator_connections"): "90x30"}),
    ("CoordinatorStatesDiffer", {series("coordinator_states_rebuilt_total", "b"): "0x25 1x5"}),
]


def run_promtool(repository: Path, folder: Path, tests: list[dict[str, Any]]) -> None:
    """Run unit tests of promtool, with the alert rules loaded."""
    promtool = program(repository, "prometheus/usr/bin/promtool")
    written = {"rule_files": [str(repository / RULES)], "evaluation_interval": "1m", "tests": tests}
    path = folder / "tests.yaml"
    path.write_text(yaml.safe_dump(written))
    done = subprocess.run(
        [promtool, "test", "rules", path], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture(scope="module")
def rules(repository: Path) -> dict[str, Any]:
    """Return the rules by the name of the alert."""
    groups = yaml.safe_load((repository / RULES).read_text())["groups"]
    return {rule["alert"]: rule for group in groups for rule in group["rules"]}


@pytest.mark.slow
@pytest.mark.parametrize("job", ["coordinator", "pods"])
def test_each_alert_fires_in_its_drill_alone(
    repository: Path, tmp_path: Path, rules: dict[str, Any], job: str
) -> None:
    """Prometheus fires an alert when its metrics are bad, no other, and none when all is well."""
    assert DRILLS.keys() == rules.keys()
    cases = [("", {}), *DRILLS.items(), *OTHER_DRILLS]
    if job == "coordinator":
        cases.append(("CoordinatorMemberDown", {series("up", "never-started"): "0x30"}))
    drills = [
        {
            "name": alert or "all is well",
            "interval": "1m",
            "input_series": [
                {"series": name.replace('job="coordinator"', f'job="{job}"'), "values": values}
                for name, values in (HEALTHY | changed).items()
            ],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": f"{MINUTES}m",
                    "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}]
                    if alert
                    else [],
                }
            ],
        }
        for alert, changed in cases
    ]
    run_promtool(repository, tmp_path, drills)


@pytest.mark.slow
def test_no_panel_shows_another_program(repository: Path, tmp_path: Path) -> None:
    """Each query returns nothing, or 0, for a job that has every metric except the project's."""
    queries = [
        target["expr"].replace("$job", "coordinator").replace("$__rate_interval", "5m")
        for path in (repository / "dashboards/grafana").glob("*.json")
        for panel in json.loads(path.read_text())["panels"]
        for target in panel["targets"]
    ]
    names = set(re.findall(r"\b(?:etcd_|process_|up\b)\w*", " ".join(queries)))
    foreign = {series(name, "stranger"): "2+1x30" for name in names if "_bucket" not in name}
    assert foreign
    test = {
        "interval": "1m",
        "input_series": [
            {"series": name, "values": values} for name, values in (STRANGER | foreign).items()
        ],
        "promql_expr_test": [
            {"expr": f"({query}) != 0", "eval_time": f"{MINUTES}m", "exp_samples": []}
            for query in queries
        ],
    }
    run_promtool(repository, tmp_path, [test])


def test_alerts_and_findings_have_the_same_thresholds(rules: dict[str, Any]) -> None:
    """When one of these alerts fires, a finding names the object."""
    recent = f"[{thresholds.RECENT_MS // 60_000}m])) > 0"
    endings = {
        "CoordinatorNamespaceNearQuota": f"> {thresholds.QUOTA_SHARE}",
        "CoordinatorConsumersBehind": f"> {thresholds.BACKLOG_AGE_MS // 1000}",
        "CoordinatorDeadLetters": recent,
        "CoordinatorRunsFail": recent,
        "CoordinatorServiceUnserved": "(coordinator_services_unavailable) > 0",
    }
    for alert, ending in endings.items():
        assert rules[alert]["expr"].endswith(ending), alert
    assert rules["CoordinatorQuotaNearlyUsed"]["expr"].startswith(f"{thresholds.QUOTA_SHARE} <")
    for file, limit_ms in (
        ("log", thresholds.SLOW_LOG_WRITE_MS),
        ("state", thresholds.SLOW_STATE_WRITE_MS),
    ):
        condition = rf"_{file}_write_pending_seconds\) > {limit_ms // 1000}\b"
        assert re.search(condition, rules["CoordinatorSlowDisk"]["expr"])
    minutes = int(rules["CoordinatorServiceUnserved"]["for"].removesuffix("m"))
    assert minutes * 60_000 > STARTING_MS


def test_each_alert_has_a_drill_in_a_cluster(rules: dict[str, Any]) -> None:
    """Each alert has a drill that causes its condition beside a real Prometheus."""
    assert alert_drills.DRILLS.keys() == rules.keys()


def test_each_alert_says_what_to_do(repository: Path, rules: dict[str, Any]) -> None:
    """An alert says what it means and what to do, and links to a section of a page."""
    for name, rule in rules.items():
        notes = rule["annotations"]
        assert all(notes[part] for part in ("summary", "description", "action"))
        page, _, anchor = notes["page"].partition("#")
        text = (repository / "docs" / page).read_text(encoding="utf-8")
        headings = [title.lower() for title in re.findall(r"^### (\w+)$", text, re.MULTILINE)]
        assert anchor in headings, name
    assert sorted(headings) == sorted(name.lower() for name in rules)
