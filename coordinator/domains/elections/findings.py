"""Find elections that have lost their last candidate, or whose leaders keep failing.

A leader that fails resigns like one that has done its work. So the SDKs mark the ticket of the
candidacy that follows a failure, and only those candidacies count.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.crash_loops import STABLE_MS, CrashLoops, Exit
from coordinator.api.monitoring.domain_events import CHANGES_MAX, EXPIRY, resolved
from coordinator.api.monitoring.formatting import coordctl, in_namespace, span, who
from coordinator.api.monitoring.processes import process_of
from coordinator.api.monitoring.vanishing_scan import VanishingScan, vanished_resolution
from coordinator.domains.elections.model import ELECTIONS
from coordinator.state.grants.grant_records import decode_holder, decode_waiter
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.tickets import _TICKET_AFTER_FAILURE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.monitoring.object_scan import Name
    from coordinator.node.node import Node
    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.keyspace.records import Events
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.monitoring import ClusterFinding

VANISHED: Final = "election_vanished"
FAILING: Final = "election_failing"
RESOLUTIONS: Final = {
    VANISHED: vanished_resolution("election", "leader"),
    FAILING: resolved("the leaders of election {name} were failing for {duration}"),
}

_CAMPAIGN: Final = "elections.campaign"
_PAUSE_MS_MAX: Final = 60_000
"""The SDKs' longest pause after a failure, which delays the candidacy that reports it."""
_FAILED: Final = Exit("failed", STABLE_MS)
_MARK: Final = _TICKET_AFTER_FAILURE.encode()


class ElectionScan(VanishingScan):
    """Follows the leaders that expire without a successor, and those that fail."""

    domain = ELECTIONS.domain
    records = ELECTIONS.domain, "holder"
    noun = "election"
    operations = frozenset((EXPIRY, _CAMPAIGN))
    vanished_kind = VANISHED

    def __init__(self, node: Node) -> None:
        self._crash_loops = CrashLoops(STABLE_MS + _PAUSE_MS_MAX)
        super().__init__(node)

    def observe(self, operation: str, events: Events) -> None:
        """Record the candidates that return after a failure."""
        super().observe(operation, events)
        if operation == _CAMPAIGN:
            for space, event in events[:CHANGES_MAX]:
                if space == SYSTEM and event.kv.version == 1 and _MARK in event.kv.value:
                    self._record_candidacy(event.kv)

    def _record_candidacy(self, record: KeyValue) -> None:
        namespace, _, kind, name, *_ = systemkey.unpack(record.key)
        if kind not in ("holder", "waiter"):
            return
        candidate = decode_holder(record.value) if kind == "holder" else decode_waiter(record.value)
        if candidate.ticket.startswith(_TICKET_AFTER_FAILURE):
            election, now_ms = (str(namespace), str(name)), self.node.machine.clock_ms
            process = process_of(self.node, record.lease)
            self._crash_loops.record(election, who(candidate), _FAILED, now_ms, now_ms, process)
            self.watch(*election)

    def objects(self) -> Iterator[Name | None]:
        """Yield nothing, because an election that has a record also has a leader."""
        return iter(())

    def describe_last(self, value: bytes) -> str:
        """Name a leader."""
        return who(decode_holder(value))

    def examine(self, namespace: str, name: str) -> Steps[list[ClusterFinding]]:
        """Return the problems of an election."""
        yield from ()
        findings = self._vanished(namespace, name), self._failing_leaders(namespace, name)
        return [finding for finding in findings if finding is not None]

    def _failing_leaders(self, namespace: str, name: str) -> ClusterFinding | None:
        if (namespace, name) in self._crash_loops:
            self.watch(namespace, name)
        if (loop := self._crash_loops.of((namespace, name), self.now_ms)) is None:
            return None
        return self.finding(
            FAILING,
            (namespace, name),
            loop.first_ms,
            f"The leaders of election {name!r}{in_namespace(namespace)} keep failing: at least "
            f"{loop.count:,} times in {span(self.now_ms - loop.first_ms)}. The latest was "
            f"{loop.instance}",
            "Look for the error in the log of that process. Show the current leader and candidates",
            coordctl("election show", namespace, name),
            loop.process,
        )

    def _vanished(self, namespace: str, name: str) -> ClusterFinding | None:
        if (vanishing := self.reportable_vanishing((namespace, name))) is None:
            return None
        return self.finding(
            VANISHED,
            (namespace, name),
            vanishing.since_ms,
            f"Election {name!r}{in_namespace(namespace)} has no leader and no candidates left. "
            f"The session of its last leader, {vanishing.last}, expired",
            "The candidates have crashed, are hung, or cannot reach the cluster. Restart them, and "
            "check that one is elected",
            coordctl("election show", namespace, name),
            vanishing.process,
        )
