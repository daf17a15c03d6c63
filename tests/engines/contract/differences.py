"""What differs on a shared log: tests that have no meaning there, each with the reason.

docs/extras/shared-log.md explains the same differences to operators.
"""

from __future__ import annotations

from typing import Final

SKIP_PREFIX: Final = "not on a shared log: "
"""Precedes every reason below; tests/allowed_skips.toml accepts skips by it."""
NO_PROCESSES: Final = "a server in another process cannot reach a log in memory"
NO_MEMBERS: Final = "replicas come and go by themselves: nobody adds, removes or promotes them"
NOT_HEARD: Final = "replicas are advertised only after they have written to the log"
NO_LEADER: Final = "every replica takes changes: there is no leader to lose, to find or to move"
NO_MAJORITY: Final = "replicas need no majority, so any of them may stop"
NO_PEERS: Final = "replicas have no links that could be cut"
NO_LOG: Final = "a data directory made of a backup is for a member that keeps a log of its own"
SIZE: Final = "a change has to fit into a batch of 1 MiB, so that other systems take it"
SKIPS_TIME: Final = "replicas take the time that this test skips for an outage of their log"
SILENT: Final = "requests to a silent replica time out until it is considered stopped"
BEGINS_ANEW: Final = (
    "a replica whose state is wrong stops, and takes it from the log when it starts again"
)

DIFFERENCES: Final[dict[str, str]] = {
    "tests/api/monitoring/test_application_findings.py::test_quotas_that": SKIPS_TIME,
    "tests/api/monitoring/test_application_findings.py::test_users_see_only": SKIPS_TIME,
    "tests/api/monitoring/test_object_scan.py::test_a_step_costs_the_same": SKIPS_TIME,
    "tests/api/monitoring/test_vanishing_scan.py::test_a_crash_is_listed": SKIPS_TIME,
    "tests/api/monitoring/test_vanishing_scan.py::test_a_loss_is_listed": SKIPS_TIME,
    "tests/api/monitoring/test_vanishing_scan.py::test_losses_end_with": SKIPS_TIME,
    "tests/api/monitoring/test_vanishing_scan.py::test_a_user_learns_only": SKIPS_TIME,
    "tests/api/monitoring/test_failing_leaders.py": SKIPS_TIME,
    "tests/api/login/test_member_list.py": NO_MEMBERS,
    "tests/operations/test_pre_stop.py::test_a_member_that_is_sending": NO_MAJORITY,
    "tests/operations/test_pre_stop.py::test_a_refused_stop": NO_MAJORITY,
    "tests/operations/test_pre_stop.py::test_an_interrupted_caller": NO_MAJORITY,
    "tests/recipes/schedules/test_findings.py": SKIPS_TIME,
    "tests/domains/services/test_findings.py": SKIPS_TIME,
    "tests/domains/topics/test_consumer_findings.py": SKIPS_TIME,
    "tests/operations/test_backups.py::test_a_member_that_is_cut_off": NO_PEERS,
    "tests/operations/test_cluster.py::"
    "test_a_retried_member_removal_cannot_break_quorum": NO_MEMBERS,
    "tests/operations/test_cluster.py::test_frames_signal_a_membership_change": NO_MEMBERS,
    "tests/operations/test_cluster.py::test_the_greeting_lists_the_urls": NOT_HEARD,
    "tests/operations/test_cluster.py::test_members": NO_MEMBERS,
    "tests/operations/test_cluster.py::test_the_last_voter_cannot_be_removed": NO_MEMBERS,
    "tests/operations/test_defragment.py::test_defragmenting_releases_disk_space": SIZE,
    "tests/api/test_state_divergence.py": BEGINS_ANEW,
    "tests/operations/test_health.py::test_a_leaderless_member_is_live_but_not_ready": NO_PEERS,
    "tests/api/test_no_leader.py": NO_PEERS,
    "tests/api/admission/test_large_changes.py::"
    "test_every_protocol_pauses_while_the_budget_is_full": SIZE,
    "tests/server/http/test_protocol.py::test_a_client_that_never_reads_is_disconnected": SIZE,
    "tests/api/login/test_cluster_logout.py::"
    "test_a_member_without_a_leader_reports_the_failure": NO_PEERS,
    "tests/api/login/test_cluster_logout.py::"
    "test_a_simple_token_stays_revoked_after_its_logout_has_expired": NO_PEERS,
    "tests/api/login/test_cluster_logout.py::"
    "test_a_cut_off_member_serves_only_serializable_reads_after_a_logout": NO_PEERS,
    "tests/api/login/test_restored.py": NO_LOG,
    "tests/api/admission/test_slow_clients.py::test_large_reads_pause_until_the_client_reads": SIZE,
    "tests/operations/test_status_feed.py::"
    "test_a_follower_reports_the_status_of_all_members": NO_LEADER,
    "tests/operations/test_status_feed.py::test_a_leader_change_is_in_the_next_sample": NO_LEADER,
    "tests/server/websocket/test_standby.py::test_a_standby_stays_while_its_member": NO_PEERS,
    "tests/server/websocket/test_websocket.py::test_a_client_that_never_reads_is_paused": SIZE,
    "tests/server/websocket/test_websocket.py::test_the_request_size_limit_is_exact": SIZE,
    "tests/domains/services/test_targets.py::test_targets_are_served_without_a_leader": NO_PEERS,
    "tests/domains/topics/test_signals_across_members.py::"
    "test_signals_and_requests_survive_a_lost_member": NO_PEERS,
    "tests/compat/etcd_v3/test_server_metrics.py::"
    "test_etcds_alerts_and_dashboards_have_data": NO_PEERS,
    "tests/compat/etcd_v3/test_service_records.py::"
    "test_dns_records_are_served_without_a_leader": NO_PEERS,
    "tests/compat/etcd_v3/test_services.py::"
    "test_a_learner_is_added_updated_and_removed": NO_MEMBERS,
    "tests/compat/etcd_v3/test_gateway.py::test_large_responses_arrive_complete": SIZE,
    "tests/compat/etcd_v3/http2/test_http2.py::"
    "test_a_client_that_never_reads_is_disconnected": SIZE,
    "tests/compat/etcd_v3/http2/test_http2.py::"
    "test_a_reading_client_gets_responses_of_any_size": SIZE,
    "tests/compat/etcd_v3/test_no_leader.py": NO_PEERS,
    "tests/compat/etcd_v3/test_kv.py::test_large_requests_have_a_limit": SIZE,
    "tests/sdk/test_config.py::test_the_archive_is_bounded_and_deleted_with_its_document": SIZE,
    "tests/sdk/test_config.py::test_the_archive_takes_what_fits_into_a_request": SIZE,
    "tests/sdk/topics/test_signals.py::test_not_served_waits_for_a_member": SILENT,
}
"""By the beginning of a test's id."""


def reason(test: str) -> str:
    """Say why a test is left out on a shared log; empty if it is not."""
    return next((why for begin, why in DIFFERENCES.items() if test.startswith(begin)), "")
