"""Read the past of instances from the keyspace's history: their statuses, and their departures."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.departures import departures
from coordinator.api.item_limits import INSTANCES_MAX
from coordinator.api.login.authorization import authorize
from coordinator.api.monitoring.domain_events import EXPIRY
from coordinator.api.revisions import authors_of, newest_in_turns, values_of
from coordinator.domains.services import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.services import (
    DEREGISTERED,
    EXPIRED,
    DepartedService,
    DepartedServiceList,
    DepartedServiceListResult,
    InstanceHistory,
    ServiceHistory,
    ServiceHistoryResult,
    StatusChange,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.connection import Connection
    from coordinator.node.node import Node
    from coordinator.state.keyspace.space import Space

CHANGES_MAX: Final = 20
"""Most status changes of one instance in an answer."""
VERSIONS_MAX: Final = 200
"""Most versions of an instance's record that are searched for them."""
DEPARTED_MAX: Final = 200
KEYS_PER_TURN: Final = 400


async def serve_history(connection: Connection, id: int, request: ServiceHistory) -> None:
    """Answer with the status history of some instances of a service."""
    node, service = connection.node, (request.namespace, request.service)
    keys = [model.instance_key(*service, each) for each in dict.fromkeys(request.instances)]
    if not keys:
        changed = _last_changes(node.keyspace.stores[SYSTEM], *model.instances(*service))
        newest = await newest_in_turns(node, changed, INSTANCES_MAX + 1, 0, KEYS_PER_TURN)
        keys = [key for _, key in newest]
    histories = []
    async with node.turns:
        for key in keys[:INSTANCES_MAX]:
            if (history := await _history(node, key)) is not None:
                histories.append(history)
            await node.turns.next()
    connection.answer(id, node.revision, ServiceHistoryResult(histories, len(keys) > INSTANCES_MAX))


def _last_changes(store: Space, start: bytes, end: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the revision of the last change of each key in a range, including deleted keys."""
    for keys in store.all_chunks(start, end, KEYS_PER_TURN):
        for key in keys:
            if versions := store.versions(key, 1):
                yield versions[-1].mod_revision, key


async def _history(node: Node, key: bytes) -> InstanceHistory | None:
    keyspace = node.keyspace
    versions = keyspace.stores[SYSTEM].versions(key, VERSIONS_MAX)
    values = iter(await values_of(node, [each for each in versions if each.version]))
    authors = await authors_of(node, [each.mod_revision for each in versions if not each.version])
    changes: list[StatusChange] = []
    is_exact = False
    for version in versions:
        revision = version.mod_revision
        time_ms = keyspace.times.clock_of(max(revision, keyspace.compact_revision))
        is_dated = bool(changes) and revision >= keyspace.compact_revision
        if not version.version:
            status = EXPIRED if authors[revision].operation == EXPIRY else DEREGISTERED
            change, is_dated = StatusChange(revision, time_ms, status), True
        elif (value := next(values)) is not None:
            instance = model.decode_instance(value)
            change = StatusChange(revision, time_ms, instance.status, instance.status_reason)
            if version.version == 1:
                change.time_ms, is_dated = instance.registered_ms, True
        else:
            continue
        if not changes or changes[-1].status != change.status:
            changes.append(change)
            is_exact = is_dated
    if not changes:
        return None
    instance_id, last = str(systemkey.unpack(key)[-1]), changes[-1]
    return InstanceHistory(
        instance_id, last.status, last.time_ms, is_exact, changes[::-1][:CHANGES_MAX]
    )


async def serve_departed(connection: Connection, id: int, request: DepartedServiceList) -> None:
    """Answer with the services that have recently lost their last instance."""
    node, namespace = connection.node, request.namespace
    requester = authorize(node, connection.caller, request)

    def may_read(service: str) -> bool:
        return requester is None or requester.rights.may("service:read", namespace, service)

    keys = model.instances_by_prefix(namespace, request.prefix)
    services = []
    for each in await departures(node, keys, DEPARTED_MAX, may_read):
        instance = model.decode_instance(each.value)
        names = namespace, each.name, instance.instance
        when = each.time_ms, each.revision
        services.append(DepartedService(*names, instance.status, *when, each.operation == EXPIRY))
    connection.answer(id, node.revision, DepartedServiceListResult(services))
