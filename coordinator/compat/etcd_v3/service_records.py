"""Show service instances to etcd's clients as keys that hold DNS records.

This lets a name server that reads its zones from etcd, such as CoreDNS, use a member. The keys are
derived from the instances whenever they are read or watched. They are not stored, so they can't be
stale, and they can't be written or used in transactions. The SDK and `coordctl` do not see them.
Ordinary keys under the same prefix are served with them, and `coordctl del` removes those.

A watch that starts exactly at the compacted revision may miss that revision's deletions of ``_tag``
keys.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from msgspec import structs

from coordinator.api.login.authorization import authorize
from coordinator.api.reading import fresh, read_range
from coordinator.api.registry import Change, Live
from coordinator.domains.services.dns_records import Zone
from coordinator.state.keyspace.records import DERIVED, SYSTEM, upper_bound
from coordinator.state.keyspace.selection import finish
from coordinator_sdk.errors import InvalidRequest, NoLeader
from coordinator_sdk.protocol.kv import (
    FROM_KEY,
    Delete,
    Event,
    KeyValue,
    Put,
    Range,
    RangeResult,
    SortTarget,
    Txn,
    Watch,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from coordinator.api.connection import Connection
    from coordinator.api.registry import Operation
    from coordinator.config.values import DnsZone
    from coordinator.node.node import Node
    from coordinator.state.keyspace.records import Events

RECORDS_PER_TURN = 250
"""Instances that are converted to records in one turn of the event loop."""


class ServiceRecords:
    """The DNS records of all zones of a member.

    Args:
        node: The member.
        zones: Its zones.
    """

    def __init__(self, node: Node, zones: tuple[DnsZone, ...]) -> None:
        self._node = node
        self._zones = [Zone(zone.domain, zone.namespace) for zone in zones]
        node.hub.derive = self._changes

    # ------------------------------------------------------------- zones and watches

    def _zones_in(self, key: bytes, range_end: bytes) -> list[Zone]:
        """Return the zones that overlap a key range."""
        if not range_end:
            return [zone for zone in self._zones if key.startswith(zone.prefix)]
        end = upper_bound(range_end)
        return [
            zone for zone in self._zones if key < zone.end and (end is None or end > zone.prefix)
        ]

    def _zone_containing(self, key: bytes, range_end: bytes) -> Zone | None:
        """Return the zone that contains a whole key range; None if there is none."""
        if range_end == FROM_KEY:
            return None
        for zone in self._zones:
            if key.startswith(zone.prefix) and range_end <= zone.end:
                return zone
        return None

    def watched(self, op: Watch) -> Watch:
        """Return the watch for the hub, which includes the records if its range has any."""
        zones = self._zones_in(op.key, op.range_end)
        return structs.replace(op, space=DERIVED) if zones else op

    def _changes(self, events: Events) -> list[Event]:
        """Derive the events for DNS records from the events of one revision."""
        changes: list[Event] = []
        for space, event in events:
            for zone in self._zones if space == SYSTEM else ():
                if not zone.instances[0] <= event.kv.key < zone.instances[1]:
                    continue
                try:
                    changes += zone.changes(event)
                except Exception as error:
                    self._node.containment.report("Deriving DNS records", error, event.kv.key)
        return changes

    # ------------------------------------------------------------- operations

    def operations(self, operations: Mapping[type[Any], Operation]) -> dict[type[Any], Operation]:
        """Wrap the operations, so that ranges include the records and writes to them fail."""
        served = dict(operations)
        for kind, check in (
            (Put, self._check_change),
            (Delete, self._check_change),
            (Txn, self._check_txn),
        ):
            change = served[kind]
            assert isinstance(change, Change)
            served[kind] = replace(change, check=check)
        read = served[Range]
        assert isinstance(read, Live)
        inner: Callable[[Connection, int, Any], Any] = read.serve

        def serve(connection: Connection, id: int, op: Range) -> None:
            if self._zones_in(op.key, op.range_end):
                connection.spawn(id, self._read(connection, id, op))
            else:
                inner(connection, id, op)

        served[Range] = replace(read, serve=serve)
        return served

    def _check_change(self, op: Put | Delete) -> None:
        zone = self._zone_containing(op.key, op.range_end if isinstance(op, Delete) else b"")
        if zone is not None:
            raise _refusal(zone, "can't be written: register instances instead")

    def _check_txn(self, txn: Txn) -> None:
        pending: list[Any] = [txn]
        while pending:
            op = pending.pop()
            if isinstance(op, Txn):
                pending += (*op.compare, *op.success, *op.failure)
            elif isinstance(op, Put | Delete):
                self._check_change(op)
            elif zones := self._zones_in(op.key, op.range_end):
                raise _refusal(zones[0], "cannot be read in a transaction: use a plain range read")

    async def _read(self, connection: Connection, id: int, op: Range) -> None:
        """Answer a range with its stored keys and its records, at one revision.

        A range that lies wholly inside a zone is also answered without a leader, from this member's
        state: name resolution matters most during an outage.
        """
        node = self._node
        try:
            await fresh(node, serializable=op.serializable)
        except NoLeader:
            if self._zone_containing(op.key, op.range_end) is None:
                raise
        authorize(node, connection.caller, op)
        revision = op.revision or node.keyspace.revision
        keys_only = op.keys_only and op.sort_target != SortTarget.VALUE
        result = await read_range(node, structs.replace(op, revision=revision, keys_only=keys_only))
        records: list[KeyValue] = []
        for zone in self._zones_in(op.key, op.range_end):
            records += await self._records(zone, op, revision)
        answer = _merged(op, result, records)
        authorize(node, connection.caller, op)  # Permissions may have changed meanwhile.
        await connection.answer_long(id, answer.revision, answer)

    async def _records(self, zone: Zone, op: Range, revision: int) -> list[KeyValue]:
        """Return the records of a zone that lie in a range."""
        end = upper_bound(op.range_end) if op.range_end else op.key + b"\0"
        first, last = zone.instances_for(op.key, end)
        if first >= last:
            return []
        stored = await read_range(self._node, Range(first, last, revision=revision, space=SYSTEM))
        records: list[KeyValue] = []
        for at in range(0, len(stored.kvs), RECORDS_PER_TURN):
            if at:
                await self._node.turns.next()
            for instance in stored.kvs[at : at + RECORDS_PER_TURN]:
                records += zone.records(instance)
        return [
            record
            for record in records
            if op.key <= record.key and (end is None or record.key < end)
        ]


def _merged(op: Range, stored: RangeResult, records: list[KeyValue]) -> RangeResult:
    """Merge records with the stored keys, and apply the range's filters, order and limit."""
    count = stored.count + len(records)
    if op.count_only:
        return RangeResult(stored.revision, [], False, count)
    derived_keys = {record.key for record in records}
    kvs = [*records, *(record for record in stored.kvs if record.key not in derived_keys)]
    kvs, more = finish(op, sorted(kvs, key=lambda record: record.key))
    return RangeResult(stored.revision, kvs, more or stored.more, count)


def _refusal(zone: Zone, reason: str) -> InvalidRequest:
    keys = zone.prefix.decode()
    return InvalidRequest(
        f"keys below {keys} are made of registered services and {reason}", field="key"
    )
