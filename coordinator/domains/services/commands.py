"""The commands that change service instances, as the state machine applies them. Pure."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from coordinator.domains.services import model
from coordinator.state.domain import Domain, DomainCommand, DomainTxn, session_record
from coordinator.state.permissions.rules import Requester, all_if_empty, allowed, listing
from coordinator_sdk.errors import NotFound, NotHeld
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.services import (
    CRITICAL,
    MAINTENANCE,
    PASSING,
    Instance,
    ServiceDeregister,
    ServiceDiscover,
    ServiceList,
    ServiceRegister,
    ServiceRegisterResult,
    ServiceResult,
    ServiceSetStatus,
    ServiceWatch,
)

_REGISTERED = {*ServiceRegister.__struct_fields__} & {*Instance.__struct_fields__} - {"session"}
"""The fields that an instance copies from its registration."""
_OWNERSHIP_FORMAT = 2
"""From this format on, a request's session must own the instance, and maintenance set by an
operator (a request without a session) outlasts the registration."""


class ServiceProbed(Struct, array_like=True, tag="services.probed"):
    """Proposed by the leader: an instance fails its probe, or passes it again.

    Attributes:
        revision: The mod revision of the instance that was probed.
        reason: Why it fails; empty if it passes.
    """

    namespace: str
    service: str
    instance: str
    revision: int
    reason: str


def apply_register(txn: DomainTxn, command: ServiceRegister) -> ServiceRegisterResult:
    """Write the instance, attached to its session; an instance of the same id is replaced.

    A replacement keeps the time of registration and a maintenance status. Maintenance that an
    operator has set also applies to an instance that was gone in between. Registering the same
    again changes nothing.

    Raises:
        SessionNotFound: The session has ended.
        NotHeld: Another process has taken the instance over from the session ``renews``.
    """
    session_record(txn, command.session)
    key = model.instance_key(command.namespace, command.service, command.instance)
    old = txn.get(key)
    if txn.format >= _OWNERSHIP_FORMAT and command.renews and old is not None:
        _check_owner(old, command, command.renews, command.session)
    fields = {name: getattr(command, name) for name in _REGISTERED}
    instance = Instance(session=0, registered_ms=txn.meta.clock_ms, **fields)
    if old is not None:
        earlier = model.instance_view(old)
        instance.registered_ms = earlier.registered_ms
        if earlier.status == MAINTENANCE:
            instance.status, instance.status_reason = earlier.status, earlier.status_reason
    maintenance_reason = _maintenance_reason(txn, command)
    if maintenance_reason is not None:
        instance.status, instance.status_reason = MAINTENANCE, maintenance_reason
    if command.probe is not None:
        if instance.status == CRITICAL:
            instance.status_after_probe = PASSING
        elif old is not None and earlier.status_after_probe and _has_same_probe(earlier, instance):
            model.apply_probe_result(instance, earlier.status_reason)
    value = model.encode_instance(instance)
    if old is not None and old.lease == command.session and old.value == value:
        return ServiceRegisterResult(old.mod_revision, command.instance, created=False)
    txn.put(key, value, command.session)
    probe_key = model.probe_key(command.namespace, command.service, command.instance)
    if command.probe is not None:
        txn.put(probe_key, b"", command.session)
    elif old is not None and earlier.probe is not None:
        txn.delete(probe_key)
    return ServiceRegisterResult(txn.revision, command.instance, created=old is None)


def _has_same_probe(before: Instance, now: Instance) -> bool:
    return (before.address, before.port, before.probe) == (now.address, now.port, now.probe)


def apply_deregister(txn: DomainTxn, command: ServiceDeregister) -> ServiceResult:
    """Remove an instance, if there is one.

    Raises:
        NotHeld: It belongs to another session than the one in the request.
    """
    key = model.instance_key(command.namespace, command.service, command.instance)
    if txn.format >= _OWNERSHIP_FORMAT and command.session:
        record = txn.get(key)
        if record is not None:
            _check_owner(record, command, command.session)
    if txn.delete(key) is None:
        return ServiceResult(txn.revision - 1, changed=False)
    txn.delete(model.probe_key(command.namespace, command.service, command.instance))
    return ServiceResult(txn.revision)


def apply_set_status(txn: DomainTxn, command: ServiceSetStatus) -> ServiceResult:
    """Set the status of an instance, which stays attached to its session.

    Raises:
        NotFound: There is no such instance.
        NotHeld: It belongs to another session than the one in the request.
    """
    key = model.instance_key(command.namespace, command.service, command.instance)
    record = txn.get(key)
    has_maintenance_changed = False
    if txn.format >= _OWNERSHIP_FORMAT and not command.session:
        has_maintenance_changed = _update_maintenance(txn, command, record is not None)
        if has_maintenance_changed and record is None:
            return ServiceResult(txn.revision)
    if record is None:
        raise NotFound(
            f"service {command.service!r} has no instance {command.instance!r}",
            service=command.service,
            instance=command.instance,
        )
    instance = model.decode_instance(record.value)
    is_unchanged = (instance.status, instance.status_reason) == (command.status, command.reason)
    if txn.format >= _OWNERSHIP_FORMAT and command.session:
        _check_owner(record, command, command.session)
        is_unchanged = is_unchanged or _maintenance_reason(txn, command) is not None
    if is_unchanged:
        return ServiceResult(
            txn.revision if has_maintenance_changed else txn.revision - 1,
            changed=has_maintenance_changed,
        )
    instance.status, instance.status_reason = command.status, command.reason
    instance.status_after_probe = ""
    txn.put(key, model.encode_instance(instance), record.lease)
    return ServiceResult(txn.revision)


def apply_probed(txn: DomainTxn, command: ServiceProbed) -> None:
    """Set the status that follows from a probe."""
    record = probed_record(txn, command)
    if record is None:
        return
    instance = model.decode_instance(record.value)
    if model.apply_probe_result(instance, command.reason):
        txn.put(record.key, model.encode_instance(instance), record.lease)


def probed_record(txn: DomainTxn, command: ServiceProbed) -> KeyValue | None:
    """Read the instance that was probed; None if it has gone or changed since."""
    key = model.instance_key(command.namespace, command.service, command.instance)
    record = txn.get(key)
    return record if record is not None and record.mod_revision == command.revision else None


InstanceCommand = ServiceRegister | ServiceDeregister | ServiceSetStatus


def _check_owner(record: KeyValue, command: InstanceCommand, *sessions: int) -> None:
    if record.lease not in sessions:
        raise NotHeld(
            f"instance {command.instance!r} of service {command.service!r} has been registered by "
            "another process since",
            service=command.service,
            instance=command.instance,
            session=f"{record.lease:016x}",
        )


def _maintenance_reason(txn: DomainTxn, command: InstanceCommand) -> str | None:
    """Return the reason of an operator's maintenance of an instance; None if there is none."""
    if txn.format < _OWNERSHIP_FORMAT:
        return None
    key = model.maintenance_key(command.namespace, command.service, command.instance)
    stored = txn.get(key)
    return None if stored is None else stored.value.decode()


def _update_maintenance(txn: DomainTxn, command: ServiceSetStatus, is_registered: bool) -> bool:
    """Store or delete an operator's maintenance record; return whether it has changed."""
    key = model.maintenance_key(command.namespace, command.service, command.instance)
    if command.status != MAINTENANCE:
        return txn.delete(key) is not None
    reason, stored = command.reason.encode(), txn.get(key)
    if not is_registered or (stored is not None and stored.value == reason):
        return False
    txn.put(key, reason)
    return True


def _owners(requester: Requester, request: Any) -> list[int]:
    """Return the sessions of an instance: that of its record, and that of the request."""
    key = model.instance_key(request.namespace, request.service, request.instance)
    record = requester.get(key)
    sessions = [] if record is None else [record.lease]
    if type(request) is ServiceRegister:
        sessions.append(request.session)
    return sessions


DOMAIN = Domain(
    model.DOMAIN,
    commands={
        ServiceRegister: DomainCommand(
            apply_register,
            allowed("service:register", on="service", owners=_owners),
        ),
        ServiceDeregister: DomainCommand(
            apply_deregister,
            allowed("service:register", on="service", owners=_owners, otherwise="service:operate"),
        ),
        ServiceSetStatus: DomainCommand(
            apply_set_status,
            allowed("service:register", on="service", owners=_owners, otherwise="service:operate"),
        ),
        ServiceProbed: DomainCommand(apply_probed, None, since=4),
    },
    queries={
        ServiceDiscover: allowed("service:read", on="service"),
        ServiceList: listing("service:read", "services", "service"),
        ServiceWatch: allowed("service:read", on="service", prefix_of=all_if_empty),
    },
)
