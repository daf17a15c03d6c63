"""The status of an instance before cluster format 6: one value, and the last writer wins. Pure."""

from coordinator.domains.services import model, status
from coordinator.state.domain import DomainTxn
from coordinator.wire import features
from coordinator_sdk.protocol import services
from coordinator_sdk.protocol.services import CRITICAL, MAINTENANCE, PASSING, Instance


def inherit_status(
    txn: DomainTxn, command: services.ServiceRegister, instance: Instance, earlier: Instance | None
) -> None:
    """Set the status of a newly registered instance from the one that it replaces."""
    if earlier is not None and earlier.status == MAINTENANCE:
        instance.status, instance.status_reason = earlier.status, earlier.status_reason
    maintenance_reason = _maintenance_reason(txn, command)
    if maintenance_reason is not None:
        instance.status, instance.status_reason = MAINTENANCE, maintenance_reason
    if command.probe is not None:
        if instance.status == CRITICAL:
            instance.status_after_probe = PASSING
        elif earlier and earlier.status_after_probe:
            target = instance.address, instance.port, instance.probe
            if target == (earlier.address, earlier.port, earlier.probe):
                model.apply_probe_result(instance, earlier.status_reason)


def set_status(txn: DomainTxn, command: services.ServiceSetStatus) -> services.ServiceResult:
    """Apply `ServiceSetStatus`."""
    key = model.instance_key(command.namespace, command.service, command.instance)
    record = txn.get(key)
    has_maintenance_changed = False
    if txn.format >= features.INSTANCE_OWNERSHIP and not command.session:
        has_maintenance_changed = _update_maintenance(txn, command, record is not None)
        if has_maintenance_changed and record is None:
            return services.ServiceResult(txn.revision)
    if record is None:
        raise status.not_found(command)
    instance = model.decode_instance(record.value)
    is_unchanged = (instance.status, instance.status_reason) == (command.status, command.reason)
    if txn.format >= features.INSTANCE_OWNERSHIP and command.session:
        status.check_owner(record, command, command.session)
        is_unchanged = is_unchanged or _maintenance_reason(txn, command) is not None
    if is_unchanged:
        revision = txn.revision if has_maintenance_changed else txn.revision - 1
        return services.ServiceResult(revision, changed=has_maintenance_changed)
    instance.status, instance.status_reason = command.status, command.reason
    instance.status_after_probe = ""
    txn.put(key, model.encode_instance(instance), record.lease)
    return services.ServiceResult(txn.revision)


def _maintenance_reason(txn: DomainTxn, command: status.InstanceCommand) -> str | None:
    """Return the reason of an operator's maintenance of an instance; None if there is none."""
    if txn.format < features.INSTANCE_OWNERSHIP:
        return None
    key = model.maintenance_key(command.namespace, command.service, command.instance)
    stored = txn.get(key)
    return None if stored is None else stored.value.decode()


def _update_maintenance(
    txn: DomainTxn, command: services.ServiceSetStatus, is_registered: bool
) -> bool:
    """Store or delete an operator's maintenance record; return whether it has changed."""
    key = model.maintenance_key(command.namespace, command.service, command.instance)
    if command.status != MAINTENANCE:
        return txn.delete(key) is not None
    reason, stored = command.reason.encode(), txn.get(key)
    if not is_registered or (stored is not None and stored.value == reason):
        return False
    txn.put(key, reason)
    return True
