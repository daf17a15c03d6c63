"""Maintenance operations: alarms, defragmentation, the hash of keys, the revision at a time."""

from __future__ import annotations

import time
import zlib
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.connection import Connection, Responder
from coordinator.api.field_rules import check_choice
from coordinator.api.registry import Live, Operation
from coordinator.api.route import Route
from coordinator.operations.maintenance import reclaim_space
from coordinator.wire.command import AlarmSet
from coordinator_sdk.protocol.maintenance import (
    Alarm,
    AlarmDisarm,
    AlarmList,
    AlarmListResult,
    Defragment,
    DefragmentResult,
    HashKeys,
    HashKeysResult,
    RevisionAt,
    RevisionAtResult,
)

if TYPE_CHECKING:
    from coordinator.node.node import Node

ALARMS: Final = ("NOSPACE", "CORRUPT")


def operations() -> dict[type[Any], Operation]:
    """Return the operations by request type."""
    return {
        AlarmList: Live(
            _list,
            about_member=True,
            route=Route("GET /maintenance/alarms", "List the active alarms"),
        ),
        AlarmDisarm: Live(
            _disarm,
            _check_disarm,
            route=Route(
                "POST /maintenance/alarms/disarm",
                "Clear alarms",
                example={"alarm": "NOSPACE"},
                descriptions={"member": "Default: all members.", "alarm": "Default: all alarms."},
            ),
        ),
        HashKeys: Live(
            _hash,
            about_member=True,
            route=Route(
                "GET /maintenance/hash",
                "Hash the state at a revision",
                descriptions={"revision": "0 for the current revision."},
            ),
        ),
        Defragment: Live(
            _defragment,
            route=Route(
                "POST /maintenance/defragment",
                "Release the database's unused disk space",
            ),
        ),
        RevisionAt: Live(
            _revision_at,
            route=Route(
                "GET /cluster/revision",
                "Find the newest revision at a given time",
                descriptions={"clock_ms": "Unix time in milliseconds; 0 for the present."},
            ),
        ),
    }


def raised_alarms(node: Node) -> list[tuple[int, str]]:
    """List the raised alarms and their members; the quota alarm is always this member's."""
    alarms = list(node.machine.alarms)
    own = node.member_id
    if (node.machine.is_full or node.is_disk_full) and (own, "NOSPACE") not in alarms:
        alarms.append((own, "NOSPACE"))
    if node.cluster.comparison.diverged_at(own) and (own, "CORRUPT") not in alarms:
        alarms.append((own, "CORRUPT"))  # This member may have missed the others' alarm.
    return sorted(alarm for alarm in alarms if alarm[1] in ALARMS)


def _alarm_list(node: Node, alarms: list[tuple[int, str]]) -> AlarmListResult:
    diverged_at = node.cluster.comparison.diverged_at
    return AlarmListResult(
        [
            Alarm(member, alarm, diverged_at(member) if alarm == "CORRUPT" else 0)
            for member, alarm in alarms
        ]
    )


def _list(connection: Connection, id: int, op: AlarmList) -> None:
    node = connection.node
    connection.answer(id, node.revision, _alarm_list(node, raised_alarms(node)))


def _check_disarm(op: AlarmDisarm) -> None:
    if op.alarm:
        check_choice("alarm", op.alarm, ALARMS)


async def _disarm(connection: Connection, id: int, op: AlarmDisarm) -> None:
    node = connection.node
    wanted = [
        (member, alarm)
        for member, alarm in raised_alarms(node)
        if op.member in (0, member) and op.alarm in ("", alarm)
    ]
    for member, alarm in wanted:
        await set_alarm(connection, member, alarm, is_raised=False)
    connection.answer(id, node.revision, _alarm_list(node, wanted))


async def set_alarm(connection: Responder, member: int, alarm: str, is_raised: bool) -> None:
    """Raise or clear an alarm of a member.

    Raises:
        CoordinatorError: The caller has no permission, or the command failed.
    """
    caller = connection.caller
    await connection.node.execute(
        AlarmSet(member, alarm, is_raised),
        actor=caller.actor,
        origin=caller.origin,
        auth_revision=caller.auth_revision,
        scope=caller.scope,
    )


def _revision_at(connection: Connection, id: int, op: RevisionAt) -> None:
    node = connection.node
    times, revision = node.keyspace.times, node.revision
    # The index has only the first revision of each second, but no revision is newer than the clock.
    if op.clock_ms and op.clock_ms < node.machine.clock_ms:
        revision = min(times.revision_at(op.clock_ms), revision)
    now_ms = round(time.time() * 1000)
    clock_ms = times.clock_of(revision) if revision else 0
    connection.answer(id, node.revision, RevisionAtResult(revision, clock_ms, now_ms))


async def _defragment(connection: Connection, id: int, op: Defragment) -> None:
    freed_bytes = await reclaim_space(connection.node)
    connection.answer(id, connection.node.revision, DefragmentResult(freed_bytes))


async def _hash(connection: Connection, id: int, op: HashKeys) -> None:
    node = connection.node
    revision = op.revision or node.revision
    hash_result = await hash_at(node, revision)
    compacted = node.keyspace.compact_revision
    connection.answer(id, node.revision, HashKeysResult(hash_result, revision, compacted))


async def hash_at(node: Node, revision: int) -> int:
    """Compute a 32-bit hash of the keys at a revision, in slices; 0 is the current one.

    Raises:
        FutureRevision: The member has not reached that revision.
        Compacted: That revision is compacted.
    """
    steps = node.keyspace.digest_steps(revision)
    values: list[bytes | None] | None = None
    async with node.turns:
        while True:
            try:
                wanted = steps.send(values)
            except StopIteration as done:
                return zlib.crc32(int(done.value).to_bytes(16, "big"))
            values = await node.old_values(wanted) if wanted else None
            await node.turns.next()
