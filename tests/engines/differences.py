"""What differs on a shared log: tests that have no meaning there, each with the reason."""

from __future__ import annotations

from typing import Final

NO_MEMBERS: Final = "replicas come and go by themselves: nobody adds, removes or promotes them"
NO_LEADER: Final = "every replica takes changes: there is no leader to lose, to find or to move"
NO_PEERS: Final = "replicas have no links that could be cut"
NO_LOG: Final = "a data directory made of a backup is for a member that keeps a log of its own"
SIZE: Final = "a change has to fit into a batch of 1 MiB, so that other systems take it"
BEGINS_ANEW: Final = (
    "a replica whose state is wrong stops, and takes it from the log when it starts again"
)

ON_THE_PAGE: Final[dict[str, str]] = {
    NO_MEMBERS: "replicas register themselves",
    NO_LEADER: "none leads",
    NO_PEERS: "no links to each other",
    NO_LOG: "not into a data directory",
    SIZE: "it has to fit into one request to etcd",
    BEGINS_ANEW: "started again, it has the right one",
}
"""How docs/howto/shared-log.md tells each reason to operators."""

DIFFERENCES: Final[dict[str, str]] = {
    "tests/api/operations/test_backups.py::test_a_member_that_is_cut_off": NO_PEERS,
    "tests/api/operations/test_cluster.py::test_a_retry_costs_no_quorum": NO_MEMBERS,
    "tests/api/operations/test_cluster.py::test_frames_tell_that_members_changed": NO_MEMBERS,
    "tests/api/operations/test_cluster.py::test_members": NO_MEMBERS,
    "tests/api/operations/test_cluster.py::test_the_last_member_stays": NO_MEMBERS,
    "tests/api/operations/test_defragment.py::test_defragmenting_gives_the_space_back": SIZE,
    "tests/api/test_differing.py": BEGINS_ANEW,
    "tests/api/http/test_health.py::test_alive_without_a_leader": NO_PEERS,
    "tests/api/test_no_leader.py": NO_PEERS,
    "tests/api/limits/test_large_changes.py::test_every_face_waits": SIZE,
    "tests/api/http/test_protocol.py::test_client_that_does_not_read_an_answer": SIZE,
    "tests/api/auth/test_restored.py": NO_LOG,
    "tests/api/limits/test_slow_clients.py::test_answers_that_nobody_reads_are_not_made": SIZE,
    "tests/api/operations/test_status_feed.py::test_a_follower_tells": NO_LEADER,
    "tests/api/operations/test_status_feed.py::test_another_leader": NO_LEADER,
    "tests/api/test_websocket.py::test_client_that_does_not_read": SIZE,
    "tests/api/test_websocket.py::test_largest_request": SIZE,
    "tests/domains/services/test_targets.py::test_targets_are_told_without_a_leader": NO_PEERS,
    "tests/domains/topics/test_signals_together.py::test_a_lost_member": NO_PEERS,
    "tests/etcd/test_server_metrics.py::test_etcds_alerts_and_dashboards_have_data": NO_PEERS,
    "tests/etcd/test_service_records.py::test_names_are_there_without_a_leader": NO_PEERS,
    "tests/etcd/test_services.py::test_a_learner_comes_and_goes": NO_MEMBERS,
    "tests/etcd/test_gateway.py::test_large_answers_come_whole": SIZE,
    "tests/etcd/http2/test_http2.py::test_who_never_reads_is_cut_off": SIZE,
    "tests/etcd/http2/test_http2.py::test_who_reads_gets_answers_of_any_size": SIZE,
    "tests/etcd/test_no_leader.py": NO_PEERS,
    "tests/etcd/test_kv.py::test_large_requests_have_a_limit": SIZE,
}
"""By the beginning of a test's id."""


def reason(test: str) -> str:
    """Say why a test is left out on a shared log; empty if it is not."""
    return next((why for begin, why in DIFFERENCES.items() if test.startswith(begin)), "")
