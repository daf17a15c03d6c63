"""Monitor a member: its current problems, recent events and metric history.

All of it is collected periodically, whether or not it is requested, so a request only reads it.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.monitoring.client_accounts import ClientAccounts
from coordinator.api.monitoring.domain_events import EXPIRY, DomainEvents, EventDescription, Find
from coordinator.api.monitoring.event_log import EventLog
from coordinator.api.monitoring.failure_findings import FailureFindings
from coordinator.api.monitoring.formatting import span
from coordinator.api.monitoring.member_findings import MemberFindings
from coordinator.api.monitoring.metric_samples import SAMPLE_MS, MetricSamples
from coordinator.api.reading import NowView
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.sessions import records as sessions
from coordinator.wire import systemkey
from coordinator_sdk.protocol.monitoring import BAD, INFO, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from coordinator.metrics import Metrics
    from coordinator.node.node import Node
    from coordinator.state.keyspace.records import Events
    from coordinator_sdk.errors import CoordinatorError

CHECK_MS: Final = 1000
DEEP_CHECK_MS: Final = 5000
"""Interval of the costlier checks: of domains, clients and other members."""
FINDINGS_MAX: Final = 100
CHANGES_MAX: Final = 1000
"""How many changes of one revision are examined for events."""
SESSIONS_MAX: Final = 5000
"""How many sessions are scanned to name a client."""

_Key = tuple[str, int, str, str, str]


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
        self._operations = frozenset(
            {EXPIRY}.union(*(hooks.operations for hooks in domains.values()))
        )
        self._finders = [hooks.find(node) for hooks in domains.values() if hooks.find is not None]
        self.accounts = ClientAccounts()
        self.events = EventLog()
        self.since_ms = node.replica.wall_ms
        self._members = MemberFindings(node, self.events)
        self._failures = FailureFindings(node)
        self._findings: dict[_Key, ClusterFinding] = {}
        self._first_texts: dict[_Key, str] = {}
        """The text of each finding when it first appeared."""
        self._deep_findings: list[ClusterFinding] = []
        self._checked_ms = self._deep_checked_ms = self._sampled_ms = 0
        self._read_ms: float | None = None
        self.metrics = MetricSamples(
            metrics,
            {
                "cluster.reads": lambda: float(sum(each.reads for each in self._statuses())),
                "cluster.writes": lambda: float(sum(each.writes for each in self._statuses())),
                "cluster.read_ms": lambda: self._read_ms,
                "cluster.peers_ms": self._slowest_peer_ms,
            },
        )
        node.on_tick.append(self._tick)
        node.on_changes = self._on_changes

    def findings(self) -> list[ClusterFinding]:
        """Return the current findings of this member and the reachable others, the worst first."""
        reached = set(self._node.cluster.reachable_members())
        received = self._node.cluster.statuses.received
        findings = list(self._findings.values())
        for member, report in received.items():
            if member in reached:
                findings += report.findings
        findings.sort(key=lambda finding: (finding.level != BAD, finding.since_ms))
        return findings[:FINDINGS_MAX]

    # ------------------------------------------------------------- checks

    def _tick(self) -> None:
        """Run the checks that are due."""
        now_ms = self._node.replica.now_ms
        self._members.tick()
        if now_ms - self._checked_ms >= CHECK_MS:
            self._checked_ms = now_ms
            self._check(now_ms)

    def _check(self, now_ms: int) -> None:
        wall_ms = self._node.replica.wall_ms
        if now_ms - self._deep_checked_ms >= DEEP_CHECK_MS:
            self._deep_checked_ms = now_ms
            self._check_deep(wall_ms)
        members = self._run_finder(self._members.find, wall_ms)
        self._update_findings([*members, *self._failures.find(), *self._deep_findings], wall_ms)
        if now_ms - self._sampled_ms >= SAMPLE_MS:
            self._sampled_ms = now_ms
            self.metrics.sample(wall_ms)
            self._time_a_read()

    def _check_deep(self, wall_ms: int) -> None:
        node = self._node
        others = [member for member in node.machine.members if member != node.member_id]
        if others:
            node.cluster.statuses.ask(others)
        finders = (self._find_floods, *self._finders)
        self._deep_findings = [each for find in finders for each in self._run_finder(find, wall_ms)]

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
        before, findings = self._findings, {}
        for finding in current[:FINDINGS_MAX]:
            key = _key(finding)
            earlier = before.pop(key, None)
            if earlier is None:
                self._first_texts[key] = finding.found
                self._log_finding(finding, wall_ms, finding.kind, finding.level, finding.found)
            if not finding.since_ms:
                finding.since_ms = wall_ms if earlier is None else earlier.since_ms
            findings[key] = finding
        for key, finding in before.items():
            lasted = span(wall_ms - finding.since_ms)
            what = f"Over after {lasted}: {self._first_texts.pop(key)}"
            self._log_finding(finding, wall_ms, f"{finding.kind}_over", INFO, what)
        self._findings = findings
        own = self._node.member_id
        # The other members get only the findings that they can't make themselves.
        self._node.cluster.statuses.findings = [
            finding
            for finding in findings.values()
            if finding.member == own or finding.kind == "subscriber_stuck"
        ]

    def _log_finding(
        self, finding: ClusterFinding, wall_ms: int, kind: str, level: str, what: str
    ) -> None:
        name = finding.name or (self._members.name(finding.member) if finding.member else "")
        happening = EventDescription(kind, level, name, what)
        self.events.note(wall_ms, happening, domain=finding.domain, namespace=finding.namespace)

    # ------------------------------------------------------------- events

    def _on_changes(self, revision: int, events: Events) -> None:
        """Log the events that the domains derive from a revision's changes."""
        machine = self._node.machine
        operation = machine.audit_log.last_operation
        if operation not in self._operations:
            return
        for space, event in events[:CHANGES_MAX]:
            if space != SYSTEM:
                continue
            try:
                namespace, domain, kind, *name = systemkey.unpack(event.kv.key)
                hooks = self._domains.get(str(domain))
                describe = None if hooks is None else hooks.describers.get(str(kind))
                happening = None if describe is None else describe(operation, event, tuple(name))
                if happening is not None:
                    where = {"domain": str(domain), "namespace": str(namespace)}
                    self.events.note(machine.clock_ms, happening, revision=revision, **where)
            except Exception as error:
                self._node.containment.report("Describing an event", error, event.kv.key)

    # ------------------------------------------------------------- metrics

    def _statuses(self) -> Iterator[Any]:
        statuses = self._node.cluster.statuses
        if statuses.status is not None:
            yield statuses.status()
        for report in statuses.received.values():
            yield report.status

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
                return f"{session.application} on {session.host} (pid {session.pid}, {origin})"
        return f"the client at {origin}"


def _key(finding: ClusterFinding) -> _Key:
    """Return the key that identifies a problem from one check to the next."""
    return finding.kind, finding.member, finding.domain, finding.namespace, finding.name
