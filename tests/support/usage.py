"""Counts usage from the live records, one by one, to compare it with a member's counters."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING
from urllib.parse import unquote

from coordinator.state.keyspace.records import OVERHEAD_BYTES, SYSTEM, USER
from coordinator.state.quotas import records
from coordinator.state.quotas.kinds import GRANT_RECORDS, objects
from coordinator.wire import systemkey
from coordinator_sdk.config._document import folder_of
from coordinator_sdk.protocol.quotas import KindUsage

if TYPE_CHECKING:
    from coordinator.state.machine.machine import Machine
    from coordinator_sdk.protocol.kv import KeyValue

Amounts = dict[tuple[str, ...], tuple[int, ...]]
"""Bytes, objects and overhead, by scope, name and kind; the kind is empty for the total."""


def counters(machine: Machine) -> Amounts:
    """Return what a machine reports, with the limits of its quotas."""
    amounts: Amounts = {}
    for account in (*machine.usage.namespaces.values(), *machine.usage.prefixes.values()):
        usage = account.view()
        total = KindUsage("", usage.bytes, usage.objects, usage.overhead_bytes)
        for each in (total, *usage.kinds):
            if any(amount := (each.bytes, each.objects, each.overhead_bytes)):
                amounts[account.scope, account.name, each.kind] = amount
        if usage.has_quota:
            amounts[account.scope, account.name] = usage.max_bytes, usage.max_objects
    return amounts


def recount(machine: Machine) -> Amounts:
    """Return what `counters` must be, without any of the machine's lookups and sums."""
    sums: dict[tuple[str, ...], list[int]] = defaultdict(lambda: [0, 0, 0])
    limits: Amounts = {}
    prefixes: dict[str, str] = {}

    def add(scope: str, name: str, kind: str, *amount: int) -> None:
        for place in ((scope, name, ""), (scope, name, kind)):
            sums[place] = [sum(pair) for pair in zip(sums[place], amount, strict=True)]

    for record in _published(machine, SYSTEM):
        parts = [str(part) for part in systemkey.unpack(record.key)]
        if parts[:2] == ["", "quotas"]:
            quota = records.decode(record.value)
            limits[parts[2], parts[3]] = quota.max_bytes, quota.max_objects
            if parts[2] == "prefix":
                prefixes[parts[3]] = quota.namespace
        if parts[1] not in machine.domains or parts[2] in GRANT_RECORDS:
            continue
        kind = machine.domains[parts[1]].accounting.kinds.get(parts[2], objects(parts[1]))
        if kind is not None and (namespace := parts[0] or parts[kind.namespace_at]):
            size = _size(record)
            counted = kind.measure(record) if kind.measure else size * kind.is_counted
            is_object = kind.is_object and counted > 0
            add("namespace", namespace, kind.title, counted, is_object, max(0, size - counted))
    for record in _published(machine, USER):
        covering = sorted(each for each in prefixes if record.key.startswith(each.encode()))
        namespace = next((prefixes[each] for each in reversed(covering) if prefixes[each]), "")
        title, is_object = "keys", True
        if documents := _folder(record.key):
            namespace, title = documents, "config"
            is_object = b"#" not in record.key.split(b"/", 2)[2]
        if namespace:
            add("namespace", namespace, title, _size(record), is_object, 0)
        for prefix in covering:
            add("prefix", prefix, "keys", _size(record), is_object, 0)
    return {place: tuple(amount) for place, amount in sums.items()} | limits


def undeclared(machine: Machine) -> set[tuple[str, str]]:
    """Return domain and kind of the records that the domain's accounting does not mention."""
    places = (systemkey.unpack(record.key) for record in _published(machine, SYSTEM))
    return {
        (str(domain), str(kind))
        for _, domain, kind, *_ in places
        if domain in machine.domains
        and kind not in (*GRANT_RECORDS, *machine.domains[str(domain)].accounting.kinds)
    }


def _published(machine: Machine, space: int) -> list[KeyValue]:
    return [each for chunk in machine.keyspace.record_chunks(space, b"", b"\0") for each in chunk]


def _size(record: KeyValue) -> int:
    return len(record.key) + len(record.value) + OVERHEAD_BYTES


def _folder(key: bytes) -> str:
    """Return the namespace in whose folder of configuration documents a key is, if any."""
    parts = key.split(b"/", 2)
    namespace = unquote(parts[1].decode(errors="replace")) if len(parts) == 3 else ""
    return namespace if key.startswith(folder_of(namespace).encode()) else ""
