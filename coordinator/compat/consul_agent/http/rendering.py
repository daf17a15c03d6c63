"""Describe instances, nodes and checks in the JSON of Consul's API."""

from __future__ import annotations

import uuid
from typing import TYPE_CHECKING, Any

from coordinator.compat.consul_agent.definitions import RESERVED_META, SEVERITY
from coordinator.compat.consul_agent.indexes import index_at
from coordinator.compat.consul_agent.instances import (
    NODE,
    id_of,
    node_address_of,
    node_of,
    tagged_addresses_of,
    warning_weight_of,
)
from coordinator.compat.consul_agent.registry import OWN_REASON
from coordinator_sdk.protocol._owners import is_announcement
from coordinator_sdk.protocol.services import CRITICAL, PASSING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.compat.consul_agent.definitions import ServiceDefinition, TaggedAddress
    from coordinator.compat.consul_agent.registry import LocalService, Registry
    from coordinator.compat.consul_agent.settings import Settings
    from coordinator_sdk.protocol.services import Instance

Json = dict[str, Any]


def _indexes(revision: int) -> Json:
    return {"CreateIndex": index_at(revision), "ModifyIndex": index_at(revision)}


def _tagged(addresses: dict[str, TaggedAddress]) -> Json:
    return {"TaggedAddresses": addresses} if addresses else {}


def _check(
    id: str, name: str, status: str, output: str = "", notes: str = "", kind: str = ""
) -> Json:
    return {
        "CheckID": id,
        "Name": name,
        "Status": status,
        "Notes": notes,
        "Output": output,
        "Type": kind,
        "Definition": {},
    }


def _maintenance_check(service: str, reason: str) -> Json:
    id = f"_service_maintenance:{service}"
    return _check(id, "Service Maintenance Mode", CRITICAL, notes=reason, kind="maintenance")


def _subject(node: str, id: str, name: str, tags: list[str]) -> Json:
    return {"Node": node, "ServiceID": id, "ServiceName": name, "ServiceTags": tags}


class Renderer:
    """Builds the objects of answers; this host's instances show their actual checks."""

    def __init__(self, settings: Settings, registry: Registry) -> None:
        self._settings = settings
        self._registry = registry

    def own_node(self) -> Json:
        """Describe this host."""
        return self._node(self._settings.node, self._settings.advertise.value)

    def node(self, instance: Instance) -> Json:
        """Describe the node of an instance."""
        return self._node(node_of(instance), node_address_of(instance))

    def nodes(self, instances: Iterable[Instance]) -> list[Json]:
        """Describe this host and the nodes of some instances, ordered by name."""
        one_of_each = {node_of(instance): instance for instance in instances}
        nodes = {name: self.node(instance) for name, instance in one_of_each.items()}
        nodes[self._settings.node] = self.own_node()
        return [nodes[name] for name in sorted(nodes)]

    def _node(self, name: str, address: str) -> Json:
        return {
            "ID": str(uuid.uuid5(uuid.NAMESPACE_DNS, name)),
            "Node": name,
            "Address": address,
            "Datacenter": self._settings.datacenter,
            "TaggedAddresses": {"lan": address, "wan": address},
            "Meta": {},
            **_indexes(1),
        }

    def service(self, instance: Instance) -> Json:
        """Describe an instance."""
        metadata = instance.metadata
        return {
            "ID": id_of(instance),
            "Service": instance.service,
            "Tags": instance.tags,
            "Address": instance.address,
            "Port": instance.port,
            **_tagged(tagged_addresses_of(instance)),
            "Meta": {
                key: value
                for key, value in metadata.items()
                if not (key.startswith(RESERVED_META) or is_announcement(key, value))
            },
            "Weights": {"Passing": instance.weight, "Warning": warning_weight_of(instance)},
            "EnableTagOverride": False,
            **_indexes(instance.revision),
        }

    def catalog_entry(self, instance: Instance) -> Json:
        """Describe an instance and its node in one flat object."""
        node, service = self.node(instance), self.service(instance)
        node["NodeMeta"], service["Name"] = node.pop("Meta"), service.pop("Service")
        fields = {f"Service{k}": v for k, v in service.items() if not k.endswith("Index")}
        return {**node, "ServiceKind": "", **fields, **_indexes(instance.revision)}

    def local_service(self, service: ServiceDefinition) -> Json:
        """Describe a service as it was registered with this agent."""
        return {
            "ID": service.id,
            "Service": service.name,
            "Tags": service.tags,
            "Address": service.address,
            "Port": service.port,
            **_tagged(service.tagged_addresses),
            "Meta": service.meta,
            "Weights": {"Passing": service.weight, "Warning": service.warning_weight},
            "EnableTagOverride": False,
        }

    def node_check(self, node: str) -> Json:
        """Describe a node's liveness; it always passes, since a dead node's instances are gone."""
        check = _check("serfHealth", "Serf Health Status", PASSING, "The node's session is alive")
        return {**_subject(node, "", "", []), **check, **_indexes(1)}

    def local_checks(self, service: LocalService) -> list[Json]:
        """Describe the checks that this agent runs for a service."""
        definition = service.definition
        checks = [
            _check(id, c.definition.name, c.status, c.output, c.definition.notes, c.definition.kind)
            for id, c in sorted(service.checks.items())
        ]
        if service.maintenance is not None:
            checks.insert(0, _maintenance_check(definition.id, service.maintenance))
        subject = _subject(self._settings.node, definition.id, definition.name, definition.tags)
        return [subject | check for check in checks]

    def checks(self, instance: Instance) -> list[Json]:
        """Describe the checks of an instance; one that runs elsewhere is known by its status."""
        id, status, reason = id_of(instance), instance.status, instance.status_reason
        is_here = instance.metadata.get(NODE) == self._settings.node
        local = self._registry.services.get(id) if is_here else None
        if status in SEVERITY:
            listed = _check(f"service:{id}", f"Service '{instance.service}' check", status, reason)
        else:
            listed = _maintenance_check(id, reason.removeprefix(OWN_REASON) or status)
        if local is None:
            checks = [listed]
        else:
            checks = self.local_checks(local)
            is_own = reason.startswith(OWN_REASON) or status in (PASSING, local.status()[0])
            if not is_own:  # An operator has set it.
                if status in SEVERITY:
                    listed["CheckID"] = f"_service_status:{id}"
                checks.append(listed)
        subject = _subject(node_of(instance), id, instance.service, instance.tags)
        return [subject | check | _indexes(instance.revision) for check in checks]
