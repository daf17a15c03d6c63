"""The live feed of the status of all members, which dashboards and ``coordctl top`` show.

Each sample is a complete state, so a slow client can skip some without losing anything.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.connection import Connection
from coordinator.api.registry import Change, Live, Operation, Query
from coordinator.api.route import Route
from coordinator_sdk.protocol.cluster import (
    ClusterSample,
    ClusterStatusResult,
    ClusterWatch,
    MemberStanding,
)
from coordinator_sdk.protocol.kv import Range
from coordinator_sdk.protocol.services import ServiceOwner

if TYPE_CHECKING:
    from coordinator.api.admission.connection_slots import ConnectionSlots
    from coordinator.api.dispatch import Dispatcher
    from coordinator.node.node import Node
    from coordinator.operations.scheduled_backups import BackupSchedule
    from coordinator_sdk.errors import CoordinatorError

INTERVAL_SECONDS: Final = 0.5


class StatusFeed:
    """Samples the status of all members, and sends it to the clients that watch it.

    Args:
        node: The member.
        connection_slots: Counts the open connections.
        schedule: The member's scheduled backups.

    Attributes:
        dispatcher: Its request counts are part of the status; set once it exists.
        watchers: The open streams, as keys.
    """

    def __init__(
        self, node: Node, connection_slots: ConnectionSlots, schedule: BackupSchedule
    ) -> None:
        self._node = node
        self._schedule = schedule
        self._connection_slots = connection_slots
        self._clock = asyncio.get_running_loop().time
        self.dispatcher: Dispatcher | None = None
        self.watchers: dict[StatusStream, None] = {}
        self._next_at = 0.0
        self._own_status: ClusterStatusResult | None = None
        """Taken with the statuses of the others, from the first watcher on."""
        self._is_sample_pending = False
        self._last_view: tuple[int, int, int] = (0, 0, 0)
        self._leader_seen_at = self._clock()
        self._read_began_at: float | None = None
        self._read_us = 0
        node.cluster.statuses.status = self.status
        node.on_tick.append(self.tick)

    def operations(self) -> dict[type[Any], Operation]:
        """Return the operation that opens the feed."""
        route = Route("GET /cluster/watch", "Watch the status of all members")
        return {ClusterWatch: Live(self._watch, at_once=True, about_member=True, route=route)}

    def status(self) -> ClusterStatusResult:
        """Return this member's status, with its connections and requests."""
        status = self._node.status()
        status.connections = self._connection_slots.connections
        status.backup = self._schedule.report
        if self.dispatcher is not None:
            status.reads, status.writes = _counts(self.dispatcher)
        traffic = self._node.traffic
        status.errors, status.timed_writes = traffic.errors, traffic.timed_writes
        status.timed_write_us = round(traffic.timed_write_seconds * 1e6)
        return status

    # ------------------------------------------------------------ watching

    def _watch(self, connection: Connection, id: int, op: ClusterWatch) -> None:
        stream = StatusStream(self, connection, id)
        connection.open_stream(id, stream, op)
        connection.answer(id, self._node.revision, None)
        if not self.watchers:
            self._request_statuses()
        self.watchers[stream] = None
        self._deliver([stream])

    def tick(self) -> None:
        """Send a sample if it is due, or at once if the leader or the members have changed."""
        node, now = self._node, self._clock()
        node.traffic.wants_sample = True
        lead = node.cluster.leader
        if lead:
            self._leader_seen_at = now
        if not self.watchers:
            return
        view = (lead, node.term, node.machine.members_version)
        if self._is_sample_pending or view != self._last_view:
            self._last_view = view
            self._is_sample_pending = False
            self._deliver(self.watchers)
        elif now >= self._next_at:
            self._request_statuses()

    def _request_statuses(self) -> None:
        """Request the status of the other members, and time a linearizable read.

        The answers arrive before the next tick; this member's own status is taken now, to match.
        """
        node = self._node
        self._next_at = self._clock() + INTERVAL_SECONDS
        self._is_sample_pending = True
        self._own_status = self.status()
        node.cluster.statuses.ask(
            member for member in node.machine.members if member != node.member_id
        )
        if self._read_began_at is None:
            self._read_began_at = self._clock()
            node.read(self._read_answered)

    def _read_answered(self, error: CoordinatorError | None) -> None:
        started, self._read_began_at = self._read_began_at, None
        if error is None and started is not None:
            self._read_us = round((self._clock() - started) * 1e6)

    def _deliver(self, watchers: Iterable[StatusStream]) -> None:
        sample = self._sample()
        encoded: dict[str, bytes] = {}
        revision = self._node.revision
        for stream in list(watchers):
            connection = stream.connection
            if connection.is_full:
                continue
            codec = connection.codec
            if codec.name not in encoded:
                encoded[codec.name] = codec.encode_value(sample)
            connection.deliver((stream.id,), revision, encoded[codec.name])

    def _sample(self) -> ClusterSample:
        node, now = self._node, self._clock()
        received = node.cluster.statuses.received
        members = []
        for info in node.members():
            report = received.get(info.member)
            if info.member == node.member_id:
                members.append(MemberStanding(info, 0, 0, self._own_status))
            elif report is None:
                members.append(MemberStanding(info))
            else:
                ago_ms, trip_us = round((now - report.at) * 1e3), round(report.round_trip * 1e6)
                members.append(MemberStanding(info, ago_ms, trip_us, report.status))
        lead = node.cluster.leader
        return ClusterSample(
            node.member_id,
            time.time_ns() // 1_000_000,
            lead,
            node.term,
            0 if lead else round((now - self._leader_seen_at) * 1e3),
            self._read_us,
            members,
        )


@dataclass(eq=False, slots=True)
class StatusStream:
    """One client's stream of samples."""

    feed: StatusFeed
    connection: Connection
    id: int

    def cancel(self) -> None:
        """End the stream, as the client has cancelled it or is gone."""
        self.feed.watchers.pop(self, None)

    def credit(self, amount: int) -> None:
        """Ignore credit: a slow client skips samples."""


def _counts(dispatcher: Dispatcher) -> tuple[int, int]:
    """Count the requests served so far: reads, without lists and dashboards, and writes."""
    served, reads, writes = dispatcher.served, 0, 0
    for kind, operation in dispatcher.operations.items():
        count = served.get(str(kind.__struct_config__.tag), 0)
        if isinstance(operation, Change):
            writes += count
        elif isinstance(operation, Query) or kind in (Range, ServiceOwner):
            reads += count - dispatcher.dashboard_served[kind]
    return reads, writes
