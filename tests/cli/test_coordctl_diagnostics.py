"""How coordctl interprets its input: doctor's findings, times, SRV records; and its tables."""

import re
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from coordinator.cli import srv, tables
from coordinator.cli.cluster import doctor, endpoint
from coordinator.cli.cluster.doctor import LAG_ENTRIES, Finding, MemberReport, run_checks
from coordinator.cli.cluster.endpoint import metrics_of
from coordinator.cli.coordctl import build_parser
from coordinator.cli.errors import CommandError
from coordinator.cli.global_flags import context_of
from coordinator.cli.past import moment_of
from coordinator.metrics import Metrics
from coordinator.net.tls.credentials import TlsCredentials
from coordinator.net.tls.metrics import register
from coordinator.node.bootstrap.resolver import Srv
from coordinator_sdk.protocol.cluster import ClusterStatusResult, MemberInfo
from coordinator_sdk.protocol.maintenance import Alarm
from coordinator_sdk.protocol.monitoring import ClusterFinding
from tests.net.tls.authority import Authority as PortAuthority
from tests.support.certificates import Authority

NOW = 2_000_000_000.0


def standing(member: int, leader: int, **facts: Any) -> ClusterStatusResult:
    """How a member stands."""
    plain: dict[str, Any] = {"version": "1", "bytes_quota": 100, "bytes_used": 0} | facts
    numbers: dict[str, Any] = dict.fromkeys(
        ("cluster", "term", "index", "applied_index", "revision", "compact_revision", "live_keys"),
        1,
    )
    return ClusterStatusResult(
        **numbers, member=member, leader=leader, name="m", role="voter", **plain
    )


def levels(*seen: MemberReport) -> dict[str, str]:
    """Give the level of each finding by what was checked."""
    return {one.check: one.level for one in run_checks(list(seen), [], NOW)}


async def test_metrics_are_read_over_tls(tmp_path: Path) -> None:
    """The metrics of a TLS member are read too, as its certificate may expire soon."""
    sample = 'coordinator_tls_expiry_timestamp_seconds{port="client"} 5\n'

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(sample.encode())

        def log_message(self, format: str, *args: object) -> None:
            pass

    authority = Authority(tmp_path)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        tls = authority.context("127.0.0.1")
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        words = ["doctor", "--endpoints", url, "--cacert", authority.file]
        context = context_of(build_parser().parse_known_args(words)[0])
        metrics = await metrics_of(context, url)
    assert metrics == [("coordinator_tls_expiry_timestamp_seconds", 'port="client"', 5.0)]


def test_doctor_reports_members_that_disagree() -> None:
    """Differing versions, leaders and clocks are warnings; having no leader is a failure."""
    one = MemberReport("a", status=standing(1, 1), clock_seconds=0.0)
    two = MemberReport("b", status=standing(2, 2, version="2"), clock_seconds=3.0)
    found = levels(one, two)
    assert (found["versions"], found["leader"], found["clocks"]) == ("warn", "warn", "warn")
    assert levels(MemberReport("a", status=standing(1, 0)))["leader"] == "fail"


def test_doctor_reports_an_unhealthy_member() -> None:
    """Alarms, a full quota, a slow disk, many open files and an expiring certificate are
    reported."""
    expiry = ("coordinator_tls_expiry_timestamp_seconds", 'file="x"', NOW + 60)
    overdue = ("coordinator_tls_renewal_overdue_timestamp_seconds", 'file="x"', NOW - 60)
    metrics = [("process_open_fds", "", 90.0), ("process_max_fds", "", 100.0), expiry, overdue]
    status = standing(1, 1, alarms=["NOSPACE"], bytes_used=90)
    found = levels(MemberReport("a", status=status, commit_seconds=2.0, metrics=metrics))
    assert found["a alarm"] == "fail"
    for check in ("a commit", "a space", "a open files", 'a certificate file="x"'):
        assert found[check] == "warn"
    assert levels(MemberReport("a", error="refused"))["a reachable"] == "fail"


@pytest.mark.parametrize(
    ("age", "file", "level"),
    [
        (0, "certificate", "ok"),
        (5, "certificate", "ok"),  # Its renewal has been due for some hours.
        (6, "certificate", "warn"),
        (8, "certificate", "fail"),
        (0, "authority", "ok"),
        (9, "authority", "warn"),
        (0.9, "revocations", "ok"),
        (2, "revocations", "warn"),
    ],
)
def test_doctor_judges_a_file_by_its_lifetime(
    tmp_path: Path, age: float, file: str, level: str
) -> None:
    """The certificate is valid for seven days, the CA for ten, and the revocation list for one."""
    authority = PortAuthority(tmp_path)
    port = authority.port("peer", authority.issue("a", days=7), crl_file=authority.revoke())
    registry, credentials = Metrics(), TlsCredentials(port)
    register(registry, lambda: [credentials])
    samples = re.findall(r"^(\w+)\{(.+)\} (\S+)$", registry.render(), re.MULTILINE)
    metrics = [(name, labels, float(value)) for name, labels, value in samples]
    report = MemberReport("a", status=standing(1, 1), metrics=metrics)
    found = {one.check: one.level for one in run_checks([report], [], time.time() + age * 86_400)}
    assert found[f'a certificate port="peer",file="{file}"'] == level


def test_doctor_names_the_corrupt_member() -> None:
    """A corruption alarm names the member, and the entry since which it differs."""
    status = standing(1, 1, alarms=["CORRUPT"])
    seen = MemberReport("a", status=status, corrupt=[Alarm(0xC0FFEE, "CORRUPT", 1234)])
    (printed,) = [one for one in run_checks([seen], [], NOW) if one.check == "a alarm"]
    assert (printed.level, printed.found) == (
        "fail",
        "CORRUPT: member c0ffee has differed since entry 1234",
    )


def test_doctor_reports_a_shared_finding_once() -> None:
    """A stuck lock that two members report is one line, with advice."""
    stuck = ClusterFinding("lock_stuck", "warning", "it is stuck", "free it", name="l")
    full = ClusterFinding("no_space", "bad", "the disk is full", "free space", 1_000, member=1)
    seen = [
        MemberReport("a", status=standing(1, 1), findings=[stuck, full]),
        MemberReport("b", status=standing(2, 1), findings=[stuck]),
    ]
    found = [one for one in run_checks(seen, [], NOW) if one.check in ("lock stuck", "no space")]
    assert [(one.level, one.advice) for one in found] == [
        ("warn", "free it"),
        ("fail", "free space"),
    ]
    assert found[0].found == "it is stuck"
    assert found[1].found.startswith("the disk is full (since ")


async def test_doctor_does_not_guess_an_observer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Members before release 0.9 relay the findings of others without naming the observer."""
    member = AsyncMock()
    member.status.return_value.name = "relay"
    member.findings.return_value = [ClusterFinding("slow_disk", "bad", "", "", member=2)]
    monkeypatch.setattr(doctor, "MemberHttp", Mock(return_value=member))
    monkeypatch.setattr(doctor, "_connect", AsyncMock(return_value=None))
    monkeypatch.setattr(endpoint, "metrics_of", AsyncMock())
    report = await doctor.ask_member(Mock(), "relay")
    assert [finding.observer for finding in report.findings] == [""]


def test_doctor_names_observers_and_omits_stale_findings() -> None:
    """What a cut-off member believes about a lock is shown only if no member knows better."""

    def report(member: int, leader: int, *kinds: str) -> MemberReport:
        findings = [ClusterFinding(kind, "bad", "", "", observer=f"o{member}") for kind in kinds]
        return MemberReport(f"{member}", status=standing(member, leader), findings=findings)

    stale = report(3, 0, "no_leader", "lock_stuck")
    assert "lock stuck" in levels(stale)
    assert "lock stuck" not in levels(report(1, 1), stale)
    reports = [report(1, 1, "lock_stuck"), report(2, 1, "lock_stuck"), stale]
    (line,) = [one for one in run_checks(reports, [], NOW) if one.check == "lock stuck"]
    assert [name for name in ("o1", "o2", "o3") if name in line.found] == ["o1", "o2"]


def test_doctor_names_no_observers_of_a_service() -> None:
    """Every member reports the stored result of a probe, although only the leader has probed."""
    reports = []
    for member in (1, 2, 3):
        finding = ClusterFinding(
            "service_unavailable", "warning", "", "", domain="services", observer=f"o{member}"
        )
        reports.append(MemberReport(f"{member}", status=standing(member, 1), findings=[finding]))
    (line,) = [one for one in run_checks(reports, [], NOW) if one.check == "service unavailable"]
    assert not [name for name in ("o1", "o2", "o3") if name in line.found]


def test_doctor_distinguishes_a_slow_disk_from_a_slow_quorum() -> None:
    """A member's fsync metrics show what causes a slow commit; without them the cause stays
    open."""

    def syncs(*counts: float) -> list[tuple[str, str, float]]:
        name = "etcd_disk_wal_fsync_duration_seconds"
        buckets = zip(("0.001", "0.064", "0.128", "+Inf"), counts, strict=True)
        facts = [(f"{name}_bucket", f'le="{bound}"', count) for bound, count in buckets]
        return [*facts, (f"{name}_sum", "", 2.0), (f"{name}_count", "", counts[-1])]

    def found(seen: MemberReport) -> dict[str, Finding]:
        return {one.check: one for one in run_checks([seen], [], NOW)}

    quick = MemberReport(
        "a", status=standing(1, 1), commit_seconds=2.0, metrics=syncs(990, 995, 999, 1000)
    )
    assert found(quick)["a disk"].found == "1000 syncs, 2.0 ms on average, 99% within 1 ms"
    assert found(quick)["a disk"].level == "ok"
    assert "This disk is fast" in found(quick)["a commit"].advice
    slow = MemberReport(
        "a", status=standing(1, 1), commit_seconds=2.0, metrics=syncs(0, 980, 995, 1000)
    )
    assert found(slow)["a disk"].level == found(slow)["a commit"].level == "warn"
    assert "99% within 128 ms" in found(slow)["a disk"].found
    assert "faster, dedicated disk" in found(slow)["a commit"].advice
    assert "a disk" not in found(MemberReport("a", status=standing(1, 1)))
    assert "a disk" not in found(
        MemberReport("a", status=standing(1, 1), metrics=syncs(0, 0, 0, 0))
    )


def test_doctor_checks_a_shared_log_instead_of_a_quorum() -> None:
    """On a shared log, doctor reports replicas that are cut off from the log or far behind it."""
    there = [standing(1, 1, engine="postgres"), standing(2, 1, engine="postgres", behind=5)]
    seen = [MemberReport(f"m{each.member}", status=each) for each in there]
    found = {each.check: each for each in run_checks(seen, [MemberInfo(1), MemberInfo(2)], NOW)}
    assert (found["log"].level, "PostgreSQL" in found["log"].found) == ("ok", True)
    assert not {"leader", "quorum"} & found.keys()
    there[1].behind = LAG_ENTRIES + 1
    assert levels(*seen)["log"] == "warn"
    there[0].leader = 0
    assert levels(*seen)["log"] == "fail"


def test_times_are_parsed_from_durations_and_dates() -> None:
    """A duration means that long ago, a date means that time, and anything else is rejected."""
    assert moment_of("10m", NOW) == moment_of("-10m", NOW) == NOW - 600
    assert moment_of("2030-01-31T12:00:00+00:00", NOW) == 1_896_091_200
    with pytest.raises(CommandError, match="is not a revision, a duration"):
        moment_of("yesterday", NOW)


class Names:
    """A resolver that knows some names."""

    def __init__(self, **known: Srv) -> None:
        self._known = known

    async def srv(self, name: str) -> tuple[Srv, ...]:
        """Give the records of a name."""
        record = self._known.get(name.split(".")[0].lstrip("_").replace("-", "_"))
        return () if record is None else (record,)


async def test_endpoints_come_from_srv_records(monkeypatch: pytest.MonkeyPatch) -> None:
    """TLS records come first, plain ones only on request; etcd's record names work too."""
    names = Names(etcd_client_ssl=Srv("a", 1), etcd_client=Srv("b", 2))
    monkeypatch.setattr(srv, "Resolver", lambda: names)
    both = await srv.endpoints_of("x", "", allow_insecure=True)
    assert both == ["https://a:1", "http://b:2"]
    safe = await srv.endpoints_of("x", "", allow_insecure=False)
    assert safe == ["https://a:1"]
    with pytest.raises(CommandError, match="no SRV records for _coordinator-client-ssl-east"):
        await srv.endpoints_of("x", "east", allow_insecure=True)


def test_table_columns_line_up() -> None:
    """Titles are centered in their column, and cells are right-aligned."""
    assert tables.boxed(("ID", "LONG"), [("1234", "x")]) == [
        "+------+------+",
        "|  ID  | LONG |",
        "+------+------+",
        "| 1234 |    x |",
        "+------+------+",
    ]


def test_no_new_cluster_is_suggested_if_no_member_answers_at_its_own_url():
    """The members were listed through a tunnel or a load balancer, so they may all be healthy."""
    urls = [f"http://m{number}:2379" for number in range(3)]
    members = [
        MemberInfo(member=number, name=f"m{number}", peer_urls=[], client_urls=[url])
        for number, url in enumerate(urls, 1)
    ]
    reports = [MemberReport(url, error="unreachable") for url in urls]
    findings = list(run_checks(reports, members, NOW))
    assert [each.level for each in findings if each.check == "majority"] == ["fail"]
    assert not any("--force-new-cluster" in each.advice for each in findings)
    # They may also be lost, so the operator must still find the procedure.
    assert any("#recover-from-a-lost-majority" in each.advice for each in findings)
