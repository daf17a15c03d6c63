"""The records and keys of service instances, and the queries that read them. Pure.

One record per instance, ``(namespace, services, instance, service, instance)``, attached to its
session. The value is a `StoredInstance`, with ``session`` and ``revision`` left 0: those
are the lease and the mod_revision of the record.

Maintenance that an operator has set is a record of its own, without a session: ``(namespace,
services, maintenance, service, instance)``. Its value is the reason.

Any other status that an operator has set, and the drain of a host, last while the same server
runs. They are kept in ``(namespace, services, override, service, instance)``, without a session, so
that they outlast a gap between two registrations. A timer removes that record once it is unused.

An instance that the cluster probes also has a record, attached to its session, in an index
of all namespaces: ``("", services, probe, namespace, service, instance)``.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence

import msgspec

from coordinator.state.domain import ListableRecords
from coordinator.wire import systemkey
from coordinator.wire.addresses import with_port
from coordinator.wire.records import record_encoder
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol._filters import instance_filter
from coordinator_sdk.protocol._owners import LEADER, SHARDS, Target
from coordinator_sdk.protocol.kv import Event, EventType, KeyValue
from coordinator_sdk.protocol.services import (
    CRITICAL,
    PASSING,
    WARNING,
    Instance,
    ProbeOptions,
    ServiceChange,
    ServiceDiscover,
    ServiceList,
    ServiceOwner,
    ServiceSummary,
    ServiceWatch,
    StatusSources,
)

DOMAIN = "services"
DEFAULT_STATUSES = (PASSING, WARNING)
"""The statuses that take traffic; `discover` returns these by default."""
SUMMARY_TAGS_MAX = 20
"""The most tags that a list of services has for one service."""


class StoredSources(StatusSources):
    """The sources of a status, and the ``incarnation`` of the registration that they belong to.

    Clients do not get the incarnation: they don't need it, and it makes long lists slow to decode.
    """

    incarnation: list[str] = []


class StoredInstance(Instance):
    """An instance as commands read and write it."""

    sources: StoredSources | None = None


encode_instance = record_encoder(Instance, fields=15)
decode_instance = msgspec.msgpack.Decoder(StoredInstance).decode
_decode_shown = msgspec.msgpack.Decoder(Instance).decode


def instance_key(namespace: str, service: str, instance: str) -> bytes:
    """Return the key of an instance."""
    return systemkey.pack(namespace, DOMAIN, "instance", service, instance)


def maintenance_key(namespace: str, service: str, instance: str) -> bytes:
    """Return the key of an operator's maintenance of an instance."""
    return systemkey.pack(namespace, DOMAIN, "maintenance", service, instance)


def override_key(namespace: str, service: str, instance: str) -> bytes:
    """Return the key of the statuses that operators have set for one run of a server."""
    return systemkey.pack(namespace, DOMAIN, "override", service, instance)


def probe_key(namespace: str, service: str, instance: str) -> bytes:
    """Return the key that marks an instance as probed."""
    return systemkey.pack("", DOMAIN, "probe", namespace, service, instance)


def encode_probe_options(options: ProbeOptions | None) -> bytes:
    """Return the value of a `probe_key`.

    The options are kept there because headers may hold secrets, and only administrators can read
    that key.
    """
    return b"" if options is None else msgspec.msgpack.encode(options)


def decode_probe_options(value: bytes) -> ProbeOptions:
    """Return the options in the value of a `probe_key`."""
    return msgspec.msgpack.decode(value, type=ProbeOptions) if value else ProbeOptions()


def all_probes() -> tuple[bytes, bytes]:
    """Return the range of all `probe_key` keys."""
    return systemkey.children("", DOMAIN, "probe")


def instances(namespace: str, service: str = "", instance: str = "") -> tuple[bytes, bytes]:
    """Return the range of one instance, of those of a service, or of all of the namespace."""
    if service and instance:
        key = instance_key(namespace, service, instance)
        return key, key + b"\0"
    if service:
        return systemkey.children(namespace, DOMAIN, "instance", service)
    return systemkey.children(namespace, DOMAIN, "instance")


def instances_by_prefix(namespace: str, prefix: str, after: str = "") -> tuple[bytes, bytes]:
    """Return the range of the instances of the services whose name starts with ``prefix``.

    With ``after``, only of services whose names sort after it.
    """
    return systemkey.text_prefix(namespace, DOMAIN, "instance", prefix=prefix, after=after)


def instance_view(record: KeyValue) -> Instance:
    """Decode an instance as clients get it, with its session and revision."""
    shown = _decode_shown(record.value)
    shown.session = record.lease
    shown.revision = record.mod_revision
    return shown


def derive_status(instance: Instance, sources: StatusSources) -> None:
    """Give an instance these sources, and the status that follows from them."""
    instance.sources = sources
    instance.status, instance.status_reason = sources.effective()
    unprobed, _ = msgspec.structs.replace(sources, probe="").effective()
    instance.status_after_probe = unprobed if sources.probe and unprobed in DEFAULT_STATUSES else ""


def apply_probe_result(instance: Instance, reason: str) -> bool:
    """Apply the result of a probe to an instance; return whether the instance has changed.

    Args:
        instance: The instance, which is changed in place.
        reason: Why the probe fails; empty if it passes.

    A status that takes no traffic stays as it is, unless a probe has set it.
    """
    if (sources := instance.sources) is not None:
        if bool(reason) == bool(sources.probe):
            return False
        sources.probe, sources.probe_reason = CRITICAL if reason else "", reason
        derive_status(instance, sources)
        return True
    if reason and instance.status in DEFAULT_STATUSES:
        instance.status_after_probe, instance.status = instance.status, CRITICAL
    elif not reason and instance.status_after_probe:
        instance.status, instance.status_after_probe = instance.status_after_probe, ""
    else:
        return False
    instance.status_reason = reason
    return True


def apply_first_failure(instance: Instance, reason: str) -> bool:
    """Record why an instance that awaits its first probe fails it; return whether it changed."""
    sources = instance.sources
    if sources is None or not reason or not sources.probe or sources.probe_reason:
        return False
    sources.probe_reason = reason
    derive_status(instance, sources)
    return True


def discover(records: ListableRecords, query: ServiceDiscover) -> Iterator[list[Instance]]:
    """Yield the instances that match a query, by instance id."""
    accepts = instance_filter(query)
    start, end = instances(query.namespace, query.service)
    if query.page:
        start = max(start, instances(query.namespace, query.service, query.page)[1])
    for chunk in records.chunks(start, end):
        yield [instance for instance in map(instance_view, chunk) if accepts(instance)]


def owner(query: ServiceOwner, records: ListableRecords) -> Generator[None, None, Instance]:
    """Find the instance that announces a key's part, or a term, in steps.

    Raises:
        NotFound: None does.
    """
    claim = SHARDS + query.shards if query.shards else LEADER + query.leader
    target = Target(claim, query.key.encode())
    owners: list[Instance] = []
    for chunk in records.chunks(*instances(query.namespace, query.service)):
        mentioning = [instance_view(each) for each in chunk if claim.encode() in each.value]
        owners = target.owners([*owners, *mentioning])
        yield
    if owners:
        return owners[0]
    raise NotFound(f"no instance of service {query.service!r} is {target}", service=query.service)


def summaries(records: ListableRecords, request: ServiceList) -> Iterator[list[ServiceSummary]]:
    """Count each service's instances by status, and collect their tags; services by name."""
    last: ServiceSummary | None = None
    merged_tags: list[str] = []
    text = request.contains.casefold()
    is_selected = False
    for chunk in records.chunks(
        *instances_by_prefix(request.namespace, request.prefix, request.page)
    ):
        counted = []
        for instance in map(_decode_shown, [record.value for record in chunk]):
            if last is None or last.service != instance.service:
                if last is not None and is_selected:
                    counted.append(last)
                last = ServiceSummary(request.namespace, instance.service, 0, {})
                merged_tags = []
                is_selected = not text
            is_selected = is_selected or _has_text(instance, text)
            last.instances += 1
            last.statuses[instance.status] = last.statuses.get(instance.status, 0) + 1
            if instance.tags != merged_tags:  # Most instances have the tags of the previous one.
                merged_tags = instance.tags
                last.tags = sorted({*last.tags, *merged_tags})[:SUMMARY_TAGS_MAX]
        yield counted
    if last is not None and is_selected:
        yield [last]


def _has_text(instance: Instance, text: str) -> bool:
    """Return whether a tag or the address of an instance contains a case-folded text."""
    address = with_port(instance.address, instance.port)
    return any(text in each.casefold() for each in (address, *instance.tags))


def snapshot(records: ListableRecords, request: ServiceWatch) -> Iterator[list[Instance]]:
    """Yield the current instances, for a new watch."""
    for chunk in records.chunks(*instances(request.namespace, request.service, request.instance)):
        yield list(map(instance_view, chunk))


def change(revision: int, events: Sequence[Event]) -> ServiceChange:
    """Return what one revision did to instances; the last event of each counts."""
    last: dict[bytes, Event] = {event.kv.key: event for event in events}
    shown = ServiceChange(revision, [], [])
    for event in last.values():
        if event.type == EventType.PUT:
            shown.changed.append(instance_view(event.kv))
        else:
            shown.removed.append(_removed(event))
    return shown


def _removed(event: Event) -> Instance:
    """Return a removed instance as it was; only its names if the event has no previous value."""
    if event.prev_kv is not None:
        return instance_view(event.prev_kv)
    namespace, _, _, service, instance = systemkey.unpack(event.kv.key)
    return Instance(str(namespace), str(service), str(instance), 0)
