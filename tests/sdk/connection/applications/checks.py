"""Compares what applications believe with the cluster's records; no check knows of a bug."""

from __future__ import annotations

import asyncio
import math
from typing import NamedTuple

from coordinator.api.reading import NowView
from coordinator.state.grants.grant_records import decode_holder, decode_waiter, holder_key
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.wire import systemkey
from coordinator_sdk._connection.clock import now
from coordinator_sdk.protocol.tickets import HELD_KINDS
from tests.sdk.connection.applications.beliefs import ELECTION, LOCKS, SEMAPHORE, Holding, Process
from tests.sdk.connection.real_member import RealMember

AGREE_SECONDS = 11.0
"""How long a healthy client may disagree with the cluster: the longest backoffs of a connection
and of a request, and their round trips."""
CANCEL_AGAIN_SECONDS = 20.0
"""How much longer a lost block may run for each cancellation that it swallows."""
UNWIND_SECONDS = 11.0
"""How long a cancelled block may take to release the two grants that it can enclose."""
SAMPLE_SECONDS = 0.5
ROUNDING_SECONDS = 0.001


class Record(NamedTuple):
    """A holder or waiter in the cluster."""

    kind: str
    name: str
    owner: str
    token: int


class Checks:
    """The checks of one run; each complaint begins with the name of its check.

    Attributes:
        revoked: The tickets that an operator has tried to take away.
        failed: Done after the first complaint.
    """

    def __init__(self, member: RealMember) -> None:
        self.member = member
        self.revoked: set[str] = set()
        self.failed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._keyspace = member.node.keyspace
        self._holders: tuple[int, dict[str, Record]] = 0, {}

    def note(self, who: str, action: str, detail: object = "") -> None:
        """Count an action, and add it to the trace."""
        if not self.failed.done():
            self.member.cluster.counts[action] += 1
            self.member.cluster.note(f"{who}: {action} {detail}")

    def complain(self, check: str, detail: object) -> None:
        if not self.failed.done():
            self.member.cluster.complain(f"{check}: {detail}")
            self.failed.set_result(None)

    def records(self, role: str) -> dict[str, Record]:
        """Return the cluster's ``holder`` or ``waiter`` records by ticket."""
        found = {}
        for kind in HELD_KINDS:
            start = systemkey.pack("default", kind, role)
            for record in NowView(self._keyspace).scan(start, start + b"\xff"):
                if record.lease:
                    party = (decode_holder if role == "holder" else decode_waiter)(record.value)
                    name = str(systemkey.unpack(record.key)[3])
                    found[party.ticket] = Record(kind, name, party.owner, record.create_revision)
        return found

    @property
    def holders(self) -> dict[str, Record]:
        if self._holders[0] != self.member.node.revision:
            self._holders = self.member.node.revision, self.records("holder")
        return self._holders[1]

    async def follow(self, process: Process) -> None:
        """Check a process until cancelled; this runs inside it, and so stalls with it."""
        differs_since: dict[str, float] = {}
        while True:
            await asyncio.sleep(SAMPLE_SECONDS)
            believed = {each.ticket for each in process.holdings if self.is_held(process, each)}
            granted = {
                ticket
                for ticket, holder in self.holders.items()
                if holder.owner.startswith(process.name)
            }
            differs_since = {each: differs_since.get(each, now()) for each in believed ^ granted}
            for ticket, since in sorted(differs_since.items()):
                if now() > max(since, process.healthy_since) + AGREE_SECONDS:
                    # A grant is unused if its waiter has not started, or its release was dropped.
                    check = "unnoticed loss" if ticket in believed else "unused grant"
                    self.complain(check, f"{process.name} {ticket} {self.holders.get(ticket, '')}")

    def is_held(self, process: Process, holding: Holding) -> bool:
        """Return the grant's ``held``, and check that this value is justified."""
        grant = holding.grant
        # The SDK takes a false `held` as proof that the holder knows, which would hide faults.
        is_asked = holding.is_block or not grant.reason_lost
        if is_asked and grant.held:
            if holding.lost_at < math.inf:
                self.complain("undone loss", grant)
            if grant.session.id not in self._keyspace.leases.by_id:
                self.complain("held without a session", grant)
            if now() > min(level.latest for level in holding.levels) + ROUNDING_SECONDS:
                self.complain("held beyond its limit", grant)
            return True
        holding.is_noticed |= is_asked
        if holding.lost_at == math.inf:
            holding.lost_at = now()
            self.note(process.name, "loss", f"{holding.ticket} {grant.reason_lost}")
            if not self._may_be_lost(process, holding):
                self.complain("loss without a cause", f"{grant} {grant.reason_lost}")
        allowed = UNWIND_SECONDS + holding.swallowed * CANCEL_AGAIN_SECONDS
        if holding.is_block and now() > max(holding.lost_at, process.running_since) + allowed:
            self.complain("lost block continues", f"{process.name} {grant}")
        return False

    def _may_be_lost(self, process: Process, holding: Holding) -> bool:
        if holding.ticket in self.revoked:
            return True
        if now() + ROUNDING_SECONDS >= min(level.earliest for level in holding.levels):
            return True
        if holding.grant.session.alive:  # The SDK gives up a grant whose state it cannot read.
            return now() < process.authenticated_since + AGREE_SECONDS
        return now() < process.healthy_since + AGREE_SECONDS

    def check_counters(self) -> None:
        """Check that every write of a counter has increased it by one."""
        for name in (*LOCKS, SEMAPHORE, ELECTION):
            record = self._keyspace.get(USER, name.encode())
            if record is not None and int(record.value) != record.version:
                self.complain("lost update", record)

    def unsettled(self, processes: list[Process]) -> tuple[str, object] | None:
        """Return a complaint about what the finished programs have left or not yet seen."""
        if left := self.holders or self.records("waiter"):
            return "leftover record", left
        key = holder_key("elections", "default", ELECTION)
        versions = self._keyspace.stores[SYSTEM].history.get(key, ())
        tokens = {version.mod_revision: version.create_revision for version in versions}
        for process in processes:
            if process.client.sessions.bodies:
                return "leftover caller", process.client.sessions.bodies
            if process.observed[1:] != list(tokens.items()):
                return "missed change", f"{process.name} saw {process.observed} of {tokens}"
        return None

    def unclosed(self) -> tuple[str, object] | None:
        """Return a complaint about what the closed clients have left."""
        if self.member.serving.websockets:
            return "leftover connection", self.member.serving.websockets
        if self._keyspace.leases.by_id:
            return "leftover session", self._keyspace.leases.by_id
        return None
