"""Monitor a member: its current problems, recent events and metric history.

All of it is collected periodically, whether or not it is requested, so a request only reads it.
"""

from __future__ import annotations

import asyncio
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from coordinator.api.monitoring import quota_findings
from coordinator.api.monitoring.client_accounts import ClientAccounts
from coordinator.api.monitoring.cluster_traffic import traffic_counters
from coordinator.api.monitoring.disk_findings import DiskFindings
from coordinator.api.monitoring.domain_events import (
    CHANGES_MAX,
    EXPIRY,
    DomainEvents,
    EventDescription,
    Find,
    resolved,
)
from coordinator.api.monitoring.event_log import EventLog
from coordinator.api.monitoring.failure_findings import FailureFindings
from coordinator.api.monitoring.formatting import process
from coordinator.api.monitoring.member_findings import MemberFindings
from coordinator.api.monitoring.metric_samples import SAMPLE_MS, MetricSamples
from coordinator.api.monitoring.object_scan import ObjectScan, in_rotation
from coordinator.api.monitoring.vanishing_scan import VanishingScan
from coordinator.api.reading import NowView
from coordinator.metrics import Metrics, by_label
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.permissions.core_rules import may_read_object
from coordinator.state.sessions import records as sessions
from coordinator.wire import systemkey
from coordinator_sdk.protocol.monitoring import (
    BAD,
    INFO,
    ClusterEvent,
    ClusterFinding,
    VanishedObject,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from coordinator.metrics import Sample
    from coordinator.node.node import Node
    from coordinator.state.keyspace.records import Events
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.errors import CoordinatorError

CHECK_MS: Final = 1000
DEEP_CHECK_MS: Final = 5000
"""Interval of the costlier checks: of domains, clients and other members."""
FINDINGS_MAX: Final = 500
"""Most findings in one answer."""
VANISHED_MAX: Final = 200
"""Most vanished objects of one domain in one answer."""
SESSIONS_MAX: Final = 5000
"""How many sessions are scanned to name a client."""
FAILING_NOW: Final = (
    "publishers_refused",
    "service_unavailable",
    "service_vanished",
    "election_vanished",
    "instance_crashed",
)
"""The findings that precede all other warnings, in this order."""

_Key = tuple[str, int, str, str, str]
_RESOLUTIONS: Final = {
    "no_leader": resolved("the cluster had no leader for {duration}"),
    "not_serving": resolved("member {name} did not serve for {duration}"),
    "lacks_cpu": resolved("member {name} lacked CPU for {duration}"),
    "slow_disk": resolved("the disk of member {name} was reported as slow for {duration}"),
    "member_lost": resolved("member {name} was unreachable for {duration}"),
    "no_space": resolved("writes were rejected for {duration} for lack of space"),
    "corrupt": resolved("the state of member {name} differed from the others for {duration}"),
    "client_flood": resolved("the client at {name} flooded a member for {duration}"),
}
_ANY_RESOLUTION: Final = resolved("a problem with {name} was reported for {duration}")


class Monitor:
    """Collects findings, events and metric samples for the operators of a member.

    Args:
        node: The member.
        domains: Each domain's hooks, by its name.
        metrics: The member's metrics.

    Attributes:
        accounts: Counts the requests of each client.
        events: The recent events.
        metrics: The recent samples of metrics.
        since_ms: Unix time at which monitoring started.
    """

    def __init__(self, node: Node, domains: Mapping[str, DomainEvents], metrics: Metrics) -> None:
        self._node = node
        self._domains = domains
        all_hooks = [*domains.values(), quota_findings.EVENTS]
        self._scans = [hooks.scan(node) for hooks in all_hooks if hooks.scan is not None]
        self._vanishing = [scan for scan in self._scans if isinstance(scan, VanishingScan)]
        self._finders = [hooks.find(node) for hooks in all_hooks if hooks.find is not None]
        self._finders += [scan.find for scan in self._scans]
        self._described = frozenset({EXPIRY}.union(*(hooks.operations for hooks in all_hooks)))
        self._observers: dict[str, list[ObjectScan]] = {
            operation: [scan for scan in self._scans if operation in scan.operations]
            for operation in self._described.union(*(scan.operations for scan in self._scans))
        }
        """The scans that follow an operation, for each operation that is of any interest."""
        self._resolutions = _RESOLUTIONS | {
            kind: describe for hooks in all_hooks for kind, describe in hooks.resolutions.items()
        }
        self._readers = {
            domain: may_read for hooks in all_hooks for domain, may_read in hooks.readers.items()
        }
        self.accounts = ClientAccounts()
        self.events = EventLog()
        self.since_ms = node.replica.wall_ms
        self._members = MemberFindings(node, self.events)
        self._disk = DiskFindings(node)
        self._checked_health: tuple[object, bool] = (None, False)
        self._failures = FailureFindings(node)
        self._findings: dict[_Key, ClusterFinding] = {}
        self._deep_findings: list[ClusterFinding] = []
        self._checked_ms = self._deep_checked_ms = self._sampled_ms = 0
        self._read_ms: float | None = None
        self.metrics = MetricSamples(
            metrics,
            {
                **traffic_counters(self._statuses),
                "cluster.read_ms": lambda: self._read_ms,
                "cluster.peers_ms": self._slowest_peer_ms,
            },
        )
        metrics.section = "Stored objects"
        metrics.gauge(
            "coordinator_holder_stuck_seconds",
            "Age of the oldest grant that is reported as stuck.",
            lambda: by_label("domain", {"locks": self._longest_stuck_seconds()}),
            ("domain",),
        )
        metrics.gauge(
            "coordinator_objects_vanished",
            "Services, elections and shards whose last process has recently expired.",
            lambda: by_label(
                "domain", {scan.domain: scan.count(scan.vanished_kind) for scan in self._vanishing}
            ),
            ("domain",),
        )
        metrics.gauge(
            "coordinator_elections_failing",
            "Elections whose leaders keep failing.",
            lambda: sum(scan.count("election_failing") for scan in self._scans),
        )
        metrics.gauge(
            "coordinator_consumer_groups_filling",
            "Consumer groups whose unhandled messages fill half of a topic or quota.",
            lambda: sum(scan.count("backlog_filling") for scan in self._scans),
        )
        node.on_tick.append(self._tick)
        node.on_changes = self._on_changes

    def render_filling_groups(self) -> str:
        """Name the consumer groups that are about to stop publishers, for Prometheus."""
        samples: list[Sample] = [
            ((("namespace", each.namespace), ("name", each.name)), 1)
            for each in self._findings.values()
            if each.kind == "backlog_filling" and each.name
        ]
        metrics, description = Metrics(), "Consumer groups that fill half of a topic or quota."
        metrics.gauge(
            "coordinator_consumer_group_filling",
            description,
            lambda: samples,
            ("namespace", "name"),
        )
        return metrics.render()

    def findings(self) -> list[ClusterFinding]:
        """Return the current findings of this member and the reachable others."""
        reached = self._members.responding()
        received = self._node.cluster.statuses.received
        findings = list(self._findings.values())
        for member, report in received.items():
            if member in reached:
                findings += [replace(each, observer=report.status.name) for each in report.findings]
        return findings

    def vanished(self, requester: Requester | None) -> list[VanishedObject]:
        """Return the vanished services and elections that a requester may read."""

        def may_read(domain: str, namespace: str, name: str) -> bool:
            return requester is None or may_read_object(requester, domain, namespace, name)

        latest = (islice(scan.vanished(may_read), VANISHED_MAX) for scan in self._vanishing)
        return list(chain.from_iterable(latest))

    def shorten(self, visible: list[ClusterFinding]) -> list[ClusterFinding]:
        """Replace long runs of one kind of finding by a count."""
        for scan in self._scans:
            visible = scan.shorten(visible)
        return visible

    def is_readable(self, requester: Requester, item: ClusterFinding | ClusterEvent) -> bool:
        """Apply a domain's own rule, if it has one, to a finding or an event."""
        may_read = self._readers.get(item.domain)
        since_ms = item.since_ms if isinstance(item, ClusterFinding) else self.events.began_ms(item)
        return may_read is None or may_read(requester, item.namespace, item.name, since_ms)

    # ------------------------------------------------------------- checks

    def _tick(self) -> None:
        """Run the checks that are due."""
        now_ms = self._node.replica.now_ms
        self._members.tick()
        self._disk.tick()
        self._node.containment.call_each(scan.step for scan in self._scans)
        health = self._node.serving.cause, self._disk.is_slow
        if now_ms - self._checked_ms >= CHECK_MS or health != self._checked_health:
            self._checked_ms = now_ms
            self._checked_health = health
            self._check(now_ms)

    def _check(self, now_ms: int) -> None:
        wall_ms = self._node.replica.wall_ms
        if now_ms - self._deep_checked_ms >= DEEP_CHECK_MS:
            self._deep_checked_ms = now_ms
            self._check_deep(wall_ms)
        members = self._run_finder(self._members.find, wall_ms)
        members += self._disk.find()
        self._update_findings([*members, *self._failures.find(), *self._deep_findings], wall_ms)
        if now_ms - self._sampled_ms >= SAMPLE_MS:
            self._sampled_ms = now_ms
            self.metrics.sample(wall_ms)
            self._time_a_read()

    def _check_deep(self, wall_ms: int) -> None:
        self._members.ask_statuses()
        if self._node.serving.cause is None:
            objects = [each for find in self._finders for each in self._run_finder(find, wall_ms)]
        else:
            # This member's state stands still, so every lock and backlog would soon look stuck.
            objects = [each for each in self._deep_findings if each.kind != "client_flood"]
        self._deep_findings = [*self._run_finder(self._find_floods, wall_ms), *objects]

    def _find_floods(self, wall_ms: int) -> Iterator[ClusterFinding]:
        return self.accounts.find(wall_ms, self._client_name, self._node.member_id)

    def _run_finder(self, find: Find, wall_ms: int) -> list[ClusterFinding]:
        """Return a finder's findings; if it raises, those of the others are still shown."""
        try:
            return list(find(wall_ms))
        except Exception as error:
            self._node.containment.report("Looking for problems", error)
            return []

    def _update_findings(self, current: list[ClusterFinding], wall_ms: int) -> None:
        """Replace the findings, and log an event for each one that is new or resolved."""
        before, findings = self._findings, dict[_Key, ClusterFinding]()
        for finding in current:
            key = _key(finding)
            earlier = before.pop(key, None) or findings.get(key)
            if earlier is None:
                self._log_finding(finding, wall_ms, finding.kind, finding.level, finding.found)
            if not finding.since_ms:
                finding.since_ms = wall_ms if earlier is None else earlier.since_ms
            findings[key] = finding
        for finding in before.values():
            self._log_resolution(finding, wall_ms)
        self._findings = findings
        own = self._node.member_id
        # The other members get only the findings that they cannot make themselves.
        self._node.cluster.statuses.findings = [
            finding
            for finding in findings.values()
            if finding.member == own or finding.kind == "subscriber_stuck"
        ]

    def _log_resolution(self, finding: ClusterFinding, wall_ms: int) -> None:
        place = finding.kind, finding.namespace, finding.name
        if any(scan.has_finding(*place) for scan in self._scans) or (
            finding.domain and not finding.name
        ):
            return  # Only the selection of the listed findings has changed.
        describe = self._resolutions.get(finding.kind, _ANY_RESOLUTION)
        what = describe(replace(finding, name=self._name(finding)), wall_ms - finding.since_ms)
        self._log_finding(finding, wall_ms, f"{finding.kind}_over", INFO, what)

    def _name(self, finding: ClusterFinding) -> str:
        return finding.name or (self._members.name(finding.member) if finding.member else "")

    def _log_finding(
        self, finding: ClusterFinding, wall_ms: int, kind: str, level: str, what: str
    ) -> None:
        happening = EventDescription(kind, level, self._name(finding), what)
        self.events.record(
            wall_ms,
            happening,
            domain=finding.domain,
            namespace=finding.namespace,
            began_ms=finding.since_ms,
        )

    # ------------------------------------------------------------- events

    def _on_changes(self, revision: int, events: Events) -> None:
        """Pass a revision's changes to the scans that follow them, and log its events."""
        operation = self._node.machine.audit_log.last_operation
        if (observers := self._observers.get(operation)) is None:
            return
        for scan in observers:
            try:
                scan.observe(operation, events)
            except Exception as error:
                self._node.containment.report("Looking for problems", error)
        if operation in self._described:
            self._log_events(operation, revision, events)

    def _log_events(self, operation: str, revision: int, events: Events) -> None:
        machine = self._node.machine
        for space, event in events[:CHANGES_MAX]:
            if space != SYSTEM:
                continue
            try:
                namespace, domain, kind, *name = systemkey.unpack(event.kv.key)
                hooks = self._domains.get(str(domain))
                describe = None if hooks is None else hooks.describers.get(str(kind))
                happening = None if describe is None else describe(operation, event, tuple(name))
                if happening is not None:
                    self.events.record(
                        machine.clock_ms,
                        happening,
                        domain=str(domain),
                        namespace=str(namespace),
                        revision=revision,
                    )
            except Exception as error:
                self._node.containment.report("Describing an event", error, event.kv.key)

    # ------------------------------------------------------------- metrics

    def _statuses(self) -> Iterator[Any]:
        statuses = self._node.cluster.statuses
        if statuses.status is not None:
            yield statuses.status()
        for report in statuses.received.values():
            yield report.status

    def _longest_stuck_seconds(self) -> float:
        now_ms = self._node.replica.wall_ms
        granted_ms = (each.since_ms for each in self._deep_findings if each.kind == "lock_stuck")
        return (now_ms - min(granted_ms, default=now_ms)) / 1000

    def _slowest_peer_ms(self) -> float | None:
        received = self._node.cluster.statuses.received.values()
        return max((report.round_trip * 1000 for report in received), default=0.0)

    def _time_a_read(self) -> None:
        clock = asyncio.get_running_loop().time
        began_s = clock()

        def answered(error: CoordinatorError | None) -> None:
            self._read_ms = (clock() - began_s) * 1000 if error is None else None

        self._node.read(answered)

    def _client_name(self, origin: str) -> str:
        """Name a client by the application of its session, or else by its address."""
        view = NowView(self._node.keyspace)
        for record in view.scan(*sessions.every(), limit=SESSIONS_MAX):
            session = sessions.decode(record.value)
            if session.origin == origin and session.application:
                return f"{process(session.application, session.host, session.pid)} at {origin}"
        return f"The client at {origin}"


def worst_first(findings: list[ClusterFinding]) -> list[ClusterFinding]:
    """Sort findings for an answer; if there are too many, keep some of each kind."""
    by_kind: dict[str, list[ClusterFinding]] = {}
    for finding in findings:
        by_kind.setdefault(finding.kind, []).append(finding)
    kept = islice(in_rotation(by_kind.values()), FINDINGS_MAX)
    return sorted(kept, key=lambda each: (_urgency(each), each.since_ms, _key(each)))


def _urgency(finding: ClusterFinding) -> tuple[bool, int]:
    kind = finding.kind
    return finding.level != BAD, (*FAILING_NOW, kind).index(kind)


def _key(finding: ClusterFinding) -> _Key:
    """Return the key that identifies a problem from one check to the next."""
    return finding.kind, finding.member, finding.domain, finding.namespace, finding.name
