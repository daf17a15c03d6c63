"""Report the exceptions that a member has contained as findings.

A failed command, session expiry, timer or delayed message is rolled back. A schedule, rate limit or
probe that fails is skipped and retried later, and a metric omits a record that it cannot count.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from coordinator.node.containment import ContainedFailure
    from coordinator.node.node import Node

REPORTED_MS: Final = 600_000
"""How long a failure is reported after it last occurred."""
FINDINGS_MAX: Final = 50


class FailureFindings:
    """Turns a member's recent failures into findings, one for each object or task.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._last_seen: dict[ContainedFailure, tuple[int, int]] = {}
        """The count of each failure, and the monotonic time at which it last rose."""

    def find(self) -> list[ClusterFinding]:
        """Return the findings for the most recent failures."""
        now_ms = self._node.replica.now_ms
        before, self._last_seen = self._last_seen, {}
        findings: dict[tuple[str, str, str], ClusterFinding] = {}
        for failure in reversed(self._node.containment.failures):
            count, seen_ms = before.get(failure, (0, 0))
            if count != failure.count:
                seen_ms = now_ms
            self._last_seen[failure] = failure.count, seen_ms
            is_current = now_ms - seen_ms < REPORTED_MS and not self._is_resolved(failure)
            if is_current and len(findings) < FINDINGS_MAX:
                finding = self._finding(failure)
                findings.setdefault((finding.domain, finding.namespace, finding.name), finding)
        return list(findings.values())

    def _is_resolved(self, failure: ContainedFailure) -> bool:
        """Return whether the record that a task kept retrying has been processed or deleted."""
        key, node = failure.retried_key, self._node
        return (
            bool(key)
            and node.keyspace.get(SYSTEM, key) is None
            and key not in node.machine.timers.records
            and all(record.key != key for record in node.machine.hooks)
        )

    def _finding(self, failure: ContainedFailure) -> ClusterFinding:
        subject, member = failure.subject, self._node.name
        advice = f"The log of member {member!r} has the details."
        if subject.domain:
            advice = f"Other objects are not affected. Correct or delete this one. {advice}"
        else:
            advice = (
                f"The member continues to serve requests. {advice} Please report this as a bug."
            )
        return ClusterFinding(
            "task_failed",
            WARNING,
            str(failure),
            advice,
            member=self._node.member_id,
            domain=subject.domain,
            namespace=subject.namespace,
            name=subject.name or failure.task,
        )
