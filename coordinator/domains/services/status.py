"""Who may change an instance, and how commands change the sources of its status. Pure.

Each command changes only its own source. `StatusSources.effective` derives the status.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from coordinator.domains.services import model
from coordinator.domains.services.model import StoredInstance, StoredSources
from coordinator.state.domain import store_record
from coordinator.wire import systemkey
from coordinator_sdk.errors import Conflict, NotFound, NotHeld
from coordinator_sdk.protocol.services import (
    CRITICAL,
    MAINTENANCE,
    PASSING,
    WARNING,
    ServiceDeregister,
    ServiceRegister,
    ServiceSetStatus,
    StatusReport,
    StatusSources,
)

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue

OVERRIDE_SWEEP_MS = 86_400_000
"""The interval at which an override is removed if its instance is not registered."""

Names = tuple[str, str, str]
"""The namespace, service and id of an instance."""
InstanceCommand = ServiceRegister | ServiceDeregister | ServiceSetStatus


class Override(Struct, array_like=True):
    """What operators have set for one run of a server; the fields are as in `StoredSources`."""

    operator: str = ""
    operator_reason: str = ""
    host: str = ""
    host_reason: str = ""
    incarnation: list[str] = []


_decode_override = msgspec.msgpack.Decoder(Override).decode


def check_owner(record: KeyValue, command: InstanceCommand, *sessions: int) -> None:
    """Raise `NotHeld` unless one of the sessions owns an instance."""
    if record.lease not in sessions:
        raise NotHeld(
            f"instance {command.instance!r} of service {command.service!r} has been registered by "
            "another process since",
            service=command.service,
            instance=command.instance,
            session=f"{record.lease:016x}",
        )


def check_expected(sources: StatusSources, command: ServiceSetStatus) -> None:
    """Raise `Conflict` unless operators have set what a command expects."""
    is_same_operator = command.if_operator in (None, sources.operator)
    if not is_same_operator or command.if_host not in (None, sources.host):
        raise Conflict(
            f"the status of instance {command.instance!r} has been changed since it was read",
            service=command.service,
            instance=command.instance,
        )


def not_found(command: InstanceCommand) -> NotFound:
    """Return the error for an instance that is not registered."""
    return NotFound(
        f"service {command.service!r} has no instance {command.instance!r}",
        service=command.service,
        instance=command.instance,
    )


def stored_sources(txn: DomainTxn, names: Names, instance: StoredInstance | None) -> StoredSources:
    """Return the sources of an instance, which may be absent or date from an earlier format."""
    if instance is not None and instance.sources is not None:
        return msgspec.structs.replace(instance.sources)
    sources = StoredSources()
    if (record := txn.get(model.override_key(*names))) is not None:
        sources = StoredSources(**msgspec.structs.asdict(_decode_override(record.value)))
    if (record := txn.get(model.maintenance_key(*names))) is not None:
        sources.operator, sources.operator_reason = MAINTENANCE, record.value.decode()
    elif instance is not None and instance.status_after_probe:
        sources.process = instance.status_after_probe
        sources.probe, sources.probe_reason = CRITICAL, instance.status_reason
    elif instance is not None:
        sources.process, sources.process_reason = instance.status, instance.status_reason
    return sources


def registered_sources(
    txn: DomainTxn, command: ServiceRegister, earlier: StoredInstance | None
) -> StoredSources:
    """Return the sources of an instance after a registration, which may replace ``earlier``.

    A drain lasts while the same server runs. Without incarnations, which the SDK finds only on
    Linux, a new process counts as a worker of that server if the instance is still registered.
    A permanent instance keeps its last probe result if its address and probe are unchanged.
    """
    before = stored_sources(txn, (command.namespace, command.service, command.instance), earlier)
    sources = StoredSources(command.status, incarnation=command.incarnation)
    if command.report is not None:
        apply_report(sources, command.report)
    if before.process == MAINTENANCE and not (command.report and command.renews):
        sources.process, sources.process_reason = before.process, before.process_reason
    if command.incarnation and before.incarnation:
        is_same_server = not set(command.incarnation).isdisjoint(before.incarnation)
    else:
        is_same_server = earlier is not None or bool(command.renews)
    if is_same_server or before.operator == MAINTENANCE:
        sources.operator, sources.operator_reason = before.operator, before.operator_reason
    if is_same_server:
        sources.host, sources.host_reason = before.host, before.host_reason
    if command.probe is not None:
        target = command.address, command.port, command.probe
        is_same_probe = earlier and target == (earlier.address, earlier.port, earlier.probe)
        if is_same_probe:
            sources.probe, sources.probe_reason = before.probe, before.probe_reason
        if command.report is None and sources.process == CRITICAL:
            sources.process = PASSING
            # An instance waits for its first probe, unless it is permanent and declared again.
            if not (is_same_probe and command.permanent and earlier and not earlier.session):
                sources.probe = CRITICAL
        elif (
            command.report
            and command.report.awaits_probe
            and not (is_same_probe and command.renews)
        ):
            sources.probe = CRITICAL
    return sources


def apply_report(sources: StatusSources, report: StatusReport) -> None:
    """Record what a process says about itself and its checks."""
    sources.process, sources.process_reason = report.status, report.reason
    sources.check, sources.check_reason = report.check, report.check_reason


def apply_status(sources: StatusSources, command: ServiceSetStatus) -> None:
    """Record a status in the source that has set it.

    An operator's ``passing`` clears the operator's status. If that was unset or ``warning``, an
    operator's ``passing`` or ``warning`` also clears the host's drain or, if there is none, the
    status of the process.
    """
    stated = ("", "") if command.status == PASSING else (command.status, command.reason)
    if command.session and command.report is not None:
        apply_report(sources, command.report)
    elif command.session:
        sources.process, sources.process_reason = command.status, command.reason
    elif command.host_drain:
        sources.host, sources.host_reason = stated
        _forget_unreliable_failure(sources, command)
    else:
        if command.status in model.DEFAULT_STATUSES and sources.operator in ("", WARNING):
            # With no status of an operator to withdraw, this ends a drain or overrules the process.
            if sources.host:
                sources.host = sources.host_reason = ""
            else:
                sources.process, sources.process_reason = PASSING, command.reason
        sources.operator, sources.operator_reason = stated
        _forget_unreliable_failure(sources, command)


def _forget_unreliable_failure(sources: StatusSources, command: ServiceSetStatus) -> None:
    """Reset ``critical`` when an operator restores traffic to a process that sends no reports.

    Such a process does not say that it has recovered while it is out of traffic, but it repeats a
    failure once it is back.
    """
    is_restoring = command.status in model.DEFAULT_STATUSES
    if is_restoring and not sources.check and sources.process == CRITICAL:
        sources.process, sources.process_reason = PASSING, ""


def store_overrides(txn: DomainTxn, names: Names, sources: StoredSources) -> bool:
    """Store what operators have set, to outlast the instance; return whether it has changed."""
    maintenance = None
    override = Override(host=sources.host, host_reason=sources.host_reason)
    if sources.operator == MAINTENANCE:
        maintenance = sources.operator_reason.encode()
    else:
        override.operator, override.operator_reason = sources.operator, sources.operator_reason
    override.incarnation = sources.incarnation
    value = msgspec.msgpack.encode(override) if override.operator or override.host else None
    key = model.override_key(*names)
    has_changed = store_record(txn, key, value)
    if has_changed and value is None:
        txn.cancel_timer(key)
    elif has_changed:
        txn.set_timer(key, OVERRIDE_SWEEP_MS)
    return store_record(txn, model.maintenance_key(*names), maintenance) or has_changed


def sweep_override(txn: DomainTxn, key: bytes) -> None:
    """Remove an override whose instance is gone; otherwise look again later."""
    namespace, _, _, service, instance = map(str, systemkey.unpack(key))
    if txn.get(model.instance_key(namespace, service, instance)) is None:
        txn.delete(key)
    elif txn.get(key) is not None:
        txn.set_timer(key, OVERRIDE_SWEEP_MS)


def restart_sweep(txn: DomainTxn, record: KeyValue) -> None:
    """Start the timer of an override that a restore has brought back."""
    if systemkey.unpack(record.key)[2] == "override":
        txn.set_timer(record.key, OVERRIDE_SWEEP_MS)
